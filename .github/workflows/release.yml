name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  # The training runs the node, so it needs a machine of its architecture. `package` optimizes the node for amd64.
  arm64-node:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 120
    container: buildpack-deps:bookworm
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: ./.github/actions/rust
        with: { components: llvm-tools }
      - run: cargo xtask optimize
      - uses: actions/upload-artifact@v4
        with: { name: arm64-node, path: target/optimized/groupcache-node, if-no-files-found: error }

  package:
    needs: arm64-node
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      image: buildpack-deps:bookworm
      options: --privileged --cgroupns=host --init
      volumes: [/var/lib/groupcache]
    env:
      GROUPCACHE_REPOSITORY: ${{ github.server_url }}/${{ github.repository }}
    steps:
      - uses: actions/checkout@v5
        # The Python client's tests unpack the previous release from the history.
        with: { persist-credentials: false, fetch-depth: 0 }
      # In a container, the checkout belongs to another user.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: ./.github/actions/toolchains
      - run: cargo xtask repository --check
      - run: cargo xtask test package
      - uses: actions/download-artifact@v4
        with: { name: arm64-node, path: target/arm64-node }
      - run: cargo xtask package --node target/arm64-node/groupcache-node
      # No two optimized builds are equal, so the scenarios run with the one that is shipped.
      - run: cargo xtask test process --node target/optimized/groupcache-node
      - uses: actions/upload-artifact@v4
        with: { name: package, path: target/package, if-no-files-found: error }

  publish:
    needs: [test, package]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write # the release
      packages: write # the images and the chart
      id-token: write # the identity that signs
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: ./.github/actions/rust
      - uses: ./.github/actions/go
      - uses: sigstore/cosign-installer@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - uses: actions/download-artifact@v4
        with: { name: package, path: target/package }
      - run: cargo xtask publish --sign --github-release
        env:
          GH_TOKEN: ${{ github.token }}

  # A version in an index cannot be replaced, so the indexes come last, each in a job that can be run again.
  pypi:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      id-token: write # trusted publishing
    steps:
      - uses: actions/download-artifact@v4
        with: { name: package, path: package }
      - run: mkdir dist && cp package/*.whl dist/
      - uses: pypa/gh-action-pypi-publish@release/v1
        with: { skip-existing: true }

  npm:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      id-token: write # trusted publishing, and the provenance statement
    steps:
      - uses: actions/download-artifact@v4
        with: { name: package, path: package }
      # Trusted publishing needs npm 11.5.1 or later, which comes with this release.
      - uses: actions/setup-node@v4
        with: { node-version: 24, check-latest: true }
      - run: npm publish --provenance --access public ./package/groupcache-client-*.tgz
