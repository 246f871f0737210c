# Puts the client library alone on the branch `client`, from which npm can install it.
name: client

on:
  push:
    branches: [main]

permissions:
  contents: write

concurrency: client

jobs:
  client:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v6
        with:
          node-version: 22
          cache: npm
      - name: Continue the branch, if there is one
        run: git fetch --depth=1 origin refs/heads/client:refs/heads/client || true
      - name: Commit the package
        run: |
          git config user.name github-actions
          git config user.email github-actions@users.noreply.github.com
          npm run client -- --branch client
      - run: git push origin client
