//! Lists the scenarios: what each proves, and whether it runs in CI or only with `--all`.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use groupcache_local_kubernetes::tools::host;
use walkdir::WalkDir;

use self::Kind::{Behavior, Guarantee};

/// One file of `e2e/tests/process` or `e2e/tests/kubernetes`.
struct Entry {
    /// The module of the file, such as `alone::herd`.
    module: &'static str,
    /// Whether the scenario runs in CI.
    always: bool,
    /// Whether the scenario mostly waits, so that others may run in parallel.
    waits: bool,
    kind: Kind,
    /// What no other scenario of the tier proves. P1 and the like are the guarantees in `docs/reliability.md`.
    proves: &'static str,
}

/// Decides whether a failed scenario is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The scenario tests one of these guarantees, which includes every check for stale reads. It is never
    /// retried: a violation in one run out of fifty is still a bug.
    Guarantee,
    /// The scenario tests anything else. If it fails and then passes, the run ends with a warning.
    Behavior,
}

/// A scenario that runs in CI.
const fn always(module: &'static str, kind: Kind, proves: &'static str) -> Entry {
    Entry { module, kind, always: true, waits: false, proves }
}

/// A scenario that runs only with `--all`.
const fn with_all(module: &'static str, kind: Kind, proves: &'static str) -> Entry {
    Entry { module, kind, always: false, waits: false, proves }
}

impl Entry {
    const fn waits(self) -> Self {
        Self { waits: true, ..self }
    }
}

const PROCESS: &[Entry] = &[
    always("alerts", Behavior, "every alert fires when it should").waits(),
    with_all("browser", Behavior, "a node's status page works in Chromium, at phone width, and with markup in keys"),
    always("clients", Guarantee, "P4: 1,000 callers in Rust or Go run one getter, even if it fails or is killed"),
    with_all("clients::cpu_quota", Guarantee, "P12: twelve nodes at half their CPU quota restart, and one crashes"),
    with_all("clients::direct_writes", Guarantee, "P1, P13: no stale read while direct writes begin and end"),
    always("clients::fleet", Behavior, "16 near caches share a small node; a dead one delays only its own keys"),
    with_all("clients::fleet::hundred", Behavior, "100 near caches share a small node"),
    always("clients::frozen", Guarantee, "P13: a frozen client delays only its own keys, once"),
    always("clients::getters", Behavior, "getters can be nested, slow, hung or without a cluster"),
    with_all("clients::getters::large", Behavior, "12,000 nested getters do not deadlock"),
    always("clients::late_writes", Guarantee, "P3, P9: no late or resent write of a client undoes a later one")
        .waits(),
    with_all("clients::late_writes::long", Guarantee, "P3, P9: the same for ten minutes, with failing nodes"),
    always("clients::proxies", Behavior, "getters and near caches work behind nginx with its defaults"),
    with_all("clients::proxies::traefik", Behavior, "the same behind Traefik"),
    with_all("clients::rolling_restart", Guarantee, "P3, P9, and no write of a client fails in a rolling restart"),
    always("clients::stale_reads", Guarantee, "P13: no stale read from a near cache under faults").waits(),
    with_all("clients::stale_reads::long", Guarantee, "P13: the same for ten minutes, with scaling"),
    always("clients::stale_reads::releases", Guarantee, "P13: the same through a rollback and an upgrade").waits(),
    with_all(
        "connections",
        Behavior,
        "no call is lost when a connection closes, with Go, Python, Java and nginx",
    ),
    // Alone: a node that is short of CPU waits longer for its peers, and then misses this scenario's deadlines.
    always("cut_off", Guarantee, "P2: a partitioned node serves no stale value"),
    always("dashboard", Behavior, "the dashboard queries only metrics that exist").waits(),
    always("dev", Behavior, "`groupcache-node dev` runs a file, reloads it and shuts down gracefully")
        .waits(),
    always("direct_writes", Guarantee, "P1: with direct writes and zone copies, through a pause and a kill").waits(),
    always("drain", Behavior, "SIGTERM fails no Get").waits(),
    always(
        "existing_api",
        Behavior,
        "nginx and Express work unchanged as sources, and so do the commands of docs/existing-api.md and docs/tags.md",
    )
    .waits(),
    always("existing_api::outages", Behavior, "stale values outlast a loader outage behind nginx").waits(),
    always(
        "frameworks",
        Behavior,
        "Django, Express, Keyv and Spring work as with Redis, and random commands get the same replies as from redis-server",
    ),
    always("garbage", Behavior, "invalid bytes do not crash a node").waits(),
    always(
        "go_fleet",
        Behavior,
        "nodes and Go processes form one ring: one load per key, and Removes reach all members",
    ),
    with_all(
        "go_fleet::many",
        Behavior,
        "the same with 100,000 Gets for each Go library, and with rolling restarts",
    ),
    always("handoff", Guarantee, "P12: entries survive a join and a graceful stop").waits(),
    with_all("handoff::large", Guarantee, "P12: the same with 5 million entries and with 2 GiB"),
    always("herd", Guarantee, "P4: one load for 1,000 callers"),
    with_all("herd::ten_thousand", Guarantee, "P4: one load for 10,000 callers at five nodes"),
    always("ipv6", Behavior, "nodes with only IPv6 addresses serve on every port").waits(),
    always(
        "joined",
        Guarantee,
        "P1, P2: nodes that use gossip, through a kill, a network partition and restarts",
    ),
    always(
        "joined_restarts",
        Guarantee,
        "P3: a gossip cluster of three can lose a node as soon as all are ready, and the last node keeps the values",
    )
    .waits(),
    with_all("joined_restarts::five", Guarantee, "P3: a gossip cluster of five can lose two nodes as soon as all are ready"),
    always(
        "key_value",
        Guarantee,
        "P9: of several concurrent callers, exactly one deletes a key, and one fills it",
    )
    .waits(),
    with_all(
        "key_value::capacity",
        Guarantee,
        "P3: a group with one copy uses the memory of all nodes, also through a rolling restart",
    ),
    with_all(
        "key_value::availability",
        Behavior,
        "a killed, paused or half-connected node delays only its own keys, and does not fence healthy nodes",
    ),
    with_all(
        "key_value::entries",
        Guarantee,
        "P9: entries survive a longer member list, a graceful stop, a freeze and the loss of a majority",
    ),
    with_all(
        "key_value::eviction",
        Guarantee,
        "P12: a full group keeps the sessions and locks in use through turnover, a rolling restart and a crash",
    ),
    with_all(
        "key_value::fewer_copies",
        Guarantee,
        "P9: a crash or uneven machines lose nothing while one copy fits, also in a group that forbids eviction",
    ),
    always(
        "linearizable",
        Guarantee,
        "P3, P9: histories are linearizable, and last writes stay, through pauses, kills and partitions",
    ),
    with_all("linearizable::full", Guarantee, "P9: the same for ten minutes in full groups, with and without eviction"),
    with_all("linearizable::long", Guarantee, "P3, P9: the same for ten minutes, and with gossip"),
    always("loader_fails", Guarantee, "P5: a failing loader affects only its own misses").waits(),
    with_all("many_near_caches", Guarantee, "P6, P13: 2,000 near caches fit beside a full cache, and cost little while idle"),
    always(
        "memory",
        Guarantee,
        "P6: a node stays within its memory limit, with slow keys and clients that do not read",
    ),
    with_all(
        "memory::calls",
        Guarantee,
        "P6: the same with 50,000 calls that wait, or whose small responses are not read",
    ),
    with_all(
        "memory::mixed",
        Guarantee,
        "P6: the same for a minute at full load, with values of 1 byte to 8 MiB",
    ),
    always("memory_limit", Guarantee, "P6: the kernel does not kill a full node with thousands of clients"),
    with_all("memory_limit::large_pages", Guarantee, "P6: the same with the allocator's page size on arm64"),
    with_all("memory_limit::long", Guarantee, "P6: the same through seven turnovers of the cache"),
    always("metrics", Behavior, "Prometheus accepts a node's metrics").waits(),
    always(
        "outages",
        Guarantee,
        "P4, P5: a killed or frozen owner delays Gets by milliseconds, and each key is still loaded once",
    ),
    always("own_loader", Behavior, "the commands of docs/your-own-loader.md work, without Kubernetes")
        .waits(),
    always(
        "postgres",
        Behavior,
        "the commands of docs/postgres.md work: rows of a database without a loader service",
    )
    .waits(),
    with_all(
        "postgres::feed",
        Guarantee,
        "P11: a commit is invalidated at five nodes within milliseconds, and none of 200,000 is lost through failures",
    ),
    with_all("rails_and_laravel", Behavior, "the caches of Rails and Laravel work as with redis-server"),
    with_all(
        "postgres::feed::failover",
        Guarantee,
        "P11: a failover of PostgreSQL 17 loses no change, and leaves no row that the standby lacks",
    ),
    with_all("postgres::feed::failed_node", Guarantee, "P5, P11: one failed node of twelve delays only its own rows"),
    with_all("postgres::feed::many", Guarantee, "P11: 100 rows in one call are faster than one by one"),
    with_all("postgres::feed::outage", Guarantee, "P11: cached rows are served while the database is down"),
    with_all(
        "redis_clients",
        Behavior,
        "redis-cli and the usual clients in four languages connect, pipeline and handle errors",
    ),
    always("overload", Guarantee, "P10: nodes that are short of CPU keep serving, and recover"),
    with_all("overload::latency", Guarantee, "P10: the same with a round trip of 20 ms"),
    always("pauses", Guarantee, "P14: paused nodes keep the entries that were not removed").waits(),
    with_all("pauses::partitions", Guarantee, "P14: the same through partitions"),
    with_all("pauses::gossip", Guarantee, "P14: the same outside the membership, with --join"),
    with_all("pauses::removes", Guarantee, "P14: the same under 1,000 Removes a second for 20 s"),
    with_all("pauses::zones", Guarantee, "P14: 3 to 15 nodes lose a zone, and Removes succeed"),
    always(
        "removes_hold",
        Guarantee,
        "P1, P2 and P7: through restarts, a frozen node, a network partition and a kill",
    ),
    with_all("removes_hold::five", Guarantee, "P1, P2 and P7: the same with five nodes"),
    with_all("removes_hold::tags", Guarantee, "P1, P2 and P7: the same by tag and by prefix"),
    with_all("rolling_writes", Guarantee, "P1, and no write takes over 0.5 s during a rolling restart"),
    always(
        "traces",
        Behavior,
        "a caller's trace propagates through node, owner and loader; no call waits for the collector",
    ),
    with_all("traces::from_go", Behavior, "the same from a Go client, over HTTP and gRPC"),
    always(
        "upgrade",
        Guarantee,
        "P1, P3: a rolling upgrade from the previous release and back loses no key-value entry",
    ),
    with_all("upgrade::gossip", Guarantee, "P1, P3: the upgrade and the rollback with gossip"),
];

const KUBERNETES: &[Entry] = &[
    with_all("alone::api_server_down", Guarantee, "P8: a minute without an API server"),
    with_all("alone::direct_writes", Guarantee, "P1, P16: zone copies and direct writes, through a rollout"),
    with_all(
        "alone::full_cache",
        Guarantee,
        "P1, P12: a full cache stays warm through rollouts, scaling and a short notice",
    ),
    with_all(
        "alone::go_application",
        Guarantee,
        "P13, and no call of a Go application with getters and near caches fails during a rolling restart",
    ),
    with_all(
        "alone::heals",
        Guarantee,
        "P1, and a cluster recovers from 30 random faults within two minutes",
    ),
    always("alone::herd", Guarantee, "P4: one load for 1,000 callers, through the Service's name"),
    with_all("alone::kubelet_killed", Guarantee, "P1, and no Get fails while a kubelet is dead"),
    with_all(
        "alone::ledger_lost",
        Guarantee,
        "P1, and versions keep increasing after the ledger is lost, or restored from an older copy",
    ),
    with_all(
        "alone::linearizable",
        Guarantee,
        "P9: histories are linearizable while the operator changes the membership",
    ),
    with_all("alone::long_pauses", Guarantee, "P14: one, two and all nodes pause for a minute"),
    with_all("alone::machine_lost", Guarantee, "P1, P2: one host is partitioned, and another one drained"),
    with_all(
        "alone::node_killed",
        Guarantee,
        "P8: a restarted node serves with the membership that it stored",
    ),
    with_all("alone::operator_down", Guarantee, "P8: a minute without an operator"),
    always(
        "alone::operator_killed",
        Guarantee,
        "P1, and no failed Get during a rolling restart while the operator is killed twice; versions only increase",
    ),
    with_all(
        "alone::resized",
        Guarantee,
        "P3: a single copy survives a scale-down that is undone, and a resize in place",
    ),
    with_all("alone::rolling_restart", Guarantee, "P1, and a rolling restart of five nodes causes few loads"),
    with_all(
        "alone::rolling_writes",
        Guarantee,
        "P1, and no write takes over 0.5 s during a rolling restart",
    ),
    with_all("alone::scale", Guarantee, "P1, and new nodes get their partitions and cause few loads"),
    with_all(
        "alone::two_leaders",
        Guarantee,
        "P1, and writes of an operator that has lost its Lease are rejected",
    ),
    with_all(
        "alone::upgraded",
        Guarantee,
        "P1, P3: an upgrade from the previous release under load, and a rollback",
    ),
    with_all(
        "alone::wrong_image",
        Behavior,
        "a wrong image in the operator's chart affects only the surge pod of the canary cluster",
    ),
    with_all("alone::zones", Behavior, "the documented manifests keep reads in their zone, on three hosts"),
    always("together::bad_input", Behavior, "invalid requests through Kubernetes get the documented errors"),
    with_all(
        "together::broken_spec",
        Guarantee,
        "P1, and a revision that cannot start stops at most one node",
    ),
    with_all("together::certificates", Guarantee, "P1, and certificates and their CA are rotated"),
    with_all("together::data_port", Guarantee, "P1, with TLS and tokens at the data port"),
    always("together::deletion", Behavior, "all objects of a CacheCluster are deleted with it"),
    always("together::live_configuration", Behavior, "groups and a TTL change without a restart"),
    with_all(
        "together::mass_not_ready",
        Guarantee,
        "P1, and the ring keeps its members when every probe fails",
    ),
    always("together::operator_metrics", Behavior, "Prometheus accepts the operator's metrics"),
    with_all(
        "together::own_loader",
        Guarantee,
        "P1, and the commands of docs/your-own-loader.md work on Kubernetes",
    ),
    with_all(
        "together::plugin",
        Behavior,
        "`kubectl groupcache` works, and an Owned group keeps its values through a rollout",
    ),
    always("together::ready", Behavior, "`helm --wait` waits until a CacheCluster is ready"),
    always("together::refused_objects", Behavior, "the API server rejects invalid CacheClusters"),
    with_all("together::reverted", Behavior, "a cluster recovers when a bad image on all pods is reverted"),
    with_all(
        "together::stuck_surge",
        Behavior,
        "a surge pod with a bad image neither counts for autoscalers nor blocks a drain",
    ),
    always(
        "together::full_single_node",
        Guarantee,
        "P1, P12: a full single node is replaced without an outage, and stays warm",
    ),
    with_all(
        "together::secrets",
        Behavior,
        "a new database or login restarts no pod and fails no load, with PostgreSQL",
    ),
    with_all(
        "together::upkeep",
        Behavior,
        "objects around the pods are repaired; disruption budgets, quotas and pauses",
    ),
];

/// One test function in a scenario's file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Scenario {
    /// The name in its test binary: `alone::herd::a_thousand_gets_of_a_cold_key_make_one_load`.
    pub(crate) name: String,
    pub(crate) always: bool,
    pub(crate) waits: bool,
    pub(crate) kind: Kind,
    pub(crate) proves: &'static str,
}

/// All scenarios of a tier, in the order of their files.
///
/// # Errors
/// When a file cannot be read, or has no entry in the list.
pub(crate) fn scenarios(tier: &str) -> Result<Vec<Scenario>> {
    let mut found = Vec::new();
    for (module, tests) in files(&host::workspace().join("e2e/tests").join(tier))? {
        let entry = entries(tier).iter().find(|entry| entry.module == module);
        let entry = entry.with_context(|| {
            format!("{module} of tier {tier} is missing from xtask/src/test/scenario_list.rs: add a line")
        })?;
        found.extend(tests.iter().map(|test| Scenario {
            name: format!("{module}::{test}"),
            always: entry.always,
            waits: entry.waits || module.starts_with("together::"),
            kind: entry.kind,
            proves: entry.proves,
        }));
    }
    Ok(found)
}

/// The names of the scenarios that `--all` adds to a tier.
pub(crate) fn added_by_all(tier: &str) -> String {
    let added = entries(tier).iter().filter(|entry| !entry.always);
    let names: Vec<&str> = added
        .map(|entry| entry.module.trim_start_matches("alone::").trim_start_matches("together::"))
        .collect();
    names.join(", ")
}

fn entries(tier: &str) -> &'static [Entry] {
    if tier == "process" { PROCESS } else { KUBERNETES }
}

/// The modules with tests under a directory, each with the names of its tests.
fn files(folder: &Path) -> Result<Vec<(String, Vec<String>)>> {
    let mut found = Vec::new();
    for entry in WalkDir::new(folder).sort_by_file_name() {
        let entry = entry?;
        if entry.path().extension().is_none_or(|extension| extension != "rs") {
            continue;
        }
        let text = fs::read_to_string(entry.path())?;
        let tests = tests(&text);
        if !tests.is_empty() {
            let module = entry.path().strip_prefix(folder)?.with_extension("");
            let parts: Vec<_> = module.iter().map(|part| part.to_string_lossy()).collect();
            found.push((parts.join("::"), tests));
        }
    }
    Ok(found)
}

/// The names of the functions that follow a `#[test]`.
fn tests(text: &str) -> Vec<String> {
    let functions = text.split("#[test]").skip(1);
    let name = |rest: &str| Some(rest.trim_start().strip_prefix("fn ")?.split('(').next()?.to_owned());
    functions.filter_map(name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Catches: a scenario that is missing from the list, or an entry without a file.
    #[test]
    fn every_scenario_is_listed_once_with_what_it_proves() {
        for tier in ["process", "kubernetes"] {
            let mut files: Vec<String> = files(&host::workspace().join("e2e/tests").join(tier))
                .unwrap()
                .into_iter()
                .map(|(module, _)| module)
                .collect();
            files.sort();
            let mut lines: Vec<&str> = entries(tier).iter().map(|entry| entry.module).collect();
            lines.sort_unstable();
            assert_eq!(lines, files, "tier {tier}");
            assert!(entries(tier).iter().all(|entry| !entry.proves.is_empty()));
        }
    }

    /// Catches: a scenario that tests a guarantee but is retried.
    #[test]
    fn only_guarantee_scenarios_name_a_guarantee() {
        for Entry { module, kind, proves, .. } in PROCESS.iter().chain(KUBERNETES) {
            let names_a_guarantee = (1..=11).any(|number| proves.contains(&format!("P{number}")));
            assert_eq!(*kind == Guarantee, names_a_guarantee, "{module}: {proves}");
        }
    }

    #[test]
    fn scenario_names_match_those_in_the_test_binary() {
        let scenarios = scenarios("kubernetes").unwrap();
        let herd = "alone::herd::a_thousand_gets_of_a_cold_key_make_one_load";
        let found = scenarios.iter().find(|scenario| scenario.name == herd).unwrap();
        assert!(found.always && !found.waits && found.proves.contains("one load"), "{found:?}");
        assert_eq!(tests("/// Why.\n#[test]\nfn one() {}\nfn two() {}\n"), ["one"]);
    }
}
