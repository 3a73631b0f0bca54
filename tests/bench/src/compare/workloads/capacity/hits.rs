//! The CPU time of a server for a hit, with the mix of popular and rare keys that its hits have.

use std::time::Duration;

use anyhow::{Context, ensure};

use crate::compare::Bench;
use crate::compare::rounds::{self, Reading, Rounds, SystemUnderTest, Workload};
use crate::compare::workloads::capacity::client::Client;
use crate::compare::workloads::capacity::server::System;
use crate::compare::workloads::capacity::subject::Subject;
use crate::compare::workloads::capacity::values::SizedKey;
use crate::compare::workloads::wire::CLIENTS;

/// The differences are a few percent, which many short rounds show better than a few long ones.
const ROUNDS_FACTOR: usize = 4;

/// A round has one read for this much of the usual length of a round.
const LENGTH_PER_READ: Duration = Duration::from_micros(100);

/// A node evicts a few entries to keep popular ones plain. More misses than this would distort the result.
const MAX_MISS_PERCENT: usize = 1;

/// The number of reads that [`measure`] needs.
pub(super) fn reads(bench: &Bench) -> u64 {
    let rounds = short_rounds(bench);
    ((rounds.discarded + rounds.count) * reads_per_round(bench)) as u64
}

/// Finds out which of the reads are hits at each server, and times those.
pub(super) fn measure(
    bench: &Bench,
    name: &str,
    subjects: Vec<Subject>,
    reads: &[SizedKey],
) -> anyhow::Result<Workload> {
    let mut readers = Vec::new();
    for mut subject in subjects {
        let mut rounds = Vec::new();
        for reads in reads.chunks(reads_per_round(bench)) {
            rounds.push(subject.hits_among(reads)?);
        }
        readers.push(Reader { subject, clients: Vec::new(), rounds: rounds.into_iter(), cpu_time: 0.0 });
    }
    let mut systems = Vec::new();
    for mut reader in readers {
        // Only now, because nodes close idle connections.
        for _ in 0..CLIENTS {
            reader.clients.push(reader.subject.server.connect()?);
        }
        let name = reader.subject.system().name(bench);
        systems.push(SystemUnderTest { name, round: Box::new(move |_| reader.round()) });
    }
    let name = format!("CPU time of a hit, {name} (lower is better)");
    rounds::measure(&name, "µs", &mut systems, &[&System::reference(bench).name(bench)], short_rounds(bench))
}

fn short_rounds(bench: &Bench) -> Rounds {
    Rounds { count: bench.settings.rounds * ROUNDS_FACTOR, ..bench.rounds() }
}

fn reads_per_round(bench: &Bench) -> usize {
    bench.settings.length.div_duration_f64(LENGTH_PER_READ) as usize
}

struct Reader {
    subject: Subject,
    clients: Vec<Client>,
    /// The hits of each round that is still to come.
    rounds: std::vec::IntoIter<Vec<SizedKey>>,
    /// At the end of the last round, so that the background work that hits cause counts too.
    cpu_time: f64,
}

impl Reader {
    fn round(&mut self) -> anyhow::Result<Reading> {
        let hits = self.rounds.next().context("no reads are left for a round")?;
        let prefix = self.subject.server.prefix(0);
        let mut misses = 0;
        for keys in hits.chunks(CLIENTS) {
            for (client, key) in self.clients.iter_mut().zip(keys) {
                client.send_redis_get(&prefix, *key)?;
            }
            for (client, key) in self.clients.iter_mut().zip(keys) {
                if !client.receive_redis_value(*key)? {
                    misses += 1;
                }
            }
        }
        ensure!(misses * 100 <= hits.len() * MAX_MISS_PERCENT, "{misses} of {} keys have gone", hits.len());
        let before = self.cpu_time;
        self.cpu_time = self.subject.server.cpu_time()?;
        Ok(Reading { value: (self.cpu_time - before) * 1e6 / hits.len() as f64, ..Reading::default() })
    }
}
