//! An Owned group without a loader: each node has a *share* of the entries, those for which it is one of the key's
//! *holders*, the first nodes in the key's ranking.
//!
//! Every change reaches every node, so any entry at a node that is whole is the latest, wherever the ring wants it.
//! Only "no such key" takes more: a holder says it only while it has its complete share (S2).
//!
//! * `get`: Gets. `search`: questions to all members.
//! * `pull`: this node copies what it lacks. `surplus`: it drops what it need not hold. `catch_up`: it drops what has
//!   changed while it was away.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

use groupcache_cluster::replica::{Change, Step};
use groupcache_cluster::rules;
use groupcache_cluster::view::View;
use groupcache_ring::{Member, Ring, State};
use groupcache_store::cache::Cache;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::legacy::KeyValueGroup;

mod catch_up;
mod get;
mod pull;
mod search;
mod surplus;

/// The interval between two checks.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// How many checks pass between two tries to drop the surplus. Each asks all members.
const LOOKS_PER_SWEEP: u32 = 10;

/// Most keys that are fetched one by one. Beyond that the whole share is copied.
const MAX_SKIPPED: usize = 4096;

/// How complete this node's share is.
#[derive(Debug)]
pub(super) struct Share {
    copies: usize,
    /// Taken inside the lock of the changes, if both are.
    progress: Mutex<Progress>,
}

#[derive(Debug, Default)]
struct Progress {
    /// The hash and the names of the Active members.
    ring: (u64, Vec<String>),
    /// Those of the ring before, if this node had its share of it. Then it only copies the difference.
    former_ring: Vec<String>,
    /// Counts the events after which copying has to begin again.
    epoch: u64,
    /// True if this node has copied its share from all members.
    is_complete: bool,
    /// True while it copies, unless only members are left that do not answer. Rollouts wait for that.
    is_copying: bool,
    /// True if it has had no share since it missed changes, so that it is not ready while it copies.
    is_new: bool,
    /// Keys whose Sets went to other nodes, with the numbers of these changes (S3).
    skipped: BTreeMap<Key, u64>,
    /// True if this node may have entries that it need not hold.
    has_surplus: bool,
    is_sweeping: bool,
}

impl Progress {
    fn copy_again(&mut self, former_ring: Vec<String>) {
        self.epoch += 1;
        (self.former_ring, self.is_complete, self.is_copying) = (former_ring, false, true);
    }
}

/// The keys that one member has to hold.
#[derive(Debug)]
pub(super) struct Holdings {
    copies: usize,
    /// The ring, and the member's index in it.
    present: (Ring, Option<usize>),
    former: (Ring, Option<usize>),
}

impl Holdings {
    pub(super) fn new(view: &View, name: &str, copies: usize) -> Self {
        Holdings { copies, present: place_in(view.snapshot().members(), name), former: Default::default() }
    }

    /// Leaves out the keys that the member had to hold in a ring of these members.
    pub(super) fn without(self, former_ring: &[String], name: &str) -> Self {
        let members: Vec<Member> = former_ring.iter().map(|name| Member::active(name, "")).collect();
        Holdings { former: place_in(&members, name), ..self }
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        let holds = |(ring, at): &(Ring, Option<usize>)| {
            at.is_some_and(|at| ring.ranked(key, self.copies).contains(&at))
        };
        holds(&self.present) && !holds(&self.former)
    }
}

fn place_in(members: &[Member], name: &str) -> (Ring, Option<usize>) {
    (Ring::new(members), members.iter().position(|member| member.name == name))
}

impl Share {
    pub(super) fn new(copies: usize) -> Self {
        Share { copies: copies.max(1), progress: Mutex::default() }
    }

    fn is_holder(&self, view: &View, key: &Key) -> bool {
        view.holders(key.as_bytes(), self.copies).any(|member| member.name == view.me())
    }

    /// True if this node would have the key's value if there was one (S2). The caller holds the lock of the changes.
    pub(super) fn is_certain_of(&self, view: Option<&View>, key: &Key) -> bool {
        let Some(view) = view.filter(|view| self.is_holder(view, key)) else { return false };
        let progress = self.progress.lock();
        let has_share = progress.is_complete && progress.ring.0 == view.holders_hash();
        rules::may_answer_missing(has_share) && !progress.skipped.contains_key(key)
    }

    /// Notes a change that was just made here, if it leaves this node with an entry too many or too few. The caller
    /// holds the lock of the changes.
    pub(super) fn note_change(
        &self,
        view: Option<&View>,
        main: &Cache,
        key: &Key,
        change: &Change,
        is_whole: bool,
    ) {
        let is_holder = || view.is_some_and(|view| self.is_holder(view, key));
        let lacks = || main.version(key.as_bytes()) < Some(change.number);
        match change.step {
            Step::Store(_) if !is_holder() => self.progress.lock().has_surplus = true,
            Step::Stored if lacks() && is_holder() && rules::fetches_skipped() => {
                let mut progress = self.progress.lock();
                if is_whole && progress.skipped.len() < MAX_SKIPPED {
                    progress.skipped.insert(key.compact(), change.number);
                } else {
                    progress.skipped.clear();
                    progress.copy_again(Vec::new());
                }
            }
            _ => {}
        }
    }

    /// Notes that this node has missed changes, and has dropped its entries of them.
    fn begin_anew(&self) {
        let mut progress = self.progress.lock();
        progress.skipped.clear();
        progress.copy_again(Vec::new());
        progress.is_new = true;
    }

    /// Notes that there are no other nodes to copy from.
    pub(super) fn complete_alone(&self) {
        let mut progress = self.progress.lock();
        (progress.is_complete, progress.is_copying) = (true, false);
    }

    /// The hash of the ring of which this node has its complete share.
    pub(super) fn complete_for(&self) -> Option<u64> {
        let progress = self.progress.lock();
        (progress.is_complete && progress.skipped.is_empty()).then_some(progress.ring.0)
    }

    /// See [`KeyValueGroup::waiting_for`].
    pub(super) fn waiting_for(&self) -> Option<String> {
        self.progress.lock().is_new.then(|| "its share of the entries from the other nodes".to_owned())
    }
}

impl KeyValueGroup {
    pub(super) fn share(&self) -> Option<&Share> {
        self.engine.share.as_ref()
    }

    /// How many nodes hold each entry; `None` unless this is an Owned group without a loader.
    pub(crate) fn copies(&self) -> Option<usize> {
        self.share().map(|share| share.copies)
    }

    /// True if the group is an Owned one without a loader, and only other nodes have to hold the key.
    pub(in crate::legacy) fn is_held_elsewhere(&self, key: &Key) -> bool {
        self.share().zip(self.view()).is_some_and(|(share, view)| !share.is_holder(&view, key))
    }

    /// True while this node copies its share, or drops its surplus.
    pub(in crate::legacy) fn is_moving_share(&self) -> bool {
        self.share().map(|share| share.progress.lock()).is_some_and(|it| it.is_copying || it.is_sweeping)
    }

    /// Notes the ring of the view that has just come into force.
    pub(in crate::legacy) fn note_ring(&self) {
        let (Some(share), Some(view)) = (self.share(), self.view()) else { return };
        let mut progress = share.progress.lock();
        if progress.ring.0 == view.holders_hash() {
            return;
        }
        let active = view.snapshot().members().iter().filter(|member| member.state == State::Active);
        let ring = (view.holders_hash(), active.map(|member| member.name.clone()).collect());
        let (_, before) = std::mem::replace(&mut progress.ring, ring);
        let former_ring = if progress.is_complete { before } else { Vec::new() };
        progress.copy_again(former_ring);
        progress.has_surplus = true;
    }
}

/// Keeps this node's share complete, and free of surplus, for as long as the group exists.
pub(super) async fn keep(group: Weak<KeyValueGroup>) {
    let (mut looks, mut pull) = (0u32, None);
    loop {
        let Some(group) = group.upgrade() else { return };
        let (whole, Some(share)) = (&group.engine, group.share()) else { return };
        if group.may_change() {
            group.pull_share(share, &mut pull).await;
            group.fetch_skipped(whole, share).await;
            if looks.is_multiple_of(LOOKS_PER_SWEEP) {
                group.drop_surplus(whole, share).await;
            }
        }
        looks = looks.wrapping_add(1);
        drop(group);
        sleep(LOOK_INTERVAL).await;
    }
}
