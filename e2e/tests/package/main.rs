//! Installs from the source and from a release, and builds the published libraries: `cargo xtask test package`.

mod binaries;
mod cluster;
mod compose;
mod docker;
mod dockerfile;
mod fresh_repository;
mod from_source;
mod libraries;
mod manifests;
mod release;
