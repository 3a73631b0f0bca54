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
        # The upgrade and compatibility tests build the previous release from the history.
        with: { persist-credentials: false, fetch-depth: 0 }
      # In a container, the checkout belongs to another user.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: ./.github/actions/toolchains
      - uses: Swatinem/rust-cache@v2
        with:
          cache-directories: ~/.cache/groupcache
      - run: cargo xtask test --ci

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: ./.github/actions/rust
      - uses: Swatinem/rust-cache@v2
      - name: The commands of the README, with a Mac's default limit on open files
        run: |
          ulimit -S -n 256
          cargo xtask demo
          cargo xtask test

  windows:
    runs-on: windows-2025
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: ./.github/actions/rust
      - uses: Swatinem/rust-cache@v2
      - run: cargo build --locked --package groupcache-client --all-targets
      - run: target/debug/groupcachectl --help
