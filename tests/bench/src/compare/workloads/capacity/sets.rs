//! The CPU time of a SET of a large value at a full server, which has to evict for it.

use std::time::{Duration, Instant};

use crate::compare::Bench;
use crate::compare::rounds::{self, Reading, SystemUnderTest, Workload};
use crate::compare::workloads::capacity::ENTRIES_MIB;
use crate::compare::workloads::capacity::server::{GroupKind, Server, System};
use crate::compare::workloads::capacity::values::{SizedKey, Values};

const VALUE_SIZES: [(&str, usize); 2] = [("10 KB", 10_000), ("100 KB", 100_000)];

/// The SETs that are sent together.
const PIPELINE: usize = 4;

/// Sets keys that the server has not seen.
struct Writer {
    server: Server,
    value_bytes: usize,
    sent: u64,
}

impl Writer {
    /// Writes as much as the server's whole memory limit.
    fn after_filling(server: Server, value_bytes: usize) -> anyhow::Result<Self> {
        let mut writer = Writer { server, value_bytes, sent: 0 };
        while writer.sent as usize * value_bytes < ENTRIES_MIB << 20 {
            writer.send()?;
        }
        Ok(writer)
    }

    fn send(&mut self) -> anyhow::Result<()> {
        let numbers = (self.sent..).take(PIPELINE);
        let keys: Vec<SizedKey> =
            numbers.map(|number| SizedKey { number, value_bytes: self.value_bytes }).collect();
        self.sent += PIPELINE as u64;
        self.server.set(&keys)
    }

    fn round(&mut self, length: Duration) -> anyhow::Result<Reading> {
        let began = Instant::now();
        let sent_before = self.sent;
        let time_before = self.server.cpu_time()?;
        while began.elapsed() < length {
            self.send()?;
        }
        let seconds = self.server.cpu_time()? - time_before;
        Ok(Reading { value: seconds * 1e6 / (self.sent - sent_before) as f64, ..Reading::default() })
    }
}

pub(in crate::compare::workloads) fn measure(
    bench: &Bench,
    done: &mut dyn FnMut(Workload),
) -> anyhow::Result<()> {
    let reference = System::reference(bench);
    for (size, value_bytes) in VALUE_SIZES {
        let mut systems = Vec::new();
        for system in [System::Node, reference] {
            let server = Server::start(bench, system, ENTRIES_MIB, GroupKind::KeyValue, Values::Random)?;
            let mut writer = Writer::after_filling(server, value_bytes)?;
            systems.push(SystemUnderTest {
                name: system.name(bench),
                round: Box::new(move |length| writer.round(length)),
            });
        }
        let name = format!("SET of {size} at a full server, server CPU time (lower is better)");
        done(rounds::measure(&name, "µs", &mut systems, &[&reference.name(bench)], bench.rounds())?);
    }
    Ok(())
}
