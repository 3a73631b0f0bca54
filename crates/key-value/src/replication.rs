//! How writes and entries get from a primary to other nodes.

pub(crate) mod hot_copies;
pub(crate) mod inbox;
pub(crate) mod log;
pub(crate) mod stream;
pub(crate) mod workers;
