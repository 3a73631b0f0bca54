//! Models of writes to key-value groups (rules O1 to O7 and L1 to L6).
//!
//! Each model covers one mechanism, and replaces the others with what they guarantee.

pub mod catalogue;
pub mod explorer;
mod hot_copies;
mod late_writes;
mod nodes;
mod replication;
mod rounds;
pub mod rules;
