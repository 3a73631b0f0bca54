//! Models of writes to key-value groups (rules O1 to O7, L1 to L6 and E1 to E4).
//!
//! Each model covers one mechanism, and replaces the others with what they guarantee.

pub mod catalogue;
pub mod explorer;
mod hot_copies;
mod late_writes;
mod nodes;
mod replication;
mod reservations;
mod rounds;
pub mod rules;
