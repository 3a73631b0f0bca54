//! A voter's logs of the purges that other nodes may have missed (S2, S3).
//!
//! A Remove succeeds without a node in two ways: the node is fenced, or it is no longer a member. Either way the purge
//! reaches enough voters to deny that node a majority, and each of them logs it. In a healthy cluster nothing is
//! logged.
//!
//! Each *reader* has its own log, but they share the records and one sequence of numbers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use groupcache_ring::{State, Version};
use tokio::time::Instant;

use crate::named::GroupName;
use crate::peer::{LogCursor, LogPage, LoggedPurge, Process, PurgeTarget};
use crate::rules;
use crate::simulation::random_state;
use crate::view::View;

/// The memory for all records: up to 90,000 keys of 20 bytes, or 25,000 if each has a Remove of its own.
const MAX_BYTES: usize = 8 << 20;

/// A page ends after this many bytes of records, so that it delays neither other calls nor its reader.
const PAGE_BYTES: usize = 128 << 10;

/// How long records are kept for a node that sends no heartbeats. It is probably gone for good.
const MAX_ABSENCE: Duration = Duration::from_secs(600);

/// The logs of one voter. It reads no clock: callers pass the time in.
#[derive(Debug, Default)]
pub(super) struct PurgeLog {
    view: Option<Arc<View>>,
    readers: BTreeMap<String, Reader>,
    /// True if the view may not list one of the readers.
    has_unlisted: bool,
    /// In the order of their numbers.
    records: VecDeque<Record>,
    /// The number of the last record.
    latest: u64,
    bytes: usize,
}

/// A process that has been granted a renewal.
#[derive(Debug)]
struct Reader {
    /// The id of its log.
    log: u64,
    boot: u64,
    pod_uid: String,
    is_listed: bool,
    /// The number of its last record; `None` if it has read all of them.
    unread_until: Option<u64>,
    last_read: Instant,
}

#[derive(Debug)]
struct Record {
    number: u64,
    /// The logs that it is in.
    logs: Vec<u64>,
    purge: LoggedPurge,
    bytes: usize,
}

impl PurgeLog {
    pub(super) fn adopt(&mut self, view: &Arc<View>) {
        self.view = Some(view.clone());
        self.update_listed();
    }

    /// Logs a purge for the nodes that its Remove may succeed without. `version` is that of the coordinator's view, and
    /// `fenced` are the nodes whose fences this voter confirms. `purge` is called only if there are such nodes.
    pub(super) fn record(
        &mut self,
        version: Version,
        fenced: &[String],
        purge: impl FnOnce() -> LoggedPurge,
    ) {
        // This voter cannot tell whom another view lists.
        let is_other_view = self.view.as_ref().is_none_or(|view| view.version() != version);
        if fenced.is_empty() && !self.has_unlisted && !is_other_view {
            return;
        }
        let mut logs = Vec::new();
        for (name, reader) in &self.readers {
            if fenced.contains(name) || rules::must_log_for(is_other_view || !reader.is_listed) {
                logs.push(reader.log);
            }
        }
        if logs.is_empty() {
            return;
        }
        let purge = purge();
        self.append(logs, LoggedPurge { what: purge.what.compact(), ..purge });
        if self.bytes > MAX_BYTES {
            self.merge_largest_group();
        }
    }

    /// Discards the records up to `cursor`, and returns the next ones. If the cursor is not in the process's log, it
    /// starts a new one. `mine` is the view under which the process is granted a renewal.
    pub(super) fn read(
        &mut self,
        process: Process<'_>,
        cursor: LogCursor,
        mine: &View,
        now: Instant,
    ) -> LogPage {
        let reader = self.readers.get_mut(process.node).filter(|reader| reader.log == cursor.log);
        let Some(reader) = reader else { return self.start_log(process, mine, now) };
        reader.last_read = now;
        let end = LogCursor { log: cursor.log, position: self.latest };
        let mut page = LogPage { purges: Vec::new(), end, latest: self.latest };
        let Some(unread_until) = reader.unread_until else { return page };
        if unread_until <= cursor.position {
            reader.unread_until = None;
        }
        self.discard(cursor);
        let mut bytes = 0;
        for record in self.records.iter().filter(|record| record.logs.contains(&cursor.log)) {
            if bytes >= PAGE_BYTES {
                page.end.position = record.number - 1;
                break;
            }
            bytes += record.bytes;
            page.purges.push(record.purge.clone());
        }
        page
    }

    /// Discards a node's log if `is_obsolete` is true for the boot id of its process.
    pub(super) fn forget_if(&mut self, node: &str, is_obsolete: impl FnOnce(u64) -> bool) {
        if self.readers.get(node).is_some_and(|reader| is_obsolete(reader.boot)) {
            self.forget(node);
        }
    }

    /// Discards the logs that take memory or time, and have not been read for long.
    pub(super) fn forget_absent(&mut self, now: Instant) {
        let mut absent = Vec::new();
        for (name, reader) in &self.readers {
            // The log of a member that has been demoted holds up direct writes (D6).
            let member = self.view.as_ref().and_then(|view| view.snapshot().member(name));
            let is_joining = member.is_some_and(|member| member.state == State::Joining);
            let has_cost = !reader.is_listed || is_joining || reader.unread_until.is_some();
            if has_cost && now.saturating_duration_since(reader.last_read) > MAX_ABSENCE {
                absent.push(name.clone());
            }
        }
        for name in absent {
            self.forget(&name);
        }
    }

    /// True if the process has a log, and so could keep its entries after a suspension.
    pub(super) fn has_reader(&self, process: Process<'_>) -> bool {
        self.readers.get(process.node).is_some_and(|reader| reader.boot == process.boot)
    }

    /// The readers that the view does not list.
    pub(super) fn unlisted(&self) -> Vec<String> {
        self.readers.iter().filter(|(_, reader)| !reader.is_listed).map(|(name, _)| name.clone()).collect()
    }

    /// True if the cursor is in the node's present log.
    pub(super) fn has_log(&self, node: &str, cursor: LogCursor) -> bool {
        self.readers.get(node).is_some_and(|reader| reader.log == cursor.log)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    fn start_log(&mut self, process: Process<'_>, mine: &View, now: Instant) -> LogPage {
        self.forget(process.node);
        let log = random_state().hash_one(0u8).max(1);
        let pod_uid = mine.member(process.node).map(|member| member.pod_uid.clone()).unwrap_or_default();
        let is_listed = is_listed(self.view.as_deref(), process.node, &pod_uid);
        self.has_unlisted |= !is_listed;
        let reader =
            Reader { log, boot: process.boot, pod_uid, is_listed, unread_until: None, last_read: now };
        self.readers.insert(process.node.to_owned(), reader);
        LogPage { purges: Vec::new(), end: LogCursor { log, position: self.latest }, latest: self.latest }
    }

    fn forget(&mut self, node: &str) {
        let Some(reader) = self.readers.remove(node) else { return };
        if reader.unread_until.is_some() {
            self.discard(LogCursor { log: reader.log, position: self.latest });
        }
        self.has_unlisted = self.readers.values().any(|reader| !reader.is_listed);
    }

    fn update_listed(&mut self) {
        for (name, reader) in &mut self.readers {
            reader.is_listed = is_listed(self.view.as_deref(), name, &reader.pod_uid);
        }
        self.has_unlisted = self.readers.values().any(|reader| !reader.is_listed);
    }

    fn append(&mut self, logs: Vec<u64>, purge: LoggedPurge) {
        self.latest += 1;
        for reader in self.readers.values_mut().filter(|reader| logs.contains(&reader.log)) {
            reader.unread_until = Some(self.latest);
        }
        // The queue may have twice the capacity that it needs.
        let bytes =
            2 * size_of::<Record>() + size_of_val(&logs[..]) + purge.group.len() + purge.what.heap_bytes();
        self.bytes += bytes;
        self.records.push_back(Record { number: self.latest, logs, purge, bytes });
    }

    /// Removes the records up to `cursor` from its log.
    fn discard(&mut self, cursor: LogCursor) {
        self.retain_logs(|record, log| record.number > cursor.position || log != cursor.log);
    }

    /// Keeps each record only in the logs that `keep` is true for, and frees those that are in none.
    fn retain_logs(&mut self, keep: impl Fn(&Record, u64) -> bool) {
        self.records.retain_mut(|record| {
            let mut logs = std::mem::take(&mut record.logs);
            logs.retain(|log| keep(record, *log));
            record.logs = logs;
            if record.logs.is_empty() {
                self.bytes -= record.bytes;
            }
            !record.logs.is_empty()
        });
        if self.records.is_empty() {
            self.records.shrink_to_fit();
        }
    }

    /// Replaces the records of the group that has the most with one Flush, so that the other groups lose nothing.
    fn merge_largest_group(&mut self) {
        let mut sizes: BTreeMap<(&str, u64), (usize, &LoggedPurge)> = BTreeMap::new();
        for Record { purge, bytes, .. } in &self.records {
            sizes.entry((&purge.group, purge.group.known_as())).or_insert((0, purge)).0 += bytes;
        }
        let Some((_, first)) = sizes.into_values().max_by_key(|(bytes, _)| *bytes) else { return };
        let flush = LoggedPurge { what: PurgeTarget::Group, source_version: None, ..first.clone() };
        let logs = self.longest_logs(&flush.group);
        self.retain_logs(|record, log| record.purge.group != flush.group || !logs.contains(&log));
        self.append(logs, flush);
    }

    /// The logs that have at least half as much of the group as any other. The backlog of a dead node must not cost a
    /// node that has only paused its entries. If the others still take too much, the next record merges again.
    fn longest_logs(&self, group: &GroupName) -> Vec<u64> {
        let mut sizes: BTreeMap<u64, usize> = BTreeMap::new();
        for record in self.records.iter().filter(|record| record.purge.group == *group) {
            for log in &record.logs {
                *sizes.entry(*log).or_default() += record.bytes;
            }
        }
        let longest = sizes.values().copied().max().unwrap_or(0);
        sizes.retain(|_, bytes| *bytes >= longest / 2);
        sizes.into_keys().collect()
    }
}

/// True if a Remove under this view needs an acknowledgement from this pod, or fences it.
fn is_listed(view: Option<&View>, node: &str, pod_uid: &str) -> bool {
    view.and_then(|view| view.snapshot().member(node)).is_some_and(|member| member.pod_uid == pod_uid)
}

#[cfg(test)]
mod tests;
