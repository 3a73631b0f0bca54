//! Commands about the node: INFO, TIME and ROLE. They ask no other node, because clients send INFO when they connect.

use std::time::SystemTime;

use bytes::Bytes;

use crate::calls::CallerCalls;
use crate::redis::RedisServer;
use crate::redis::commands::{Command, MANY};
use crate::redis::reply::Reply;

/// The Redis version reported to clients. Some use it to choose their commands.
pub(super) const REDIS_VERSION: &str = "7.4.0";

pub(super) const COMMANDS: &[Command] = &[
    Command::connection("info", 1..=MANY, |client, server, words| {
        info(server, server.calls.of(client.caller), &words[1..])
    }),
    Command::plain("time", 1..=1, |_| {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Reply::Array(vec![
            Reply::text(now.as_secs().to_string()),
            Reply::text(now.subsec_micros().to_string()),
        ])
    }),
    // Every node accepts writes.
    Command::plain("role", 1..=1, |_| {
        Reply::Array(vec![Reply::text("master"), Reply::Integer(0), Reply::Array(Vec::new())])
    }),
];

/// The lines of one section of INFO. They count only the groups that the client may read.
type Lines = fn(&RedisServer, CallerCalls<'_>) -> Vec<String>;

const SECTIONS: [(&str, Lines); 8] = [
    ("Server", |server, _| process(server)),
    ("Clients", |server, _| {
        vec![
            format!("connected_clients:{}", server.statistics.totals().connected),
            "blocked_clients:0".into(),
        ]
    }),
    ("Memory", memory),
    ("Persistence", |server, _| {
        vec![format!("loading:{}", u8::from(server.calls.groups().view().is_none()))]
    }),
    ("Stats", stats),
    ("Replication", |_, _| vec!["role:master".into(), "connected_slaves:0".into()]),
    ("Cluster", |_, _| vec!["cluster_enabled:0".into()]),
    ("Keyspace", keyspace),
];

fn info(server: &RedisServer, calls: CallerCalls<'_>, wanted: &[Bytes]) -> Reply {
    let wants_all =
        wanted.is_empty() || ["all", "default", "everything"].iter().any(|name| has_word(wanted, name));
    let mut sections = Vec::new();
    for (name, lines) in &SECTIONS[..] {
        if wants_all || has_word(wanted, name) {
            let mut section = format!("# {name}\r\n");
            for line in lines(server, calls) {
                section.push_str(&line);
                section.push_str("\r\n");
            }
            sections.push(section);
        }
    }
    Reply::text(sections.join("\r\n"))
}

fn has_word(words: &[Bytes], name: &str) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(name.as_bytes()))
}

fn process(server: &RedisServer) -> Vec<String> {
    let uptime = server.statistics.totals().uptime.as_secs();
    vec![
        format!("redis_version:{REDIS_VERSION}"),
        "redis_mode:standalone".into(),
        format!("groupcache_version:{}", env!("CARGO_PKG_VERSION")),
        format!("process_id:{}", std::process::id()),
        format!("uptime_in_seconds:{uptime}"),
        format!("uptime_in_days:{}", uptime / 86_400),
    ]
}

fn memory(server: &RedisServer, calls: CallerCalls<'_>) -> Vec<String> {
    let groups = calls.readable_groups();
    let used = groups.iter().map(|group| group.sizes()).map(|sizes| sizes.main_bytes + sizes.hot_bytes).sum();
    let most = groups.iter().map(|group| group.settings().max_bytes).sum();
    let forbidding =
        groups.iter().filter_map(|group| group.key_value()).filter(|group| group.forbids_eviction()).count();
    // The closest policy of Redis: unless all groups forbid it, any key may be evicted.
    let policy = if forbidding > 0 && forbidding == groups.len() { "noeviction" } else { "allkeys-lru" };
    let human = |bytes: u64| format!("{:.2}M", bytes as f64 / f64::from(1 << 20));
    vec![
        format!("used_memory:{used}"),
        format!("used_memory_human:{}", human(used)),
        format!("maxmemory:{most}"),
        format!("maxmemory_human:{}", human(most)),
        format!("maxmemory_policy:{policy}"),
        format!("number_of_cached_scripts:{}", server.scripts.len()),
    ]
}

fn stats(server: &RedisServer, calls: CallerCalls<'_>) -> Vec<String> {
    let totals = server.statistics.totals();
    let mut hits = 0_u64;
    let mut misses = 0_u64;
    let mut evictions = 0_u64;
    for group in calls.readable_groups() {
        let stats = group.stats();
        let cached = stats.main_hits + stats.hot_hits;
        if group.is_key_value() {
            // A fetch can also find that a key is missing.
            hits += (cached + stats.missing + stats.fetches).saturating_sub(stats.not_found);
            misses += stats.not_found;
        } else {
            hits += cached + stats.stale_hits.saturating_sub(stats.stale_fetches);
            misses += stats.loaded;
        }
        evictions += stats.evictions;
    }
    vec![
        format!("total_connections_received:{}", totals.connections),
        format!("total_commands_processed:{}", totals.commands),
        format!("keyspace_hits:{hits}"),
        format!("keyspace_misses:{misses}"),
        format!("evicted_keys:{evictions}"),
    ]
}

/// The entries at this node. The store does not count those with a TTL, so only groups with a TTL count as `expires`.
fn keyspace(server: &RedisServer, calls: CallerCalls<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    for number in server.database.numbers() {
        let mut keys = 0;
        let mut expires = 0;
        for group in server.database.select(number).groups() {
            let settings = group.settings();
            if !calls.may_read(&settings.name) {
                continue;
            }
            let entries = group.sizes().main_entries;
            keys += entries;
            if settings.ttl.is_some() {
                expires += entries;
            }
        }
        if keys > 0 {
            lines.push(format!("db{number}:keys={keys},expires={expires},avg_ttl=0"));
        }
    }
    lines
}
