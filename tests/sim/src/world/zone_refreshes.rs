//! Keys are read in one zone only, and then deleted at the source without a Remove. Early refreshes must keep the
//! copies fresh, and no copy in another zone may bring a deleted key back.
//!
//! Random calls reach every key's owner, and remove each key that they change.

use std::collections::BTreeSet;

use groupcache_cluster::answer::Source;
use groupcache_ring::zones::ZonedRing;

use crate::checker::RecordedAnswer;
use crate::network::Network;
use crate::shared::node_of;
use crate::workload::{CallSpec, Operation};
use crate::world::World;

const KEYS: usize = 12;

/// In milliseconds: between two Gets of a key, and for the slowest load of a healthy source.
const READ_INTERVAL: u64 = 100;
const LOAD_TIME: u64 = 1000;

/// In milliseconds: how long deleted keys are read without a pause, and the pause. Only a pause lets "no such key"
/// expire, because reads refresh it early, and only then does its owner peek at the copies.
const READ_TIME: u64 = 500;
const PAUSE: u64 = 700;

/// A key, and the slot of a node that reads it.
type Reader = (usize, usize);

/// Returns false if there is a violation.
pub(super) fn run<N: Network>(world: &mut World<N>) -> bool {
    let Some(ttl) = world.shared.plan.ttl else { return true };
    if !world.wait_until_idle("before the zone refreshes", |process| process.sizes.flights == 0) {
        return false;
    }
    // What is cached now expires before the first read.
    change_source(world, true);
    if !read(world, &[], ttl + LOAD_TIME) {
        return false;
    }
    let readers = replicas_in(world, 0);
    stay_fresh(world, &readers, ttl) && stay_gone(world, &readers, ttl)
}

/// After the first load, every Get is a hit.
fn stay_fresh<N: Network>(world: &mut World<N>, readers: &[Reader], ttl: u64) -> bool {
    if !read(world, readers, LOAD_TIME) {
        return false;
    }
    let Some(answers) = record_answers(world, |world| read(world, readers, ttl * 2)) else { return false };
    if let Some(RecordedAnswer { node, key, source, .. }) =
        answers.iter().find(|it| it.source != Source::Main)
    {
        report(world, format!("n{node} reads key-{key} all the time, but had to get it from {source:?}"));
    }
    !world.has_violation()
}

/// Each reader finds that its key is gone, and never gets it again.
fn stay_gone<N: Network>(world: &mut World<N>, readers: &[Reader], ttl: u64) -> bool {
    let mut everywhere = Vec::new();
    for zone in 0..world.shared.plan.zones {
        everywhere.extend(replicas_in(world, zone));
    }
    if !read(world, &everywhere, LOAD_TIME) {
        return false;
    }
    change_source(world, false);
    let answers = record_answers(world, |world| {
        read_with_pauses(world, readers, ttl) && read(world, readers, LOAD_TIME * 2)
    });
    let Some(answers) = answers else { return false };
    let mut gone = BTreeSet::new();
    for RecordedAnswer { node, key, is_found, .. } in answers {
        if !is_found {
            gone.insert((key, node));
        } else if gone.contains(&(key, node)) {
            report(world, format!("n{node} returns key-{key} again after it has answered that it is gone"));
            return false;
        }
    }
    if let Some((key, node)) = readers.iter().find(|reader| !gone.contains(*reader)) {
        report(world, format!("n{node} still returns key-{key} a whole TTL after its deletion"));
    }
    !world.has_violation()
}

/// Creates or deletes the keys without a Remove.
fn change_source<N: Network>(world: &World<N>, exists: bool) {
    let mut database = world.shared.database.lock();
    for key in 0..KEYS {
        while world.shared.plan.is_absent(database.bump(key)) == exists {}
    }
}

/// Each key with its replica in this zone.
fn replicas_in<N: Network>(world: &World<N>, zone: usize) -> Vec<Reader> {
    let members = world.operator.newest().members();
    let ring = ZonedRing::new(members);
    let zone = world.shared.plan.zone(zone);
    let mut readers = Vec::new();
    for key in 0..KEYS {
        if let Some(replica) = ring.zone_replica(world.shared.keys[key].as_bytes(), &zone) {
            readers.push((key, node_of(&members[replica].name)));
        }
    }
    readers
}

/// The answers during these reads, in their order; `None` if there is a violation.
fn record_answers<N: Network>(
    world: &mut World<N>,
    reads: impl FnOnce(&mut World<N>) -> bool,
) -> Option<Vec<RecordedAnswer>> {
    world.shared.checker.lock().answers = Some(Vec::new());
    let has_passed = reads(world);
    world.shared.checker.lock().answers.take().filter(|_| has_passed)
}

/// Alternates between reads and pauses for at least this many milliseconds.
fn read_with_pauses<N: Network>(world: &mut World<N>, readers: &[Reader], time: u64) -> bool {
    for _ in 0..time.div_ceil(READ_TIME + PAUSE) {
        if !read(world, readers, READ_TIME) || !read(world, &[], PAUSE) {
            return false;
        }
    }
    true
}

/// Runs for this many milliseconds with no other calls than the Gets of these readers.
fn read<N: Network>(world: &mut World<N>, readers: &[Reader], time: u64) -> bool {
    for elapsed in 0..time {
        if elapsed.is_multiple_of(READ_INTERVAL) {
            for &(key, node) in readers {
                world.call(CallSpec {
                    operation: Operation::Get,
                    keys: vec![key],
                    node,
                    timeout: 5000,
                    cancels_after: None,
                    retries: false,
                });
            }
        }
        world.step(false, false);
        if world.has_violation() {
            return false;
        }
    }
    true
}

fn report<N: Network>(world: &World<N>, what: String) {
    world.shared.checker.lock().report_violation(world.shared.now(), "zone copies", what);
}
