name: Prepare
description: Completes the Rust container for `cargo xtask test`, and restores the caches.

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory '*'
        rustup component add rustfmt clippy
        echo CARGO_PROFILE_DEV_DEBUG=false >> "$GITHUB_ENV"
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: test
        save-if: ${{ github.event_name == 'push' }}
    # Saved before the step above cleans `target`, because a job ends its steps in reverse order.
    - name: Debian's packages, and the images of the previous release
      uses: actions/cache@v4
      with:
        path: |
          ~/.cache/kodo/deb
          target/lab/????????-????????????????
        key: images-${{ hashFiles('image/examples/**', 'image/recipes/**', 'tests/lab/tests/scenarios/releases.rs') }}
        restore-keys: images-
