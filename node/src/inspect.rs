//! Introspection: a node's status, its hot keys, and the state of one key.
//!
//! `service` serves it on the data port, and `page` on the admin port. Both decide which groups a caller may see.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::explanation::{HotKey, MissedRemove};
use groupcache_cluster::stats::Stats;
use groupcache_group::direct::DirectWrites;
use groupcache_group::group::Group;
use groupcache_member::cluster::control::Control;
use groupcache_member::program::Program;
use groupcache_process::process_metrics::resident_bytes;
use groupcache_process::readiness::Readiness;
use groupcache_proto::cluster::{FeedState, LoaderReach, LoaderState};
use groupcache_proto::inspect as wire;
use groupcache_ring::Member;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::calls::Calls;
use crate::compression::{Compression, GroupCompression};
use crate::program::NodeProgram;
use crate::start::config::Config;
use crate::start::data_ports::DataPorts;

pub(crate) mod page;
pub(crate) mod service;

/// The number of hot keys reported for each of the three rates.
const HOT_KEYS: usize = 32;

/// The limit on the keys with a missed Remove of one group, so that the status of many groups fits into a message.
const MISSED_KEY_BYTES: usize = 16 << 10;

/// Reads the state of a node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Inspector {
    calls: Calls,
    control: Arc<dyn Control>,
    program: Arc<NodeProgram>,
    readiness: Readiness,
    compression: Compression,
    memory_limit: u64,
    /// The zone and the machine from the flags; empty if they are not set.
    zone: String,
    machine: String,
    data_port: u16,
    data_ports: DataPorts,
    started: Instant,
}

impl Inspector {
    pub(crate) fn new(
        calls: &Calls,
        control: Arc<dyn Control>,
        program: &Arc<NodeProgram>,
        readiness: &Readiness,
        compression: &Compression,
        config: &Config,
        data_port: u16,
    ) -> Self {
        Inspector {
            calls: calls.clone(),
            control,
            program: Arc::clone(program),
            readiness: readiness.clone(),
            compression: compression.clone(),
            memory_limit: config.member.memory.limit,
            zone: config.member.zone.clone(),
            machine: config.member.machine.clone(),
            data_port,
            data_ports: config.data_ports,
            started: Instant::now(),
        }
    }

    /// A static membership has no zones, so the flag is the only source there.
    fn zone(&self, me: Option<&Member>) -> String {
        match me {
            Some(me) if !me.zone.is_empty() => me.zone.clone(),
            _ => self.zone.clone(),
        }
    }

    /// A loopback address names no machine, so that a cluster for development gets no warning about it.
    fn machine(&self, me: Option<&Member>) -> String {
        if !self.machine.is_empty() {
            return self.machine.clone();
        }
        let Some((host, _)) = me.and_then(|me| me.address.rsplit_once(':')) else { return String::new() };
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        if host == "localhost" || address.is_ok_and(|address| address.is_loopback()) {
            return String::new();
        }
        host.to_owned()
    }

    fn node_status(&self, groups: &[Arc<Group>]) -> wire::StatusResponse {
        let view = self.calls.groups().view();
        let loaders = self.program.loader_states();
        let members = view.iter().flat_map(|view| view.snapshot().members());
        let me = view.as_ref().and_then(|view| view.snapshot().member(view.me()));
        let sees_all_groups = groups.len() == self.calls.groups().all().len();
        let missing = self.readiness.missing().into_iter().map(|missing| {
            // The reason of this condition names a group.
            let is_hidden = missing.name == "groups" && !sees_all_groups;
            let reason = if is_hidden { "a key-value group is not in sync" } else { &missing.reason };
            format!("{}: {reason}", missing.name)
        });
        wire::StatusResponse {
            node: self.control.name().to_owned(),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            uptime_ms: millis(self.started.elapsed()),
            not_ready: missing.collect(),
            version: view.as_ref().map(|view| view.version().to_string()).unwrap_or_default(),
            ring_hash: view.as_ref().map_or(0, |view| view.ring_hash()),
            members: members.map(|member| self.member_to_wire(member, me)).collect(),
            serves_copies: self.calls.groups().leases().serves_now(),
            memory_bytes: resident_bytes().unwrap_or_default(),
            memory_limit_bytes: self.memory_limit,
            groups: groups.iter().map(|group| self.group_status(group, &loaders)).collect(),
            voters: view.as_ref().map(|view| view.snapshot().voters().to_vec()).unwrap_or_default(),
            zone: self.zone(me),
            machine: self.machine(me),
            direct_writes: direct_writes_to_wire(self.calls.groups().direct_writes()).into(),
            departed: self.calls.groups().leases().departed().names(),
            refusals: self.refusals(),
            anonymous_calls: self.calls.access().anonymous_calls(),
        }
    }

    fn member_to_wire(&self, member: &Member, me: Option<&Member>) -> wire::Member {
        let address = me.and_then(|me| self.data_ports.of(member, me, self.data_port));
        let (data_host, data_port) = address.unwrap_or_default();
        wire::Member {
            name: member.name.clone(),
            state: member.state.as_str().to_owned(),
            zone: member.zone.clone(),
            data_host: data_host.to_owned(),
            data_port: data_port.into(),
        }
    }

    fn refusals(&self) -> Vec<wire::Refusals> {
        let mut refusals = Vec::new();
        for (reason, tally) in self.calls.incoming().refusals().tallies() {
            if let Some(last) = tally.last {
                let age_ms = millis(last.elapsed());
                let client = tally.client.map(|address| address.to_string()).unwrap_or_default();
                refusals.push(wire::Refusals {
                    reason: reason.to_owned(),
                    count: tally.count,
                    age_ms,
                    client,
                });
            }
        }
        refusals
    }

    fn group_status(&self, group: &Group, loaders: &[LoaderState]) -> wire::GroupStatus {
        let settings = group.settings();
        let stats = group.stats();
        let sizes = group.sizes();
        let state = loaders.iter().find(|state| *state.group == *settings.name);
        let mut findings = state.map(|state| state.findings.clone()).unwrap_or_default();
        findings.extend(self.program.loaders.finding(&settings.name));
        let bucket = |(time, loads)| wire::LoadTime { micros: micros(time), loads };
        let loader = (!group.is_key_value()).then(|| wire::LoaderStatus {
            name: match group.caller_loader() {
                Some(_) => "Caller".to_owned(),
                None => state.map(|state| state.loader.clone()).unwrap_or_default(),
            },
            failure: state
                .filter(|state| state.reach() == LoaderReach::Fails)
                .map(|state| state.failure.clone()),
            findings,
            timeout_ms: millis(self.program.loaders.timeout(&settings.name).unwrap_or(settings.load_timeout)),
            recent_loads: group
                .read_through()
                .into_iter()
                .flat_map(|group| group.load_times())
                .map(bucket)
                .collect(),
        });
        let feed = |FeedState { database, caught_up, findings }| wire::FeedStatus {
            database,
            whole: caught_up,
            findings,
        };
        let compression = self.compression.of(&settings.name);
        wire::GroupStatus {
            name: settings.name.to_string(),
            gets: stats.reads,
            peer_gets: stats.peer_gets,
            hits: stats.hits,
            loads: stats.loads + stats.load_failures,
            load_failures: stats.load_failures + stats.loads_shed,
            remove_failures: stats.removes_partial,
            entries: sizes.main_entries + sizes.hot_entries,
            bytes: sizes.bytes(),
            max_bytes: settings.max_bytes,
            loader,
            broadcast_setting: self
                .calls
                .groups()
                .broadcast_setting(&settings.name)
                .unwrap_or_default()
                .to_owned(),
            zone_copies: self.calls.groups().has_zone_copies(&settings.name),
            bytes_saved: compression.as_ref().map_or(0, GroupCompression::bytes_saved),
            compression_micros: compression.map_or(0, |compression| micros(compression.total_time())),
            feeds: self.program.feeds.states_of(group).into_iter().map(feed).collect(),
            last_failed_remove: group.last_failed_remove().map(|failed| wire::FailedRemove {
                age_ms: self.age_ms(failed.at),
                key: failed.key.as_ref().map(Key::to_bytes),
                reason: failed.reason,
            }),
            last_oversize: group.read_through().and_then(|group| group.last_oversize()).map(|value| {
                wire::OversizeValue {
                    age_ms: self.age_ms(value.at),
                    key: value.key,
                    value_bytes: value.value_bytes as u64,
                    reason: value.reason.to_string(),
                }
            }),
            audit: self.audit_status(group, &stats),
        }
    }

    fn audit_status(&self, group: &Group, stats: &Stats) -> Option<wire::AuditStatus> {
        let mut missed_removes = Vec::new();
        let mut bytes = 0;
        for MissedRemove { at, key, is_cut, .. } in group.read_through()?.audit_report()?.missed {
            bytes += key.len();
            if bytes > MISSED_KEY_BYTES {
                break;
            }
            missed_removes.push(wire::MissedRemove { age_ms: self.age_ms(at), key, is_cut });
        }
        Some(wire::AuditStatus {
            comparisons: stats.audit_comparisons,
            unstable: stats.audit_unstable,
            missed_removes,
        })
    }

    /// The hit ratio curves of those groups that have a loader.
    fn predictions(&self, groups: &[Arc<Group>]) -> Vec<wire::GroupPrediction> {
        let of_group = |group: &Arc<Group>| {
            let curve = group.read_through()?.prediction().recent;
            let settings = group.settings();
            Some(wire::GroupPrediction {
                name: settings.name.to_string(),
                is_pooled: self.calls.groups().pool().contains(&settings.name),
                bytes: group.sizes().bytes(),
                max_bytes: settings.max_bytes,
                gets: curve.gets,
                loads: curve.loads.to_vec(),
            })
        };
        groups.iter().filter_map(of_group).collect()
    }

    fn explanation(&self, group: &Group, key: &Key) -> wire::ExplainResponse {
        let known = group.explain(key);
        wire::ExplainResponse {
            node: self.control.name().to_owned(),
            owners: known.owners,
            replicas: known.replicas,
            copy: known.copy.map(|entry| wire::CachedCopy {
                is_hot: known.is_hot,
                value_bytes: entry.value().map(|value| value.len() as u64),
                age_ms: self.age_ms(entry.loaded),
                ttl_ms: entry.remaining(self.calls.now()).map(millis),
            }),
            last_load: known.last_load.map(|load| wire::LastLoad {
                age_ms: self.age_ms(load.ended),
                micros: load.duration.map(micros),
                value_bytes: load.result.clone().ok().flatten().map(|bytes| bytes as u64),
                failure: load.result.err().map(|message| message.to_string()),
            }),
            last_request: self.program.loaders.last_request(&group.settings().name, key),
            tags: known.metadata.tags().map(str::to_owned).collect(),
            tags_unknown: known.metadata.has_unknown_tags(),
            waiting: known.waiting as u64,
            missed_remove_age_ms: known.missed_remove.map(|at| self.age_ms(at)),
            next_audit_ms: known.next_audit.map(|at| millis(at.saturating_duration_since(self.calls.now()))),
            audit_comparisons: group
                .read_through()
                .and_then(|group| group.audit_report())
                .map(|_| group.stats().audit_comparisons),
            not_cached: known.not_cached.map(|reason| wire::NotCached {
                code: reason.code().to_owned(),
                message: reason.to_string(),
            }),
        }
    }

    fn age_ms(&self, at: Instant) -> u64 {
        millis(self.calls.now().saturating_duration_since(at))
    }
}

fn direct_writes_to_wire(state: DirectWrites) -> wire::DirectWrites {
    match state {
        DirectWrites::Irrelevant => wire::DirectWrites::Unspecified,
        DirectWrites::Allowed => wire::DirectWrites::Allowed,
        DirectWrites::StaticMembers => wire::DirectWrites::StaticMembers,
        DirectWrites::GoProcesses => wire::DirectWrites::GoProcesses,
        DirectWrites::Disabled => wire::DirectWrites::Disabled,
        DirectWrites::Tracking => wire::DirectWrites::Tracking,
        DirectWrites::Settling => wire::DirectWrites::Settling,
        DirectWrites::AwaitingVoters => wire::DirectWrites::AwaitingVoters,
    }
}

/// The top keys of these groups by each rate. Holds only those and the keys of one group in memory at a time.
fn hot_keys(groups: &[Arc<Group>]) -> Vec<wire::HotKey> {
    let rates: [fn(&wire::HotKey) -> f64; 3] = [|key| key.gets, |key| key.loads, |key| key.waits];
    let mut first = Vec::new();
    for group in groups {
        let name = &group.settings().name;
        let convert = |HotKey { key, is_cut, gets, waits, loads, owner, value_bytes, .. }| {
            let owner = owner.unwrap_or_default();
            let value_bytes = value_bytes.map(|bytes| bytes as u64);
            wire::HotKey { group: name.to_string(), key, is_cut, gets, loads, waits, owner, value_bytes }
        };
        first.extend(group.hot_keys().into_iter().map(convert));
        // Each rate moves its top keys to the front, behind those of the preceding rates.
        let mut kept = 0;
        for rate in rates {
            first[kept..].sort_by(|one, other| rate(other).total_cmp(&rate(one)));
            kept += first[kept..].iter().take(HOT_KEYS).take_while(|key| rate(key) > 0.0).count();
        }
        first.truncate(kept);
    }
    first
}

fn millis(time: Duration) -> u64 {
    micros(time).div_ceil(1000)
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
