# Shows the diff of each pull request, and applies each merge. The runner must be able to reach the cluster.
#
# Commit the cluster's ca.crt, which is public, beside raftline.yaml. The jobs log in only over TLS.
# Variables: RAFTLINE_ADDRESS, and RAFTLINE_TARBALL with the URL of a release's raftline-VERSION.tgz.
# Secrets: REVIEWER_PASSWORD in the repository, and DEPLOYER_PASSWORD in the environment "config". Restrict that
# environment to the branch main, so that a pull request cannot use its password.
name: config

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

env:
  RAFTLINE_ADDRESS: ${{ vars.RAFTLINE_ADDRESS }}
  RAFTLINE_TLS_CA: ca.crt
  TARBALL: ${{ vars.RAFTLINE_TARBALL }}

jobs:
  review:
    if: github.event_name == 'pull_request'
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          submodules: recursive
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: npm install --global --allow-remote=all "$TARBALL"
      - run: raftline apply --dry-run
        env:
          RAFTLINE_USER: reviewer
          RAFTLINE_PASSWORD: ${{ secrets.REVIEWER_PASSWORD }}

  deploy:
    if: github.event_name == 'push'
    runs-on: ubuntu-latest
    environment: config
    # One job at a time applies the latest commit, so a late or repeated job cannot bring back older files.
    concurrency: config
    steps:
      - uses: actions/checkout@v7
        with:
          ref: main
          fetch-depth: 0 # apply searches the whole history
          submodules: recursive
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: npm install --global --allow-remote=all "$TARBALL"
      - run: raftline apply -m "$(git log -1 --format='%h %s')"
        env:
          RAFTLINE_USER: deployer
          RAFTLINE_PASSWORD: ${{ secrets.DEPLOYER_PASSWORD }}
