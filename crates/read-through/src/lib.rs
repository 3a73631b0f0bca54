//! The read-through cache: loads each missing key once, and caches the result until it expires or is invalidated.
//!
//! Internal: applications use it through `Group` in `groupcache-group`.
//!
//! [`ReadThrough`] passes each call to one of these features. Start reading at `get`.
//!
//! * `get`: the steps of a Get in order, and below it GetMany, loads, fetches and refreshes.
//! * `invalidation`: Removes and Sets. `direct`: what lets them skip nodes.
//! * `audit`: compares loaded values with cached ones, to find missed Removes.
//! * `handoff`: moves entries after a ring change. `lending`: the leases and copies of clients.
//! * `loan`: decides what a client may keep.
//! * `ttl`: applies a shorter TTL to existing entries. `inspect`: diagnostics.
//! * `tables`: measures and trims what a group takes beside its entries.
//!
//! They share these:
//!
//! * `cache`: this node's entries, and below it the tables that the features share.
//! * `predictor`: their hit ratio at other sizes. `insert_meter`: how fast they grow.
//! * `state`: its view and settings. `owners`: whom it asks for a key. `recorder`: counters and activity.
//! * [`flight`]: request coalescing (singleflight). [`generation`]: the check that orders loads against purges.
//! * `steps`: splits up background work. `sync`: locks and tasks that a model checker can replace.

mod audit;
mod cache;
mod direct;
pub mod flight;
pub mod generation;
mod get;
mod handoff;
mod insert_meter;
mod inspect;
mod invalidation;
mod lending;
mod loan;
mod owners;
mod predictor;
mod read_through;
mod recorder;
mod state;
mod steps;
mod sync;
mod tables;
mod ttl;

pub use cache::replica_set::{ReplicaSet, Replication};
pub use direct::group_replicas::GroupReplicas;
pub use handoff::Handoff;
pub use handoff::source::HandoffSource;
pub use handoff::throttle::Throttle;
pub use insert_meter::InsertMeter;
pub use invalidation::purge::{Purged, StoreError};
pub use lending::borrower::Borrower;
pub use lending::lender::Lender;
pub use lending::messages::{Copies, Invalidation, Loan, MAX_LEASE, Notices, RESUMABLE_LEASE, Renewal};
pub use lending::pending::PendingHolders;
pub use lending::table::LendingStats;
pub use read_through::ReadThrough;
pub use tables::GroupTables;
