//! A loader that serves Unicode character names from an SQL table, such as `CRAB` for the key `U+1F980`.
//!
//! * [`key`]: the key format.
//! * [`table`]: the SQLite table, which Load and LoadMany read and the admin port updates.
//! * [`service`]: the `groupcache.loader.v1` service.
//! * [`counts`]: load counters per key, for measuring a cache in front of this loader.
//! * [`faults`]: injects latency and errors for tests.
//! * [`admin`]: the HTTP port for inspecting the loader, changing names and injecting faults.
//! * [`server`]: startup and graceful shutdown.

pub mod admin;
pub mod counts;
pub mod faults;
pub mod key;
pub mod server;
pub mod service;
pub mod table;
