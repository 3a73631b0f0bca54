//! The parts of `cargo xtask test --all`. Together they have every test that CI leaves out, and each runs by itself.

use clap::ValueEnum;

use crate::test::tier::Tier;

/// Long tests that run together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Part {
    /// Long Rust tests, the API documentation, and the instructions of an optimized hit
    Workspace,
    /// Long tests with PostgreSQL, also with a recent release
    Services,
    /// The client libraries, the examples and the chart, with release binaries
    Clients,
    /// Model checking
    Model,
    /// 200 seeds of each simulation of read-through groups, and a run with each rule disabled
    Simulation,
    /// The same for key-value groups
    SimulationKeyValue,
    /// The same over the node's real transport, with 1,000 seeds for near caches and for late writes
    Transport,
    /// 1,000 seeds over the real transport, for near caches with direct writes
    TransportDirect,
    /// The process scenarios of CI, with release binaries and all client libraries
    Process,
    /// Process scenarios: the client libraries under faults
    ProcessClients,
    /// Process scenarios: key-value groups
    ProcessKeyValue,
    /// Process scenarios: linearizability, for ten minutes each
    ProcessLinearizable,
    /// Process scenarios: memory limits, overload, many entries and many clients
    ProcessLoad,
    /// Process scenarios: pauses, partitions, restarts and upgrades
    ProcessFaults,
    /// Process scenarios: PostgreSQL, proxies, frameworks, other clients and a browser
    ProcessIntegrations,
    /// Kubernetes: the scenarios of CI and of the operator's objects, its upgrades, a registry, and unused permissions
    Kubernetes,
    /// Kubernetes scenarios: crashes, pauses and lost hosts
    KubernetesFaults,
    /// Kubernetes scenarios: entries that survive restarts and scaling
    KubernetesHandoff,
    /// Kubernetes scenarios: calls during rollouts and upgrades, and zones
    KubernetesRollouts,
    /// Kubernetes scenarios: enforced NetworkPolicies, and pods that the network admits late
    KubernetesNetwork,
    /// The crates, the minimum Rust version and the packages of the clients
    PackageLibraries,
    /// The binaries and images of a release, and their installation
    PackageImages,
    /// Installing from the source with one command, and with Docker
    PackageSource,
}

impl Part {
    pub(crate) fn tiers(self) -> &'static [Tier] {
        match self {
            Self::Workspace => &[Tier::Unit, Tier::Docs, Tier::Instructions],
            Self::Services => &[Tier::Services],
            Self::Clients => &[Tier::Clients, Tier::Chart],
            Self::Model => &[Tier::Model],
            Self::Simulation | Self::SimulationKeyValue => &[Tier::Simulation],
            Self::Transport | Self::TransportDirect => &[Tier::Transport],
            Self::Process
            | Self::ProcessClients
            | Self::ProcessKeyValue
            | Self::ProcessLinearizable
            | Self::ProcessLoad
            | Self::ProcessFaults
            | Self::ProcessIntegrations => &[Tier::Process],
            Self::Kubernetes
            | Self::KubernetesFaults
            | Self::KubernetesHandoff
            | Self::KubernetesRollouts
            | Self::KubernetesNetwork => &[Tier::Kubernetes],
            Self::PackageLibraries | Self::PackageImages | Self::PackageSource => &[Tier::Package],
        }
    }

    /// Whether the part has this module of scenarios, or this check of the tier `package`.
    pub(crate) fn has(self, name: &str) -> bool {
        let repeats_ci = matches!(self, Self::Process | Self::Kubernetes);
        self.long_tests().contains(&name) || (repeats_ci && runs_in_ci(name))
    }

    /// The modules of scenarios and the checks of the tier `package` that run only in this part.
    fn long_tests(self) -> &'static [&'static str] {
        match self {
            Self::Workspace
            | Self::Services
            | Self::Clients
            | Self::Model
            | Self::Simulation
            | Self::SimulationKeyValue
            | Self::Transport
            | Self::TransportDirect
            | Self::Process => &[],
            Self::ProcessClients => CLIENTS,
            Self::ProcessKeyValue => KEY_VALUE,
            Self::ProcessLinearizable => &["linearizable::full", "linearizable::long"],
            Self::ProcessLoad => LOAD,
            Self::ProcessFaults => FAULTS,
            Self::ProcessIntegrations => INTEGRATIONS,
            Self::Kubernetes => OPERATOR,
            Self::KubernetesFaults => KUBERNETES_FAULTS,
            Self::KubernetesHandoff => &["alone::full_cache", "alone::rolling_restart", "alone::scale"],
            Self::KubernetesRollouts => ROLLOUTS,
            Self::KubernetesNetwork => &["alone::late_admission", "alone::network_policies"],
            Self::PackageLibraries => &["crates", "minimum_rust", "npm", "python"],
            Self::PackageImages => &["binaries", "install"],
            Self::PackageSource => &["from_source", "dockerfile"],
        }
    }
}

/// CI has every module of scenarios that no part lists, so a new one cannot be forgotten.
pub(crate) fn runs_in_ci(module: &str) -> bool {
    Part::value_variants().iter().all(|part| !part.long_tests().contains(&module))
}

const CLIENTS: &[&str] = &[
    "clients::direct_writes",
    "clients::failed_removals::long",
    "clients::late_writes::long",
    "clients::missed_removes",
    "clients::rolling_restart",
    "clients::stale_reads::long",
];

const KEY_VALUE: &[&str] = &[
    "key_value::availability",
    "key_value::capacity",
    "key_value::entries",
    "key_value::eviction",
    "key_value::fewer_copies",
];

const LOAD: &[&str] = &[
    "clients::cpu_quota",
    "clients::fleet::hundred",
    "clients::getters::large",
    "compression::long",
    "handoff::large",
    "herd",
    "many_near_caches",
    "memory::calls",
    "memory::mixed",
    "memory_limit::large_pages",
    "memory_limit::long",
    "memory_limit::mix::long",
    "ordinary_work::long",
    "overload::latency",
];

const FAULTS: &[&str] = &[
    "joined_restarts::five",
    "pauses::gossip",
    "pauses::partitions",
    "pauses::removes",
    "pauses::zones",
    "removes_hold::five",
    "removes_hold::tags",
    "rolling_writes",
    "upgrade::gossip",
];

const INTEGRATIONS: &[&str] = &[
    "browser",
    "clients::proxies::traefik",
    "connections",
    "frameworks::large",
    "go_fleet::many",
    "missed_removes::postgres",
    "postgres::feed",
    "postgres::feed::failed_node",
    "postgres::feed::failover",
    "postgres::feed::many",
    "postgres::feed::outage",
    "rails_and_laravel",
    "redis_clients",
    "redis_clients::direct_writes",
    "redis_clients::failover",
    "site",
    "traces::from_go",
];

/// With those of CI, these must use every permission of the operator.
const OPERATOR: &[&str] = &[
    "alone::ledger_lost",
    "alone::two_leaders",
    "together::broken_spec",
    "together::certificates",
    "together::data_port",
    "together::mass_not_ready",
    "together::own_loader",
    "together::plugin",
    "together::reverted",
    "together::secrets",
    "together::stuck_surge",
    "together::upkeep",
];

const KUBERNETES_FAULTS: &[&str] = &[
    "alone::api_server_down",
    "alone::heals",
    "alone::kubelet_killed",
    "alone::linearizable",
    "alone::long_pauses",
    "alone::machine_lost",
    "alone::node_killed",
    "alone::operator_down",
];

const ROLLOUTS: &[&str] = &[
    "alone::direct_writes",
    "alone::go_application",
    "alone::resized",
    "alone::rolling_writes",
    "alone::upgraded",
    "alone::wrong_image",
    "alone::zones",
];

#[cfg(test)]
mod tests {
    use std::fs;

    use groupcache_tools::host;

    use super::*;
    use crate::test::{packaged, scenario_files};

    /// The names that a tier can run.
    fn names(tier: Tier) -> Vec<String> {
        if tier == Tier::Package {
            return packaged::CHECKS.map(str::to_owned).into();
        }
        scenario_files::read(&tier.name()).unwrap().into_iter().map(|file| file.module).collect()
    }

    /// Catches: a test that runs nowhere.
    #[test]
    fn every_scenario_and_every_check_of_a_package_is_in_exactly_one_part() {
        for tier in [Tier::Process, Tier::Kubernetes, Tier::Package] {
            for name in names(tier) {
                let mut parts = Part::value_variants().to_vec();
                parts.retain(|part| part.tiers().contains(&tier) && part.has(&name));
                assert_eq!(parts.len(), 1, "{name} is in {parts:?}");
            }
        }
    }

    #[test]
    fn every_listed_test_exists_in_the_tier_of_its_part() {
        for part in Part::value_variants() {
            for name in part.long_tests() {
                assert!(names(part.tiers()[0]).contains(&(*name).to_owned()), "{part:?} lists {name}");
            }
        }
    }

    #[test]
    fn every_tier_that_is_longer_with_all_is_in_a_part() {
        let same_as_in_ci = [Tier::Build, Tier::Checks, Tier::Compatibility, Tier::Tooling, Tier::Schedules];
        for tier in Tier::value_variants() {
            let has_part = Part::value_variants().iter().any(|part| part.tiers().contains(tier));
            assert_eq!(has_part, !same_as_in_ci.contains(tier), "{tier:?}");
        }
    }

    #[test]
    fn the_nightly_workflow_runs_every_part() {
        let workflow = fs::read_to_string(host::workspace().join(".github/workflows/scheduled.yml")).unwrap();
        for part in Part::value_variants() {
            let line = format!("- {}", part.to_possible_value().unwrap().get_name());
            assert!(workflow.lines().any(|found| found.trim() == line), "{part:?}");
        }
    }
}
