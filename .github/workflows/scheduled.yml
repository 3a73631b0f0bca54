name: Long tests

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  profile:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        profile:
          - long-workspace
          - long-services
          - long-clients
          - long-model
          - long-simulation
          - long-simulation-key-value
          - long-transport
          - long-transport-direct
          - long-process
          - long-process-clients
          - long-process-key-value
          - long-process-linearizable
          - long-process-load
          - long-process-faults
          - long-process-integrations
          - long-kubernetes
          - long-kubernetes-faults
          - long-kubernetes-handoff
          - long-kubernetes-rollouts
          - long-kubernetes-network
          - long-package-libraries
          - long-package-images
          - long-package-source
    # The system tests need Debian and root, and create network namespaces, cgroups and mounts.
    container:
      image: buildpack-deps:bookworm
      options: --privileged --cgroupns=host --init
      volumes: [/var/lib/groupcache]
    steps:
      - uses: actions/checkout@v5
        # The upgrade tests build the previous release from the history.
        with: { persist-credentials: false, fetch-depth: 0 }
      # In a container, the checkout belongs to another user.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: ./.github/actions/toolchains
      - uses: Swatinem/rust-cache@v2
        with:
          cache-directories: ~/.cache/groupcache
          # A cache for each profile would exceed the repository's quota.
          shared-key: long-tests
          save-if: ${{ matrix.profile == 'long-kubernetes' }}
      - run: cargo xtask test "$PROFILE"
        env:
          PROFILE: ${{ matrix.profile }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with: { name: "test-logs-${{ matrix.profile }}", path: target/test-logs }

  kind-demo:
    # The runner comes with Docker, kind, kubectl and Helm.
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: ./.github/actions/rust
      - run: cargo xtask demo --kubernetes
      - run: cargo xtask demo --down
