# Runs the parts of .ci/run, and the quick tests on macOS. The weekly run and a release use --full.
name: test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 3 * * 1'
  workflow_call:
    inputs:
      full:
        type: boolean
        default: false

permissions:
  contents: read

env:
  TIER: ${{ (inputs.full || github.event_name == 'schedule') && '--full' || '' }}

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          cache: npm
      - run: .ci/run check

  test:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          cache: npm
      - uses: actions/setup-python@v6
      - uses: actions/setup-go@v6
        with:
          go-version-file: examples/starters/go/go.mod
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - run: rustup update stable
      - run: sudo .ci/install
      - run: .ci/run ${TIER:+"$TIER"} test newest-npm environment

  # A new advisory says nothing about a commit, so it does not fail a push or a release.
  audit:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: npm audit

  macos:
    runs-on: macos-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          cache: npm
      - run: npm test
