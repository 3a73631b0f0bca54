//! Groups whose values are loaded by the applications that ask for them.
//!
//! Internal: shared between this project's crates, with no stable API.

pub use groupcache_cluster::caller::{
    AttemptEvents, Attempts, CallerLoader, Getter, GetterRequest, GetterResult, NO_GETTER, Offer,
};

use crate::group::Group;

/// The group's loader, if it has `loader: Caller`.
#[must_use]
pub fn loader_of(group: &Group) -> Option<CallerLoader> {
    group.kind.read_through()?.caller_loader()
}
