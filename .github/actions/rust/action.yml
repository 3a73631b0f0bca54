name: Rust
description: Installs the Rust version of the Dockerfile, with which warnings and instruction counts are enforced.
inputs:
  components:
    description: Further components, separated by commas
    default: ""
  targets:
    description: Further targets, separated by commas
    default: ""
runs:
  using: composite
  steps:
    - id: pinned
      shell: bash
      run: sed -n 's/^ARG RUST=\([0-9.]*\).*/version=\1/p' Dockerfile >> "$GITHUB_OUTPUT"
    - uses: dtolnay/rust-toolchain@master
      with:
        toolchain: ${{ steps.pinned.outputs.version }}
        components: ${{ inputs.components }}
        targets: ${{ inputs.targets }}
