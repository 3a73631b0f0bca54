name: Toolchains
description: Installs Rust, Go and micromamba. xtask installs everything else that it needs.
runs:
  using: composite
  steps:
    - uses: dtolnay/rust-toolchain@master
      with:
        # The version in the Dockerfile, with which warnings and instruction counts are enforced.
        toolchain: "1.95"
        components: clippy, rustfmt, llvm-tools
        targets: aarch64-unknown-linux-gnu, aarch64-unknown-linux-musl, x86_64-unknown-linux-musl
    - uses: actions/setup-go@v6
      with:
        go-version: stable
        cache: false
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
