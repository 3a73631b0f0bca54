//! The last step of a Remove: waits for the clients that still have copies from any member (N4).

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use groupcache_cluster::expiry::after;
use groupcache_cluster::failure::{NodeFailure, RemoveError};
use groupcache_cluster::peer::{ClientCopies, ClientCopiesRequest};
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_ring::Member;
use tokio::time::{Instant, sleep, timeout_at};

use crate::lending::pending::PendingHolders;
use crate::remove::scope::Scope;

/// The pause before a member is asked again doubles within these limits. Members answer at once, because waiting calls
/// would use up the limit on concurrent purges, and so delay the Removes of other keys.
const FIRST_PAUSE: Duration = Duration::from_millis(2);
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// The clients that had not dropped their copies by the end of a round.
#[derive(Default)]
pub(super) struct PendingClients {
    local: PendingHolders,
    /// The members that have reported such clients, and when their leases end.
    remote: Vec<(Arc<Member>, Instant)>,
}

impl PendingClients {
    pub(super) fn new(local: PendingHolders) -> Self {
        PendingClients { local, remote: Vec::new() }
    }

    pub(super) fn note_report(&mut self, scope: &Scope, node: &str, copies: ClientCopies) {
        let remaining = match copies {
            ClientCopies::Held(remaining) => remaining,
            ClientCopies::OfPredecessor(remaining) if scope.cache.loans.was_enabled() => remaining,
            ClientCopies::OfPredecessor(_) | ClientCopies::Dropped => return,
        };
        let leases_end = after(scope.cache.leases.clock().now(), remaining);
        self.remote.extend(scope.in_effect.members.get(node).map(|member| (member.clone(), leases_end)));
    }

    pub(super) fn is_empty(&self) -> bool {
        (self.local.is_empty() && self.remote.is_empty()) || is_off(Rule::AwaitHolders)
    }

    /// Waits until all have acknowledged or lost their leases, and at most until the Remove's deadline.
    pub(super) async fn wait(&mut self, scope: &Scope) -> Result<(), RemoveError> {
        let local = by_deadline(scope, scope.me(), self.local.wait(scope.cache.leases.clock()));
        let remote = self.remote.iter().map(|(member, leases_end)| {
            by_deadline(scope, &member.name, wait_for_member(scope, member, *leases_end))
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

/// Waits until `leases_end`, unless the member reports earlier that its clients are done. It need not answer.
async fn wait_for_member(scope: &Scope, member: &Member, leases_end: Instant) {
    let cache = &scope.cache;
    let remaining = || leases_end.saturating_duration_since(cache.leases.clock().now());
    let mut pause = FIRST_PAUSE;
    loop {
        sleep(pause.min(remaining())).await;
        pause = (pause * 2).min(MAX_PAUSE);
        if remaining().is_zero() {
            return;
        }
        let deadline = after(Instant::now(), remaining().min(scope.window));
        let call = cache.call_to_peer(scope.view.version(), deadline, ClientCopiesRequest { id: scope.id });
        if let Ok(Ok(reply)) = timeout_at(deadline, cache.peers.ask(member, call)).await
            && !matches!(reply.answer, ClientCopies::Held(_))
        {
            return;
        }
    }
}
