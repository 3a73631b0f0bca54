//! Makes sure that this node holds a whole group: how it gets all entries, and how it knows that none is missing (W4,
//! W5).
//!
//! While a node has grants without a gap, it has made every change that succeeded: the rules R1 and R2 ensure that.
//! After a gap there are three cases:
//!
//! * A majority of the grantors has been running through the whole gap, and has not barred this node. Then no change
//!   has succeeded without it, because that takes bars from more grantors than are left. So its entries are complete.
//! * Another node holds the whole group. Then this node copies it, in place of its own entries.
//! * No node holds the whole group, and a majority has lost its entries. Then the remaining entries count as the whole
//!   group, and nothing can be promised for the others.
//!
//! In an Owned group no node holds all entries: `share::catch_up` has the other two cases.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::expiry::after;
use groupcache_cluster::peer::PeerError;
use groupcache_cluster::replica::{ReplicaAnswer, ReplicaQuestion, Standing};
use groupcache_cluster::rules;
use groupcache_cluster::simulation::random_state;
use groupcache_cluster::stats::Count;
use groupcache_cluster::view::View;
use groupcache_ring::Member;
use tokio::time::{Instant, sleep, timeout_at};

use crate::legacy::share::Share;
use crate::legacy::{KeyValueEngine, KeyValueGroup};

/// The interval between two checks.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// How many checks pass between two messages about complete changes.
const LOOKS_PER_ANNOUNCEMENT: u32 = 5;

/// How long another node may take to answer a question.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Added to the length of a gap: for clocks that run at different speeds, and for the time that answers take.
pub(super) const GAP_MARGIN: Duration = Duration::from_secs(1);

/// How long a node that may have missed changes waits for one that has not, before its own entries count.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// How long new processes that are a majority wait for a member that does not answer, before they begin with an empty
/// group. That member may have the only entries, and would then drop them.
const WAIT_FOR_SILENT: Duration = Duration::from_secs(3);

/// What this node does next.
#[derive(Debug, PartialEq, Eq)]
enum NextStep {
    /// Nothing: its entries are complete.
    IsWhole,
    /// Copy the group from one of these members.
    Copy(Vec<Member>),
    /// Wait for this, in words for users.
    Wait(String),
}

/// Keeps a group whole for as long as it exists.
pub(super) async fn keep(group: Weak<KeyValueGroup>) {
    let (mut looks, mut alone_since) = (0u32, None);
    loop {
        let Some(group) = group.upgrade() else { return };
        let whole = &group.engine;
        let version = group.view().map(|view| view.version()).unwrap_or_default();
        let now = group.leases.clock().now();
        let serves = group.state.load().may_serve_to(Origin::Peer, now);
        if whole.is_whole.load(Ordering::Acquire) {
            alone_since = None;
            if serves {
                let mut memory = whole.memory.lock();
                // Checked again, because the group may have lapsed before this lock was taken.
                if whole.is_whole.load(Ordering::Acquire) {
                    (memory.complete_at, memory.version) = (Some(now), version);
                }
            }
            if looks.is_multiple_of(LOOKS_PER_ANNOUNCEMENT) {
                group.announce_finished().await;
                group.finish_for_others();
                whole.outgoing_copies.remove_idle(now);
            }
        } else if serves {
            let since = *alone_since.get_or_insert(now);
            group.become_whole(whole, now.saturating_duration_since(since)).await;
        }
        looks = looks.wrapping_add(1);
        drop(group);
        sleep(LOOK_INTERVAL).await;
    }
}

impl KeyValueGroup {
    /// Asks another node a question about this group.
    pub(super) async fn ask_member(
        &self,
        member: &Member,
        what: ReplicaQuestion,
    ) -> Result<ReplicaAnswer, PeerError> {
        self.ask_member_within(member, what, ANSWER_TIMEOUT.min(self.window())).await
    }

    /// The same with another time limit.
    pub(super) async fn ask_member_within(
        &self,
        member: &Member,
        what: ReplicaQuestion,
        timeout: Duration,
    ) -> Result<ReplicaAnswer, PeerError> {
        let deadline = after(Instant::now(), timeout);
        let version = self.view().map(|view| view.version()).unwrap_or_default();
        let call = self.call_to_peer(version, deadline, what);
        let reply = timeout_at(deadline, self.peers.ask(member, call)).await;
        reply.unwrap_or(Err(PeerError::DeadlineExceeded)).map(|reply| reply.answer)
    }

    /// Tries once to get the whole group. `waited`: how long it has tried.
    async fn become_whole(self: &Arc<Self>, whole: &KeyValueEngine, waited: Duration) {
        let lapses = whole.lapses.load(Ordering::Acquire);
        let Some(view) = self.view() else { return };
        let members: BTreeMap<&str, &Member> = view
            .unsettled()
            .iter()
            .flat_map(|previous| &previous.members)
            .chain(view.others())
            .filter(|member| member.name != view.me())
            .map(|member| (&*member.name, member))
            .collect();
        let questions = members.values().map(async |member| {
            let answer = self.ask_member(member, ReplicaQuestion::Standing).await;
            (
                member.name.clone(),
                if let Ok(ReplicaAnswer::Standing(standing)) = answer { Some(standing) } else { None },
            )
        });
        let standings: BTreeMap<String, Standing> = join_all(questions)
            .await
            .into_iter()
            .filter_map(|(name, standing)| Some((name, standing?)))
            .collect();
        if whole.has_shares() {
            if self.catch_up(whole, &view, &standings, waited >= MAX_WAIT).await {
                return self.mark_whole(whole, lapses);
            }
            whole.memory.lock().waits_for =
                "the other nodes, which know the changes that it has missed".to_owned();
            return;
        }
        let next = {
            let memory = whole.memory.lock();
            let now = self.leases.clock().now();
            let gap = memory.complete_at.map(|complete_at| now.saturating_duration_since(complete_at));
            decide_next_step(&view, &standings, gap, memory.remembers, waited)
        };
        match next {
            NextStep::IsWhole => self.mark_whole(whole, lapses),
            NextStep::Wait(for_what) => whole.memory.lock().waits_for = for_what,
            NextStep::Copy(members) => {
                // A random member, so that nodes which start together do not all copy from the same one.
                let member = &members[random_state().hash_one(0u8) as usize % members.len()];
                self.drop_all_entries(whole, &standings).await;
                let report_progress = |taken, parts| {
                    whole.memory.lock().waits_for =
                        format!("a copy from {}, {taken} of {parts} parts so far", member.name);
                };
                report_progress(0, 1);
                let began = Instant::now();
                if self.copy_from(member, None, report_progress).await {
                    let (entries, seconds) = (self.caches().main.entries(), began.elapsed().as_secs_f64());
                    tracing::info!(group = %self.name, from = member.name, entries, seconds, "copied the whole group");
                    self.mark_whole(whole, lapses);
                }
            }
        }
    }

    /// Drops all entries, because some may be outdated, and forgets their changes. Then waits for a window: changes
    /// that have reached only this node are made again by then, or have reached the other node.
    ///
    /// Changes up to the highest number in the `standings` count as forgotten, too. This node has missed some of them,
    /// and a message of an earlier one may still be on its way: it would bring back a key that was removed.
    pub(super) async fn drop_all_entries(
        &self,
        whole: &KeyValueEngine,
        standings: &BTreeMap<String, Standing>,
    ) {
        whole.forget();
        {
            let _guard = self.update_lock.lock();
            let mut changes = whole.changes.lock();
            let is_new = changes.is_empty();
            changes.note_highest(standings.values().map(|standing| standing.highest).max().unwrap_or(0));
            if is_new {
                return changes.forget();
            }
            if self.caches().both().any(|cache| cache.entries() > 0) {
                self.drop_everything();
                self.counters.add(Count::Lapses);
            }
            changes.forget();
        }
        sleep(self.window()).await;
    }

    /// Marks the group as whole, unless the grants have run out meanwhile.
    fn mark_whole(&self, whole: &KeyValueEngine, lapses: u64) {
        let mut memory = whole.memory.lock();
        if whole.lapses.load(Ordering::Acquire) == lapses {
            memory.remembers = true;
            memory.complete_at = Some(self.leases.clock().now());
            whole.is_whole.store(true, Ordering::Release);
        }
    }

    /// Tells another node whether this one holds the whole group, and when it last barred that node.
    pub(super) fn standing(&self, whole: &KeyValueEngine, asker: &str) -> Standing {
        let (now, highest) = (self.leases.clock().now(), whole.changes.lock().note_highest(0));
        Standing {
            whole: whole.may_answer() && self.state.load().may_serve_to(Origin::Peer, now),
            remembers: whole.memory.lock().remembers,
            uptime: self.leases.uptime(),
            barred: self.leases.last_fenced(asker),
            highest,
            entries: self.caches().main.entries(),
            complete_for: whole.share.as_ref().and_then(Share::complete_for),
        }
    }
}

/// True if a majority of the grantors of every binding membership fulfils the condition.
pub(super) fn is_majority(view: &View, holds: impl Fn(&str) -> bool) -> bool {
    let mut previous_memberships = view.unsettled().iter();
    previous_memberships.all(|previous| {
        previous.grantors.iter().filter(|name| holds(name)).count() > previous.grantors.len() / 2
    })
}

/// True if a change may have succeeded without this node during the `gap` in its grants (W5).
pub(super) fn may_have_missed(view: &View, standings: &BTreeMap<String, Standing>, gap: Duration) -> bool {
    let gap = gap + GAP_MARGIN;
    let fenced = standings.values().any(|standing| standing.barred.is_some_and(|ago| ago <= gap));
    let knows =
        |name: &str| name == view.me() || standings.get(name).is_some_and(|standing| standing.uptime > gap);
    rules::must_resync(fenced || !is_majority(view, knows))
}

/// Decides what this node does next. `gap`: for how long it may have missed changes; `None`: forever. `waited`: how
/// long it has tried to become whole.
fn decide_next_step(
    view: &View,
    standings: &BTreeMap<String, Standing>,
    gap: Option<Duration>,
    remembers: bool,
    waited: Duration,
) -> NextStep {
    if gap.is_some_and(|gap| remembers && !may_have_missed(view, standings, gap)) {
        return NextStep::IsWhole;
    }
    let is_me = |name: &str| name == view.me();
    let whole =
        standings.iter().filter(|(_, standing)| standing.whole).filter_map(|(name, _)| view.member(name));
    let whole: Vec<Member> = whole.cloned().collect();
    if !whole.is_empty() {
        return NextStep::Copy(whole);
    }
    // Nodes that still have entries go first.
    let others_remember = standings.values().any(|standing| standing.remembers);
    let forgets = |name: &str| {
        if is_me(name) { !remembers } else { standings.get(name).is_some_and(|standing| !standing.remembers) }
    };
    let all_answer = view.others().all(|member| standings.contains_key(&member.name));
    let nothing_is_promised = is_majority(view, forgets) || (all_answer && waited >= MAX_WAIT);
    let none_remembers = !others_remember && (all_answer || waited >= WAIT_FOR_SILENT);
    if nothing_is_promised && (remembers || none_remembers) {
        return NextStep::IsWhole;
    }
    NextStep::Wait("a node that holds the whole group, or a majority of the nodes".to_owned())
}

#[cfg(test)]
mod tests {
    use groupcache_ring::{Snapshot, Version};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const WHOLE: Standing = Standing {
        whole: true,
        remembers: true,
        uptime: Duration::MAX,
        barred: None,
        highest: 0,
        entries: 0,
        complete_for: None,
    };
    const LAPSED: Standing = Standing { whole: false, ..WHOLE };
    const NEW: Standing = Standing { whole: false, remembers: false, uptime: SECOND, ..WHOLE };

    /// What the first of three nodes does, which are all grantors, given the answers of the others.
    fn decide(others: [Option<Standing>; 2], gap: Option<Duration>, remembers: bool) -> NextStep {
        decide_after(WAIT_FOR_SILENT, others, gap, remembers)
    }

    fn decide_after(
        waited: Duration,
        others: [Option<Standing>; 2],
        gap: Option<Duration>,
        remembers: bool,
    ) -> NextStep {
        let names = ["a", "b", "c"];
        let members = names.iter().map(|name| Member::active(*name, format!("{name}:1"))).collect();
        let voters = names.map(ToOwned::to_owned).to_vec();
        let version = Version::new(1, 1);
        let view = View::new("a", Arc::new(Snapshot::new("u", version, version, voters, members).unwrap()));
        let standings = names[1..].iter().zip(others);
        let standings =
            standings.filter_map(|(name, standing)| Some(((*name).to_owned(), standing?))).collect();
        decide_next_step(&view, &standings, gap, remembers, waited)
    }

    fn waits(next: &NextStep) -> bool {
        matches!(next, NextStep::Wait(_))
    }

    #[test]
    fn a_node_that_no_majority_has_barred_has_missed_nothing() {
        let fenced = |ago| Standing { barred: Some(ago), ..LAPSED };
        assert_eq!(decide([Some(LAPSED), None], Some(SECOND), true), NextStep::IsWhole);
        assert_eq!(decide([Some(fenced(SECOND * 9)), None], Some(SECOND), true), NextStep::IsWhole);
        assert!(waits(&decide([Some(fenced(SECOND)), None], Some(SECOND), true)));
        assert!(waits(&decide([None, None], Some(SECOND), true)));
        assert!(
            waits(&decide([Some(NEW), None], Some(SECOND), true)),
            "the other one may have barred it before"
        );
    }

    #[test]
    fn a_node_that_may_have_missed_a_change_copies_from_one_that_has_not() {
        for (gap, remembers) in [(None, false), (None, true), (Some(SECOND), false)] {
            let next = decide([Some(NEW), Some(WHOLE)], gap, remembers);
            assert!(matches!(&next, NextStep::Copy(members) if members[0].name == "c"), "{next:?}");
        }
    }

    #[test]
    fn one_missed_answer_of_the_last_node_with_entries_does_not_empty_the_group() {
        assert!(waits(&decide_after(SECOND, [Some(NEW), None], None, false)));
        assert_eq!(decide_after(Duration::ZERO, [Some(NEW), Some(NEW)], None, false), NextStep::IsWhole);
    }

    #[test]
    fn new_nodes_begin_with_an_empty_group_and_a_lost_majority_with_its_remaining_entries() {
        assert_eq!(decide([Some(NEW), None], None, false), NextStep::IsWhole);
        assert!(
            waits(&decide([None, None], None, false)),
            "the only node that answers may be the one that has lost its entries"
        );
        assert!(waits(&decide([Some(NEW), Some(LAPSED)], None, false)), "the other node goes first");
        assert_eq!(decide([Some(NEW), Some(NEW)], None, true), NextStep::IsWhole);
    }
}
