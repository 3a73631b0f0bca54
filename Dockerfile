# The project's container images. `cargo xtask images` builds the same images without Docker.
#
#   docker build --target groupcache-node --build-arg BINARIES=groupcache-node --tag groupcache-node .
#
# One target per image: groupcache-operator, groupcache-unicode-loader, groupcachectl, groupcache-node.

ARG RUST=1.95

FROM docker.io/library/rust:${RUST}-slim-bookworm AS build
# jemalloc is built with make.
RUN apt-get update && apt-get install --yes --no-install-recommends make rsync
# The cargo profile. `dev` compiles fastest, but is too slow for production.
ARG PROFILE=release
# What to compile. Images that are built with the same list share one build.
ARG BINARIES="groupcache-node groupcache-operator unicode-loader groupcachectl"
COPY . /source
# The cache keeps the downloaded and compiled crates. Cargo detects changes by modification time, which says nothing
# if the last build was of another clone, so it compiles a copy in which rsync replaces the files that differ.
#
# The binaries are statically linked, because the images have no shared libraries. An explicit --target keeps the flag
# from applying to build scripts and proc macros. The packages decide the features of shared crates, so all are always
# selected, and another list of binaries reuses what has been compiled.
RUN --mount=type=cache,id=groupcache,target=/cache,sharing=locked \
    set -e; \
    target="$(rustc -vV | sed -n 's/^host: //p')"; \
    rsync --recursive --links --checksum --delete --exclude=/target /source/ "/cache/$target"; \
    cd "/cache/$target"; \
    CARGO_HOME=/cache/cargo CARGO_INCREMENTAL=0 RUSTFLAGS="-C target-feature=+crt-static" \
        cargo build --profile "$PROFILE" --locked --target "$target" \
        --package groupcache-node --package groupcache-operator --package groupcache-examples \
        --package groupcache-client $(printf ' --bin %s' $BINARIES); \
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
