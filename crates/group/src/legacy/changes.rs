//! The order of changes: which change of a key is the latest, also if an earlier one arrives last (W1, W3).

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_cluster::replica::{Basis, Change, RecentChanges};
use groupcache_cluster::rules;
use tokio::time::Instant;

/// Most keys whose latest change is remembered, also after their entries are gone. That takes about 5 MiB.
const MAX_REMEMBERED: usize = 65_536;

/// The low bits of a number are random, so that changes which two nodes number at the same time differ.
const RANDOM_BITS: u32 = 24;

/// Whether a change that arrives is the latest of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It is the latest change.
    Newest,
    /// A later change is known.
    Superseded,
    /// Too many changes came since to tell.
    TooLate,
}

/// An atomic change that was announced.
#[derive(Clone, Copy, Debug)]
struct AtomicChange {
    number: u64,
    basis: Basis,
}

impl AtomicChange {
    /// True if an earlier change is not contained in the result.
    fn lacks(&self, number: u64) -> bool {
        (self.basis.since + 1..self.number).contains(&number) && number != self.basis.change
    }
}

/// The numbers of the latest changes.
#[derive(Debug, Default)]
pub(super) struct ChangeLog {
    highest: u64,
    /// The last Flush.
    flushed: u64,
    /// The highest number of a change that is no longer remembered by key.
    forgotten: u64,
    /// When the latest of these changes arrived.
    forgotten_at: Option<Instant>,
    /// The latest change of each key, by the key's hash.
    latest: HashMap<u64, u64>,
    /// The latest atomic change of each key, unless a later change that is not atomic was made. It may not be made yet.
    atomic: HashMap<u64, AtomicChange>,
    /// All remembered changes in the order of their arrival.
    order: VecDeque<Arrival>,
    /// In an Owned group: since when changes are noted here.
    noted_since: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Arrival {
    at: Instant,
    hash: u64,
    number: u64,
    /// False if the change was only announced.
    is_made: bool,
}

impl ChangeLog {
    /// A number for a new change: higher than all that are known here. `random` makes it unique.
    pub(super) fn new_number(&mut self, random: u64) -> u64 {
        self.highest = number_above(self.highest, random);
        self.highest
    }

    /// Notes a number that another node uses. Returns the highest known one.
    pub(super) fn note_highest(&mut self, number: u64) -> u64 {
        self.highest = self.highest.max(number);
        self.highest
    }

    /// Compares a change with what is known of its key. `present`: the number of the key's entry, if there is one.
    /// `as_of`: see [`Change::as_of`]. It must be above all forgotten numbers: the coordinator may have known the last
    /// of them only as an announcement, which does not say that it is a later change of the same key.
    pub(super) fn compare(&self, hash: u64, present: Option<u64>, number: u64, as_of: u64) -> Verdict {
        let latest = self.latest.get(&hash).copied();
        if rules::is_superseded(number < self.known(hash, present)) {
            Verdict::Superseded
        } else if latest.is_none() && present.is_none() && number.max(as_of) <= self.forgotten {
            Verdict::TooLate
        } else {
            Verdict::Newest
        }
    }

    /// The number of the key's latest known change.
    fn known(&self, hash: u64, present: Option<u64>) -> u64 {
        self.latest.get(&hash).copied().max(present).unwrap_or_default().max(self.flushed)
    }

    /// The basis of an atomic change that is computed now.
    pub(super) fn basis(&self, hash: u64, present: Option<u64>) -> Basis {
        let change = self.known(hash, present);
        // An announcement replaces the record of the atomic change before it, and has the same beginning.
        let knows_beginning =
            |atomic: &&AtomicChange| atomic.number == change || atomic.basis.change == change;
        let since = match self.atomic.get(&hash).filter(knows_beginning) {
            Some(atomic) => atomic.basis.since,
            None if self.latest.contains_key(&hash) => change,
            // Its record is forgotten. Earlier changes that still arrive are then made anew.
            None => 0,
        };
        // All changes of a forgotten absent key have at most this number.
        let is_forgotten = present.is_none() && !self.latest.contains_key(&hash);
        let change = if is_forgotten { change.max(self.forgotten) } else { change };
        Basis { change, since, ..Basis::default() }
    }

    /// Announces an atomic change: from now on, earlier changes that it lacks are refused. Returns false if such a
    /// change was already made here (W8).
    pub(super) fn announce(
        &mut self,
        hash: u64,
        present: Option<u64>,
        number: u64,
        basis: Basis,
        now: Instant,
    ) -> bool {
        let known = self.known(hash, present);
        if known > basis.change && known != number {
            return false;
        }
        if self.atomic.get(&hash).is_none_or(|latest| latest.number < number) {
            self.atomic.insert(hash, AtomicChange { number, basis });
            self.order.push_back(Arrival { at: now, hash, number, is_made: false });
        }
        true
    }

    /// True if a change must be refused because it, or a later atomic one, lacks the other's result (W8).
    pub(super) fn refuses(&self, hash: u64, present: Option<u64>, change: &Change) -> bool {
        let (known, &Change { number, basis, .. }) = (self.known(hash, present), change);
        // An atomic change that is only announced fails at the nodes that have made this one (W9).
        let prevails = change.prevails && known <= number;
        self.atomic.get(&hash).is_some_and(|atomic| atomic.lacks(number) && !prevails)
            || basis.is_some_and(|basis| basis.change < known && known < number)
    }

    /// The same for a Flush.
    pub(super) fn refuses_flush(&self, number: u64) -> bool {
        self.atomic.values().any(|atomic| atomic.lacks(number))
    }

    /// The highest known number if this is the latest change of the key; else 0.
    pub(super) fn latest_as_of(&self, hash: u64, present: Option<u64>, number: u64) -> u64 {
        if self.compare(hash, present, number, 0) == Verdict::Newest { self.highest } else { 0 }
    }

    /// True if a copy that was requested at `asked` can be compared with all changes that the other node may not have
    /// made then: they have arrived here within one window before, or later.
    pub(super) fn remembers_since(&self, asked: Instant, window: Duration) -> bool {
        self.forgotten_at.is_none_or(|forgotten_at| after(forgotten_at, window) < asked)
    }

    /// Notes that a change has arrived which is not remembered by key.
    pub(super) fn note_unremembered(&mut self, now: Instant) {
        self.forgotten_at = Some(now);
    }

    /// True if an entry that was copied from another node is newer than what is known of its key here. The other node
    /// has the latest entry, unless a change has reached this node first: see [`ChangeLog::remembers_since`].
    pub(super) fn accepts_copy(&self, hash: u64, present: Option<u64>, number: u64) -> bool {
        let known = self.latest.get(&hash).copied().unwrap_or_default().max(self.flushed);
        !rules::is_superseded(number < known) && present.is_none_or(|present| number > present)
    }

    /// Notes a change of a key that was made here. It is remembered for at least three windows: one in which it may
    /// not have reached another node, and two for a copy from there.
    pub(super) fn note(&mut self, hash: u64, number: u64, now: Instant, window: Duration) {
        self.latest.entry(hash).and_modify(|latest| *latest = number.max(*latest)).or_insert(number);
        if self.atomic.get(&hash).is_some_and(|atomic| atomic.number < number) {
            self.atomic.remove(&hash);
        }
        self.order.push_back(Arrival { at: now, hash, number, is_made: true });
        while self.order.len() > MAX_REMEMBERED
            && let Some(Arrival { at: noted, hash, number, .. }) = self.order.front().copied()
            && after(noted, window * 3) < now
        {
            self.order.pop_front();
            self.forgotten = self.forgotten.max(number);
            self.forgotten_at = self.forgotten_at.max(Some(noted));
            if self.latest.get(&hash) == Some(&number) {
                self.latest.remove(&hash);
            }
            if self.atomic.get(&hash).is_some_and(|atomic| atomic.number == number) {
                self.atomic.remove(&hash);
            }
        }
    }

    /// True if no change is known yet.
    pub(super) fn is_empty(&self) -> bool {
        self.highest == 0
    }

    /// Forgets all keys, because the entries are copied anew from another node. Earlier changes of absent keys then
    /// count as too late.
    ///
    /// An earlier Flush is forgotten, too. It may have been made only at this node, and would reject entries that the
    /// other node still has.
    pub(super) fn forget(&mut self) {
        *self = ChangeLog { highest: self.highest, forgotten: self.highest, ..ChangeLog::default() };
    }

    /// Notes that no change is made without this node from now on.
    pub(super) fn begin(&mut self, now: Instant) {
        self.noted_since = Some(now);
    }

    /// The changes that were made here since that time; `None` if some are not remembered.
    pub(super) fn made_since(&self, since: Instant) -> Option<RecentChanges> {
        let is_complete = self.noted_since? <= since && self.forgotten_at.is_none_or(|at| at < since);
        let made = self.order.iter().filter(|arrival| arrival.is_made && arrival.at >= since);
        is_complete.then(|| RecentChanges {
            keys: made.map(|arrival| (arrival.hash, arrival.number)).collect(),
            flushed: self.flushed,
            highest: self.highest,
            is_whole: false,
        })
    }

    /// Notes a Flush.
    pub(super) fn flush(&mut self, number: u64) {
        self.flushed = self.flushed.max(number);
    }
}

/// The next number above `highest`, with the given random bits.
pub(super) fn number_above(highest: u64, random: u64) -> u64 {
    (((highest >> RANDOM_BITS) + 1) << RANDOM_BITS) | (random & ((1 << RANDOM_BITS) - 1))
}

#[cfg(test)]
mod tests {
    use groupcache_cluster::replica::Step;

    use super::*;

    const WINDOW: Duration = Duration::from_secs(1);

    #[test]
    fn the_change_with_the_higher_number_wins_whichever_arrives_last() {
        let (mut changes, now) = (ChangeLog::default(), Instant::now());
        let (first, second) = (changes.new_number(7), changes.new_number(3));
        assert!(first < second);
        changes.note(1, second, now, WINDOW);
        assert_eq!(changes.compare(1, None, first, 0), Verdict::Superseded, "a removed key stays removed");
        assert_eq!(
            changes.compare(1, Some(second), second, 0),
            Verdict::Newest,
            "the same once more does no harm"
        );
        assert_eq!(changes.compare(2, None, first, 0), Verdict::Newest, "another key");
        assert!(!changes.accepts_copy(1, None, first) && changes.accepts_copy(2, None, first));
        changes.flush(second);
        assert_eq!(changes.compare(2, None, first, 0), Verdict::Superseded);
    }

    /// Catches: a Set that counts as replaced by an atomic change which was computed without it, and so is lost.
    #[test]
    fn a_change_that_an_update_lacks_is_refused_also_after_further_announcements() {
        let (mut changes, now) = (ChangeLog::default(), Instant::now());
        let [first, late, made, abandoned, next] = [(); 5].map(|()| changes.new_number(0));
        changes.note(1, first, now, WINDOW);
        let prevailing = Change { prevails: true, ..Change::new(late, Step::Remove) };
        assert!(changes.announce(1, None, made, changes.basis(1, None), now));
        assert!(changes.refuses(1, None, &Change::new(late, Step::Remove)));
        assert!(!changes.refuses(1, None, &prevailing));
        changes.note(1, made, now, WINDOW);
        for number in [abandoned, next] {
            assert!(changes.announce(1, None, number, changes.basis(1, None), now));
            assert!(changes.refuses(1, None, &prevailing));
        }
    }

    #[test]
    fn an_old_change_of_a_forgotten_absent_key_is_too_late() {
        let (mut changes, now) = (ChangeLog::default(), Instant::now());
        let removed = changes.new_number(0);
        changes.note(0, removed, now, WINDOW);
        for hash in 1..=MAX_REMEMBERED as u64 {
            let number = changes.new_number(0);
            changes.note(hash, number, now, WINDOW);
        }
        assert_eq!(
            changes.compare(0, None, removed - 1, 0),
            Verdict::Superseded,
            "within the window all is known"
        );
        let number = changes.new_number(0);
        changes.note(u64::MAX, number, now + WINDOW * 4, WINDOW);
        assert!(
            !changes.remembers_since(now + WINDOW, WINDOW)
                && changes.remembers_since(now + WINDOW * 2, WINDOW)
        );
        assert_eq!(changes.compare(0, None, removed - 1, 0), Verdict::TooLate);
        assert_eq!(
            changes.compare(0, Some(removed - 2), removed - 1, 0),
            Verdict::Newest,
            "an entry tells its own"
        );
        assert_eq!(changes.compare(0, None, number + 1, 0), Verdict::Newest);
        assert_eq!(
            changes.compare(0, None, removed - 1, number),
            Verdict::Newest,
            "its coordinator has missed no later change"
        );
        assert_eq!(changes.compare(0, None, removed - 1, removed - 1), Verdict::TooLate);
    }
}
