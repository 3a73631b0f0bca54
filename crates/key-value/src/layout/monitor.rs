//! Watches the other nodes, and starts a round when the layout no longer fits them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::layout::agreement::Installed;
use crate::layout::cluster_status::ClusterStatus;
use crate::layout::local_status::Progress;
use crate::layout::placement::Placement;
use crate::layout::plan::{self, Intent};
use crate::layout::recovery::{self, Base};
use crate::layout::round;
use crate::layout::{Epoch, Instance, Layout};
use crate::node::Node;
use crate::previous::PreviousState;
use crate::wire::message::Request;

/// The interval of the checks that need no other node, and of surveys while the layout must change.
const TICK: Duration = Duration::from_millis(100);

/// The interval of the coordinator's surveys otherwise. Other nodes take them only if it stops, so that an idle group
/// costs one message per node and interval.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const COORDINATOR_TIMEOUT: Duration = Duration::from_millis(2500);

/// The shortest time between two surveys.
pub(crate) const MIN_INTERVAL: Duration = Duration::from_millis(10);

/// How long silent members are waited for before the group starts empty: if no node has entries, and if some have
/// entries that the silent ones could prove current.
const WAIT_WITHOUT_ENTRIES: Duration = Duration::from_secs(3);
const WAIT_WITH_ENTRIES: Duration = Duration::from_secs(10);

/// How many timeouts a link must stay broken before one of its ends is excluded.
const CONFLICT_TIMEOUTS: u32 = 2;

/// The same while keys lack a replica already, so that the exclusion would lose entries.
const DEGRADED_CONFLICT_TIMEOUTS: u32 = 10;

/// How often tracking clients are told to drop their copies while this node gets no notices.
pub(crate) const LISTEN_TIMEOUT: Duration = Duration::from_secs(1);

struct Monitor {
    node: Arc<Node>,
    is_coordinator: bool,
    /// Since when the group would have started empty, if all members had answered.
    empty_since: Option<Instant>,
    /// Since when the first of two participants has been unable to reach the second.
    conflicts: BTreeMap<(Instance, Instance), Instant>,
}

/// Runs until it is dropped.
pub(crate) async fn run(node: Arc<Node>) {
    let monitor =
        Monitor { node: node.clone(), is_coordinator: false, empty_since: None, conflicts: BTreeMap::new() };
    futures::join!(tick(&node), monitor.watch());
}

async fn tick(node: &Node) {
    let mut deaf_since = None;
    loop {
        let covered_until = node.leases.covered_until();
        let now = node.now();
        node.callers.tick(node.micros(now));
        let has_expired = {
            let mut replica = node.replica.lock();
            let mut standing = node.standing.lock();
            replica.agreement.note_lease(covered_until);
            standing.lease_age(node.leases.serves(now) || node.leases.are_awaited(), now);
            let is_deaf =
                standing.role.listens && replica.log.as_ref().is_some_and(|it| !it.placement.is_listener());
            deaf_since = deaf_since.or(Some(now)).filter(|_| is_deaf);
            if deaf_since.take_if(|since| *since + LISTEN_TIMEOUT <= now).is_some() {
                replica.has_missed_notices = true;
                node.table.announce(None);
            }
            replica.agreement.expire_round(now)
        };
        if has_expired {
            node.change(|_, _| ());
            node.note_change();
        }
        sleep(TICK).await;
    }
}

impl Monitor {
    async fn watch(mut self) {
        let node = self.node.clone();
        loop {
            let is_urgent = self.check().await;
            sleep(MIN_INTERVAL).await;
            let interval = if is_urgent { TICK } else { IDLE_INTERVAL };
            while timeout(interval, node.survey_wanted.notified()).await.is_err()
                && !is_urgent
                && self.may_rest()
            {}
        }
    }

    fn may_rest(&self) -> bool {
        let is_serving = self.node.replica.lock().agreement.may_read();
        let standing = self.node.standing.lock();
        let is_watched = standing.polled_at.is_some_and(|at| self.node.now() < at + COORDINATOR_TIMEOUT);
        let is_calm = standing.progress == Progress::Settled && standing.silent.is_empty();
        is_serving && is_watched && is_calm && !self.is_coordinator
    }

    /// Takes a survey and acts on it. Returns true if the next one should follow soon.
    async fn check(&mut self) -> bool {
        let node = self.node.clone();
        let _coordinating = node.coordinating.lock().await;
        let changes = node.standing.lock().changes;
        let Some(survey) = take_survey(&node).await else { return false };
        let coordinator = plan::coordinator(&survey);
        self.is_coordinator = coordinator == Some(survey.view.me());
        let base = recovery::base(&survey);
        let intent = self.intent(&survey, base);
        let next = plan::next(&survey, base, Epoch::default(), intent);
        let is_needed = plan::is_needed(&survey, base, &next);
        let obstacle = match coordinator {
            _ if survey.has_old_release => Some("all nodes to be upgraded"),
            None => Some("a read lease"),
            Some(_) => recovery::obstacle(&survey, base).or_else(|| self.wait_before_emptying(&survey, base)),
        };
        // All leases are suspended for a moment when the membership changes.
        let is_passing =
            obstacle == Some(recovery::NEWER_MEMBERSHIP) || (coordinator.is_none() && survey.own().has_lease);
        let progress = match obstacle {
            Some(what) if !is_passing && (is_needed || base == Base::Nothing) => Progress::Stuck(what),
            _ if is_needed || !next.target.is_empty() => Progress::Changing,
            _ => Progress::Settled,
        };
        node.standing.lock().note_progress(progress, changes);
        node.changed.notify_waiters();
        let is_idle = survey.answers.values().all(|status| !status.is_in_round);
        match coordinator
            .filter(|_| is_needed && is_idle && obstacle.is_none())
            .map(|it| survey.members.get(it))
        {
            Some(None) => drop(round::run(&node, &survey, intent, || true).await),
            Some(Some(coordinator)) => drop(node.ask(coordinator, &Request::Wake, TICK).await),
            None => {}
        }
        let is_upgrading = survey.has_old_release || (base == Base::Previous && obstacle.is_some());
        (is_needed && !is_upgrading && (coordinator.is_some() || is_passing))
            || !self.conflicts.is_empty()
            || (survey.is_unfenceable() && (!survey.own().serves || survey.bound < IDLE_INTERVAL * 3))
    }

    /// L6: one broken link is resolved at a time, so that no key loses all its replicas at once.
    fn intent(&mut self, survey: &ClusterStatus, base: Base<'_>) -> Intent {
        let now = Instant::now();
        let before = std::mem::take(&mut self.conflicts);
        let mut intent = Intent { assumes_drained: true, ..Intent::default() };
        let Base::Layout(layout) = base else { return intent };
        for (one, other) in plan::conflicts(survey) {
            let pair = (survey.answers[one].instance, survey.answers[other].instance);
            if layout.includes(pair.0) && layout.includes(pair.1) {
                self.conflicts.insert(pair, before.get(&pair).copied().unwrap_or(now));
            }
        }
        let is_degraded = layout.current.iter().any(|slot| slot.has_failed);
        let wait = survey.timeout * if is_degraded { DEGRADED_CONFLICT_TIMEOUTS } else { CONFLICT_TIMEOUTS };
        intent.resolves =
            self.conflicts.iter().find(|(_, since)| **since + wait <= now).map(|(pair, _)| *pair);
        intent
    }

    fn wait_before_emptying(&mut self, survey: &ClusterStatus, base: Base<'_>) -> Option<&'static str> {
        let now = Instant::now();
        let is_incomplete = base == Base::Nothing && !survey.to_fence().is_empty();
        self.empty_since = self.empty_since.or(Some(now)).filter(|_| is_incomplete);
        let has_entries = survey.answers.values().any(|status| status.entries > 0);
        let wait = if has_entries { WAIT_WITH_ENTRIES } else { WAIT_WITHOUT_ENTRIES };
        self.empty_since.filter(|since| now < *since + wait).map(|_| "the nodes that do not answer")
    }
}

/// Takes a survey, and learns from it which nodes to avoid, which layout to route by, and which protocol to use.
pub(crate) async fn take_survey(node: &Node) -> Option<ClusterStatus> {
    let mut survey = ClusterStatus::poll(node, node.router.view()?).await;
    if survey.is_unfenceable() {
        node.replica.lock().agreement.note_unfenceable(node.now(), survey.bound_after(survey.began));
    }
    let silent: Vec<String> = survey.silent.iter().cloned().collect();
    survey.answers.get_mut(survey.view.me())?.unreachable.clone_from(&silent);
    let has_heirs =
        survey.answers.iter().any(|(name, status)| name != survey.view.me() && !status.is_leaving);
    node.standing.lock().note_survey(silent, has_heirs);
    if node.router.routes().unreachable != survey.silent {
        node.router.change(|routes| routes.unreachable.clone_from(&survey.silent));
    }
    let own = survey.own();
    if let Some(epoch) =
        own.pending.map(|pending| pending.epoch).filter(|epoch| recovery::is_void(&survey, *epoch))
    {
        // The next switch may have to wait long, and the previous protocol is paused meanwhile.
        let is_switch = |it: &Installed| it.epoch() == epoch && it.placement.layout.inherits;
        node.change(|replica, _| {
            // A round that has begun since the survey may be continuing it.
            let is_idle = !replica.agreement.is_in_round();
            replica.agreement.pending.take_if(|pending| is_idle && is_switch(pending))
        });
    }
    let has_layout = own.active.is_some() || own.pending.is_some();
    match recovery::base(&survey) {
        Base::Layout(layout) if !survey.has_old_release => {
            if recovery::is_active_somewhere(&survey, layout.epoch) {
                follow(node, layout);
            }
        }
        Base::Nothing if !survey.has_old_release => {}
        // This node takes part in the previous protocol already.
        _ if own.previous != PreviousState::Stopped && !(survey.has_old_release && has_layout) => {}
        _ => {
            // The previous protocol knows nothing of the writes since the switch.
            node.previous.stop();
            node.change(|replica, now| replica.forget(survey.view.may_keep().then_some(now)));
            node.previous.start();
        }
    }
    Some(survey)
}

/// Uses a layout that other nodes have activated.
fn follow(node: &Node, layout: &Layout) {
    let replica = node.lock_in(layout.epoch);
    let is_known = node.router.routes().placement.as_ref().is_some_and(|it| it.layout.epoch == layout.epoch);
    if !is_known && !replica.agreement.is_confirmed() && replica.agreement.pending.is_none() {
        node.previous.stop();
        let placement =
            Placement::new(layout.clone(), replica.agreement.instance, &node.table.contents().settings);
        let placement = Some(Arc::new(placement));
        node.router.change(|routes| routes.placement.clone_from(&placement));
    }
}

/// Gives a standalone process an empty layout. It has no other nodes to agree with.
pub(crate) fn start_alone(node: &Node) {
    let Some(view) = node.router.view() else { return };
    node.change(|replica, now| {
        let promised = replica.agreement.promised;
        let instance = replica.agreement.instance;
        let epoch = Epoch { number: promised.number + 1, coordinator: instance };
        replica.agreement.prepare(epoch, true, now);
        let parent = replica.agreement.active.as_ref().map(Installed::epoch);
        replica.install(Layout { parent, ..Layout::alone(view.me(), epoch) }, now);
        replica.activate(epoch, now);
    });
    node.standing.lock().progress = Progress::Settled;
}
