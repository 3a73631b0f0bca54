//! Serves HTTP/2, and charges for what its connections keep in memory.
//!
//! * [`connection`]: runs one connection, with [`write_coalescing`]. [`call_tasks`]: the executor for its calls.
//! * `wake_flags`: lets a streaming call share the task of its connection.
//! * `paced_input`: reads no more than the calls can take.
//! * [`unread_input`]: charges for the input of paused streams. `read_ahead`: for the tables of calls.
//! * [`refused_streams`]: charges for the records of refusals.

pub(crate) mod call_tasks;
pub(crate) mod connection;
mod paced_input;
mod read_ahead;
pub(crate) mod refused_streams;
pub(crate) mod unread_input;
mod wake_flags;
pub(crate) mod write_coalescing;
