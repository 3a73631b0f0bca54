# The project's container images. `cargo xtask images` builds the same images without Docker.
#
#   docker build --target groupcache-node --build-arg BINARIES=groupcache-node --tag groupcache-node .
#
# One target per image: groupcache-operator, groupcache-unicode-loader, groupcachectl, groupcache-node.

ARG RUST=1.95

FROM docker.io/library/rust:${RUST}-slim-bookworm AS build
# jemalloc is built with make.
RUN apt-get update && apt-get install --yes --no-install-recommends make rsync
# The cargo profile. `dev` and `test` compile faster, and the demo uses `test`.
ARG PROFILE=release
# What to compile. Images that are built with the same list share one build.
ARG BINARIES="groupcache-node groupcache-operator unicode-loader groupcachectl"
COPY . /source
# The cache keeps the downloaded and compiled crates. Cargo detects changes by modification time, which says nothing
# if the last build was of another clone, so it compiles a copy in which rsync replaces the files that differ.
#
# The binaries are statically linked, because the images have no shared libraries. An explicit --target keeps the flag
# from applying to build scripts and proc macros.
RUN --mount=type=cache,id=groupcache,target=/cache,sharing=locked \
    set -e; \
    for binary in $BINARIES; do \
        case "$binary" in \
            groupcache-node) set -- "$@" --package groupcache-node --bin groupcache-node ;; \
            groupcache-operator) set -- "$@" --package groupcache-operator --bin groupcache-operator ;; \
            unicode-loader) set -- "$@" --package groupcache-examples --bin unicode-loader ;; \
            groupcachectl) set -- "$@" --package groupcache-client --bin groupcachectl ;; \
            *) echo "BINARIES has the unknown binary $binary" >&2; exit 1 ;; \
        esac; \
    done; \
    target="$(rustc -vV | sed -n 's/^host: //p')"; \
    rsync --recursive --links --checksum --delete --exclude=/target /source/ "/cache/$target"; \
    cd "/cache/$target"; \
    CARGO_HOME=/cache/cargo CARGO_INCREMENTAL=0 RUSTFLAGS="-C target-feature=+crt-static" \
        cargo build --profile "$PROFILE" --locked --target "$target" "$@"; \
    case "$PROFILE" in dev | test) cd "target/$target/debug" ;; *) cd "target/$target/$PROFILE" ;; esac; \
    mkdir /programs; \
    cp $BINARIES /programs/

FROM scratch AS groupcache-operator
COPY --from=build /programs/groupcache-operator /groupcache-operator
USER 65532:65532
ENTRYPOINT ["/groupcache-operator"]

FROM scratch AS groupcache-unicode-loader
COPY --from=build /programs/unicode-loader /unicode-loader
USER 65532:65532
ENTRYPOINT ["/unicode-loader"]

FROM scratch AS groupcachectl
COPY --from=build /programs/groupcachectl /groupcachectl
USER 65532:65532
ENTRYPOINT ["/groupcachectl"]

# The last stage is the default target of `docker build`.
FROM scratch AS groupcache-node
COPY --from=build /programs/groupcache-node /groupcache-node
USER 65532:65532
ENTRYPOINT ["/groupcache-node"]
