//! A failure detector for peeks: previous owners that do not respond are skipped for a while.

use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_cluster::peer::PeerError;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long an observation counts. A peer that does not answer is skipped for this time, because waiting for a dead
/// peer would slow every load down.
const OBSERVATION_LIFETIME: Duration = Duration::from_secs(1);

/// The last observation of each peer. There are at most as many as members of the previous rings.
#[derive(Debug, Default)]
pub(super) struct PeerHealth(Mutex<Vec<Observation>>);

#[derive(Debug)]
struct Observation {
    peer: String,
    /// True if the peer responded.
    is_alive: bool,
    at: Instant,
}

impl PeerHealth {
    /// False if the peer failed to respond within the last second.
    pub(super) fn may_ask(&self, peer: &str, now: Instant) -> bool {
        let unresponsive = |seen: &Observation| {
            seen.peer == peer && !seen.is_alive && now < after(seen.at, OBSERVATION_LIFETIME)
        };
        !self.0.lock().iter().any(unresponsive)
    }

    /// Records the result of a peek.
    pub(super) fn record<T>(&self, peer: &str, result: &Result<T, PeerError>, now: Instant) {
        // A rejection counts as a response: it is immediate, and the peer may be able to serve a moment later. If the
        // connection is refused, the peer is gone.
        let is_alive = matches!(result, Ok(_) | Err(PeerError::Refused(_)));
        let mut observations = self.0.lock();
        observations.retain(|seen| now < after(seen.at, OBSERVATION_LIFETIME));
        match observations.iter_mut().find(|seen| seen.peer == peer) {
            // The peer has answered another peek recently, so it is alive and only slow.
            Some(seen) if seen.is_alive && matches!(result, Err(PeerError::DeadlineExceeded)) => {}
            // Peeks that were sent before the first failure must not extend the pause.
            Some(seen) if !seen.is_alive && !is_alive => {}
            Some(seen) => (seen.is_alive, seen.at) = (is_alive, now),
            None => observations.push(Observation { peer: peer.to_owned(), is_alive, at: now }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMED_OUT: Result<(), PeerError> = Err(PeerError::DeadlineExceeded);

    #[test]
    fn an_unresponsive_peer_is_skipped_for_a_second() {
        let health = PeerHealth::default();
        let now = Instant::now();
        assert!(health.may_ask("a", now));
        health.record("a", &TIMED_OUT, now);
        // The answer to an earlier peek, which arrives late.
        health.record("a", &TIMED_OUT, now + OBSERVATION_LIFETIME / 2);
        assert!(!health.may_ask("a", now) && health.may_ask("b", now));
        assert!(health.may_ask("a", now + OBSERVATION_LIFETIME));
    }

    #[test]
    fn a_peer_that_answered_recently_may_be_slow() {
        let health = PeerHealth::default();
        let now = Instant::now();
        health.record("a", &Ok(()), now);
        health.record("a", &TIMED_OUT, now + OBSERVATION_LIFETIME / 2);
        assert!(health.may_ask("a", now + OBSERVATION_LIFETIME / 2));
        health.record("a", &TIMED_OUT, now + OBSERVATION_LIFETIME);
        assert!(!health.may_ask("a", now + OBSERVATION_LIFETIME), "a second without an answer");
        health.record("a", &Ok(()), now + OBSERVATION_LIFETIME);
        assert!(health.may_ask("a", now + OBSERVATION_LIFETIME), "the answer to an earlier peek");
    }

    /// Fails if a rejection marks the peer as unresponsive.
    #[test]
    fn a_peer_that_rejects_is_alive() {
        let health = PeerHealth::default();
        let now = Instant::now();
        health.record::<()>("a", &Err(PeerError::Refused("it may serve nothing now".into())), now);
        assert!(health.may_ask("a", now));
        health.record("a", &TIMED_OUT, now + OBSERVATION_LIFETIME / 2);
        assert!(health.may_ask("a", now + OBSERVATION_LIFETIME / 2), "it is only slow");
    }

    #[test]
    fn an_unreachable_peer_is_not_asked_even_if_it_answered_recently() {
        let health = PeerHealth::default();
        let now = Instant::now();
        health.record("a", &Ok(()), now);
        health.record::<()>("a", &Err(PeerError::Unreachable("gone".into())), now);
        assert!(!health.may_ask("a", now));
    }
}
