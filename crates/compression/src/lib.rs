//! Compression of a group's main cache. See "Compression" in `docs/design/store.md`.
//!
//! The store holds compressed entries and hides them from its users. This crate decides when to compress
//! ([`compressor`]), with which dictionary (`training`), and which entries stay plain (`hot_entries`).

mod codec;
pub mod compressor;
mod hot_entries;
pub mod now;
mod sample;
pub mod time_spent;
mod training;
