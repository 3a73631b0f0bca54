//! How writes and entries get from a primary to other nodes.
//!
//! The `log` queues a write in the `stream` of each backup, and an invalidation for each node in `hot_copies`. The
//! `sender` delivers the streams to each node's `inbox`, and the acknowledgements commit the write. A `migration` uses
//! the same streams. `workers` runs these tasks for one layout after another.
//!
//! A stream's `window` limits what is in flight. A write that keeps a large value sends only its `prefix`'s hash.

mod hot_copies;
pub(crate) mod inbox;
pub(crate) mod log;
mod migration;
mod prefix;
mod sender;
pub(crate) mod stream;
mod window;
pub(crate) mod workers;
