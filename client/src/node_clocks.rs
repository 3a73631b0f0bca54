//! What a connection knows of the clocks of the nodes behind it, on which the attempts of writes expire.

use std::time::Duration;

use groupcache_proto::cache::NodeTime;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Clock rates may differ by 1/64.
const DRIFT_SHARE: u32 = 64;

/// A connection leads to one process, unless a proxy balances its calls. Every write names all that are remembered.
const MAX_PROCESSES: usize = 64;

/// The last reading of each process's clock, oldest first.
#[derive(Debug, Default)]
pub(crate) struct NodeClocks(Mutex<Vec<Reading>>);

#[derive(Debug)]
struct Reading {
    time: NodeTime,
    received: Instant,
}

impl NodeClocks {
    pub(crate) fn record(&self, time: NodeTime, now: Instant) {
        let mut readings = self.0.lock();
        readings.retain(|reading| reading.time.process != time.process);
        if readings.len() == MAX_PROCESSES {
            readings.remove(0);
        }
        readings.push(Reading { time, received: now });
    }

    /// For each process, a time that its clock has certainly reached when this client's shows `at`.
    pub(crate) fn reached_by(&self, at: Instant) -> Vec<NodeTime> {
        self.0.lock().iter().map(|reading| reading.reached_by(at)).collect()
    }
}

impl Reading {
    fn reached_by(&self, at: Instant) -> NodeTime {
        let elapsed = at.saturating_duration_since(self.received);
        let certain: Duration = elapsed - elapsed / DRIFT_SHARE;
        let milliseconds = u64::try_from(certain.as_millis()).unwrap_or(u64::MAX);
        NodeTime { milliseconds: self.time.milliseconds.saturating_add(milliseconds), ..self.time }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_allows_for_a_slow_clock_at_the_node() {
        let clocks = NodeClocks::default();
        let now = Instant::now();
        clocks.record(NodeTime { process: 7, milliseconds: 1000 }, now);

        let reached = clocks.reached_by(now + Duration::from_secs(64));

        assert_eq!(reached, [NodeTime { process: 7, milliseconds: 64_000 }]);
    }

    #[test]
    fn the_processes_that_answered_last_are_remembered_once_each() {
        let clocks = NodeClocks::default();
        let now = Instant::now();
        for process in (0..100).chain([50]) {
            clocks.record(NodeTime { process, milliseconds: 0 }, now);
        }

        let processes: Vec<u64> = clocks.reached_by(now).iter().map(|time| time.process).collect();

        assert_eq!(processes, (36..50).chain(51..100).chain([50]).collect::<Vec<u64>>());
    }
}
