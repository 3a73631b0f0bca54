//! A round: puts the next layout into effect at every node that may hold a lease (L1).
//!
//! The nodes stop accepting writes and report their status, install the layout that follows from it, and activate it
//! once all have installed it.

use std::mem::discriminant;
use std::sync::Arc;

use futures::future::join_all;
use groupcache_ring::Member;

use crate::layout::cluster_status::ClusterStatus;
use crate::layout::fence::Fence;
use crate::layout::participant;
use crate::layout::plan::{self, Intent};
use crate::layout::recovery::{self, Base};
use crate::layout::{Epoch, Layout};
use crate::node::{Node, SendError};
use crate::wire::message::{Preparation, Request, Response};

/// Why a round has not completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoundError {
    /// Nothing has changed.
    Aborted,
    /// Some nodes have installed the layout, so the next round may continue from it.
    InDoubt,
}

/// Runs a round that the survey allows. `is_wanted` is asked last before anything changes.
pub(crate) async fn run(
    node: &Arc<Node>,
    survey: &ClusterStatus,
    intent: Intent,
    is_wanted: impl Fn() -> bool,
) -> Result<(), RoundError> {
    let fence = Fence::raise(node, survey).await.ok_or(RoundError::Aborted)?;
    let highest = survey.answers.values().map(|status| status.promised.number).max().unwrap_or(0);
    let epoch = Epoch { number: highest + 1, coordinator: survey.own().instance };
    let is_asked = |member: &&Member| {
        !survey.silent.contains(&member.name)
            && survey.answers.get(&member.name).is_none_or(|it| !it.is_released)
    };
    let others: Vec<&Member> = survey.members.values().filter(is_asked).collect();
    if !participant::prepare(node, epoch) {
        return Err(RoundError::Aborted);
    }
    let prepared = prepare(node, survey, &others, epoch, intent).await;
    node.leases.wait_after_change(tokio::time::Instant::now() + survey.timeout).await;
    let has_lease = node.replica.lock().agreement.lease_in(epoch) == Some(true) && node.leases.serves_now();
    let is_same_view = node.router.view().is_some_and(|view| view.version() == survey.view.version());
    let Some((prepared, layout)) =
        prepared.filter(|_| has_lease && is_same_view && fence.holds() && is_wanted())
    else {
        participant::abort(node, epoch);
        tell(node, &others, &Request::Abort(epoch)).await;
        return Err(RoundError::Aborted);
    };
    let others: Vec<&Member> =
        others.into_iter().filter(|it| prepared.answers.contains_key(&it.name)).collect();
    let is_installed = participant::install(node, layout.clone());
    if !(is_installed && tell(node, &others, &Request::Install(layout.clone())).await) {
        participant::abort(node, epoch);
        tell(node, &others, &Request::Abort(epoch)).await;
        return Err(RoundError::InDoubt);
    }
    participant::activate(node, epoch);
    report(node, &prepared, &layout, intent);
    // A node that misses this activates the layout when it first sees its epoch.
    tell(node, &others, &Request::Activate(epoch)).await;
    Ok(())
}

/// Prepares the nodes, and plans with their answers. Returns `None` unless all answer, and the round is still needed.
async fn prepare(
    node: &Node,
    survey: &ClusterStatus,
    others: &[&Member],
    epoch: Epoch,
    intent: Intent,
) -> Option<(ClusterStatus, Layout)> {
    let expected = recovery::base(survey);
    let draft = plan::next(survey, expected, epoch, Intent { assumes_drained: true, ..intent });
    let preparation = match expected {
        Base::Previous => Preparation::Switch,
        Base::Layout(base) if base.target == draft.current && !intent.flushes => Preparation::Drain,
        Base::Layout(_) | Base::Nothing => Preparation::Nothing,
    };
    let request = Request::Prepare(epoch, preparation);
    // Nodes that have released their lease are not asked again.
    let began = if survey.answers.values().any(|it| it.is_released) { survey.began } else { node.now() };
    let answers = join_all(others.iter().map(|member| node.ask(member, &request, survey.timeout)));
    let (answers, own) = futures::join!(answers, participant::prepared(node, preparation));
    let mut prepared = survey.clone();
    prepared.spread = node.now().saturating_duration_since(began);
    prepared.add_own(own?);
    for (member, answer) in others.iter().zip(answers) {
        if !matches!(answer, Ok(Response::Status(_)) | Err(SendError::UnknownGroup)) {
            return None;
        }
        prepared.add(node, member.name.clone(), answer);
    }
    let base = recovery::base(&prepared);
    let layout = plan::next(&prepared, base, epoch, Intent { assumes_drained: false, ..intent });
    let may_run =
        discriminant(&base) == discriminant(&expected) && recovery::obstacle(&prepared, base).is_none();
    (may_run && plan::is_needed(&prepared, base, &layout)).then_some((prepared, layout))
}

/// Returns true if all agree.
async fn tell(node: &Node, members: &[&Member], request: &Request) -> bool {
    let answers = join_all(members.iter().map(|member| node.ask(member, request, node.timeout()))).await;
    answers.into_iter().all(|answer| answer == Ok(Response::Yes))
}

fn report(node: &Node, survey: &ClusterStatus, layout: &Layout, intent: Intent) {
    let group = &*node.address;
    let epoch = layout.epoch.number;
    let has_entries = survey.answers.values().any(|status| status.entries > 0);
    if layout.inherits {
        tracing::info!(group, "all nodes are upgraded: writes are now ordered by each key's primary");
    } else if layout.generation == layout.epoch && has_entries && !intent.flushes {
        tracing::warn!(
            group,
            "emptied the group: too many nodes were lost to tell whether its entries are current"
        );
    }
    let failed: Vec<&str> =
        layout.current.iter().filter(|it| it.has_failed).map(|it| it.name.as_str()).collect();
    let holders: Vec<_> = layout.holders().collect();
    let target: Vec<_> = layout.target.iter().map(|it| &it.name).collect();
    if intent.flushes {
        tracing::debug!(group, epoch, "flushed");
    } else {
        tracing::info!(group, epoch, ?holders, ?failed, moving_to = ?target, "activated a layout");
    }
}
