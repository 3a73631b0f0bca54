name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The system tests need Debian and root, and create network namespaces, cgroups and mounts.
    container:
      image: buildpack-deps:bookworm
      options: --privileged --cgroupns=host --init
      volumes: [/var/lib/groupcache]
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: ./.github/actions/toolchains
      - uses: Swatinem/rust-cache@v2
        with:
          cache-directories: ~/.cache/groupcache
      - run: cargo xtask test
        env:
          # The next command lints while it compiles. With the same wrapper here, it reuses this build.
          RUSTC_WORKSPACE_WRAPPER: clippy-driver
      - run: cargo xtask test --system
