//! The path of a command from its caller to its key's primary.
//!
//! At the origin, `forward` sends the command where the `router` says, and `callers` tracks who still waits. At the
//! primary, `primary` has the steps: the command may wait in the `key_queues`, and `evaluation` appends it to the log.

pub(crate) mod callers;
pub(crate) mod evaluation;
pub(crate) mod forward;
pub(crate) mod key_queues;
pub(crate) mod primary;
pub(crate) mod removal;
pub(crate) mod router;
