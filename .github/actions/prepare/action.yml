name: Prepare
description: Completes the Rust container for `cargo xtask test`, and restores the caches.

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory '*'
        rustup component add rustfmt clippy
    - uses: actions/setup-node@v6
      with:
        node-version: 26
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: test
        save-if: ${{ github.event_name == 'push' }}
    - name: Debian's packages
      uses: actions/cache@v5
      with:
        path: ~/.cache/kodo/deb
        key: kodo-${{ hashFiles('image/examples/**', 'image/recipes/**') }}
        restore-keys: kodo-
