//! Tracks which new owners are done with this node's entries, so that it knows when it may stop.

use std::collections::BTreeMap;
use std::time::Duration;

use groupcache_cluster::view::View;
use groupcache_ring::{Member, State};
use tokio::time::Instant;

/// After this time without requests, a receiver that cannot report its end counts as done.
const UNPAGED_IDLE_TIME: Duration = Duration::from_secs(2);

/// How far a receiver has come.
#[derive(Clone, Copy)]
pub(super) enum ReceiverState {
    Paging,
    Done,
    /// It runs release 0.2 or earlier, and has got its list of keys.
    Unpaged,
}

/// The requests of receivers since the ring has changed.
pub(super) struct Receivers {
    by_name: BTreeMap<String, ReceiverState>,
    last_request: Instant,
}

impl Receivers {
    pub(super) fn new() -> Self {
        Receivers { by_name: BTreeMap::new(), last_request: Instant::now() }
    }

    /// Records that a member has got keys.
    pub(super) fn note_listed(&mut self, view: &View, name: &str, state: ReceiverState) {
        if view.member(name).is_some() {
            self.by_name.insert(name.to_owned(), state);
            self.note_request();
        }
    }

    pub(super) fn note_request(&mut self) {
        self.last_request = Instant::now();
    }

    pub(super) fn idle_time(&self) -> Duration {
        self.last_request.elapsed()
    }

    /// The names of the owners that are not done.
    pub(super) fn unfinished<'a>(&self, view: &'a View) -> Vec<&'a str> {
        let is_done = |member: &Member| match self.by_name.get(&member.name) {
            Some(ReceiverState::Done) => true,
            Some(ReceiverState::Unpaged) => self.idle_time() >= UNPAGED_IDLE_TIME,
            Some(ReceiverState::Paging) | None => false,
        };
        let owners = view.others().filter(|member| member.state == State::Active);
        owners.filter(|member| !is_done(member)).map(|member| member.name.as_str()).collect()
    }
}
