//! The messages between nodes, and their encoding.

pub(crate) mod codec;
pub(crate) mod command;
pub(crate) mod memory;
pub(crate) mod message;
mod trailer;
