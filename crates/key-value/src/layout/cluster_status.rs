//! A survey: the status of every member that answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::expiry::after;
use groupcache_cluster::view::View;
use groupcache_ring::{Member, State};
use tokio::time::Instant;

use crate::layout::participant;
use crate::layout::{Epoch, Layout};
use crate::node::{Node, SendError};
use crate::wire::message::{Request, Response, Status};

/// The timeout for a member that is known to be gone, and whose silence costs no entries.
const SHORT_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct ClusterStatus {
    pub(crate) view: Arc<View>,
    /// All other nodes that were asked.
    pub(crate) members: BTreeMap<String, Member>,
    /// Including this node's.
    pub(crate) answers: BTreeMap<String, Status>,
    pub(crate) layouts: BTreeMap<Epoch, Layout>,
    /// The nodes that have answered with neither a status nor that they lack the group.
    pub(crate) silent: BTreeSet<String>,
    /// Those of them that have released their lease.
    pub(crate) released: BTreeSet<String>,
    /// Those of them whose host has refused the connection.
    pub(crate) not_running: BTreeSet<String>,
    pub(crate) has_old_release: bool,
    /// When the polls were sent.
    pub(crate) began: Instant,
    /// How far apart the answers may be in time.
    pub(crate) spread: Duration,
    pub(crate) timeout: Duration,
    pub(crate) bound: Duration,
}

impl ClusterStatus {
    /// Asks the members of every membership in effect.
    pub(crate) async fn poll(node: &Node, view: Arc<View>) -> ClusterStatus {
        let routes = node.router.routes();
        let known = routes.placement.as_ref().map(|placement| &placement.layout);
        let unlisted = routes.members.iter().filter(|_| known.is_some_and(|layout| layout.roster.is_none()));
        let members = unlisted.chain(view.in_effect().members.values().map(|member| &**member));
        let members = members.filter(|member| member.name != view.me());
        let mut survey = ClusterStatus {
            members: members.map(|member| (member.name.clone(), member.clone())).collect(),
            view: view.clone(),
            answers: BTreeMap::new(),
            layouts: known.map(|layout| (layout.epoch, layout.clone())).into_iter().collect(),
            silent: BTreeSet::new(),
            released: BTreeSet::new(),
            not_running: BTreeSet::new(),
            has_old_release: false,
            began: node.now(),
            spread: Duration::ZERO,
            timeout: node.timeout(),
            bound: node.leases.bound(),
        };
        let request = Request::Poll(known.map(|layout| layout.epoch));
        let polls = survey.members.values().map(async |member| {
            (member.name.clone(), node.ask(member, &request, poll_timeout(node, &member.name)).await)
        });
        for (name, response) in join_all(polls).await {
            survey.add(node, name, response);
        }
        survey.add_own(participant::status(node, None));
        survey.spread = node.now().saturating_duration_since(survey.began);
        survey
    }

    pub(crate) fn add(&mut self, node: &Node, name: String, response: Result<Response, SendError>) {
        self.answers.remove(&name);
        self.has_old_release |= response == Err(SendError::Unsupported);
        if response == Err(SendError::NotRunning) {
            self.not_running.insert(name.clone());
        }
        match response {
            Ok(Response::Status(status)) => {
                node.callers.note_clock(status.instance, status.clock, node.micros(node.now()));
                self.add_status(name, *status);
            }
            Err(SendError::UnknownGroup) => {}
            _ => {
                self.released.extend(node.leases.released_by(&name).map(|_| name.clone()));
                self.silent.insert(name);
            }
        }
    }

    pub(crate) fn add_own(&mut self, status: Status) {
        self.add_status(self.view.me().to_owned(), status);
    }

    fn add_status(&mut self, name: String, mut status: Status) {
        self.layouts.extend(status.layouts.drain(..).map(|layout| (layout.epoch, layout)));
        self.answers.insert(name, status);
    }

    pub(crate) fn own(&self) -> &Status {
        &self.answers[self.view.me()]
    }

    /// True if some nodes have another static member list.
    pub(crate) fn has_mixed_lists(&self) -> bool {
        self.answers
            .values()
            .any(|status| status.view == self.own().view && status.roster != self.own().roster)
    }

    /// A node's state in the membership. One that is only in the static lists of others is Active.
    pub(crate) fn state(&self, name: &str) -> Option<State> {
        let listed = self.view.snapshot().member(name).map(|member| member.state);
        listed.or_else(|| self.view.member(name).is_none().then_some(State::Active))
    }

    /// One staleness bound after this time, on any node's clock.
    pub(crate) fn bound_after(&self, time: Instant) -> Instant {
        after(time, self.bound - self.bound / 32)
    }

    /// True if too few other voters are running to fence this node. One that starts cannot do so for a staleness bound.
    pub(crate) fn is_unfenceable(&self) -> bool {
        self.view.unsettled().iter().any(|membership| {
            let is_running =
                |voter: &&String| **voter != self.view.me() && !self.not_running.contains(*voter);
            !self.not_running.is_empty()
                && membership.grantors.iter().filter(is_running).count() < membership.blocking()
        })
    }

    /// The silent members that may hold a lease.
    pub(crate) fn to_fence(&self) -> Vec<&Member> {
        let may_keep =
            |name: &str| self.view.unsettled().iter().any(|it| keepers(&it.members).any(|it| it == name));
        self.silent.iter().filter(|name| may_keep(name)).filter_map(|name| self.members.get(name)).collect()
    }
}

/// The members that may hold a lease.
pub(crate) fn keepers(members: &[Member]) -> impl Iterator<Item = &str> {
    members.iter().filter(|member| member.state != State::Joining).map(|member| member.name.as_str())
}

pub(crate) fn poll_timeout(node: &Node, name: &str) -> Duration {
    let routes = node.router.routes();
    let is_outside =
        routes.placement.as_ref().is_some_and(|placement| placement.layout.index_of(name).is_none());
    let is_away =
        is_outside && routes.unreachable.contains(name) && !node.standing.lock().returning.contains(name);
    let is_gone = is_away || node.leases.released_by(name).is_some();
    if is_gone { SHORT_TIMEOUT.min(node.timeout()) } else { node.timeout() }
}
