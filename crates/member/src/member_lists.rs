//! Finds the other static member lists that nodes run with, so that no Remove succeeds while they serve (M1 to M5).
//!
//! Two lists can each have a majority of their own voters, and neither can fence the nodes of the other. This file
//! makes the calls, and `known_lists` draws the conclusions. See `docs/design/membership.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use groupcache_cluster::view::View;
use groupcache_group::leases::Leases;
use groupcache_proto::cluster::{ListReport, ListedVoter, MemberList};
use groupcache_ring::Member;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::member_lists::known_lists::KnownLists;
use crate::wire::millis;

mod known_lists;

/// What a node answers to a comparison.
#[derive(Clone, Debug)]
pub(crate) enum ListAnswer {
    Report(ListReport),
    /// No process with a static list listens at its address.
    NotRunning,
    /// It may be paused or cut off.
    Silent,
}

/// Sends this node's report to another node.
pub(crate) trait ListClient: Send + Sync {
    fn compare<'a>(&'a self, node: &'a Member, report: ListReport) -> BoxFuture<'a, ListAnswer>;
}

/// A node's part in the comparison.
pub(crate) struct MemberLists {
    view: Arc<View>,
    leases: Arc<Leases>,
    known: Mutex<KnownLists>,
}

impl MemberLists {
    /// `hash` identifies the node's own list. Its Removes wait until [`MemberLists::compare_forever`] runs.
    pub(crate) fn new(hash: u64, view: Arc<View>, leases: Arc<Leases>) -> Self {
        let mut voters = Vec::new();
        for voter in view.snapshot().voters().iter().filter_map(|name| view.member(name)) {
            voters.push(ListedVoter { name: voter.name.clone(), address: voter.address.clone() });
        }
        let own = MemberList { hash, voters, staleness_bound_ms: millis(leases.bound()) };
        let known = Mutex::new(KnownLists::new(view.me(), own, leases.clock().now() - leases.uptime()));
        let lists = MemberLists { view, leases, known };
        lists.update(|_, _| {});
        lists
    }

    /// Answers the report of another node.
    pub(crate) fn answer(&self, report: &ListReport) -> ListReport {
        self.update(|known, now| known.note_report(report, now));
        self.report()
    }

    /// Compares lists in rounds, until it is dropped.
    pub(crate) async fn compare_forever(&self, client: &dyn ListClient) {
        loop {
            let round = self.known.lock().begin_round(self.leases.clock().now());
            let deadline = Instant::now() + round.interval;
            let nodes = self.nodes_to_call(&round.other_voters);
            join_all(nodes.values().map(|node| self.compare_with(client, node, deadline))).await;
            self.update(|known, _| known.end_round(&round));
            sleep_until(deadline).await;
        }
    }

    /// A voter and a new process call all members, and any other node the voters (M2). Each also calls the voters of
    /// other lists (M3).
    fn nodes_to_call(&self, other_voters: &[ListedVoter]) -> BTreeMap<String, Member> {
        let mut nodes = BTreeMap::new();
        for ListedVoter { name, address } in other_voters {
            // An address in another node's list may work only from that node.
            let listed = self.view.member(name).cloned();
            nodes.insert(name.clone(), listed.unwrap_or_else(|| Member::active(name, address)));
        }
        let calls_all = self.is_voter(self.view.me()) || self.leases.uptime() < self.leases.bound();
        for member in self.view.others() {
            if calls_all || self.is_voter(&member.name) {
                nodes.insert(member.name.clone(), member.clone());
            }
        }
        nodes.remove(self.view.me());
        nodes
    }

    fn is_voter(&self, node: &str) -> bool {
        self.view.snapshot().voters().iter().any(|voter| voter == node)
    }

    async fn compare_with(&self, client: &dyn ListClient, node: &Member, deadline: Instant) {
        let answer = timeout_at(deadline, client.compare(node, self.report())).await;
        self.update(|known, now| match answer.unwrap_or(ListAnswer::Silent) {
            ListAnswer::Report(report) if report.node == node.name => known.note_report(&report, now),
            ListAnswer::Report(_) | ListAnswer::NotRunning => known.note_stopped(&node.name, now),
            ListAnswer::Silent => {}
        });
    }

    fn report(&self) -> ListReport {
        self.known.lock().report(self.leases.clock().now())
    }

    /// The result is published under the lock, so that an older one cannot replace it.
    fn update(&self, change: impl FnOnce(&mut KnownLists, Instant)) {
        let mut known = self.known.lock();
        let now = self.leases.clock().now();
        change(&mut known, now);
        self.leases.other_lists().set(known.other_leases(now), now);
    }
}

#[cfg(test)]
mod tests;
