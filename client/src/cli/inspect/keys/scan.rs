//! Collects the keys of all nodes, also while entries move between them.
//!
//! An entry may leave one node before the scan there reaches it, and arrive at another behind the scan. The receiver
//! then has a new revision. So the nodes are visited in rounds, until every member still has the revision at which it
//! was scanned. Without a change, that takes one scan and one more page of each node.

use std::collections::hash_map::Entry::{Occupied, Vacant};
use std::collections::{BTreeSet, HashMap};
use std::io::{Write, stderr};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use groupcache_proto::inspect::key_service_client::KeyServiceClient;
use groupcache_proto::inspect::{ListKeysRequest, ListKeysResponse, ListedKey};
use parking_lot::Mutex;
use tokio::time::sleep;
use tonic::transport::Channel;

use crate::cli::fanout::{Fanout, NodeError, Reply};
use crate::cli::inspect::discovery;
use crate::cli::inspect::responses::{MAX_ANSWER_BYTES, NodeResponses};

/// The pause between two rounds while entries move, or a member does not answer.
const PAUSE: Duration = Duration::from_millis(500);

/// The least wait for a member that has answered before. One that stops stays a member until its lease has expired, and
/// the others may lose theirs meanwhile.
const DEPARTURE_WAIT: Duration = Duration::from_secs(20);

/// How long entries may keep moving. A rollout of a large cluster has quiet moments sooner.
const MAX_WAIT: Duration = Duration::from_secs(15 * 60);

/// What is known of a key from all of its copies.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    /// `None` for a cached "no such key".
    pub(super) value_bytes: Option<u64>,
    /// Of one copy.
    pub(super) memory_bytes: u64,
    pub(super) expires: Option<Instant>,
    pub(super) usage: u32,
}

impl Entry {
    pub(super) fn ttl(&self, now: Instant) -> Option<Duration> {
        self.expires.map(|at| at.saturating_duration_since(now))
    }

    /// Keeps the copy that expires last. The reads of a hot key go to its hot copies, so their usage counts, too.
    fn merge(&mut self, other: Entry) {
        let usage = self.usage.max(other.usage);
        if other.expires.is_none_or(|at| self.expires.is_some_and(|own| own <= at)) {
            *self = other;
        }
        self.usage = usage;
    }
}

pub(super) struct Listing {
    pub(super) entries: HashMap<Box<[u8]>, Entry>,
    /// Why keys may be missing.
    pub(super) gaps: Vec<String>,
}

/// What a round has found at one node.
struct Visit {
    node: String,
    members: Vec<String>,
    result: ScanResult,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ScanResult {
    /// An earlier scan is still valid.
    Unchanged,
    /// This was its first scan.
    Scanned,
    /// Its revision has changed, during this scan or since an earlier one.
    Changed,
}

struct Scanner {
    request: ListKeysRequest,
    entries: Mutex<HashMap<Box<[u8]>, Entry>>,
    /// By node: the revision of its last complete scan.
    scanned: Mutex<HashMap<String, String>>,
}

/// # Errors
/// If no node answers at first.
pub(super) async fn list(first: &Fanout<'_>, group: &str, prefix: Bytes) -> anyhow::Result<Listing> {
    let request = ListKeysRequest { group: group.to_owned(), prefix, cursor: 0 };
    let scanner = Scanner { request, entries: Mutex::default(), scanned: Mutex::default() };
    let began = Instant::now();
    // An address that refuses connections is only waited for if it is a member's, or if no other one answers.
    let mut fanout = first.clone_without_retries();
    let mut round = scanner.round(&fanout).await;
    if round.answers.is_empty() {
        round = scanner.round(first).await.require_any()?;
    }
    let mut members = BTreeSet::new();
    let mut has_answered = BTreeSet::new();
    let mut last_progress = began;
    let mut has_told = false;
    let gaps = loop {
        if !round.answers.is_empty() {
            members = round.answers.iter().flat_map(|visit| visit.members.clone()).collect();
        }
        let has_result = |result| round.answers.iter().any(|visit| visit.result == result);
        let is_moving = has_result(ScanResult::Changed);
        let missing = missing_members(&members, &round);
        has_answered.extend(round.answers.iter().map(|visit| visit.node.clone()));
        let mut wait = fanout.time_limit();
        if missing.iter().any(|member| has_answered.contains(*member)) {
            wait = wait.max(DEPARTURE_WAIT);
        }
        if is_moving || has_result(ScanResult::Scanned) {
            last_progress = Instant::now();
        } else if missing.is_empty() {
            break Vec::new();
        } else if last_progress.elapsed() >= wait || all_lack_the_call(&missing, &round) {
            break describe_missing(&missing, &round);
        }
        if began.elapsed() >= MAX_WAIT && is_moving {
            break vec!["entries keep moving between the nodes; try again after the rollout".to_owned()];
        }
        if is_moving && !has_told {
            writeln!(stderr(), "entries are moving between the nodes; waiting until that pauses")?;
            has_told = true;
        }
        if is_moving || !missing.is_empty() {
            sleep(PAUSE).await;
        }
        if !missing.is_empty() || !round.failures.is_empty() {
            // A node that was replaced may have another address, and a connection to the old one would time out.
            fanout.retain(|address| round.failures.iter().all(|(failed, _)| failed != address));
            discovery::add_new_nodes(&mut fanout).await;
        }
        round = scanner.round(&fanout).await;
    };
    Ok(Listing { entries: scanner.entries.into_inner(), gaps })
}

fn missing_members<'a>(members: &'a BTreeSet<String>, round: &NodeResponses<Visit>) -> Vec<&'a str> {
    let is_missing = |member: &&String| round.answers.iter().all(|visit| visit.node != **member);
    members.iter().filter(is_missing).map(String::as_str).collect()
}

/// It is no use to wait for such nodes.
fn all_lack_the_call(missing: &[&str], round: &NodeResponses<Visit>) -> bool {
    round.failures.iter().filter(|(_, failure)| failure.lacks_call).count() >= missing.len()
}

fn describe_missing(missing: &[&str], round: &NodeResponses<Visit>) -> Vec<String> {
    let advice = if round.failures.len() < missing.len() { "; list all nodes in --address" } else { "" };
    let mut gaps = vec![format!("no answer from {}{advice}", missing.join(", "))];
    gaps.extend(round.failures.iter().map(|(address, failure)| format!("{address}: {}", failure.message)));
    gaps
}

impl Scanner {
    async fn round(&self, fanout: &Fanout<'_>) -> NodeResponses<Visit> {
        let replies = fanout.nodes().iter().map(async |(address, channel)| Reply {
            address: address.clone(),
            answer: self.visit(fanout, channel).await,
        });
        NodeResponses::new(join_all(replies).await, |visit| &visit.node)
    }

    /// Scans a node, unless that was done at its current revision.
    async fn visit(&self, fanout: &Fanout<'_>, channel: &Channel) -> Result<Visit, NodeError> {
        let ListKeysResponse { node, members, revision, keys, mut next_cursor } =
            self.page(fanout, channel, 0).await?;
        if self.scanned.lock().get(&node) == Some(&revision) {
            return Ok(Visit { node, members, result: ScanResult::Unchanged });
        }
        self.add(&keys);
        while let Some(cursor) = next_cursor {
            let page = self.page(fanout, channel, cursor).await?;
            if page.node != node {
                let message = "it leads to several nodes; list their own addresses in --address".to_owned();
                return Err(NodeError { message, lacks_call: false });
            }
            if page.revision != revision {
                return Ok(Visit { node, members: page.members, result: ScanResult::Changed });
            }
            self.add(&page.keys);
            next_cursor = page.next_cursor;
        }
        let result = match self.scanned.lock().insert(node.clone(), revision) {
            Some(_) => ScanResult::Changed,
            None => ScanResult::Scanned,
        };
        Ok(Visit { node, members, result })
    }

    async fn page(
        &self,
        fanout: &Fanout<'_>,
        channel: &Channel,
        cursor: u64,
    ) -> Result<ListKeysResponse, NodeError> {
        let call = async |channel, request| {
            KeyServiceClient::new(channel)
                .max_decoding_message_size(MAX_ANSWER_BYTES)
                .list_keys(request)
                .await
        };
        fanout.ask_node(channel, &ListKeysRequest { cursor, ..self.request.clone() }, &call).await
    }

    fn add(&self, keys: &[ListedKey]) {
        let now = Instant::now();
        let mut entries = self.entries.lock();
        for ListedKey { key, value_bytes, memory_bytes, ttl_ms, usage } in keys {
            let expires = ttl_ms.and_then(|ttl| now.checked_add(Duration::from_millis(ttl)));
            let entry =
                Entry { value_bytes: *value_bytes, memory_bytes: *memory_bytes, expires, usage: *usage };
            // A copy of the key, because a slice would keep its whole page in memory.
            match entries.entry(key[..].into()) {
                Occupied(known) => known.into_mut().merge(entry),
                Vacant(place) => {
                    place.insert(entry);
                }
            }
        }
    }
}
