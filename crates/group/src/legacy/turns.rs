//! Turns: one caller in the cluster fills a missing key in, and all others wait for its value (W6).
//!
//! The key's owner gives the turns. Each turn gets the number of a change when it begins. So a Set or Remove that is
//! called while the caller computes its value has a higher number, and wins at every node (W1).
//!
//! A caller extends its turn while it computes. If it does not, the next caller gets a turn, too. The first value that
//! arrives is stored, also that of a turn which has expired, and ends the turns of all others.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use groupcache_cluster::answer::{GetError, Origin};
use groupcache_cluster::expiry::{after, expiry_time};
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::replica::{Filling, ReplicaAnswer, Step, Turn};
use groupcache_cluster::simulation::{random_state, watch};
use groupcache_cluster::{rules, trace};
use groupcache_ring::hash::xxh64;
use groupcache_store::value::{Entry, Key, Outcome};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::legacy::KeyValueGroup;

/// Most turns that one node gives at the same time.
const MAX_TURNS: usize = 16_384;

/// Most expired turns of one key whose values are still accepted.
const MAX_EXPIRED: usize = 16;

/// How long before its deadline a question for a turn is answered.
const ANSWER_MARGIN: Duration = Duration::from_millis(100);

/// The length of a token's first part: a random number and a hash of the group and key. The name of the node that gave
/// the turn follows.
pub(super) const TOKEN_HEAD: usize = 16;

/// The turns that this node has given.
#[derive(Debug, Default)]
pub(super) struct GivenTurns(Mutex<HashMap<Key, GivenTurn>>);

#[derive(Debug)]
struct GivenTurn {
    id: u64,
    /// The number of the change that stores the value.
    number: u64,
    until: Instant,
    /// True if a value has arrived and is being stored at every node.
    is_used: bool,
    /// The ids and numbers of earlier turns, whose callers may still compute a value.
    expired: Vec<(u64, u64)>,
    /// Set when the turn ends.
    end: Arc<watch::Sender<Option<TurnEnd>>>,
}

/// How a turn ended.
#[derive(Clone, Debug, PartialEq, Eq)]
enum TurnEnd {
    /// There is no such key.
    NotFound,
    /// The value is stored, or the turn was given up: look again.
    LookAgain,
}

/// What the caller of a missing key has to do.
enum TurnDecision {
    Wait(watch::Receiver<Option<TurnEnd>>, Instant),
    Fill(Turn),
    TooMany,
}

impl GivenTurns {
    fn request(
        &self,
        key: &Key,
        now: Instant,
        duration: Duration,
        give: impl FnOnce() -> (u64, u64, Bytes),
    ) -> TurnDecision {
        let mut turns = self.0.lock();
        if let Some(turn) = turns.get(key).filter(|turn| rules::must_wait_for_lock(now < turn.until)) {
            return TurnDecision::Wait(turn.end.subscribe(), turn.until);
        }
        if turns.len() >= MAX_TURNS {
            turns.retain(|_, turn| now < turn.until);
            if turns.len() >= MAX_TURNS {
                return TurnDecision::TooMany;
            }
        }
        let (id, number, token) = give();
        let former = turns.remove(key).filter(|turn| !turn.is_used);
        let expired = former.map_or_else(Vec::new, |mut former| {
            former.expired.push((former.id, former.number));
            // The oldest goes first: its caller has most likely given up.
            let surplus = former.expired.len().saturating_sub(MAX_EXPIRED);
            former.expired.drain(..surplus);
            former.expired
        });
        let turn = GivenTurn {
            id,
            number,
            until: after(now, duration),
            is_used: false,
            expired,
            end: Arc::new(watch::Sender::new(None)),
        };
        turns.insert(key.compact(), turn);
        TurnDecision::Fill(Turn { token, lapses: duration })
    }

    /// Uses a turn to store its value, and returns the turn's number. Other callers wait until that is done, also one
    /// that has the turn now.
    fn use_turn(&self, key: &Key, id: u64, deadline: Instant) -> Option<u64> {
        let mut turns = self.0.lock();
        let turn = turns.get_mut(key).filter(|turn| !turn.is_used)?;
        if turn.id != id {
            (turn.id, turn.number) = *turn.expired.iter().find(|expired| expired.0 == id)?;
        }
        (turn.is_used, turn.until) = (true, deadline.max(turn.until));
        Some(turn.number)
    }

    /// Lets a turn begin anew, because its caller still computes. Returns false if another caller has it now.
    fn extend(&self, key: &Key, id: u64, now: Instant, duration: Duration) -> bool {
        let mut turns = self.0.lock();
        let turn = turns.get_mut(key).filter(|turn| turn.id == id && !turn.is_used);
        turn.map(|turn| turn.until = after(now, duration)).is_some()
    }

    /// Ends a turn whose caller gives up. Returns false if it is unknown.
    fn give_up(&self, key: &Key, id: u64) -> bool {
        let mut turns = self.0.lock();
        let Some(turn) = turns.get_mut(key).filter(|turn| !turn.is_used) else { return false };
        if turn.id != id {
            let before = turn.expired.len();
            turn.expired.retain(|expired| expired.0 != id);
            return turn.expired.len() < before;
        }
        // The values of earlier turns are still accepted.
        turn.until = Instant::now();
        turn.end.send_replace(Some(TurnEnd::LookAgain));
        true
    }

    /// Ends a turn, and wakes the callers that wait for it.
    fn end(&self, key: &Key, id: u64, end: TurnEnd) {
        let mut turns = self.0.lock();
        if turns.get(key).is_some_and(|turn| turn.id == id)
            && let Some(turn) = turns.remove(key)
        {
            turn.end.send_replace(Some(end));
        }
    }
}

impl KeyValueGroup {
    /// Answers a key as its owner, or gives the turn to fill it in. Returns `Lapsed` if another caller still has the
    /// turn at the deadline.
    pub(super) async fn turn_here(&self, key: &Key, origin: Origin, deadline: Instant) -> ReplicaAnswer {
        let whole = &self.engine;
        loop {
            let answer = match &whole.share {
                None => self.answer_from_whole(key, origin),
                Some(_) => match self.answer_from_shares(whole, key, Origin::Client, deadline).await.0 {
                    Err(failed) if failed.error == GetError::DeadlineExceeded => {
                        return ReplicaAnswer::Lapsed;
                    }
                    // A turn gets the number of a change.
                    answer => answer.ok().filter(|_| self.may_change()),
                },
            };
            let Some(answer) = answer else { return ReplicaAnswer::NotWhole };
            if answer.entry.outcome != Outcome::NotFound {
                return ReplicaAnswer::Entry(answer.entry);
            }
            let duration = self.state.load().settings.load_timeout;
            let give = || {
                let id = random_state().hash_one(0u8);
                (id, whole.changes.lock().new_number(id), self.token(key, id))
            };
            match whole.turns.request(key, Instant::now(), duration, give) {
                TurnDecision::Fill(turn) => return ReplicaAnswer::Turn(turn),
                TurnDecision::TooMany => return ReplicaAnswer::NotWhole,
                TurnDecision::Wait(mut end, until) => {
                    let end = timeout_at(until.min(deadline), end.wait_for(Option::is_some)).await;
                    if let Ok(Ok(end)) = end
                        && end.clone() == Some(TurnEnd::NotFound)
                    {
                        return ReplicaAnswer::Entry(answer.entry);
                    }
                    if Instant::now() >= deadline {
                        return ReplicaAnswer::Lapsed;
                    }
                }
            }
        }
    }

    /// Gives the turn to update a key, once no other caller has it. Returns `Lapsed` if another one still has it at the
    /// deadline.
    pub(super) async fn update_turn_here(&self, key: &Key, deadline: Instant) -> ReplicaAnswer {
        let whole = &self.engine;
        let Some(_first) = whole.update_turn_waiters.enter(self.hasher.hash_one(key), deadline).await else {
            return ReplicaAnswer::Lapsed;
        };
        loop {
            let duration = self.state.load().settings.load_timeout;
            let give = || {
                let id = random_state().hash_one(0u8);
                (id, 0, self.token(key, id))
            };
            match whole.update_turns.request(key, Instant::now(), duration, give) {
                TurnDecision::Fill(turn) => return ReplicaAnswer::Turn(turn),
                TurnDecision::TooMany => return ReplicaAnswer::NotWhole,
                TurnDecision::Wait(mut end, until) => {
                    let _ = timeout_at(until.min(deadline), end.wait_for(Option::is_some)).await;
                    if Instant::now() >= deadline {
                        return ReplicaAnswer::Lapsed;
                    }
                }
            }
        }
    }

    /// Stores the value for a turn that this node has given.
    pub(super) async fn fill_here(self: &Arc<Self>, filling: Filling, deadline: Instant) -> ReplicaAnswer {
        let Filling { key, token, outcome, ttl } = filling;
        let whole = &self.engine;
        let Some(id) = id_of(&token) else { return ReplicaAnswer::Foreign };
        let Some(outcome) = outcome else {
            return done_if(whole.turns.give_up(&key, id) || whole.update_turns.give_up(&key, id));
        };
        let Some(number) = whole.turns.use_turn(&key, id, deadline) else { return ReplicaAnswer::Lapsed };
        let Outcome::Value(value) = outcome else {
            whole.turns.end(&key, id, TurnEnd::NotFound);
            return ReplicaAnswer::Done;
        };
        let now = self.leases.clock().now();
        let expires = expiry_time(now, [self.settings().ttl, ttl, None], self.hasher.hash_one(&key));
        let entry = Entry { outcome: Outcome::Value(value), loaded: now, expires, source_version: None };
        let what = PurgeTarget::Keys(Arc::from([key.clone()]));
        let group = self.clone();
        // In a task of its own, so that the change continues if the caller goes away, and the turn ends after it.
        let stored = trace::spawn(async move {
            let stored =
                group.change_everywhere(what, Step::Store(entry.into()), Some(number), deadline).await;
            group.engine.turns.end(&key, id, TurnEnd::LookAgain);
            stored
        });
        match stored.await.unwrap_or_else(|_| Err(self.task_failed_error())) {
            Ok(()) => ReplicaAnswer::Done,
            Err(error) => ReplicaAnswer::Failed(error.to_string()),
        }
    }

    /// Extends a turn that this node has given.
    pub(super) fn extend_here(&self, key: &Key, token: &Bytes) -> ReplicaAnswer {
        let (whole, Some(id)) = (&self.engine, id_of(token)) else { return ReplicaAnswer::Foreign };
        let duration = self.state.load().settings.load_timeout;
        done_if(whole.turns.extend(key, id, Instant::now(), duration))
    }

    fn token(&self, key: &Key, id: u64) -> Bytes {
        let view = self.view();
        let me = view.as_ref().map_or("", |view| view.me());
        let mut token = BytesMut::with_capacity(TOKEN_HEAD + me.len());
        token.put_u64(id);
        token.put_u64(self.key_hash(key));
        token.put_slice(me.as_bytes());
        token.freeze()
    }

    /// A hash of the group and key that is the same at every node.
    pub(super) fn key_hash(&self, key: &Key) -> u64 {
        xxh64(&[self.name.as_bytes(), b"\0", key.as_bytes()].concat())
    }
}

/// When another node's request for a turn is answered at the latest: a little before its deadline. Otherwise that node
/// would take this one for unreachable, and ask the next owner.
pub(super) fn answer_time(deadline: Instant) -> Instant {
    let time_left = deadline.saturating_duration_since(Instant::now());
    deadline - (time_left / 4).min(ANSWER_MARGIN)
}

/// The id of the turn that a token was given for.
fn id_of(token: &Bytes) -> Option<u64> {
    token.first_chunk::<8>().map(|id| u64::from_be_bytes(*id))
}

fn done_if(is_done: bool) -> ReplicaAnswer {
    if is_done { ReplicaAnswer::Done } else { ReplicaAnswer::Lapsed }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Catches: the value of a caller that had the turn just before is refused, and that of the first one accepted.
    #[test]
    fn of_many_expired_turns_the_latest_are_still_accepted() {
        let (turns, key, start) = (GivenTurns::default(), Key::new("k", 8).unwrap(), Instant::now());
        let last = MAX_EXPIRED as u64 + 4;
        for id in 0..=last {
            let now = after(start, Duration::from_secs(id));
            let turn = turns.request(&key, now, Duration::from_secs(1), || (id, 100 + id, Bytes::new()));
            assert!(matches!(turn, TurnDecision::Fill(_)), "turn {id}");
        }
        assert_eq!(turns.use_turn(&key, last - 1 - MAX_EXPIRED as u64, start), None);
        assert_eq!(turns.use_turn(&key, last - 1, start), Some(100 + last - 1));
    }
}
