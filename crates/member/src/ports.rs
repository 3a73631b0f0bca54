//! How a port accepts connections and answers requests, whatever it serves.
//!
//! * [`port`]: an open port. [`listener`]: accepts connections, and limits what hostile ones can cost.
//! * [`accepting`], [`dialing`] and [`io`]: how connections are made. All else does not know whether they use TCP, TLS
//!   or a simulated network.
//! * [`secured`]: the cluster port with certificates, at both ends.
//! * [`shared_port`]: the cluster port of a member that shares it with an application.
//! * [`serving`]: the service of each connection. [`deadlines`] ends requests in time.
//! * `http1_connection`: answers hits over HTTP/1.1 without hyper, as [`http1_messages`].
//! * `http2_connection`: answers calls and sends responses of HTTP/2 together. `call_tasks`: the tasks of the calls.
//! * [`outgoing`]: the memory budget for responses, and the end of connections whose clients do not read.
//! * `frames`: messages without HTTP. `preface` detects which protocol a connection speaks.

pub mod accepting;
mod call_tasks;
pub mod connection;
pub mod deadlines;
pub mod dialing;
pub(crate) mod frames;
mod gathered;
mod http1_connection;
pub mod http1_messages;
mod http2_connection;
pub mod io;
pub mod listener;
pub mod outgoing;
pub mod peeked_body;
pub mod poll_on_wake;
pub mod port;
mod preface;
pub mod secured;
pub mod serving;
pub mod shared_port;
