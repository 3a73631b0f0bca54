//! Compares the API of the Go client and the `.proto` files with the previous release.

mod go_api;
mod protocol;
