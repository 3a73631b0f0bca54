//! Questions to all members of an Owned group without a loader: for a key that may be anywhere, and for all keys.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use groupcache_cluster::replica::{KeyRange, Reading, ReplicaAnswer, ReplicaQuestion, Standing};
use groupcache_cluster::view::View;
use groupcache_ring::hash::xxh64;
use groupcache_ring::{Member, State};
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::legacy::copy::PART_BYTES;
use crate::legacy::{KeyValueEngine, KeyValueGroup};

/// How long a member may take to answer. Its entries then count as missing.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The same for a list of keys, for which it visits all its entries.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// The same for a member that a change had to bar. Its entries are of no use, unless it has returned.
const SILENT_TIMEOUT: Duration = Duration::from_millis(100);

/// Most keys in one answer, and the fewest that are requested: each answer takes a visit of all entries.
const MAX_LISTED: usize = 16_384;
const MIN_LISTED: usize = 1024;

/// The other members that may have entries.
pub(super) fn keepers(view: &View) -> Vec<&Member> {
    view.others().filter(|member| member.state != State::Joining).collect()
}

/// The answers of the members to one question.
struct Answers<'a> {
    /// Those of the other members that are whole.
    of_others: Vec<(&'a Member, ReplicaAnswer)>,
    /// True if a member is alive, but may not show its entries now.
    is_any_withheld: bool,
}

impl Answers<'_> {
    /// True if the entries of the members that have not answered may be taken for lost. `has_own`: this node could read
    /// its own entries.
    fn are_enough(&self, view: &View, copies: usize, has_own: bool) -> bool {
        let lacks_own = !has_own && view.may_keep();
        let unanswered = keepers(view).len() - self.of_others.len() + usize::from(lacks_own);
        // Such entries will be back soon. With one copy, callers expect to miss the keys of a node that has failed.
        let are_withheld = unanswered >= copies && (lacks_own || (self.is_any_withheld && copies > 1));
        let answers = self.of_others.len() + usize::from(has_own);
        let active = view.snapshot().members().iter().filter(|member| member.state == State::Active);
        // With fewer answers this node may be the one that is cut off.
        !are_withheld && answers > 0 && answers * 2 >= active.count()
    }
}

impl KeyValueGroup {
    /// Asks these members at the same time.
    async fn ask_all<'a>(
        &self,
        members: Vec<&'a Member>,
        question: &ReplicaQuestion,
        timeout: Duration,
    ) -> Answers<'a> {
        let answers = members.into_iter().map(async |member| {
            let timeout = if self.leases.is_unresponsive(&member.name) { SILENT_TIMEOUT } else { timeout };
            let answer = self.ask_member_within(member, question.clone(), timeout).await.ok()?;
            Some((member, answer))
        });
        let answers = join_all(answers).await.into_iter().flatten();
        let (withheld, of_others): (Vec<_>, _) =
            answers.partition(|(_, answer)| *answer == ReplicaAnswer::NotWhole);
        Answers { of_others, is_any_withheld: !withheld.is_empty() }
    }

    /// Reads a key at all members; `None` if too few answer.
    pub(super) async fn search(&self, whole: &KeyValueEngine, key: &Key) -> Option<Reading> {
        let (view, question) = (self.view()?, ReplicaQuestion::Read(key.clone()));
        let (mut members, mut best, mut was_withheld) = (keepers(&view), None, false);
        // A value that moves may leave one node after the other one was asked. It has arrived there by the second time.
        for _ in 0..2 {
            let mut answers = self.ask_all(members, &question, ANSWER_TIMEOUT).await;
            answers.is_any_withheld |= was_withheld;
            was_withheld = answers.is_any_withheld;
            members = answers.of_others.iter().map(|(member, _)| *member).collect();
            self.leases.wait_after_change(Instant::now() + ANSWER_TIMEOUT).await;
            let own = self.read_here(whole, key);
            let are_enough = answers.are_enough(&view, self.copies()?, own.is_some());
            let others = answers.of_others.into_iter().filter_map(|(_, answer)| match answer {
                ReplicaAnswer::Reading(reading) => Some(reading),
                _ => None,
            });
            best = others.chain(own).max_by_key(Reading::rank).filter(|it| it.entry.is_some() || are_enough);
            if best.as_ref().is_none_or(|best| best.entry.is_some()) {
                break;
            }
        }
        best
    }

    /// The standings of the other members that may have entries.
    pub(super) async fn standings<'a>(&self, view: &'a View) -> Vec<(&'a Member, Standing)> {
        let answers = self.ask_all(keepers(view), &ReplicaQuestion::Standing, ANSWER_TIMEOUT).await;
        let standing = |(member, answer)| match answer {
            ReplicaAnswer::Standing(standing) if standing.whole => Some((member, standing)),
            _ => None,
        };
        answers.of_others.into_iter().filter_map(standing).collect()
    }

    /// The number of entries: in an Owned group without a loader those of the cluster, of which moving ones may count
    /// twice; otherwise those of this node.
    pub(crate) async fn count_entries(&self) -> u64 {
        let own = self.caches().main.entries();
        let (Some(copies), Some(view)) = (self.copies(), self.view()) else { return own };
        let others = self.standings(&view).await;
        let all = own + others.iter().map(|(_, standing)| standing.entries).sum::<u64>();
        all.div_ceil(copies.min(others.len() + 1) as u64)
    }

    /// Lists keys of this node for another one.
    pub(in crate::legacy) async fn list_here(self: &Arc<Self>, range: KeyRange) -> ReplicaAnswer {
        let KeyRange { from, limit, prefixes } = range;
        let is_wanted = move |key: &[u8]| prefixes.iter().any(|prefix| key.starts_with(prefix));
        let limit = limit.clamp(1, MAX_LISTED);
        let Some(listed) = self.own_keys(from, limit, is_wanted).await else {
            return ReplicaAnswer::NotWhole;
        };
        let (found, mut bytes) = (listed.len(), 0);
        let fits = |key: &Key| {
            bytes += key.as_bytes().len();
            bytes <= PART_BYTES
        };
        let keys: Vec<Key> = listed.into_iter().map(|(_, key)| key).take_while(fits).collect();
        ReplicaAnswer::Listed { has_more: found == limit || keys.len() < found, keys }
    }

    /// See [`KeyValueGroup::keys`]: merges the lists of all members.
    pub(in crate::legacy) async fn keys_of_all(
        self: &Arc<Self>,
        mut from: u64,
        limit: usize,
        prefixes: Vec<Bytes>,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Option<Vec<(u64, Key)>> {
        let mut listed = Vec::new();
        loop {
            let view = self.view()?;
            let range = KeyRange { from, limit: limit.max(MIN_LISTED), prefixes: prefixes.clone() };
            let question = ReplicaQuestion::List(range.clone());
            let (others, own) =
                futures::join!(self.ask_all(keepers(&view), &question, LIST_TIMEOUT), self.list_here(range));
            if !others.are_enough(&view, self.copies()?, own != ReplicaAnswer::NotWhole) {
                return None;
            }
            // Beyond the end of a list that goes on, keys of that member would be left out.
            let (mut page, mut end) = (Vec::new(), u64::MAX);
            for answer in others.of_others.into_iter().map(|(_, answer)| answer).chain([own]) {
                let ReplicaAnswer::Listed { keys, has_more } = answer else { continue };
                end = end.min(keys.last().filter(|_| has_more).map_or(end, |last| xxh64(last.as_bytes())));
                page.extend(keys.into_iter().map(|key| (xxh64(key.as_bytes()), key)));
            }
            page.retain(|(hash, key)| (from..=end).contains(hash) && is_wanted(key.as_bytes()));
            page.sort_unstable();
            page.dedup();
            listed
                .extend(page.into_iter().take(limit - listed.len()).map(|(hash, key)| (hash, key.compact())));
            if listed.len() == limit || end == u64::MAX || end < from {
                return Some(listed);
            }
            from = end + 1;
        }
    }
}
