//! Compares the APIs in Rust and Go and the `.proto` files with the previous release.

mod crates;
mod exports;
mod facts;
mod go_api;
mod protocol;
mod rust;
mod rustdoc;
mod signature;
#[cfg(test)]
mod tests;
