//! Decides when this node restricts itself to the keys of which it is a replica, so that writes can skip it.
//!
//! | From | Event | To |
//! |---|---|---|
//! | Unrestricted | The members and groups have been stable for a while | Dropping |
//! | Dropping | The entries of other replicas are gone | Restricted |
//! | Dropping, Restricted | Something changes, or a client tracks keys | Lifting |
//! | Lifting | The voters confirm that no direct writes are allowed | Unrestricted |
//!
//! Internal: shared between this project's crates, with no stable API.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::direct::is_small_cluster;
pub use groupcache_cluster::direct::{DirectTiming, PlacementId, Restriction, RestrictionReport};
use groupcache_cluster::leases::Leases;
use groupcache_cluster::view::View;
use groupcache_read_through::{ReadThrough, ReplicaSet, Replication};
use groupcache_ring::State;
use groupcache_ring::hash::xxh64;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// While it exists, this node learns of every write to a read-through group, because all are broadcast.
#[derive(Debug)]
pub struct Tracked {
    _counted: Arc<()>,
}

/// Whether a node may write directly, or the main reason why not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectWrites {
    /// It has no read-through group or is no member, or every member is a replica of every key.
    Irrelevant,
    /// It may, in the groups whose settings allow it.
    Allowed,
    /// Its member list is static.
    StaticMembers,
    /// Go processes share the ring.
    GoProcesses,
    /// The settings of all groups rule them out.
    Disabled,
    /// One of its clients tracks keys.
    Tracking,
    /// It is not restricted yet, because of a recent change or a handoff.
    Settling,
    /// It is restricted, but the voters wait for another node.
    AwaitingVoters,
}

/// The restriction of a node's read-through groups.
#[derive(Default)]
pub(crate) struct Restrictor {
    state: Mutex<RestrictorState>,
    /// Each [`Tracked`] holds a reference.
    trackers: Arc<()>,
    /// Notified when [`Restrictor::advance`] has something to do.
    pub(crate) wake: Notify,
}

#[derive(Default)]
struct RestrictorState {
    phase: Phase,
    /// `None` while this node wants no restriction.
    stable: Option<Stable>,
}

/// What has not changed for a while.
struct Stable {
    view: Arc<View>,
    placement: PlacementId,
    since: Instant,
}

/// Each phase but the first has the view under which the restriction began.
#[derive(Default)]
enum Phase {
    #[default]
    Unrestricted,
    Dropping(Arc<View>, JoinSet<()>),
    Restricted(Arc<View>),
    Lifting(Arc<View>),
}

impl Restrictor {
    pub(crate) fn track(&self) -> Tracked {
        let tracked = Tracked { _counted: self.trackers.clone() };
        if matches!(self.state.lock().phase, Phase::Dropping(..) | Phase::Restricted(_)) {
            self.wake.notify_one();
        }
        tracked
    }

    pub(crate) fn is_lifting(&self) -> bool {
        matches!(self.state.lock().phase, Phase::Lifting(_))
    }

    fn is_tracked(&self) -> bool {
        Arc::strong_count(&self.trackers) > 1
    }

    pub(crate) fn describe(
        &self,
        leases: &Leases,
        view: &View,
        groups: &[&Arc<ReadThrough>],
    ) -> DirectWrites {
        if groups.is_empty() || view.my_state().is_none() || is_small_cluster(view) {
            DirectWrites::Irrelevant
        } else if view.fleet().is_some() {
            DirectWrites::GoProcesses
        } else if leases.direct_timing().is_none() {
            DirectWrites::StaticMembers
        } else if groups.iter().all(|group| group.replicas().replication() == Replication::Everywhere) {
            DirectWrites::Disabled
        } else if self.is_tracked() {
            DirectWrites::Tracking
        } else if leases.allows_direct_writes(leases.clock().now()) {
            DirectWrites::Allowed
        } else if matches!(leases.restriction().restriction, Restriction::Active(_)) {
            DirectWrites::AwaitingVoters
        } else {
            DirectWrites::Settling
        }
    }

    /// Applies the restriction to a new group. Other nodes may still write directly to an earlier one of its name.
    pub(crate) fn add(&self, group: &ReadThrough) {
        let mut state = self.state.lock();
        state.stable = None;
        if let Phase::Dropping(view, _) | Phase::Restricted(view) | Phase::Lifting(view) = &state.phase {
            group.replicas().set_restriction(Some(ReplicaSet {
                placement: None,
                view: view.clone(),
                zone_copies: false,
            }));
        }
    }

    /// Takes the next step, if there is one. The groups must not change meanwhile.
    pub(crate) fn advance(&self, leases: &Leases, view: &Arc<View>, groups: &[&Arc<ReadThrough>]) {
        let Some(timing) = leases.direct_timing() else { return };
        let mut state = self.state.lock();
        let wanted = if self.is_tracked() { None } else { wanted_placement(view, groups) };
        let stable = state.observe(view, wanted, timing.stable_after, leases.clock().now());
        state.phase = match (std::mem::take(&mut state.phase), stable) {
            (Phase::Unrestricted, Some(placement)) if may_begin(leases, view, groups) => {
                begin(placement, view, groups)
            }
            (Phase::Unrestricted, _) => Phase::Unrestricted,
            (Phase::Dropping(view, tasks), Some(placement)) => {
                report_when_dropped(leases, placement, view, tasks)
            }
            (Phase::Restricted(view), Some(placement))
                if leases.restriction().restriction == Restriction::Active(placement) =>
            {
                Phase::Restricted(view)
            }
            (Phase::Dropping(view, _) | Phase::Restricted(view) | Phase::Lifting(view), _) => {
                let is_lifted = leases.lift_restriction();
                for group in groups {
                    // Until the end, tracking clients miss direct writes. One may have begun since the check above.
                    if self.is_tracked() {
                        group.replicas().flush_listeners();
                    }
                    if is_lifted {
                        group.replicas().set_restriction(None);
                    }
                }
                // The wait starts when the restriction has ended, so that its grants end before the next one.
                state.stable = None;
                if is_lifted { Phase::Unrestricted } else { Phase::Lifting(view) }
            }
        };
    }
}

impl RestrictorState {
    /// Returns the placement if it and the members have been the same for this `time`.
    fn observe(
        &mut self,
        view: &Arc<View>,
        wanted: Option<PlacementId>,
        time: Duration,
        now: Instant,
    ) -> Option<PlacementId> {
        if let Some(stable) = &self.stable
            && Some(stable.placement) == wanted
            && stable.view.snapshot().members() == view.snapshot().members()
        {
            return wanted.filter(|_| now.saturating_duration_since(stable.since) >= time);
        }
        self.stable = wanted.map(|placement| Stable { view: view.clone(), placement, since: now });
        None
    }
}

/// `None` if direct writes are impossible or would save nothing.
fn wanted_placement(view: &View, groups: &[&Arc<ReadThrough>]) -> Option<PlacementId> {
    if view.my_state() != Some(State::Active) || view.fleet().is_some() || is_small_cluster(view) {
        return None;
    }
    let mut lines = Vec::new();
    for group in groups {
        let replicas = match group.replicas().replication() {
            Replication::Everywhere => continue,
            Replication::Owners => "owners",
            Replication::Zones => "zones",
        };
        let name = group.named();
        lines.push(format!("group {} {} {replicas}", &*name, name.known_as()));
    }
    if lines.is_empty() {
        return None;
    }
    for member in view.snapshot().members().iter().filter(|member| member.state == State::Active) {
        lines.push(format!("owner {} {}", member.name, member.zone));
    }
    lines.sort();
    Some(PlacementId(xxh64(lines.join("\n").as_bytes())))
}

/// A handoff needs the entries that a restriction drops.
fn may_begin(leases: &Leases, view: &View, groups: &[&Arc<ReadThrough>]) -> bool {
    leases.serves_now()
        && view.unsettled().len() == 1
        && !groups.iter().any(|group| group.handoff().is_running() || group.handoff_source().is_sending())
}

fn begin(placement: PlacementId, view: &Arc<View>, groups: &[&Arc<ReadThrough>]) -> Phase {
    let mut tasks = JoinSet::new();
    for group in groups {
        let replication = group.replicas().replication();
        if replication != Replication::Everywhere {
            let zone_copies = replication == Replication::Zones;
            group.replicas().set_restriction(Some(ReplicaSet {
                placement: Some(placement),
                view: view.clone(),
                zone_copies,
            }));
            tasks.spawn(group.replicas().drop_foreign_entries());
        }
    }
    Phase::Dropping(view.clone(), tasks)
}

fn report_when_dropped(
    leases: &Leases,
    placement: PlacementId,
    view: Arc<View>,
    mut tasks: JoinSet<()>,
) -> Phase {
    while let Some(result) = tasks.try_join_next() {
        if result.is_err() {
            return Phase::Lifting(view);
        }
    }
    if !tasks.is_empty() {
        return Phase::Dropping(view, tasks);
    }
    tracing::info!("ready for direct writes: the keys of other replicas are now cached only briefly");
    leases.restrict(placement);
    Phase::Restricted(view)
}
