name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: rust:1.95-bookworm
      # The tests create network namespaces, mounts and TAP devices.
      options: --privileged
    steps:
      - uses: actions/checkout@v4
        with:
          # The last commit's changes choose a scenario.
          fetch-depth: 2
          persist-credentials: false
      - run: git config --global --add safe.directory '*'
      - run: .ci/run

  dependencies:
    runs-on: ubuntu-latest
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: cargo install --locked cargo-deny
      - run: cargo deny check licenses bans sources
