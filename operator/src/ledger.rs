//! Stores and signs the ledger. `groupcache_control::ledger` decides on its next content.

pub mod recovery;
pub mod signature;
pub mod store;
