//! Updates that a key's primary can decide itself, so that it need not send the value to the origin and wait.

use bytes::Bytes;
use groupcache_cluster::operation::Update;
use groupcache_store::value::{Entry, Key};
use serde::{Deserialize, Serialize};

use crate::wire::codec;

/// The function of an update, in a form that can be sent to another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// Only an [`Interpreter`] understands it. Calls with equal code must be interchangeable (O4).
    #[serde(with = "codec")]
    pub code: Bytes,
    /// True if it never changes the key.
    pub is_read_only: bool,
}

/// Runs the programs of other nodes.
pub trait Interpreter: Send + Sync {
    /// Returns what to do with a key that has the entry `present`, and the output for the caller. With `None`, the
    /// origin decides instead. The key's other commands wait meanwhile, so it must not take long.
    fn run(&self, code: &Bytes, group: &str, key: &Key, present: Option<&Entry>) -> Option<(Update, Bytes)>;
}

/// Where an update was decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decided<T> {
    /// By the caller's function, which has returned this.
    Here(T),
    /// By the primary's [`Interpreter`], with this output.
    AtPrimary(Bytes),
}
