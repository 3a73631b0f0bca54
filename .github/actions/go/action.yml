name: Go
description: Installs the minor version of Go that the client's go.mod names. The pinned staticcheck fails on later ones.
runs:
  using: composite
  steps:
    - id: pinned
      shell: bash
      run: sed -n 's/^go \([0-9]*\.[0-9]*\).*/version=\1/p' client/go/go.mod >> "$GITHUB_OUTPUT"
    - uses: actions/setup-go@v6
      with:
        go-version: ${{ steps.pinned.outputs.version }}
        cache: false
