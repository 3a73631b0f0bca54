//! Makes a node of an Owned group without a loader whole again, after a gap in its grants (S6).
//!
//! Its entries may exist nowhere else, and a single broken link can get both holders of a key barred. So it does not
//! drop them all, as a node of a Replicated group does, but only those that have changed. Other nodes remember the
//! latest changes by the hashes of their keys.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::replica::{RecentChanges, ReplicaAnswer, ReplicaQuestion, Standing};
use groupcache_cluster::rules;
use groupcache_cluster::simulation::USES_BLOCKING_THREADS;
use groupcache_cluster::view::View;

use crate::legacy::keeper::{GAP_MARGIN, is_majority, may_have_missed};
use crate::legacy::share::Share;
use crate::legacy::share::search::keepers;
use crate::legacy::{KeyValueEngine, KeyValueGroup};

/// What the other members know of the changes during a gap.
enum Missed {
    /// All changes that have succeeded are among these.
    Known(Vec<RecentChanges>),
    /// They were too many, or too long ago.
    Forgotten,
    /// Too few members have answered.
    Unknown,
}

impl KeyValueGroup {
    /// Tries once to become whole. `waited_long`: earlier tries have failed for a long time.
    pub(in crate::legacy) async fn catch_up(
        self: &Arc<Self>,
        whole: &KeyValueEngine,
        view: &View,
        standings: &BTreeMap<String, Standing>,
        waited_long: bool,
    ) -> bool {
        let (complete_at, version) = {
            let memory = whole.memory.lock();
            (memory.complete_at.filter(|_| memory.remembers), memory.version)
        };
        let gap = complete_at.map(|at| self.leases.clock().now().saturating_duration_since(at));
        let missed = match gap {
            Some(gap) if !may_have_missed(view, standings, gap) => return true,
            Some(gap) => self.ask_for_changes(view, standings, gap, version == view.version()).await,
            None => Missed::Forgotten,
        };
        match missed {
            Missed::Known(missed) => self.drop_changed(whole, missed).await,
            Missed::Unknown if !waited_long => return false,
            // A majority knows the number of every change that has succeeded.
            _ if !is_majority(view, |name| name == view.me() || standings.contains_key(name)) => {
                return false;
            }
            Missed::Unknown | Missed::Forgotten => {
                let entries = self.caches().main.entries();
                if entries > 0 {
                    tracing::warn!(group = %self.name, entries, "dropping all entries: this node has missed changes that the others do not remember");
                }
                self.drop_all_entries(whole, standings).await;
                whole.changes.lock().begin(self.leases.clock().now());
            }
        }
        whole.share.iter().for_each(Share::begin_anew);
        true
    }

    /// A change that has succeeded was made at every node that is whole, and at enough grantors that each majority has
    /// one of them. `is_same_membership`: the grantors have been the same through the whole gap.
    async fn ask_for_changes(
        &self,
        view: &View,
        standings: &BTreeMap<String, Standing>,
        gap: Duration,
        is_same_membership: bool,
    ) -> Missed {
        // The question takes time, too.
        let question = ReplicaQuestion::ChangesWithin(gap + GAP_MARGIN * 2);
        let members = keepers(view);
        let is_whole = |name: &str| standings.get(name).is_some_and(|standing| standing.whole);
        // Usually the first answer is enough, and it may be large.
        if let Some(member) = members.iter().find(|member| is_whole(&member.name))
            && let Ok(ReplicaAnswer::Changes(changes)) = self.ask_member(member, question.clone()).await
            && changes.is_whole
        {
            return Missed::Known(vec![changes]);
        }
        let answers = join_all(members.iter().map(|member| self.ask_member(member, question.clone()))).await;
        let all_answer = answers.iter().all(Result::is_ok);
        let mut known = BTreeMap::new();
        for (member, answer) in members.iter().zip(answers) {
            if let Ok(ReplicaAnswer::Changes(changes)) = answer {
                known.insert(&*member.name, changes);
            }
        }
        let is_majority = is_majority(view, |name| name == view.me() || known.contains_key(name));
        let are_all = !known.is_empty() && known.len() == members.len();
        if (is_majority && is_same_membership) || are_all || known.values().any(|it| it.is_whole) {
            Missed::Known(known.into_values().collect())
        } else if all_answer {
            Missed::Forgotten
        } else {
            Missed::Unknown
        }
    }

    /// Notes the changes, and drops the entries that are older.
    async fn drop_changed(self: &Arc<Self>, whole: &KeyValueEngine, missed: Vec<RecentChanges>) {
        let (mut latest, mut flushed) = (HashMap::<u64, u64>::new(), 0);
        for RecentChanges { keys, flushed: flush, highest, .. } in missed {
            for (hash, number) in keys.into_iter().filter(|_| rules::drops_missed()) {
                latest.entry(hash).and_modify(|latest| *latest = number.max(*latest)).or_insert(number);
            }
            flushed = flushed.max(flush);
            whole.changes.lock().note_highest(highest);
        }
        let mut in_order: Vec<(u64, u64)> = latest.iter().map(|(hash, number)| (*number, *hash)).collect();
        in_order.sort_unstable();
        let (now, window) = (self.leases.clock().now(), self.window());
        for (number, hash) in in_order {
            whole.changes.lock().note(hash, number, now, window);
        }
        whole.changes.lock().flush(flushed);
        let group = self.clone();
        let drop_older = move || group.drop_older(&latest, flushed);
        if USES_BLOCKING_THREADS { drop(tokio::task::spawn_blocking(drop_older).await) } else { drop_older() }
    }

    fn drop_older(&self, latest: &HashMap<u64, u64>, flushed: u64) {
        let whole = &self.engine;
        // A new budget moves the entries to other caches.
        let _guard = self.update_lock.lock();
        let caches = self.state.load().caches.clone();
        for cache in caches.both() {
            cache.for_each(&mut |entry| {
                let changed = latest.get(&self.change_hash(entry.key_bytes())).copied();
                let number = changed.unwrap_or(0).max(flushed);
                if entry.source_version() < Some(number) {
                    let _changes = whole.lock_changes();
                    caches.remove_before(entry.key_bytes(), number);
                }
            });
        }
    }

    /// The changes that were made at this node within this time; `None` if it does not remember all of them.
    pub(in crate::legacy) fn changes_within(
        &self,
        whole: &KeyValueEngine,
        time: Duration,
    ) -> Option<RecentChanges> {
        let since = self.leases.clock().now().checked_sub(time)?;
        let changes = whole.changes.lock();
        Some(RecentChanges { is_whole: self.may_change(), ..changes.made_since(since)? })
    }
}
