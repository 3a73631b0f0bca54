//! Watches the other nodes, and starts a round when the layout no longer fits them.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::layout::grace_periods::GracePeriods;
use crate::layout::local_status::Progress;
use crate::layout::obstacle::Obstacle;
use crate::layout::plan::{self, PendingWrites};
use crate::layout::recovery::{self, Base};
use crate::layout::{Epoch, poll, round};
use crate::node::Node;
use crate::wire::message::Request;

/// The interval of the checks that need no other node, and of polls while the layout must change.
const TICK: Duration = Duration::from_millis(100);

/// The interval of the coordinator's polls otherwise. Other nodes poll only if it stops, so that an idle group costs
/// one message per node and interval.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const COORDINATOR_TIMEOUT: Duration = Duration::from_millis(2500);

/// The shortest time between two polls.
pub(super) const MIN_INTERVAL: Duration = Duration::from_millis(10);

/// How often tracking clients are told to drop their copies while this node gets no notices.
pub(crate) const LISTEN_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs until it is dropped.
pub(crate) async fn run(node: Arc<Node>) {
    let monitor = Monitor { node: &node, is_coordinator: false, grace_periods: GracePeriods::default() };
    futures::join!(tick(&node), monitor.watch());
}

/// The checks that must go on while a poll or a round waits for other nodes.
async fn tick(node: &Node) {
    let mut without_notices_since = None;
    loop {
        let now = node.now();
        node.replica.note_lease();
        node.local.note_lease(node.has_lease(), now);

        let lacks_notices = node.local.role().listens
            && node.replica.placement().is_some_and(|placement| !placement.is_listener());
        if !lacks_notices {
            without_notices_since = None;
        } else if *without_notices_since.get_or_insert(now) + LISTEN_TIMEOUT <= now {
            without_notices_since = None;
            node.replica.note_missed_notices();
            node.table.announce(None);
        }

        node.replica.expire_round();
        sleep(TICK).await;
    }
}

struct Monitor<'a> {
    node: &'a Arc<Node>,
    is_coordinator: bool,
    grace_periods: GracePeriods,
}

/// When to poll again, unless a poll is requested earlier.
enum NextPoll {
    Soon,
    Routine,
}

impl Monitor<'_> {
    async fn watch(mut self) {
        loop {
            let next = self.check().await;
            sleep(MIN_INTERVAL).await;
            let local = &self.node.local;
            match next {
                NextPoll::Soon => {
                    let _ = timeout(TICK, local.poll_requested()).await;
                }
                NextPoll::Routine => loop {
                    let is_requested = timeout(IDLE_INTERVAL, local.poll_requested()).await.is_ok();
                    if is_requested || !self.may_skip_poll() {
                        break;
                    }
                },
            }
        }
    }

    /// True while all is well, and another node does the polling.
    fn may_skip_poll(&self) -> bool {
        let local = &self.node.local;
        let is_polled = local.polled_at().is_some_and(|at| self.node.now() < at + COORDINATOR_TIMEOUT);
        let is_settled = local.progress() == Progress::Settled && local.last_poll().silent.is_empty();
        self.node.replica.may_read() && is_polled && is_settled && !self.is_coordinator
    }

    /// Polls the members, plans the next layout, and has the coordinator run a round if one is needed and possible.
    async fn check(&mut self) -> NextPoll {
        let node = self.node;
        let _coordinating = node.coordinating.lock().await;
        let changes = node.local.changes();
        let Some(cluster) = poll::refresh(node).await else { return NextPoll::Routine };
        let coordinator = plan::coordinator(&cluster);
        self.is_coordinator = coordinator == Some(cluster.view.me());

        let now = Instant::now();
        let base = recovery::base(&cluster);
        let intent = self.grace_periods.intent(&cluster, base, node.timeout(), now);
        let next = plan::next(&cluster, base, Epoch::default(), intent, PendingWrites::WillDrain);
        let is_needed = plan::is_needed(&cluster, base, &next);
        let obstacle = if coordinator.is_none() {
            Some(Obstacle::NoLease)
        } else if base == Base::Empty && !node.leases.other_lists().have_no_leases(node.leases.clock()) {
            // The nodes with the other list may be serving the group, which would then exist twice.
            Some(Obstacle::MixedMemberLists)
        } else {
            recovery::obstacle(&cluster, base)
                .or_else(|| self.grace_periods.before_emptying(&cluster, base, now))
        };
        let lasting_obstacle = match obstacle {
            Some(Obstacle::NewerMembership) => None,
            // All leases are suspended for a moment when the membership changes.
            Some(Obstacle::NoLease) if cluster.own().has_lease => None,
            obstacle => obstacle,
        };

        let has_layout = matches!(base, Base::Layout(_));
        let progress = match lasting_obstacle {
            Some(obstacle) if is_needed || !has_layout => Progress::Stuck(obstacle),
            _ if is_needed || !next.target.is_empty() => Progress::Changing,
            _ => Progress::Settled,
        };
        node.local.note_progress(progress, changes);
        node.replica.wake_waiters();

        let is_round_open = cluster.answers.values().any(|status| status.is_in_round);
        if is_needed && obstacle.is_none() && !is_round_open {
            // The next poll shows what has become of either.
            if self.is_coordinator {
                let _ = round::run(node, &cluster, intent, || true).await;
            } else if let Some(coordinator) = coordinator.and_then(|name| cluster.members.get(name)) {
                let _ = node.ask(coordinator, &Request::Wake, TICK).await;
            }
        }

        // A new lease requests a poll by itself.
        let expects_round = is_needed && lasting_obstacle != Some(Obstacle::NoLease);
        // L3: the proof that this node cannot be fenced lasts one staleness bound, and must have no gap.
        let must_renew_proof =
            cluster.is_unfenceable() && (!cluster.own().serves || cluster.bound < IDLE_INTERVAL * 3);
        if expects_round || must_renew_proof || self.grace_periods.has_broken_links() {
            NextPoll::Soon
        } else {
            NextPoll::Routine
        }
    }
}
