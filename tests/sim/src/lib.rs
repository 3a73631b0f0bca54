//! Whole clusters in virtual time, with faults of every kind, and checks of what they promise.
//!
//! One seed decides everything: the number of nodes, the way of every message, every fault and every call. The same
//! seed gives the same run, event for event. There are two networks: [`messages`] is quick and can look into the nodes,
//! [`wire`] runs their real transport.
//!
//! Start reading at [`world::run`]. [`network`] is the interface of both networks, [`operator`] publishes memberships,
//! [`faults`] and [`workload`] draw the faults and the calls, [`calls`] runs a call and checks its result, [`checker`]
//! knows what was promised.
//!
//! P1 to P8 are the promises of `docs/reliability.md`. K4, G5 and similar names are rules of
//! `crates/group/src/rules.rs`.

pub mod calls;
pub mod cancellation;
pub mod checker;
pub mod database;
pub mod faults;
pub mod journal;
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
pub mod stats;
pub mod wire;
pub mod workload;
pub mod world;
