//! Selects the results for the README.

use anyhow::Context;

use crate::compare::rounds::{SystemResult, Workload};

/// A row's title, the name of its workload, and those of its systems under test, beginning with this cache.
type Selection = (&'static str, &'static str, &'static [&'static str]);

const SELECTIONS: [Selection; 5] = [
    ("Hits over HTTP", "Get from a node, 64 clients", &["this cache, HTTP", "golang/groupcache"]),
    (
        "Hits over the Redis protocol",
        "Get over the Redis protocol, 64 clients",
        &["this cache, Redis port", "redis-server", "memcached, native protocol"],
    ),
    (
        "Hits with the Rust client, which batches; Redis without pipelining",
        "Get from a node, 64 clients",
        &["this cache, Rust client", "redis-server"],
    ),
    (
        "CPU time of an in-process hit",
        "In-process Get, CPU time, 1 thread (lower is better)",
        &["this cache, Group::get", "golang/groupcache", "moka, store only"],
    ),
    (
        "Resident memory per entry, besides key and value",
        "Memory overhead per entry (lower is better)",
        &["this cache", "golang/groupcache"],
    ),
];

/// Other systems are left out if they were not measured.
pub(super) fn select(workloads: &[Workload]) -> anyhow::Result<Vec<Workload>> {
    let mut selected = Vec::new();
    for (title, name, system_names) in SELECTIONS {
        let has_ours =
            |workload: &Workload| workload.systems.iter().any(|system| system.name == system_names[0]);
        let workload = workloads
            .iter()
            .find(|workload| workload.name == name && has_ours(workload))
            .with_context(|| format!("the summary needs \"{}\" in \"{name}\"", system_names[0]))?;
        let mut systems: Vec<SystemResult> = workload.systems.clone();
        systems.retain(|system| system_names.contains(&system.name.as_str()));
        // The summary has no baseline, and thus no ratios.
        for system in &mut systems {
            system.is_reference = false;
        }
        selected.push(Workload { name: title.to_owned(), unit: workload.unit, systems });
    }
    Ok(selected)
}
