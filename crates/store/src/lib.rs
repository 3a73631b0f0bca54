//! The entries of a group in memory: how they age, and which ones are evicted.
//!
//! * [`value`]: keys, values and entries.
//! * [`cache`]: the main and the hot cache, each within its bytes.
//! * [`freshness`]: early refreshes and stale entries. [`timestamp`]: the times that an entry holds.
//!
//! The crate knows nothing of loaders, other nodes or purges, and reads no clock: callers pass the time in.

pub mod cache;
pub mod freshness;
pub mod timestamp;
pub mod value;
