//! Chooses the entries that leave a store: expired ones first, then demoted ones, then by use.
//!
//! An ordinary insert follows the [queues](crate::cache::queues), which age the entries that they pass. A handoff or a
//! lower limit evicts much of a cache before any entry can be used again, so aging would make all entries look alike.
//! These evict the least used of a sample instead.

use crate::cache::place::Place;
use crate::cache::size::Size;
use crate::cache::usage::{Queue, Usage};
use crate::cache::writer::Writer;
use crate::timestamp::Timestamp;

/// How many used entries an insert may pass over for one eviction, and for all of them. Otherwise an insert into a
/// large cache whose entries are all in use would visit each of them.
const MAX_PASSED: usize = 64;
const MAX_PASSED_PER_INSERT: usize = 8_192;

/// How many pages one eviction searches for an expired entry.
const MAX_SEARCHED_PAGES: usize = 256;

/// If a tenth of the entries are less used than the others, 99.9 % of the samples of this size contain one.
const SAMPLE_SIZE: usize = 64;

/// Evicts entries in the order of the queues until the store is within the limit.
pub(super) fn evict_beyond(writer: &mut Writer<'_>, limit: Size, now: Timestamp) {
    let mut passed = 0;
    let mut passed_in_all = 0;
    while writer.size().exceeds(limit) {
        if evict_expired(writer, now) {
            continue;
        }
        let Some(place) = writer.state.queues.next() else { return };
        let may_pass = passed < MAX_PASSED && passed_in_all < MAX_PASSED_PER_INSERT;
        if pass_or_evict(writer, place, may_pass, now) == EvictionOutcome::Passed {
            passed += 1;
            passed_in_all += 1;
        } else {
            passed = 0;
        }
    }
}

/// Evicts one of the least used entries, unless `may_evict` rejects its usage. Returns whether it did.
pub(super) fn evict_least_used(
    writer: &mut Writer<'_>,
    may_evict: impl Fn(Usage) -> bool,
    second: u32,
    now: Timestamp,
) -> bool {
    if evict_expired(writer, now) {
        return true;
    }
    for _ in 0..MAX_PASSED {
        let Some(place) = writer.state.queues.first(Queue::Demoted) else { break };
        if pass_or_evict(writer, place, true, now) == EvictionOutcome::Evicted {
            return true;
        }
    }
    if !may_evict(Usage::MIN) {
        return false;
    }
    let Some((_, place)) = least_used(writer, second).filter(|(usage, _)| may_evict(*usage)) else {
        return false;
    };
    writer.evict(&mut writer.shards.of_page(place.page()).write(), place, now);
    true
}

/// Frees the entries of one page that are of no use any more. Returns false if no page was due.
pub(super) fn free_useless(writer: &mut Writer<'_>, now: Timestamp) -> bool {
    let Some(page) = writer.state.useless.due(now) else { return false };
    let mut shard = writer.shards.of_page(page).write();
    let mut next_expiry = Timestamp::NEVER;
    let mut next_due = Timestamp::NEVER;
    // A record that moves into a gap is not visited, but notes its own deadlines.
    writer.state.expiring.set(page, Timestamp::NEVER);
    writer.state.useless.set(page, Timestamp::NEVER);
    for cell in (0..shard.pages.headers(page).len()).rev() {
        let place = Place::new(page, cell);
        let expires = shard.pages.headers(page)[cell].expires;
        let due = if expires > now { expires } else { shard.pages.record(place).useless_at() };
        if due <= now {
            writer.evict(&mut shard, place, now);
        } else {
            next_expiry = next_expiry.min(expires);
            next_due = next_due.min(due);
        }
    }
    writer.state.expiring.note(page, next_expiry);
    writer.state.useless.note(page, next_due);
    true
}

/// What became of the oldest entry of a queue.
#[derive(PartialEq, Eq)]
enum EvictionOutcome {
    Passed,
    Evicted,
}

fn pass_or_evict(writer: &mut Writer<'_>, place: Place, may_pass: bool, now: Timestamp) -> EvictionOutcome {
    let mut shard = writer.shards.of_page(place.page()).write();
    let record = shard.pages.record(place);
    let queue = record.header.queue();
    if may_pass && (record.header.counter.uses() > 0 || record.is_pinned()) {
        writer.requeue(&mut shard, place, Queue::Main).age(queue);
        return EvictionOutcome::Passed;
    }
    writer.evict(&mut shard, place, now);
    EvictionOutcome::Evicted
}

pub(super) fn evict_expired(writer: &mut Writer<'_>, now: Timestamp) -> bool {
    for _ in 0..MAX_SEARCHED_PAGES {
        let Some(page) = writer.state.expiring.due(now) else { break };
        let mut shard = writer.shards.of_page(page).write();
        let mut earliest = Timestamp::NEVER;
        let expired = shard.pages.headers(page).iter().position(|header| {
            earliest = earliest.min(header.expires);
            header.expires <= now
        });
        if let Some(cell) = expired {
            writer.evict(&mut shard, Place::new(page, cell), now);
            return true;
        }
        writer.state.expiring.set(page, earliest);
    }
    false
}

/// The least used entry of a sample. The sample starts with the oldest entry, which so goes first among equals.
fn least_used(writer: &mut Writer<'_>, second: u32) -> Option<(Usage, Place)> {
    let shards = writer.shards;
    let usage_at = |place: Place| shards.of_page(place.page()).read().pages.record(place).usage(second);
    let mut victim = writer.state.queues.next()?;
    let mut lowest = usage_at(victim);
    for _ in 0..SAMPLE_SIZE {
        if lowest == Usage::MIN {
            break;
        }
        let place = writer.sample()?;
        let usage = usage_at(place);
        if usage < lowest {
            lowest = usage;
            victim = place;
        }
    }
    Some((lowest, victim))
}
