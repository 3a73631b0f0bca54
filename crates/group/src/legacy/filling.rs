//! How callers get the turn to fill a missing key in. All callers at this node that wait for a key share one request to
//! the key's owners, however many they are.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::{Answer, GetError, Origin, Served, Source};
use groupcache_cluster::expiry::after;
use groupcache_cluster::failure::{NodeFailure, RemoveError, SetError};
use groupcache_cluster::hit::without_metadata;
use groupcache_cluster::loader::{LoadError, Loaded};
use groupcache_cluster::peer::PeerError;
use groupcache_cluster::replica::{Filling, ReplicaAnswer, ReplicaQuestion, Turn};
use groupcache_cluster::stats::Count;
use groupcache_cluster::view::{Place, View};
use groupcache_read_through::flight::{
    FlightLeader, Flights, JoinPolicy, TooManyFlights, WaitError, spawn_flights, while_active,
};
use groupcache_read_through::generation::PurgeState;
use groupcache_read_through::{count_for_answer, count_for_result};
use groupcache_store::value::{Entry, Key, Outcome};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout_at};

use crate::legacy::turns::TOKEN_HEAD;
use crate::legacy::{FlightResult, KeyValueEngine, KeyValueGroup};
use groupcache_key_value::results::{FillError, GetOrLock};

/// How many owners of a key are asked for a turn, one after the other.
const MAX_OWNERS: usize = 2;

/// How long an owner may take to answer before the next one is asked: at first, and after it has said that another
/// caller has the turn.
const FIRST_TIMEOUT: Duration = Duration::from_millis(500);
const WAITING_TIMEOUT: Duration = Duration::from_millis(1500);

/// The limit on concurrent requests for turns at one node, and the retry delay for callers beyond it.
const MAX_FLIGHTS: usize = 16_384;
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// How often a turn is extended before it would expire.
const EXTENSIONS: u32 = 3;

/// The answer of a key's owners, for all callers at this node that wait for it.
#[derive(Clone)]
pub(super) enum OwnerAnswer {
    Entry(Entry, Source),
    /// The turn to fill the key in, for the first caller that takes it.
    Turn(Arc<Mutex<Option<HeldTurn>>>),
    /// The callers have to ask again.
    AskAgain,
    /// No owner holds the whole group.
    NotWhole,
}

/// The requests for turns that are under way at this node.
pub(super) struct TurnFlights(Arc<Flights<OwnerAnswer>>);

impl Default for TurnFlights {
    fn default() -> Self {
        TurnFlights(Arc::new(Flights::new(MAX_FLIGHTS)))
    }
}

/// A turn that a caller at this node has. If it is dropped, the turn is given up, so that the next caller does not have
/// to wait until it expires.
pub(super) struct HeldTurn {
    group: Arc<KeyValueGroup>,
    key: Key,
    turn: Option<Turn>,
}

impl HeldTurn {
    fn filling(&self, outcome: Option<Outcome>, ttl: Option<Duration>) -> Filling {
        let token = self.turn.as_ref().map(|turn| turn.token.clone()).unwrap_or_default();
        Filling { key: self.key.clone(), token, outcome, ttl }
    }
}

impl Drop for HeldTurn {
    fn drop(&mut self) {
        if self.turn.is_some()
            && let Ok(runtime) = Handle::try_current()
        {
            let (group, filling) = (self.group.clone(), self.filling(None, None));
            let deadline = after(Instant::now(), group.window());
            runtime.spawn(async move { group.fill(filling, deadline).await.ok() });
        }
    }
}

fn failed_at_owner(reason: String) -> RemoveError {
    RemoveError::Partial(vec![NodeFailure { node: "the key's owner".to_owned(), reason }])
}

impl KeyValueGroup {
    /// Answers a key, or gives this caller the turn to fill it in. All other callers in the cluster wait meanwhile.
    pub(crate) async fn get_or_lock(
        self: &Arc<Self>,
        key: Key,
        deadline: Instant,
    ) -> Result<GetOrLock, GetError> {
        let whole = &self.engine;
        if let Some(answer) = self.cached(key.as_bytes(), Origin::Client) {
            return Ok(GetOrLock::Answer(answer));
        }
        let get = self.begin_fill(&key);
        match self.answer_or_turn(whole, &key, deadline).await {
            Ok(mut held_turn) => {
                get.end_with(Count::Loaded);
                held_turn.turn.take().map(GetOrLock::Turn).ok_or(GetError::NotReady)
            }
            Err((result, count)) => {
                without_metadata(self.count_result(get, result, count)).map(GetOrLock::Answer)
            }
        }
    }

    /// Answers a key. If it is missing, and no other caller in the cluster has the turn, fills it in with `load`.
    pub(crate) async fn get_or_fill<R>(
        self: &Arc<Self>,
        key: Key,
        load: impl FnOnce() -> R,
        deadline: Instant,
    ) -> Result<Answer, GetError>
    where
        R: Future<Output = Result<Loaded, LoadError>>,
    {
        let whole = &self.engine;
        if let Some(answer) = self.cached(key.as_bytes(), Origin::Client) {
            return Ok(answer);
        }
        let get = self.begin_fill(&key);
        let (result, count) = match self.answer_or_turn(whole, &key, deadline).await {
            Ok(held_turn) => {
                let result = self.load_and_fill(held_turn, load(), deadline).await;
                let count = count_for_result(&result);
                (result, count)
            }
            Err(answered) => answered,
        };
        without_metadata(self.count_result(get, result, count))
    }

    async fn load_and_fill(
        self: &Arc<Self>,
        mut held_turn: HeldTurn,
        load: impl Future<Output = Result<Loaded, LoadError>>,
        deadline: Instant,
    ) -> FlightResult {
        let began = self.leases.clock().now();
        let loaded = tokio::select! {
            loaded = timeout_at(deadline, load) => loaded.map_err(|_| GetError::DeadlineExceeded)??,
            never = self.keep_turn(&held_turn) => match never {},
        };
        let filling = held_turn.filling(Some(loaded.outcome.clone()), loaded.ttl);
        if let Err(error) = self.fill(filling, deadline).await {
            tracing::debug!(group = %self.name, %error, "answered a value that could not be filled in");
        }
        held_turn.turn = None;
        let entry = Entry { outcome: loaded.outcome, loaded: began, expires: None, source_version: None };
        Ok(Served::new(entry.into(), Source::Loader, false))
    }

    /// Extends a turn until this is dropped.
    async fn keep_turn(self: &Arc<Self>, held_turn: &HeldTurn) -> Infallible {
        let lapses = held_turn.turn.as_ref().map_or(Duration::MAX, |turn| turn.lapses);
        loop {
            sleep(lapses / EXTENSIONS).await;
            let Filling { key, token, .. } = held_turn.filling(None, None);
            // The value is still accepted if this fails.
            self.extend_fill_lock(key, token, after(Instant::now(), lapses)).await.ok();
        }
    }

    /// Waits for the turn to fill a missing key in. Returns an error with the result of the Get if the key has an
    /// answer, or if there is none.
    async fn answer_or_turn(
        self: &Arc<Self>,
        whole: &KeyValueEngine,
        key: &Key,
        deadline: Instant,
    ) -> Result<HeldTurn, (FlightResult, Count)> {
        loop {
            // A request that is already under way is not joined, because its answer may be older than this call.
            let joined = whole.turn_flights.0.join_or_start(
                key,
                self.hasher.hash_one(key),
                PurgeState::default(),
                JoinPolicy::UntilSent,
            );
            let (waiter, leader) =
                joined.map_err(|TooManyFlights| (Err(self.overloaded().into()), Count::Failed))?;
            if let Some(leader) = leader {
                spawn_flights(self.clone().ask_owners(key.clone(), leader));
            }
            let joined = waiter.joined;
            let (result, count) = match waiter.wait(deadline).await {
                Ok(OwnerAnswer::Turn(held_turn)) => match held_turn.lock().take() {
                    Some(held_turn) => return Ok(held_turn),
                    None => continue,
                },
                Ok(OwnerAnswer::AskAgain) => continue,
                Ok(OwnerAnswer::Entry(entry, source)) => {
                    let answer = Served::new(entry.into(), source, false);
                    let count = if joined { Count::Joined } else { count_for_answer(&answer) };
                    (Ok(answer), count)
                }
                Ok(OwnerAnswer::NotWhole) => (Err(GetError::NotReady.into()), Count::NotReady),
                Err(WaitError::Deadline) => (Err(GetError::DeadlineExceeded.into()), Count::DeadlineExceeded),
                Err(WaitError::FlightLost) => (Err(GetError::lost(&self.name).into()), Count::Failed),
            };
            return Err((result, count));
        }
    }

    fn overloaded(&self) -> GetError {
        self.counters.add(Count::LoadsShed);
        let message = format!("group {}: {MAX_FLIGHTS} questions are in flight at this node", self.name);
        GetError::Load(LoadError::Overloaded { message: message.into(), retry_after: RETRY_AFTER })
    }

    /// Asks the key's owners on behalf of all callers that wait, after the previous request has ended.
    async fn ask_owners(self: Arc<Self>, key: Key, leader: FlightLeader<OwnerAnswer>) {
        let answer = async {
            leader.wait_for_predecessor().await;
            if leader.mark_sent(false) {
                self.request_turn(&key, ReplicaQuestion::Turn(key.clone())).await
            } else {
                OwnerAnswer::AskAgain
            }
        };
        let Some(answer) = while_active([&leader].into_iter(), pin!(answer)).await else { return };
        leader.finish(answer);
    }

    /// Asks the key's owners until one answers that holds the whole group. That takes until no other caller has the
    /// turn.
    pub(super) async fn request_turn(self: &Arc<Self>, key: &Key, question: ReplicaQuestion) -> OwnerAnswer {
        let Some(view) = self.view() else { return OwnerAnswer::NotWhole };
        for place in view.ranked(key.as_bytes(), MAX_OWNERS) {
            let mut timeout = FIRST_TIMEOUT;
            loop {
                let deadline = after(Instant::now(), timeout);
                let (answer, source) = match place {
                    Place::Me => match question {
                        ReplicaQuestion::UpdateTurn(_) => {
                            (self.update_turn_here(key, deadline).await, Source::Main)
                        }
                        _ => (self.turn_here(key, Origin::Client, deadline).await, Source::Main),
                    },
                    Place::Peer(owner) => {
                        let call = self.call_to_peer(view.version(), deadline, question.clone());
                        let reply = timeout_at(deadline, self.peers.ask(owner, call)).await;
                        let answer = reply.ok().and_then(Result::ok).map(|reply| reply.answer);
                        (answer.unwrap_or(ReplicaAnswer::NotWhole), Source::Peer)
                    }
                };
                match answer {
                    ReplicaAnswer::Entry(entry) => return OwnerAnswer::Entry(entry, source),
                    ReplicaAnswer::Turn(turn) => {
                        let held_turn = HeldTurn { group: self.clone(), key: key.clone(), turn: Some(turn) };
                        return OwnerAnswer::Turn(Arc::new(Mutex::new(Some(held_turn))));
                    }
                    ReplicaAnswer::Lapsed
                        if self.view().is_some_and(|now| now.version() > view.version()) =>
                    {
                        return OwnerAnswer::AskAgain;
                    }
                    ReplicaAnswer::Lapsed => timeout = WAITING_TIMEOUT,
                    _ => break,
                }
            }
        }
        OwnerAnswer::NotWhole
    }

    /// Fills a key in with the value for a turn, or gives the turn up if the value is `None`. A Set or Remove that was
    /// called after the turn was given wins.
    pub(crate) async fn fill(
        self: &Arc<Self>,
        mut filling: Filling,
        deadline: Instant,
    ) -> Result<(), FillError> {
        let size = match &filling.outcome {
            Some(Outcome::Value(value)) => self.check_size(&filling.key, value.len()),
            _ => Ok(()),
        };
        if size.is_err() {
            // Gives the turn up, so that the next caller does not have to wait.
            filling.outcome = None;
        }
        let (key, token) = (filling.key.clone(), filling.token.clone());
        self.ask_issuer(&key, &token, ReplicaQuestion::Fill(filling), deadline).await?;
        Ok(size?)
    }

    /// Lets a turn begin anew, because its caller still computes the value. The value is also accepted if this fails.
    pub(crate) async fn extend_fill_lock(
        self: &Arc<Self>,
        key: Key,
        token: Bytes,
        deadline: Instant,
    ) -> Result<(), FillError> {
        let question = ReplicaQuestion::Extend { key: key.clone(), token: token.clone() };
        self.ask_issuer(&key, &token, question, deadline).await
    }

    /// Sends a question about a turn to the member that has given it.
    async fn ask_issuer(
        self: &Arc<Self>,
        key: &Key,
        token: &Bytes,
        question: ReplicaQuestion,
        deadline: Instant,
    ) -> Result<(), FillError> {
        let view = self.view().ok_or(SetError::Remove(RemoveError::NotReady))?;
        let answer = match self.issuing_member(&view, key, token)? {
            None => self.answer_question(view.me(), question, deadline).await,
            Some(member) => {
                let call = self.call_to_peer(view.version(), deadline, question);
                match timeout_at(deadline, self.peers.ask(member, call)).await {
                    Ok(Ok(reply)) => reply.answer,
                    // The member's turns are lost with it.
                    Ok(Err(PeerError::Unreachable(_) | PeerError::Refused(_))) => ReplicaAnswer::Lapsed,
                    Err(_) | Ok(Err(PeerError::DeadlineExceeded)) => {
                        ReplicaAnswer::Failed(PeerError::DeadlineExceeded.to_string())
                    }
                }
            }
        };
        match answer {
            ReplicaAnswer::Done => Ok(()),
            ReplicaAnswer::Foreign => Err(FillError::Foreign),
            ReplicaAnswer::Failed(reason) => Err(SetError::Remove(failed_at_owner(reason)).into()),
            _ => Err(FillError::Lapsed),
        }
    }

    /// The member that gave the turn; `None` if it was this node.
    fn issuing_member<'a>(
        &self,
        view: &'a View,
        key: &Key,
        token: &Bytes,
    ) -> Result<Option<&'a groupcache_ring::Member>, FillError> {
        if token.len() <= TOKEN_HEAD || token[8..TOKEN_HEAD] != self.key_hash(key).to_be_bytes() {
            return Err(FillError::Foreign);
        }
        let name = std::str::from_utf8(&token[TOKEN_HEAD..]).map_err(|_| FillError::Foreign)?;
        if name == view.me() {
            return Ok(None);
        }
        view.member(name).map(Some).ok_or(FillError::Lapsed)
    }
}
