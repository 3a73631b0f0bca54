//! The decisions of a control plane. Pure: this crate uses no API server, socket, file or clock of its own.
//!
//! Start at [`mod@step`], which has the order of all decisions. Their input:
//!
//! * [`endpoint`]: a node with an address.
//! * [`report`]: what each node last reported.
//!
//! The decisions:
//!
//! * [`roster`]: the members of the ring, and the state of each.
//! * [`ledger`]: the next membership and configuration, and when a membership is settled.
//! * [`configuration`]: converts the settings of a spec into the configuration for nodes, and back.
//! * [`secrets`]: the values of Secrets that nodes need for databases and loaders.
//! * [`writer`]: the member that writes memberships where no operator does.
//! * [`rest`]: whether the ring is at rest, so that a rollout may go on.
//! * [`surplus`]: when a StatefulSet may be scaled down.
//!
//! The operator carries out these decisions with pods, `groupcache-node dev` with nodes in its own process.

pub mod configuration;
pub mod endpoint;
#[cfg(test)]
mod examples;
pub mod ledger;
pub mod quiescence;
pub mod report;
pub mod roster;
pub mod scale_down;
pub mod secrets;
pub mod step;
pub mod writer;
