//! Control plane decisions as pure functions: this crate uses no API server, socket, file or clock.
//!
//! This crate is internal to the project and has no stable API. `docs/design/membership.md` explains the design.
//!
//! Start at [`mod@step`], which runs the decisions in order. Inputs:
//!
//! * [`endpoint`]: a node with an address.
//! * [`report`]: what each node last reported.
//!
//! Decisions:
//!
//! * [`roster`]: the members of the ring and their states.
//! * [`peer_check`]: whether nodes reach each other, and which new ones must wait until they do.
//! * [`ledger`]: the next membership and configuration, and when a membership has settled.
//! * [`configuration`]: converts the settings of a spec to the node configuration, and back.
//! * [`secrets`]: the Secret values that nodes need for databases and loaders.
//! * [`leader`]: leader election for clusters without an operator.
//! * [`handoff`]: how long a stopping node may hand off its entries.
//! * [`quiescence`]: whether the ring is quiescent, so that a rollout may continue.
//! * [`fit`]: whether the groups that forbid eviction fit into fewer nodes.
//! * [`scale_down`]: when a StatefulSet may be scaled down.
//!
//! The operator applies these decisions to pods, and `groupcache-node dev` to in-process nodes.

pub mod configuration;
pub mod endpoint;
#[cfg(test)]
mod examples;
mod expiry;
pub mod fit;
pub mod handoff;
pub mod leader;
pub mod ledger;
pub mod peer_check;
pub mod quiescence;
pub mod report;
pub mod roster;
pub mod scale_down;
pub mod secrets;
pub mod step;
