//! The path of a command from its caller to its key's primary.

pub(crate) mod callers;
pub(crate) mod forward;
pub(crate) mod key_queues;
pub(crate) mod primary;
pub(crate) mod router;
