//! Groups whose values are loaded by the applications that ask for them.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::time::Duration;

pub use groupcache_cluster::caller::{
    AttemptEvents, AttemptStatus, Attempts, CallerLoader, Getter, GetterCall, GetterLoad, GetterRequest,
    GetterResult, IssuedToken, LoadProgress, NO_GETTER, Offer, TokenAction, TokenError, TokenId,
    TokenRequest, WantedKey,
};

use crate::group::Group;

/// The group's loader, if it has `loader: Caller`.
#[must_use]
pub fn loader_of(group: &Group) -> Option<CallerLoader> {
    group.kind.read_through()?.caller_loader()
}

/// How long a call needs to see the end of the group's slowest load. A call with a getter may wait this long, even
/// beyond the usual limit for deadlines.
#[must_use]
pub fn time_for_load(group: &Group) -> Duration {
    const MARGIN: Duration = Duration::from_secs(1);
    group.settings().load_timeout.saturating_add(MARGIN)
}
