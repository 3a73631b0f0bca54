//! End-to-end scenarios that run on a real Kubernetes cluster: `cargo xtask test kubernetes`.

mod alone;
mod installation;
mod permissions;
mod registry;
mod together;
