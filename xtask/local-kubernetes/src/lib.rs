//! Runs a local Kubernetes cluster with the project's images and the operator.
//!
//! * [`kind`] or [`cluster`]: the local Kubernetes. [`api_server`]: an API server alone, which validates objects.
//! * [`images`]: builds the project's images. [`install`]: installs the operator with its chart.
//! * [`output`]: the formats in which a command prints its result.
//!
//! `cargo xtask` is the command line of this library.

pub mod api_server;
pub mod cluster;
pub mod forward;
pub mod images;
pub mod install;
pub mod kind;
pub mod output;
pub mod quickstart;
