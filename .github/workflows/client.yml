# Puts the client library alone on the branch `client`, from which npm can install it. It publishes a commit of main only
# after that commit has passed the workflow `test`, and only while it is the newest: runs can finish in any order.
name: client

on:
  workflow_run:
    workflows: [test]
    types: [completed]
    branches: [main]

permissions:
  contents: write

jobs:
  client:
    # A pull request may come from a fork whose branch is also called main, and must not run with this token.
    # github.sha is the newest commit of main. The job of an older one must not cancel a newer job that is waiting.
    if: >-
      github.event.workflow_run.conclusion == 'success' && github.event.workflow_run.event == 'push' &&
      github.event.workflow_run.head_sha == github.sha
    concurrency: client
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          ref: ${{ github.event.workflow_run.head_sha }}
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          cache: npm
      - name: Continue the branch, if there is one
        run: git fetch --depth=1 origin refs/heads/client:refs/heads/client || true
      - name: Commit the package
        run: |
          git config user.name github-actions
          git config user.email github-actions@users.noreply.github.com
          npm run client -- --branch client
      - name: Publish it, unless main has moved on, as it has when an old job is run again
        run: |
          newest=$(git ls-remote --exit-code origin refs/heads/main)
          if [ "${newest%%[[:space:]]*}" = "$(git rev-parse HEAD)" ]; then git push origin client; fi
