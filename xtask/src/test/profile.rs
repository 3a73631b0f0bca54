//! The table of profiles: when each one runs, and what prepares it. `.config/nextest.toml` selects its tests.

use anyhow::{Context, Result};
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};

use crate::test::world::World;
use crate::test::{build, clients, kubernetes, process, rust, simulation, unit};

/// The beginning of the name of each long profile.
const LONG: &str = "long-";

/// Tests that run together.
#[derive(Debug)]
pub(crate) struct Profile {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) stage: Stage,
    pub(crate) run: Run,
    content: &'static str,
}

type Run = fn(&mut World<'_>) -> Result<()>;

/// Which runs include a profile that is not named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Only `--ci`.
    Build,
    /// The run without flags, `--ci` and `--all`.
    Default,
    /// `--system`, `--ci` and `--all`.
    System,
    /// Only `--all`.
    Long,
    /// None, because other profiles have its tests.
    Union,
}

/// Where a profile runs in CI and in the run without flags. Tests in real time leave much of the CPU idle, but fail if
/// they have to wait for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Before the others. These use cargo's build lock, which the background holds for minutes.
    First,
    /// The tests in real time.
    Foreground,
    /// Builds, checks and tests in virtual time. They run beside the foreground, and get only idle CPU time.
    Background,
    /// After the others. Pods have their own cgroups, so the background would take half of their CPU time.
    Last,
}

const PROFILES: &[Profile] = &[
    profile(
        "build",
        Kind::Build,
        Stage::First,
        build::run,
        "No tests: compiles everything for CI, and meanwhile installs its tools",
    ),
    profile(
        "unit",
        Kind::Default,
        Stage::Foreground,
        unit::run,
        "Unit and integration tests, as in `cargo test`",
    ),
    profile("docs", Kind::Default, Stage::First, rust::docs, "Doc tests"),
    profile(
        "simulation",
        Kind::Default,
        Stage::Background,
        simulation::run,
        "Simulated clusters with injected faults",
    ),
    profile(
        "checks",
        Kind::System,
        Stage::Background,
        rust::checks,
        "Format, lints, tidy, dependencies, generated files",
    ),
    profile(
        "compatibility",
        Kind::System,
        Stage::Background,
        rust::compatibility,
        "The Go API and the .proto files, compared with the previous release",
    ),
    profile("services", Kind::System, Stage::Foreground, rust::services, "Tests with PostgreSQL"),
    profile(
        "tooling",
        Kind::System,
        Stage::Foreground,
        rust::tooling,
        "xtask, the examples, the benchmarks and the test tools",
    ),
    profile("schedules", Kind::System, Stage::Background, rust::schedules, "Thread interleavings"),
    profile(
        "transport",
        Kind::System,
        Stage::Background,
        simulation::transport,
        "The simulation over the real transport",
    ),
    profile(
        "instructions",
        Kind::System,
        Stage::Background,
        rust::instructions,
        "The instruction counts of a hit and a miss",
    ),
    profile("process", Kind::System, Stage::Foreground, process::run, "Scenarios with real processes"),
    profile(
        "clients",
        Kind::System,
        Stage::Foreground,
        clients::run,
        "The libraries and examples in other languages",
    ),
    profile(
        "chart",
        Kind::System,
        Stage::Foreground,
        clients::chart,
        "The Helm chart and the examples, with real API servers",
    ),
    profile(
        "kubernetes",
        Kind::System,
        Stage::Last,
        kubernetes::run,
        "Scenarios on a real Kubernetes cluster",
    ),
    profile("package", Kind::Union, Stage::Last, clients::package, "The three profiles long-package-*"),
    long("long-workspace", rust::workspace, "Long Rust tests, the API documentation, an optimized hit"),
    long("long-services", rust::services, "Long tests with PostgreSQL, also with a recent release"),
    long("long-clients", clients::run, "The clients and the chart, with release binaries"),
    long("long-model", rust::model, "Model checking"),
    long(
        "long-simulation",
        simulation::read_through,
        "Read-through groups: 200 seeds, and each rule disabled",
    ),
    long("long-simulation-key-value", simulation::key_value, "The same for key-value groups"),
    long("long-transport", simulation::transport_seeds, "The same over the real transport, with near caches"),
    long("long-transport-direct", simulation::direct_seeds, "1,000 seeds for near caches with direct writes"),
    long("long-process", process::run, "The scenarios of CI, with release binaries and all clients"),
    long("long-process-clients", process::run, "The client libraries under faults"),
    long("long-process-key-value", process::run, "Key-value groups"),
    long("long-process-linearizable", process::run, "Linearizability, for ten minutes each"),
    long("long-process-load", process::run, "Memory limits, overload, many entries and many clients"),
    long("long-process-faults", process::run, "Pauses, partitions, restarts and upgrades"),
    long(
        "long-process-integrations",
        process::run,
        "PostgreSQL, proxies, frameworks, other clients, a browser",
    ),
    long("long-kubernetes", kubernetes::run, "The scenarios of CI, the operator's objects and its upgrades"),
    long("long-kubernetes-faults", kubernetes::run, "Crashes, pauses and lost hosts"),
    long("long-kubernetes-handoff", kubernetes::run, "Entries that survive restarts and scaling"),
    long("long-kubernetes-rollouts", kubernetes::run, "Calls during rollouts and upgrades, and zones"),
    long("long-kubernetes-network", kubernetes::run, "NetworkPolicies, and pods that are admitted late"),
    long("long-package-libraries", clients::package, "The crates, the minimum Rust version, npm and Python"),
    long(
        "long-package-images",
        clients::package,
        "The binaries and images of a release, and their installation",
    ),
    long("long-package-source", clients::package, "Installing from the source, and with Docker"),
];

const fn profile(name: &'static str, kind: Kind, stage: Stage, run: Run, content: &'static str) -> Profile {
    Profile { name, kind, stage, run, content }
}

const fn long(name: &'static str, run: Run, content: &'static str) -> Profile {
    profile(name, Kind::Long, Stage::Last, run, content)
}

/// The named profiles, or those of these kinds if none is named, each once and in the order of the table.
pub(crate) fn selected(named: &[&Profile], kinds: &[Kind]) -> Vec<&'static Profile> {
    let is_selected = |profile: &&Profile| match named {
        [] => kinds.contains(&profile.kind),
        _ => named.iter().any(|other| other.name == profile.name),
    };
    PROFILES.iter().filter(is_selected).collect()
}

/// Parses the name of a profile. That of a long one may lack its prefix, unless another profile has that name.
pub(crate) fn by_name() -> impl TypedValueParser<Value = &'static Profile> {
    let names = PROFILES.iter().map(|profile| {
        PossibleValue::new(profile.name).help(profile.content).aliases(profile.name.strip_prefix(LONG))
    });
    PossibleValuesParser::new(names).try_map(|name| find(&name).or_else(|_| find(&format!("{LONG}{name}"))))
}

fn find(name: &str) -> Result<&'static Profile> {
    PROFILES
        .iter()
        .find(|profile| profile.name == name)
        .with_context(|| format!("there is no profile {name}"))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use groupcache_tools::host;

    use super::*;

    fn read(file: &str) -> String {
        fs::read_to_string(host::workspace().join(file)).unwrap()
    }

    #[test]
    fn named_profiles_run_once_and_in_order() {
        let named = ["checks", "unit", "checks"].map(|name| find(name).unwrap());
        let names: Vec<_> = selected(&named, &[Kind::Default]).iter().map(|profile| profile.name).collect();
        assert_eq!(names, ["unit", "checks"]);
    }

    /// Catches: tests that nextest's configuration selects, but that no command runs.
    #[test]
    fn every_profile_of_nextest_is_in_the_table() {
        for line in read(".config/nextest.toml").lines() {
            if let Some(name) = line.strip_prefix("[profile.").filter(|name| *name != "default]") {
                find(name.trim_end_matches(']')).unwrap();
            }
        }
    }

    #[test]
    fn every_profile_is_documented_and_every_long_one_runs_at_night() {
        let page = read("CONTRIBUTING.md");
        let workflow = read(".github/workflows/scheduled.yml");
        for Profile { name, kind, .. } in PROFILES {
            assert!(page.contains(&format!("`{name}`")), "CONTRIBUTING.md lacks {name}");
            assert_eq!(workflow.contains(&format!("- {name}\n")), *kind == Kind::Long, "{name}");
        }
    }
}
