name: Set up the runner
description: Installs the toolchains that the scripts in .ci expect. The scripts install all other tools.
runs:
  using: composite
  steps:
    - name: Free disk space for the test binaries
      shell: bash
      run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
    - name: Install the Rust version that Cargo.toml names
      shell: bash
      run: |
        version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
        rustup toolchain install "$version" --profile minimal --component clippy,rustfmt
        rustup default "$version"
    - uses: actions/setup-node@v5
      with:
        node-version: 20
