//! The last step of a Remove: waits for the clients that still have copies from any member (N4).

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use groupcache_cluster::expiry::after;
use groupcache_cluster::failure::{NodeFailure, RemoveError};
use groupcache_cluster::peer::{ClientCopies, ClientCopiesRequest, KeyPositions};
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_ring::Member;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::invalidation::remove::scope::Scope;
use crate::lending::pending::PendingHolders;

/// The pause before a member is asked again doubles within these limits. Members answer at once, because waiting calls
/// would use up the limit on concurrent purges, and so delay the Removes of other keys.
const FIRST_PAUSE: Duration = Duration::from_millis(2);
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// The clients that had not dropped their copies by the end of a round.
#[derive(Default)]
pub(super) struct PendingClients {
    local: PendingHolders,
    remote: Vec<RemoteClients>,
    progress: Option<watch::Sender<HeldKeys>>,
}

/// What a member has reported about its clients.
struct RemoteClients {
    member: Arc<Member>,
    leases_end: Instant,
    keys: KeyPositions,
}

/// The keys of the purge that the clients of each node may still hold: first those of this node.
pub(super) struct HeldKeys(Vec<KeyPositions>);

impl HeldKeys {
    pub(super) fn anywhere(&self) -> KeyPositions {
        self.0.iter().copied().fold(KeyPositions::NONE, KeyPositions::union)
    }
}

impl PendingClients {
    pub(super) fn new(local: PendingHolders) -> Self {
        PendingClients { local, remote: Vec::new(), progress: None }
    }

    pub(super) fn note_report(&mut self, scope: &Scope, node: &str, copies: ClientCopies) {
        let (remaining, keys) = match copies {
            ClientCopies::Held(remaining, keys) => (remaining, keys),
            ClientCopies::OfPredecessor(remaining) if scope.cache.loans.was_enabled() => {
                (remaining, KeyPositions::ALL)
            }
            ClientCopies::OfPredecessor(_) | ClientCopies::Dropped => return,
        };
        let leases_end = after(scope.cache.leases.clock().now(), remaining);
        if let Some(member) = scope.in_effect.members.get(node) {
            self.remote.push(RemoteClients { member: member.clone(), leases_end, keys });
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        (self.local.is_empty() && self.remote.is_empty()) || is_off(Rule::AwaitHolders)
    }

    /// Follows the progress of [`PendingClients::wait`].
    pub(super) fn subscribe(&mut self) -> watch::Receiver<HeldKeys> {
        let mut held = vec![self.local.keys()];
        held.extend(self.remote.iter().map(|clients| clients.keys));
        self.progress.insert(watch::Sender::new(HeldKeys(held))).subscribe()
    }

    /// Waits until all have acknowledged or lost their leases, and at most until the Remove's deadline.
    pub(super) async fn wait(&mut self, scope: &Scope) -> Result<(), RemoveError> {
        let report = |node: usize, keys| {
            if let Some(progress) = &self.progress {
                progress.send_modify(|held| held.0[node] = keys);
            }
        };
        let local =
            by_deadline(scope, scope.me(), wait_for_own(scope, &mut self.local, |keys| report(0, keys)));
        let remote = self.remote.iter().zip(1..).map(|(clients, node)| {
            by_deadline(
                scope,
                &clients.member.name,
                wait_for_member(scope, clients, move |keys| report(node, keys)),
            )
        });
        let (local, remote) = join(local, join_all(remote)).await;
        let failures: Vec<NodeFailure> = remote.into_iter().chain([local]).filter_map(Result::err).collect();
        if failures.is_empty() { Ok(()) } else { Err(RemoveError::Partial(failures)) }
    }
}

async fn by_deadline(scope: &Scope, node: &str, wait: impl Future<Output = ()>) -> Result<(), NodeFailure> {
    let reason =
        "a client's near cache may have a copy, and its lease lasts past the deadline: use a longer timeout";
    let result = timeout_at(scope.deadline, wait).await;
    result.map_err(|_| NodeFailure { node: node.to_owned(), reason: reason.to_owned() })
}

/// Waits for this node's clients, and reports in between which keys they still hold.
async fn wait_for_own(scope: &Scope, holders: &mut PendingHolders, report: impl Fn(KeyPositions)) {
    let clock = scope.cache.leases.clock();
    let mut pause = FIRST_PAUSE;
    while timeout(pause, holders.wait(clock)).await.is_err() && !holders.remaining(clock.now()).is_zero() {
        report(holders.keys());
        pause = (pause * 2).min(MAX_PAUSE);
    }
    report(KeyPositions::NONE);
}

/// Waits until the leases end, unless the member reports earlier that its clients are done. It need not answer.
async fn wait_for_member(scope: &Scope, clients: &RemoteClients, report: impl Fn(KeyPositions)) {
    let RemoteClients { member, leases_end, .. } = clients;
    let cache = &scope.cache;
    let remaining = || leases_end.saturating_duration_since(cache.leases.clock().now());
    let mut pause = FIRST_PAUSE;
    loop {
        sleep(pause.min(remaining())).await;
        pause = (pause * 2).min(MAX_PAUSE);
        if remaining().is_zero() {
            break;
        }
        let deadline = after(Instant::now(), remaining().min(scope.window));
        let call = cache.call_to_peer(scope.view.version(), deadline, ClientCopiesRequest { id: scope.id });
        if let Ok(reply) = cache.peers.ask(member, call).await {
            let ClientCopies::Held(_, keys) = reply.answer else { break };
            report(keys);
        }
    }
    report(KeyPositions::NONE);
}
