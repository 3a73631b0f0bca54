# The project's container images. `cargo xtask images` builds the same images without Docker.
#
#   docker build --target groupcache-node --tag groupcache-node .
#
# One target per image: groupcache-operator, groupcache-unicode-loader, groupcachectl, groupcache-node.

ARG RUST=1.95

FROM rust:${RUST}-slim-bookworm AS build
# The cargo profile. `dev` and `test` compile faster, and the demo uses `test`.
ARG PROFILE=release
# jemalloc is built with make.
RUN apt-get update && apt-get install --yes --no-install-recommends make
WORKDIR /source
COPY . .
# The binaries are statically linked, because the images have no shared libraries. An explicit --target keeps the flag
# from applying to build scripts and proc macros.
RUN target="$(rustc -vV | sed -n 's/^host: //p')" \
    && RUSTFLAGS="-C target-feature=+crt-static" cargo build --profile "$PROFILE" --locked --target "$target" \
        --package groupcache-node --bin groupcache-node \
        --package groupcache-operator --bin groupcache-operator \
        --package groupcache-examples --bin unicode-loader \
        --package groupcache-client --bin groupcachectl \
    && mkdir /programs \
    && case "$PROFILE" in dev | test) cd "target/$target/debug" ;; *) cd "target/$target/$PROFILE" ;; esac \
    && cp groupcache-node groupcache-operator unicode-loader groupcachectl /programs/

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
