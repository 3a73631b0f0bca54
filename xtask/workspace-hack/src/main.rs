//! An empty default member, whose manifest enables the features that the other members need in shared dependencies.
//!
//! Both levels of `cargo xtask test` then share one build. It has no tests, so nothing is compiled for it.
//! It is not a library, because `cargo test --doc` would compile the dev-dependencies of one.

fn main() {}
