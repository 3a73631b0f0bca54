name: Toolchains
description: Installs Rust, Go and micromamba. xtask installs everything else that it needs.
runs:
  using: composite
  steps:
    - uses: ./.github/actions/rust
      with:
        components: clippy, rustfmt, llvm-tools
        targets: aarch64-unknown-linux-gnu, aarch64-unknown-linux-musl, x86_64-unknown-linux-musl
    - uses: ./.github/actions/go
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-version: 2.9.0-0
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
