//! The fast path: a cache lookup before any other request processing.

use std::sync::Arc;

use groupcache_group::group::{Origin, Served};
use http::HeaderMap;

use crate::access::rules::Verb;
use crate::calls::Calls;

/// A hit that is too large for the fast path. It travels to the router with its request, so that the key is looked up
/// and counted only once.
#[derive(Clone, Debug)]
pub(crate) struct LargeHit(pub(crate) Served);

impl Calls {
    /// The cached answer for a key, if a caller with these headers may Get it. A rejection is not counted here: the
    /// router will reject the request again.
    pub(crate) fn hit(&self, headers: &HeaderMap, group: &str, key: &[u8]) -> Option<Served> {
        if !self.access.admits(headers, Verb::Get, group, || self.canonical_name(group)) {
            return None;
        }
        self.groups.serve_cached(group, key, Origin::Client)
    }

    /// The canonical name of a group, given its name or an alias.
    pub(crate) fn canonical_name(&self, group: &str) -> Option<Arc<str>> {
        self.groups.get(group).map(|group| Arc::clone(&group.settings().name))
    }
}
