//! Tracks which new owners are done with this node's entries, so that it knows when it may stop.

use std::collections::BTreeMap;
use std::time::Duration;

use groupcache_cluster::view::View;
use groupcache_ring::State;
use tokio::time::Instant;

/// How far a receiver has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReceiverState {
    Paging,
    Done,
}

/// The requests of receivers since the ring has changed.
pub(super) struct Receivers {
    by_name: BTreeMap<String, ReceiverState>,
    last_request: Instant,
    /// The last page while a receiver was not done. Peeks do not count, as those for zone copies never end.
    last_page: Option<Instant>,
}

impl Receivers {
    pub(super) fn new() -> Self {
        Receivers { by_name: BTreeMap::new(), last_request: Instant::now(), last_page: None }
    }

    /// Records that a member has got keys.
    pub(super) fn note_listed(&mut self, view: &View, name: &str, state: ReceiverState) {
        if view.member(name).is_some() {
            self.by_name.insert(name.to_owned(), state);
            self.note_request();
            let is_paging = self.by_name.values().any(|state| *state == ReceiverState::Paging);
            self.last_page = is_paging.then_some(self.last_request);
        }
    }

    pub(super) fn note_request(&mut self) {
        self.last_request = Instant::now();
    }

    pub(super) fn has_paged_within(&self, time: Duration) -> bool {
        self.last_page.is_some_and(|at| at.elapsed() < time)
    }

    pub(super) fn idle_time(&self) -> Duration {
        self.last_request.elapsed()
    }

    /// The names of the owners that are not done.
    pub(super) fn unfinished<'a>(&self, view: &'a View) -> Vec<&'a str> {
        let owners = view.others().filter(|member| member.state == State::Active);
        let names = owners.map(|member| member.name.as_str());
        names.filter(|name| self.by_name.get(*name) != Some(&ReceiverState::Done)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use groupcache_ring::{Member, Snapshot, Version};

    use super::ReceiverState::{Done, Paging};
    use super::*;

    #[test]
    fn a_donor_waits_for_each_active_member_until_its_last_page() {
        let states = [
            ("a", State::Active),
            ("b", State::Active),
            ("joining", State::Joining),
            ("me", State::Draining),
        ];
        let members =
            states.map(|(name, state)| Member { state, ..Member::active(name, format!("{name}:1")) });
        let version = Version::new(1, 1);
        let snapshot = Snapshot::new("u", version, version, Vec::new(), members.into()).unwrap();
        let view = View::new("me", Arc::new(snapshot));
        for (requests, unfinished) in [
            (vec![], vec!["a", "b"]),
            (vec![("a", Paging), ("stranger", Done)], vec!["a", "b"]),
            (vec![("a", Paging), ("a", Done)], vec!["b"]),
            (vec![("a", Done), ("b", Done)], vec![]),
            // It has started over.
            (vec![("a", Done), ("b", Done), ("a", Paging)], vec!["a"]),
        ] {
            let mut receivers = Receivers::new();
            for (name, state) in requests {
                receivers.note_listed(&view, name, state);
            }
            assert_eq!(receivers.unfinished(&view), unfinished);
        }
    }
}
