//! The cache node: a member of a ring with ports for applications.
//!
//! Start reading at [`node`]. The member itself is the crate `groupcache-member`; `program` says what a node adds to
//! it: the loaders and change feeds of `groupcache-sources`, and these modules:
//!
//! * [`calls`]: what all ports for applications share: finding the group, checking access and key, answering in time.
//! * [`data`]: the data port, with [`mod@http`] and [`grpc`]. [`redis`]: a port for Redis clients.
//! * `owner_headers`: tell clients of the data port which node owns a key.
//! * [`access`]: checks the tokens of callers. `names`: shortens the names that they send.
//! * [`go_peers`]: Go processes that use this node as a peer, or own keys beside the nodes.
//! * [`start`]: from flags and files to the configuration of a node.
//! * [`dev`]: runs the cluster that a file describes in one process.
//! * [`metrics`]: what the parts count. [`exporter`]: what is read at each scrape.
//! * `inspect`: what a node tells people of itself and of its keys.
//! * [`traces`]: spans for the calls of applications, and their way to a collector.
//! * [`heap`]: makes the allocator return large blocks to the system when they are freed.
//! * [`runtime`]: the threads that run all of this.
//!
//! The node does not know Kubernetes: the operator pushes the members of the ring to it.

pub mod access;
pub mod calls;
pub mod data;
pub mod dev;
pub mod exporter;
pub mod go_peers;
pub mod grpc;
pub mod heap;
pub mod http;
mod inspect;
pub mod metrics;
mod names;
pub mod node;
mod owner_headers;
mod program;
pub mod redis;
pub mod runtime;
pub mod start;
pub mod traces;
