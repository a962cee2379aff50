name: Nightly

on:
  schedule:
    - cron: "47 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  all:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6]
    container:
      image: rust:1.100-bookworm
      # The tests create network namespaces, mounts and TAP devices.
      options: --privileged --init
    env:
      KODO_SEED: ${{ github.run_number }}
      PROPTEST_RNG_SEED: ${{ github.run_number }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests build the previous release.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - name: The previous release
        uses: actions/cache@v5
        with:
          path: ~/.cache/kodo/release-*
          key: release-${{ hashFiles('xtask/src/previous.rs') }}
      - run: cargo xtask test --all --shard ${{ matrix.shard }}/${{ strategy.job-total }}
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: failures-${{ matrix.shard }}
          path: |
            /tmp/kodo-lab-*/log
            !/tmp/kodo-lab-*/log/*.disk
            target/sim
