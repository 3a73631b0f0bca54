//! Connection handling shared by all ports of a node or an embedded member.
//!
//! This crate is internal to the project and has no stable API.
//!
//! * [`listener`]: opens a port, admits its connections, and bounds the cost of hostile ones.
//! * [`refusal`]: what the others are told. `preface`: protocol detection.
//! * [`client_queue`]: where clients wait for the CPU.
//! * [`accepting`], [`dialing`] and [`io`]: the transport abstraction over TCP, TLS and simulated networks.
//! * [`secured`]: mutual TLS on the cluster port. [`shared_port`]: one that is shared with an application.
//! * [`serving`]: the service of each connection. [`deadlines`]: enforces request deadlines.
//! * [`guard`]: refuses requests because of their client or their host.
//! * `http1`: serves HTTP/1.1 cache hits without hyper, using [`http1_messages`].
//! * `http2`: serves HTTP/2, and charges for its buffers. [`frame_size`]: the size of its frames.
//! * [`frames`]: length-prefixed messages without HTTP.
//! * [`outgoing`]: charges responses to the memory account, and disconnects clients that do not read.
//! * [`slow_clients`]: names the clients that are cut off.
//! * [`spare_buffers`]: makes idle connections free their buffers.
//! * [`waiting_calls`]: keeps streams free for the calls that others wait for.
//! * [`metrics`]: counts connections.

pub mod accepting;
pub mod client_queue;
pub mod connection;
pub mod deadlines;
pub mod dialing;
pub mod frame_size;
pub mod frames;
pub mod guard;
mod http1;
pub mod http1_messages;
mod http2;
pub mod io;
pub mod listener;
pub mod metrics;
pub mod outgoing;
pub mod peeked_body;
pub mod poll_on_wake;
mod preface;
pub mod refusal;
pub mod secured;
pub mod serving;
pub mod shared_port;
pub mod slow_clients;
pub mod spare_buffers;
pub mod waiting_calls;
