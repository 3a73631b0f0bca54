//! A server with a source of listed values, which is filled until it stops growing.

use crate::compare::Bench;
use crate::compare::workloads::capacity::batch_keys;
use crate::compare::workloads::capacity::server::{GroupKind, Server, System};
use crate::compare::workloads::capacity::source::Source;
use crate::compare::workloads::capacity::values::{SizedKey, ValueList};

/// A server has stopped growing if its entries rise by less than this percentage of the inserts.
const GROWTH_PERCENT: u64 = 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Growing,
    /// It has stopped growing once. A node then makes room by compressing.
    Stalled,
    /// It has not grown again after its background work.
    Full,
}

pub(super) struct Subject {
    pub(super) server: Server,
    source: Source,
    batch_keys: usize,
    level: Level,
    entries: u64,
}

impl Subject {
    pub(super) fn start(bench: &Bench, system: System, list: &ValueList) -> anyhow::Result<Self> {
        let values = if system == System::CompressingClient { list.compressed()? } else { list.plain() };
        let source = Source::start(values.clone())?;
        let kind = GroupKind::ReadThrough { groups: 1, loader: source.address };
        let server = Server::start(bench, system, bench.settings.values_mib, kind, values)?;
        let batch_keys = batch_keys(list.mean_bytes);
        Ok(Subject { server, source, batch_keys, level: Level::Growing, entries: 0 })
    }

    pub(super) fn system(&self) -> System {
        self.server.system
    }

    pub(super) fn set(&mut self, keys: &[SizedKey]) -> anyhow::Result<()> {
        keys.chunks(self.batch_keys).try_for_each(|batch| self.server.set(batch))
    }

    /// Returns the number of loads.
    pub(super) fn read(&mut self, keys: &[SizedKey]) -> anyhow::Result<u64> {
        let loads_before = self.source.loads();
        let mut misses = 0;
        for batch in keys.chunks(self.batch_keys) {
            misses += self.server.read(0, batch)?;
        }
        Ok((misses + self.source.loads() - loads_before) as u64)
    }

    /// Returns the keys that are cached. From now on, a miss adds no entry, so they stay cached.
    pub(super) fn hits_among(&mut self, keys: &[SizedKey]) -> anyhow::Result<Vec<SizedKey>> {
        self.source.lose_all_keys();
        let mut hits = Vec::new();
        for batch in keys.chunks(self.batch_keys) {
            let missing = self.server.get(0, batch)?;
            hits.extend(batch.iter().filter(|key| !missing.contains(key)));
        }
        Ok(hits)
    }

    /// `inserts`: since the last count.
    pub(super) fn count_entries(&mut self, inserts: u64) -> anyhow::Result<()> {
        let entries = self.server.entries()?;
        let has_grown = entries.saturating_sub(self.entries) * 100 > inserts * GROWTH_PERCENT;
        self.entries = entries;
        if has_grown {
            self.level = Level::Growing;
        } else if self.level == Level::Growing {
            self.server.wait_until_idle()?;
            self.level = Level::Stalled;
        } else {
            self.level = Level::Full;
        }
        Ok(())
    }

    /// At the last count.
    pub(super) fn entries(&self) -> u64 {
        self.entries
    }

    pub(super) fn is_full(&self) -> bool {
        self.level == Level::Full
    }
}
