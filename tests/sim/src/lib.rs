//! Deterministic simulation of clusters in virtual time, with fault injection and checks of the guarantees.
//!
//! The seed determines everything: the number of nodes, the fate of every message, every fault and every call. The same
//! seed reproduces a run event for event. There are two networks: [`messages`] is fast and can inspect the nodes, while
//! `wire` (behind the feature of that name) runs their real transport.
//!
//! Start reading at [`world::run`]. [`network`] is the interface to both networks, [`operator`] publishes memberships,
//! [`faults`] and [`workload`] generate the faults and the calls, [`calls`] runs a call and checks its result, and
//! [`checker`] tracks the guarantees. [`linearizable`] is a separate kind of run, for key-value groups.
//!
//! P1 to P8 are the guarantees in `docs/reliability.md`. K4, G5 and the like are rules in
//! `docs/design/invalidation.md`.

pub mod calls;
pub mod cancellation;
pub mod checker;
mod compression;
pub mod database;
pub mod direct;
pub mod faults;
pub mod journal;
pub mod linearizable;
pub mod loader;
pub mod messages;
pub mod mutations;
pub mod network;
pub mod operator;
pub mod plan;
pub mod reasons;
pub mod registers;
pub mod rng;
pub mod shared;
pub mod snapshot;
pub mod stats;
mod suspensions;
pub mod tags;
mod values;
#[cfg(feature = "wire")]
pub mod wire;
pub mod workload;
pub mod world;
