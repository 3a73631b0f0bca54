//! What compression gains with realistic values: entries, and fewer loads. And what it adds to a hit.
//!
//! The counts do not depend on time, so their servers are filled concurrently.

use std::{panic, thread};

use rand::SeedableRng;
use rand::rngs::SmallRng;

use crate::compare::rounds::Workload;
use crate::compare::workloads::capacity::server::{NODE_PERCENT, System};
use crate::compare::workloads::capacity::subject::Subject;
use crate::compare::workloads::capacity::values::{SizedKey, ValueList};
use crate::compare::workloads::capacity::{hits, workload, zipf_rank};
use crate::compare::{Bench, Row};

/// What an uncompressed entry takes in a node besides its value: its key, its header and its place in the index.
const ENTRY_OVERHEAD_BYTES: usize = 75;

/// The Zipf reads have this many times the keys that a node holds without compression.
const KEYS_FACTOR: u64 = 10;

/// Between two counts of the entries, a tenth of what a node holds without compression is set, or one read is made for
/// every eighth key.
const SET_STEPS: u64 = 10;
const READ_STEPS: u64 = 8;

/// The warm-up also ends if a server has room for nearly all keys, and so never becomes full.
const MAX_READ_STEPS: u64 = 4 * READ_STEPS;

/// The reads whose loads are counted, unless there are fewer keys.
const COUNTED_READS: u64 = 100_000;

/// After a fill, this many keys are read to check their values.
const CHECKED_KEYS: u64 = 1_000;

/// The most keys of data that fits.
const FITTING_KEYS: u64 = 10_000;

pub(in crate::compare::workloads) fn entries(
    bench: &Bench,
    done: &mut dyn FnMut(Workload),
) -> anyhow::Result<()> {
    for list in lists(bench)? {
        let mut subjects = start(bench, &all_systems(bench), &list)?;
        let step = uncompressed_entries(bench, &list).div_ceil(SET_STEPS);
        let counts = concurrently(&mut subjects, |subject| fill(subject, &list, step))?;
        let name = format!("Entries in {} MiB, {}", bench.settings.values_mib, label(&list));
        done(workload(bench, name, "entries", &counts, System::Redis));
    }
    Ok(())
}

/// Sets new keys until the server is full, and returns how many it holds.
fn fill(subject: &mut Subject, list: &ValueList, step: u64) -> anyhow::Result<f64> {
    let mut sent = 0;
    while !subject.is_full() {
        let keys: Vec<SizedKey> = (sent..sent + step).map(|number| list.key(number)).collect();
        subject.set(&keys)?;
        subject.count_entries(step)?;
        sent += step;
    }
    let checked: Vec<SizedKey> = (0..CHECKED_KEYS).map(|at| list.key(at * sent / CHECKED_KEYS)).collect();
    subject.hits_among(&checked)?;
    Ok(subject.entries() as f64)
}

/// Measures [`Row::ValueLoads`], [`Row::ValueHits`] or both, which share their long warm-up.
pub(in crate::compare::workloads) fn reads(
    bench: &Bench,
    done: &mut dyn FnMut(Workload),
) -> anyhow::Result<()> {
    let has_loads = bench.settings.only.contains(&Row::ValueLoads);
    let has_hits = bench.settings.only.contains(&Row::ValueHits);
    let pair = [System::Node, System::reference(bench)];
    let systems = if has_loads { all_systems(bench) } else { pair.to_vec() };
    for list in lists(bench)? {
        let mut zipf = Zipf::new(&list, KEYS_FACTOR * uncompressed_entries(bench, &list));
        let mut subjects = start(bench, &systems, &list)?;
        warm_up(&mut subjects, &mut zipf)?;
        if has_loads {
            let reads = zipf.draw(COUNTED_READS.min(zipf.keys));
            let percent = |loads: u64| loads as f64 * 100.0 / reads.len() as f64;
            let counts = concurrently(&mut subjects, |subject| subject.read(&reads).map(percent))?;
            let mib = bench.settings.values_mib;
            let name = format!("Loads per 100 reads in {mib} MiB, Zipf, {} (lower is better)", label(&list));
            done(workload(bench, name, "loads", &counts, System::reference(bench)));
        }
        if has_hits {
            subjects.retain(|subject| pair.contains(&subject.system()));
            let name = format!("a full cache, {}", label(&list));
            done(hits::measure(bench, &name, subjects, &zipf.draw(hits::reads(bench)))?);
            done(hits_of_data_that_fits(bench, &pair, &list)?);
        }
    }
    Ok(())
}

/// All servers get the same reads, until the last one is full.
fn warm_up(subjects: &mut [Subject], zipf: &mut Zipf<'_>) -> anyhow::Result<()> {
    for _ in 0..MAX_READ_STEPS {
        let reads = zipf.draw(zipf.keys.div_ceil(READ_STEPS));
        concurrently(subjects, |subject| {
            let loads = subject.read(&reads)?;
            subject.count_entries(loads)
        })?;
        if subjects.iter().all(Subject::is_full) {
            break;
        }
    }
    Ok(())
}

fn hits_of_data_that_fits(bench: &Bench, systems: &[System], list: &ValueList) -> anyhow::Result<Workload> {
    let mut zipf = Zipf::new(list, FITTING_KEYS.min(uncompressed_entries(bench, list).div_ceil(2)));
    let keys: Vec<SizedKey> = (0..=zipf.keys).map(|number| list.key(number)).collect();
    let mut subjects = start(bench, systems, list)?;
    concurrently(&mut subjects, |subject| subject.read(&keys))?;
    let name = format!("data that fits, {}", label(list));
    hits::measure(bench, &name, subjects, &zipf.draw(hits::reads(bench)))
}

/// A sequence of reads, which is the same in every run.
struct Zipf<'a> {
    list: &'a ValueList,
    keys: u64,
    random: SmallRng,
}

impl<'a> Zipf<'a> {
    fn new(list: &'a ValueList, keys: u64) -> Self {
        Zipf { list, keys, random: SmallRng::seed_from_u64(1) }
    }

    fn draw(&mut self, reads: u64) -> Vec<SizedKey> {
        (0..reads).map(|_| self.list.key(zipf_rank(&mut self.random, self.keys))).collect()
    }
}

fn lists(bench: &Bench) -> anyhow::Result<Vec<ValueList>> {
    let mut lists = Vec::new();
    for file in &bench.settings.values {
        lists.push(ValueList::read(file)?);
    }
    lists.push(ValueList::random());
    Ok(lists)
}

fn label(list: &ValueList) -> String {
    format!("{} of {} B", list.name, list.mean_bytes)
}

fn uncompressed_entries(bench: &Bench, list: &ValueList) -> u64 {
    let budget = (bench.settings.values_mib << 20) * NODE_PERCENT / 100;
    (budget / (list.mean_bytes + ENTRY_OVERHEAD_BYTES)) as u64
}

fn all_systems(bench: &Bench) -> Vec<System> {
    let mut systems = vec![System::Node];
    if bench.settings.baseline_node.is_some() {
        systems.push(System::BaselineNode);
    }
    systems.extend([System::Redis, System::CompressingClient, System::Memcached]);
    systems
}

fn start(bench: &Bench, systems: &[System], list: &ValueList) -> anyhow::Result<Vec<Subject>> {
    systems.iter().map(|system| Subject::start(bench, *system, list)).collect()
}

fn concurrently<T: Send>(
    subjects: &mut [Subject],
    work: impl Fn(&mut Subject) -> anyhow::Result<T> + Sync,
) -> anyhow::Result<Vec<(System, T)>> {
    thread::scope(|scope| {
        let work = &work;
        let mut threads = Vec::new();
        for subject in subjects {
            threads.push((subject.system(), scope.spawn(move || work(subject))));
        }
        let mut results = Vec::new();
        for (system, thread) in threads {
            let result = thread.join().unwrap_or_else(|payload| panic::resume_unwind(payload));
            results.push((system, result.map_err(|error| error.context(format!("{system:?}")))?));
        }
        Ok(results)
    })
}
