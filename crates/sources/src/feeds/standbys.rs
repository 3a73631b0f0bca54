//! Checks that the standbys from which groups load lag no more than their `sourceLagSeconds`.
//!
//! A standby that lags more returns old rows after their invalidation, and no later change would remove them. Each load
//! is judged by itself, because a lag can come and go between two periodic checks. Those only report it.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use groupcache_postgres::database::Database;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

/// How often the lag is checked for the report, and how long a check may take.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// How long the WAL can end within a record, which no standby can replay, until the reader has it completed.
const PARTIAL_RECORD_TIME: Duration = Duration::from_secs(2);

/// Where a group loads from, which may be another entry of `databases` than the feed's.
#[derive(Debug)]
pub(super) struct GroupSource {
    pub(super) database: Database,
    pub(super) allowed_lag: Duration,
}

/// Compares the sources of a feed's groups with its primary.
#[derive(Debug, Default)]
pub(super) struct Standbys {
    groups: ArcSwap<BTreeMap<Arc<str>, GroupSource>>,
    primary: Mutex<WalEnds>,
    finding: Mutex<Option<String>>,
}

/// Recent ends of the primary's WAL, each with the time just before it was queried.
#[derive(Debug, Default)]
struct WalEnds {
    system: i64,
    ends: VecDeque<(Instant, u64)>,
}

impl WalEnds {
    /// The number of ends that were queried more than `age` before `time`.
    fn older_than(&self, age: Duration, time: Instant) -> usize {
        self.ends.partition_point(|(at, _)| *at + age < time)
    }
}

impl Standbys {
    pub(super) fn set_groups(&self, groups: BTreeMap<Arc<str>, GroupSource>) {
        self.groups.store(Arc::new(groups));
    }

    /// Forgets the WAL of the previous connection, whose server may have had another history.
    pub(super) fn set_primary(&self, system: i64) {
        *self.primary.lock() = WalEnds { system, ends: VecDeque::new() };
    }

    /// Records the end of the primary's WAL, according to a query that started `at` this time.
    pub(super) fn note_wal_end(&self, at: Instant, end: u64) {
        let longest = self.groups.load().values().map(|source| source.allowed_lag).max().unwrap_or_default();
        let mut primary = self.primary.lock();
        primary.ends.push_back((at, end));
        let excess = primary.older_than(longest + PARTIAL_RECORD_TIME, at).saturating_sub(1);
        primary.ends.drain(..excess);
    }

    /// True if a load that began at `start` has seen every commit that is older than the group's source lag. The
    /// invalidation of any later commit keeps the result out of the cache.
    pub(super) fn was_in_time(&self, group: &str, start: Instant) -> bool {
        let groups = self.groups.load();
        let Some(source) = groups.get(group) else { return true };
        let primary = self.primary.lock();
        let Some(replayed) = source.database.replay_log().lowest_since(primary.system, start) else {
            return true;
        };
        let needed = primary.ends.get(primary.older_than(source.allowed_lag, start));
        needed.is_some_and(|(_, end)| replayed >= *end)
    }

    /// Names a group whose standby lags too much.
    pub(super) fn finding(&self) -> Option<String> {
        self.finding.lock().clone()
    }

    /// Updates the finding regularly.
    pub(super) async fn watch(&self) -> Infallible {
        loop {
            if let Ok(finding) = timeout(CHECK_INTERVAL, self.check()).await {
                let former = std::mem::replace(&mut *self.finding.lock(), finding.clone());
                if finding != former
                    && let Some(finding) = finding
                {
                    tracing::error!("change feed: {finding}");
                }
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn check(&self) -> Option<String> {
        let groups = self.groups.load_full();
        for (group, GroupSource { database, allowed_lag }) in groups.iter() {
            let start = Instant::now();
            // Loads from a server that does not answer fail, and are reported as such.
            database.note_replay().await.ok();
            let primary = self.primary.lock();
            let Some(replayed) = database.replay_log().lowest_since(primary.system, start) else { continue };
            if allowed_lag.is_zero() {
                return Some(format!("loads reach a standby: set sourceLagSeconds in the group {group}"));
            }
            let overdue = primary.older_than(*allowed_lag + PARTIAL_RECORD_TIME, start);
            if primary.ends.range(..overdue).any(|(_, end)| replayed < *end) {
                return Some(format!(
                    "the standby lags more than the sourceLagSeconds of the group {group}, and returns old rows: check its replication, or raise that setting"
                ));
            }
        }
        None
    }
}
