//! The Kubernetes control plane: creates a cluster's pods, updates its ring, and configures every node.
//!
//! This crate is internal to the project and has no stable API (see `docs/reference/rust-api.md`).
//!
//! Membership and configuration decisions are in `groupcache-control`. Start at [`reconcile`], which runs the steps in
//! order. Each step is a module:
//!
//! * [`observe`]: reads the current state from the API server and the watches.
//! * [`decide`]: computes the desired state.
//! * [`apply`]: creates, updates and deletes objects.
//! * [`push`]: sends the membership to the nodes.
//! * [`report`]: writes the status, events and metrics.
//!
//! Supporting modules:
//!
//! * [`ledger`] stores the current membership and configuration. [`ownership`] decides which objects a cluster owns.
//! * [`certificates`] issues the cluster port's certificates, and rotates their CA without a restart.
//! * [`context`] holds the shared clients and the reconcile state. [`isolation`] isolates the failures of each cluster.
//! * [`lease`] implements leader election, and [`operator`] wires everything together.
//! * [`triggers`] queues reconciles for changes that nodes report. [`check`] tests an installation.
//! * [`names`] defines object names and labels, and [`args`] the flags.
//!
//! The operator is not on the data path: nodes that it cannot reach continue with their last membership. It caches no
//! values and never modifies a spec.

#[cfg(test)]
mod api_server;
pub mod apply;
pub mod args;
pub mod certificates;
pub mod check;
pub mod context;
pub mod decide;
pub mod isolation;
pub mod lease;
pub mod ledger;
pub mod names;
pub mod observe;
pub mod operator;
pub mod ownership;
pub mod push;
pub mod reconcile;
pub mod report;
pub mod triggers;
mod user_metadata;
