//! One round of a Remove: purges all members, and collects the acknowledgements that arrive within one window.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use groupcache_cluster::concurrent::Concurrent;
use groupcache_cluster::expiry::after;
use groupcache_cluster::failure::NodeFailure;
use groupcache_cluster::peer::{
    Absent, KeyPositions, LoggedPurge, PeerError, Process, PurgeOutcome, PurgeReport, PurgeRequest,
    PurgeRound, PurgeTarget, Reply,
};
use groupcache_cluster::rules;
use groupcache_cluster::view::{MembershipsInEffect, Place, View};
use groupcache_ring::Member;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep, sleep_until};

use crate::invalidation::purge;
use crate::invalidation::remove::clients::PendingClients;
use crate::invalidation::remove::round_limit::{PAUSE, RoundLimit};
use crate::invalidation::remove::round_result::Round;
use crate::invalidation::remove::scope::Scope;
use crate::owners::is_mine;

/// A round that ends this long after its window shows that this node was paused.
const PAUSE_THRESHOLD: Duration = Duration::from_millis(100);

/// The delay before each purge to a member that has missed a round.
const PROBE_PAUSE: Duration = Duration::from_millis(100);

/// Stands for the generation of a key at a Go process, which has none. It is not 0, which would mean that the value is
/// rejected.
const NO_GENERATION: u64 = 1;

type PendingPurge = BoxFuture<'static, (String, Result<Reply<PurgeReport>, PeerError>)>;

/// Voters fence an absent member for this fraction of a window, which delays its return by as much (R8).
const ABSENT_FENCE_SHARE: u32 = 4;

/// Whether purges open the windows of their keys (K2).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Windows {
    Open,
    /// No node would answer a peer with the old value (D8).
    Omit,
}

/// What a Remove purges, and the generations that the nodes have returned.
pub(super) struct Rounds {
    pub(super) what: PurgeTarget,
    pub(super) source_version: Option<u64>,
    /// True for a Set, which stores a value afterwards.
    store_follows: bool,
    /// The generations that the purges of the last round returned, by node.
    generations: HashMap<String, u64>,
    /// In a batch, the keys that get a value at this node, and then the generations of all its keys here.
    sets: KeyPositions,
    batch_generations: Vec<u64>,
    windows: Windows,
    /// The members that the running round would like to skip.
    absent: Option<Absent>,
    /// The clients that the last round has left. Its purges have also found those of earlier rounds (N3).
    pub(super) clients: PendingClients,
}

impl Rounds {
    pub(super) fn new(what: PurgeTarget, source_version: Option<u64>, store_follows: bool) -> Self {
        Rounds {
            what,
            source_version,
            store_follows,
            generations: HashMap::new(),
            sets: KeyPositions::NONE,
            batch_generations: Vec::new(),
            windows: Windows::Open,
            absent: None,
            clients: PendingClients::default(),
        }
    }

    pub(super) fn of_batch(what: PurgeTarget, sets: KeyPositions, windows: Windows) -> Self {
        Rounds { sets, windows, ..Rounds::new(what, None, false) }
    }

    /// Purges this node, then all members concurrently. Members in `optional` are purged but not waited for.
    pub(super) async fn run(
        &mut self,
        scope: &mut Scope,
        number: PurgeRound,
        optional: &BTreeSet<String>,
        limit: RoundLimit,
    ) -> Round {
        let clock = scope.cache.leases.clock().clone();
        // Measured on the clock that counts suspended time: a response after the window has closed is not an
        // acknowledgement.
        let began = clock.now();
        let window_end = after(began, scope.window);
        self.absent =
            if number == PurgeRound::First && limit.hurries_absent() { absent_members(scope) } else { None };
        let mut round = self.purge_here(scope, number);
        let mut adopted = scope.cache.adopted.subscribe();
        let mut pending = Concurrent::<PendingPurge>::default();
        let mut contacted = self.contact(scope, None, &mut pending, number, limit);
        round.required = self.required(scope, optional);
        let mut timeout = pin!(sleep_until(limit.deadline));
        loop {
            self.skip_absent(scope, &mut round, began);
            let Some(wait_end) = limit.wait_end(scope, &round) else { break };
            if wait_end != timeout.deadline() {
                timeout.as_mut().reset(wait_end);
            }
            tokio::select! {
                biased;
                Some((node, ack)) = pending.next() => {
                    // If this task was suspended, an answer and the timeout may be ready at the same time, and the
                    // answer is handled first.
                    let ack = if clock.now() < window_end { ack } else { Err(PeerError::DeadlineExceeded) };
                    self.handle_ack(scope, node, ack, &mut round);
                }
                changed = adopted.changed() => {
                    if changed.is_err() {
                        break;
                    }
                    if scope.adopt_newer_view() {
                        contacted = self.contact(scope, Some(&contacted), &mut pending, number, limit);
                        round.required = self.required(scope, optional);
                    }
                }
                () = &mut timeout => break,
            }
            if Instant::now() >= wait_end {
                break;
            }
        }
        if !pending.is_empty() {
            // Optional and absent members are still purged until the end of the window (R4).
            tokio::spawn(async move { while pending.next().await.is_some() {} });
        }
        if scope.adopt_newer_view() {
            round.required = self.required(scope, optional);
        }
        for node in round.missing() {
            round.reasons.entry(node).or_insert_with(|| PeerError::DeadlineExceeded.to_string());
        }
        round.newer_membership = scope.newer_membership();
        round.was_paused = clock.now() > after(window_end, PAUSE_THRESHOLD);
        round.ended_early = limit.has_time_left();
        self.absent = None;
        round
    }

    /// Completes a round that lacks only absent members, if enough voters still fence them and have logged the purge.
    /// Such a member has no lease now, and gets none without that record (R8).
    fn skip_absent(&self, scope: &Scope, round: &mut Round, began: Instant) {
        let Some(Absent { nodes, fence_time }) = &self.absent else { return };
        if round.acknowledged.len() + nodes.len() < round.required.len()
            || scope.newer_membership().is_some()
            || scope.cache.leases.clock().now() >= after(began, *fence_time)
        {
            return;
        }
        let missing = round.missing();
        if !missing.is_empty() && scope.are_blocked(&missing, |voter| round.confirms(voter, &missing)) {
            round.required.retain(|node| !missing.contains(node));
            round.has_skipped = true;
        }
    }

    fn window(&self, scope: &Scope) -> Duration {
        match self.windows {
            Windows::Open => scope.window,
            Windows::Omit => Duration::ZERO,
        }
    }

    /// Returns when one of these members acknowledges a purge. That counts for no round, because the windows of the
    /// other members may have closed (R1).
    pub(super) async fn wait_for_late_answer(&self, scope: &Scope, nodes: &BTreeSet<String>) {
        let members = nodes.iter().filter_map(|node| scope.in_effect.members.get(node));
        let mut probes: FuturesUnordered<_> = members.map(|member| self.probe(scope, member)).collect();
        if probes.next().await.is_none() {
            std::future::pending::<()>().await;
        }
    }

    async fn probe(&self, scope: &Scope, member: &Arc<Member>) {
        loop {
            sleep(PROBE_PAUSE).await;
            let limit = RoundLimit::usual(scope);
            let purge = self.send_purge(scope, member.clone(), self.what.clone(), PurgeRound::First, limit);
            if let (_, Ok(_)) = purge.await {
                return;
            }
        }
    }

    /// Sends the purge to the other members, except those that were contacted `before`. Returns all that are now.
    fn contact(
        &self,
        scope: &Scope,
        before: Option<&MembershipsInEffect>,
        pending: &mut Concurrent<PendingPurge>,
        number: PurgeRound,
        limit: RoundLimit,
    ) -> Arc<MembershipsInEffect> {
        for (name, member) in &scope.in_effect.members {
            if name != scope.me() && !before.is_some_and(|before| before.members.contains_key(name)) {
                pending.push(self.send_purge(scope, Arc::clone(member), self.what.clone(), number, limit));
            }
        }
        Arc::clone(&scope.in_effect)
    }

    /// The members that must acknowledge.
    fn required(&self, scope: &Scope, optional: &BTreeSet<String>) -> BTreeSet<String> {
        let names = scope.in_effect.members.keys();
        names
            .filter(|node| !optional.contains(*node) && rules::must_purge(|| self.owns(scope, node)))
            .cloned()
            .collect()
    }

    /// True if the node owns one of the purged keys.
    fn owns(&self, scope: &Scope, node: &str) -> bool {
        let PurgeTarget::Keys(keys) = &self.what else { return true };
        keys.iter().any(|key| match scope.view.owner(key.as_bytes()) {
            Some(Place::Peer(owner)) => owner.name == node,
            _ => false,
        })
    }

    /// Purges this node, and begins the round's result with that.
    fn purge_here(&mut self, scope: &Scope, number: PurgeRound) -> Round {
        let me = scope.me().to_owned();
        let acknowledged = BTreeSet::from([me.clone()]);
        let window = self.window(scope);
        self.generations.clear();
        if let PurgeTarget::Keys(keys) = &self.what
            && self.sets != KeyPositions::NONE
        {
            let (generations, holders) = purge::purge_batch(&scope.cache, keys, self.sets, window);
            self.batch_generations = generations;
            self.clients = PendingClients::new(holders);
        } else {
            let purged =
                purge::purge(&scope.cache, &self.what, window, self.source_version, self.store_follows);
            self.note_generation(&me, purged.generation);
            self.clients = PendingClients::new(purged.holders);
        }
        let leases = &scope.cache.leases;
        let fenced = match number {
            PurgeRound::First => leases.fence_absent(self.absent.as_ref().filter(|_| scope.is_voter(&me))),
            PurgeRound::Second => leases.confirm_fences(scope.id),
        };
        leases.log_purge(scope.view.version(), &fenced, || LoggedPurge {
            group: scope.cache.named(),
            what: self.what.clone(),
            window: scope.window,
            source_version: self.source_version,
        });
        let mut confirmed = BTreeMap::new();
        if !fenced.is_empty() {
            confirmed.insert(me, fenced);
        }
        Round {
            acknowledged,
            reasons: BTreeMap::new(),
            confirmed,
            required: BTreeSet::new(),
            newer_membership: None,
            was_paused: false,
            ended_early: false,
            has_skipped: false,
        }
    }

    /// Sends the purge to one member until it acknowledges or the round ends. A member that is presumed absent gets it
    /// only once.
    fn send_purge(
        &self,
        scope: &Scope,
        member: Arc<Member>,
        what: PurgeTarget,
        number: PurgeRound,
        limit: RoundLimit,
    ) -> PendingPurge {
        let cache = scope.cache.clone();
        let request = PurgeRequest {
            what,
            window: self.window(scope),
            source_version: self.source_version,
            id: scope.id,
            round: number,
            store_follows: self.store_follows,
            placement: None,
            absent: self.absent.clone().filter(|_| scope.is_voter(&member.name)),
        };
        let call = cache.call_to_peer(scope.view.version(), limit.deadline, request);
        Box::pin(async move {
            loop {
                let ack = match cache.peers.ask(&member, call.clone()).await {
                    Ok(Reply { version, answer: ack }) => {
                        cache.leases.note_alive(Process { node: &member.name, boot: ack.boot });
                        match ack.outcome {
                            PurgeOutcome::Purged(report) => Ok(Reply { version, answer: report }),
                            PurgeOutcome::UnknownGroup => Err(unknown_group_error()),
                        }
                    }
                    Err(error) => Err(error),
                };
                let retries = || limit.allows_retry(&cache, &member.name);
                match ack {
                    Err(PeerError::Unreachable(_) | PeerError::Refused(_)) if retries() => sleep(PAUSE).await,
                    ack => return (member.name.clone(), ack),
                }
            }
        })
    }

    /// Only the store of a Set needs the generations.
    fn note_generation(&mut self, node: &str, generation: u64) {
        if self.store_follows {
            self.generations.insert(node.to_owned(), generation);
        }
    }

    fn handle_ack(
        &mut self,
        scope: &mut Scope,
        node: String,
        ack: Result<Reply<PurgeReport>, PeerError>,
        round: &mut Round,
    ) {
        match ack {
            Ok(Reply { version, answer: ack }) => {
                scope.note_version(&node, version);
                self.note_generation(&node, ack.generation);
                self.clients.note_report(scope, &node, ack.clients);
                if !ack.fenced.is_empty() {
                    round.confirmed.insert(node.clone(), ack.fenced);
                }
                round.acknowledged.insert(node);
            }
            Err(error) => {
                round.reasons.insert(node, error.to_string());
            }
        }
    }

    /// Purges the keys at each Go process that owns them, or, if `owned` is false, at those that do not. Returns the
    /// processes that did not acknowledge.
    pub(super) async fn purge_go_processes(&self, scope: &Scope, owned: bool) -> Vec<NodeFailure> {
        // Their libraries cannot purge a whole group.
        let PurgeTarget::Keys(keys) = &self.what else { return Vec::new() };
        let limit = RoundLimit::for_all(scope, scope.window);
        let purges = scope.view.go_processes().iter().filter_map(|process| {
            let concerned = keys.iter().filter(|key| is_owner(scope, process, key) == owned);
            let keys: Vec<Key> = concerned.cloned().collect();
            (!keys.is_empty()).then(|| {
                self.send_purge(
                    scope,
                    Arc::new(process.clone()),
                    PurgeTarget::Keys(keys.into()),
                    PurgeRound::First,
                    limit,
                )
            })
        });
        let acks = join_all(purges).await.into_iter();
        let failure = |(node, ack): (String, Result<_, _>)| {
            ack.err().map(|error: PeerError| NodeFailure { node, reason: error.to_string() })
        };
        acks.filter_map(failure).collect()
    }

    /// The generation that the purge at `node` returned in the last round.
    pub(super) fn generation_at(&self, node: &str) -> Option<u64> {
        self.generations.get(node).copied()
    }

    /// The generation of the key at this position in a batch, if this node still owns it.
    pub(super) fn generation_in_batch(&self, position: usize, view: &View) -> Option<u64> {
        let PurgeTarget::Keys(keys) = &self.what else { return None };
        self.batch_generations.get(position).copied().filter(|_| is_mine(view, &keys[position]))
    }

    /// Records that the Go processes were purged.
    pub(super) fn note_go_processes(&mut self, scope: &Scope) {
        let processes = scope.view.go_processes().iter();
        self.generations.extend(processes.map(|process| (process.name.clone(), NO_GENERATION)));
    }
}

fn absent_members(scope: &Scope) -> Option<Absent> {
    let nodes = scope.cache.leases.unresponsive_members();
    if nodes.is_empty() {
        return None;
    }
    Some(Absent { nodes: nodes.into_iter().collect(), fence_time: scope.window / ABSENT_FENCE_SHARE })
}

fn is_owner(scope: &Scope, process: &Member, key: &Key) -> bool {
    matches!(scope.view.owner(key.as_bytes()), Some(Place::Peer(owner)) if owner.name == process.name)
}

/// The error for a node that answers, but knows the group by other names.
fn unknown_group_error() -> PeerError {
    PeerError::Refused("it has different names for the group: its configuration is older or newer".into())
}
