//! The tiers of tests, and which of them each level of `cargo xtask test` runs.

use clap::ValueEnum;

/// How much a run covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level {
    /// Without a flag: the tests that need only Rust, make and a C compiler.
    Quick,
    /// `--system`: the rest of CI, which needs root and installs its tools.
    System,
    /// `--ci`: both, after one build for all of them.
    Ci,
    /// `--all`: both, and the long tests.
    All,
}

impl Level {
    fn includes(self, other: Self) -> bool {
        match self {
            Self::Quick | Self::System => other == self,
            Self::Ci => other != Self::All,
            // It runs other builds than CI.
            Self::All => other != Self::Ci,
        }
    }
}

/// Tests that need the same environment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Tier {
    /// No tests: compiles everything for CI, and meanwhile installs its tools (--ci)
    Build,
    /// Unit and integration tests, as in `cargo test`
    Unit,
    /// Doc tests
    Docs,
    /// Simulated clusters in virtual time, with fault injection
    Simulation,
    /// Format, lints, tidy, dependencies, generated files (--system)
    Checks,
    /// The Rust and Go APIs and the .proto files, compared with the previous release (--system)
    Compatibility,
    /// Tests with PostgreSQL (--system)
    Services,
    /// The tests of xtask, the examples, the benchmarks and the test tools (--system)
    Tooling,
    /// The cache under thousands of thread interleavings (--system)
    Schedules,
    /// The simulation over the node's real transport, and the simulation's own tests (--system)
    Transport,
    /// The instruction count of a cache hit (--system)
    Instructions,
    /// Scenarios with real processes on loopback (--system)
    Process,
    /// The examples in Go, Python, Node.js and Java, the OpenAPI description and the Compose file (--system)
    Clients,
    /// The Helm chart and the examples, validated by an old and a recent API server (--system)
    Chart,
    /// Scenarios on a real Kubernetes cluster (--system)
    Kubernetes,
    /// Model checking of invalidation and key-value writes (--all)
    Model,
    /// A release on amd64, arm64 and Kubernetes, installing from source, the crates, the minimum Rust version (--all)
    Package,
}

impl Tier {
    /// The named tiers, or those of the level if none is named, each once and in the order of [`Tier`].
    pub(crate) fn selected(named: &[Self], level: Level) -> Vec<Self> {
        let is_selected = |tier: &Self| match named {
            [] => level.includes(tier.level()),
            _ => named.contains(tier),
        };
        Self::value_variants().iter().copied().filter(is_selected).collect()
    }

    pub(crate) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// The lowest level that runs this tier.
    pub(crate) fn level(self) -> Level {
        match self {
            Self::Unit | Self::Docs | Self::Simulation => Level::Quick,
            Self::Build => Level::Ci,
            Self::Model | Self::Package => Level::All,
            _ => Level::System,
        }
    }

    /// Whether the tier consists of named tests, which can be selected and repeated.
    pub(crate) fn has_named_tests(self) -> bool {
        use Tier::{Kubernetes, Model, Process, Schedules, Services, Tooling, Unit};
        matches!(self, Unit | Services | Tooling | Schedules | Model | Process | Kubernetes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_tiers_run_once_and_in_order_at_any_level() {
        let named = [Tier::Checks, Tier::Unit, Tier::Checks];
        assert_eq!(Tier::selected(&named, Level::Quick), [Tier::Unit, Tier::Checks]);
    }

    /// Catches: a tier that drops out of CI.
    #[test]
    fn ci_runs_every_tier_except_the_long_ones() {
        let [quick, system, ci, all] =
            [Level::Quick, Level::System, Level::Ci, Level::All].map(|level| Tier::selected(&[], level));

        assert_eq!(quick, [Tier::Unit, Tier::Docs, Tier::Simulation]);
        assert_eq!([vec![Tier::Build], quick, system].concat(), ci);
        assert_eq!([&ci[1..], &[Tier::Model, Tier::Package]].concat(), all);
        assert_eq!(all, Tier::value_variants()[1..]);
    }
}
