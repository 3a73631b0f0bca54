//! The read-through cache: loads each missing key once, and caches the result until it expires or is invalidated.
//!
//! Internal: applications use it through `Group` in `groupcache-group`.
//!
//! [`ReadThrough`] passes each call to one of these parts. A part uses only parts that are listed after it.
//!
//! * `many`, `get`: the steps of a GetMany and of a Get, in order. Start reading at `get`.
//! * `refresh`, `fetch`, `load`, `peek`: where an entry comes from. `miss`: starts and ends their flights.
//! * `audit`: compares loaded values with cached ones, to find missed Removes. `audit_report`: its findings.
//! * `set`, `remove`: coordinate an invalidation. `purge`: its step on each node. `sweep`: frees hidden entries.
//! * `handoff`, `handoff_source`: move entries after a ring change. `inspect`: diagnostics.
//! * `tables`: measures and trims what a group takes beside its entries.
//! * `restrict`: drops the entries that direct writes would miss.
//! * `ttl_change`, `ttl`: apply a shorter TTL to existing entries. `audit_start`: the same for an audit.
//! * `steps`: splits up background work.
//! * `loan`: whether a client may keep an answer.
//! * `cache`: this node's entries. `predictor`: their hit ratio at other sizes. `insert_meter`: how fast they grow.
//! * `audit_schedule`: when an entry is audited. `suspects`, `fingerprint`: what the audit remembers.
//! * `lending`: the leases and copies of clients.
//! * `state`: its view and settings. `recorder`: counters and activity.
//! * `replica_set`: the nodes that a direct write reaches. `marks`: the keys that other nodes may have, too.
//! * `getters`: the callers that offer to load. `flight_outcome`: how a load or fetch ends.
//! * [`flight`]: request coalescing (singleflight). [`generation`]: the check that orders loads against purges.
//! * `tombstones`: the same check for purges of tags and prefixes.
//! * `sync`: locks and tasks that a model checker can replace.

mod audit;
mod audit_report;
mod audit_schedule;
mod audit_start;
mod cache;
mod fetch;
mod fingerprint;
pub mod flight;
mod flight_outcome;
pub mod generation;
mod get;
mod getters;
mod grant_policy;
mod handoff;
mod handoff_source;
mod history;
mod insert_meter;
mod inspect;
mod lending;
mod load;
mod loan;
mod many;
mod marks;
mod miss;
mod owners;
mod peek;
mod predictor;
mod previous_rings;
mod purge;
mod read_through;
mod recorder;
mod refresh;
mod remove;
mod replica_set;
mod restrict;
mod set;
mod stale;
mod state;
mod steps;
mod suspects;
mod sweep;
mod sync;
mod tables;
mod tombstones;
mod ttl;
mod ttl_change;
mod waiting_gets;
mod withdrawals;

pub use audit_report::audit_report;
pub use generation::TooManyChanges;
pub use handoff::throttle::Throttle;
pub use handoff_source::{leading_items, most_recently_used};
pub use insert_meter::InsertMeter;
pub use lending::borrower::Borrower;
pub use lending::lender::Lender;
pub use lending::messages::{Copies, Invalidation, Loan, MAX_LEASE, Notices, RESUMABLE_LEASE, Renewal};
pub use lending::pending::PendingHolders;
pub use lending::table::LendingStats;
pub use purge::{Purged, StoreError};
pub use read_through::ReadThrough;
pub use replica_set::{ReplicaSet, Replication};
pub use tables::GroupTables;
