//! The cache node: a ring member with ports for applications.
//!
//! This crate is internal to the project and has no stable API; see `docs/reference/rust-api.md` for what is public.
//!
//! Start reading at [`node`]. The member itself is in `groupcache-member`. `program` wires up what a node adds to it:
//! the loaders and change feeds of `groupcache-sources`, and these modules:
//!
//! * [`calls`]: request handling shared by all protocols: group lookup, access control, key validation, deadlines.
//! * [`data`]: the data port, with [`mod@http`] and [`grpc`]. [`redis`]: the port for Redis clients.
//! * [`overload`]: sheds reads when the node is short of CPU.
//! * `owner_headers`: tells clients of the data port which node owns a key.
//! * [`access`]: token authentication and authorization. `names`: truncates caller-supplied names.
//! * [`protected_mode`]: whom a node without tokens serves.
//! * [`go_peers`]: Go processes that use this node as a peer, or own keys alongside the nodes.
//! * [`start`]: builds a node's configuration from flags and files.
//! * [`dev`]: runs a whole cluster in one process.
//! * [`metrics`]: counters. [`exporter`]: metrics read at scrape time.
//! * `inspect`: node status and key introspection.
//! * [`traces`]: spans for application calls, and their export to a collector.
//! * [`heap`]: the settings of the allocator.
//!
//! The node has no dependency on Kubernetes: the operator pushes the ring's membership to it.

pub mod access;
pub mod calls;
mod compression;
pub mod data;
pub mod dev;
pub mod exporter;
pub mod forget;
pub mod go_peers;
pub mod grpc;
pub mod heap;
pub mod http;
mod inspect;
mod memory_pressure;
pub mod metrics;
mod names;
pub mod node;
pub mod overload;
mod owner_headers;
mod program;
pub mod protected_mode;
pub mod redis;
pub mod start;
pub mod traces;
