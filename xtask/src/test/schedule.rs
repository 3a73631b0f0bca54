//! Decides when each tier runs.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use std::{panic, thread};

use anyhow::Result;
use groupcache_tools::host;

use crate::test::report::{Outcome, Row};
use crate::test::tier::Tier;
use crate::test::world::World;

/// Where a tier runs in CI. Tests in real time leave much of the CPU idle, but fail if they have to wait for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Before the others. These tiers use cargo's build lock, which the background holds for minutes.
    First,
    /// The tests in real time.
    Foreground,
    /// Builds, checks and tests in virtual time. They run beside the foreground, and get only idle CPU time.
    Background,
    /// After the others. Pods have their own cgroups, so the background would take half of their CPU time.
    Last,
}

fn stage(tier: Tier) -> Stage {
    match tier {
        Tier::Build | Tier::Unit | Tier::Docs => Stage::First,
        Tier::Services | Tier::Tooling | Tier::Process | Tier::Clients | Tier::Chart => Stage::Foreground,
        Tier::Simulation
        | Tier::Checks
        | Tier::Compatibility
        | Tier::Schedules
        | Tier::Transport
        | Tier::Instructions
        | Tier::Model => Stage::Background,
        Tier::Kubernetes | Tier::Package => Stage::Last,
    }
}

/// Runs tiers, and starts no further one after a failure, unless the user wants that.
pub(crate) struct Schedule {
    run_tier: fn(Tier, &mut World<'_>) -> Result<()>,
    keep_going: bool,
    has_failed: AtomicBool,
}

impl Schedule {
    pub(crate) fn new(run_tier: fn(Tier, &mut World<'_>) -> Result<()>, keep_going: bool) -> Self {
        Self { run_tier, keep_going, has_failed: AtomicBool::new(false) }
    }

    /// Runs one tier after the other.
    pub(crate) fn run_in_order(&self, tiers: &[Tier], world: &mut World<'_>) -> Vec<Row> {
        let mut rows = Vec::new();
        for &tier in tiers {
            rows.push(self.row(tier, || {
                world.interrupt.check()?;
                world.progress.step(&format!("tier {}", tier.name()), || (self.run_tier)(tier, world))
            }));
        }
        rows
    }

    /// Runs each tier in its [`Stage`].
    pub(crate) fn run_overlapped(&self, tiers: &[Tier], world: &mut World<'_>) -> Vec<Row> {
        let of = |wanted: Stage| -> Vec<Tier> {
            tiers.iter().copied().filter(|tier| stage(*tier) == wanted).collect()
        };
        let mut rows = self.run_in_order(&of(Stage::First), world);
        let progress = world.progress.in_background();
        let mut background_world = world.in_background(&progress);
        thread::scope(|scope| {
            let background = scope.spawn(|| {
                host::use_only_idle_cpu()?;
                anyhow::Ok(self.run_in_order(&of(Stage::Background), &mut background_world))
            });
            rows.extend(self.run_in_order(&of(Stage::Foreground), world));
            match background.join().unwrap_or_else(|payload| panic::resume_unwind(payload)) {
                Ok(finished) => rows.extend(finished),
                Err(error) => {
                    world.progress.say(&format!("no tier ran in the background: {error:#}"));
                    rows.extend(self.run_in_order(&of(Stage::Background), world));
                }
            }
        });
        rows.extend(self.run_in_order(&of(Stage::Last), world));
        rows
    }

    fn row(&self, tier: Tier, run: impl FnOnce() -> Result<()>) -> Row {
        let started = Instant::now();
        let outcome = if self.has_failed.load(Ordering::Relaxed) && !self.keep_going {
            Outcome::DidNotRun
        } else if let Err(error) = run() {
            self.has_failed.store(true, Ordering::Relaxed);
            Outcome::Failed(error)
        } else {
            Outcome::Passed
        };
        Row { tier, elapsed: started.elapsed(), outcome }
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    fn outcomes(keep_going: bool) -> [&'static str; 3] {
        let schedule = Schedule::new(|_, _| Ok(()), keep_going);
        [Ok(()), Err(anyhow!("red")), Ok(())].map(|result| schedule.row(Tier::Unit, || result).outcome.name())
    }

    #[test]
    fn after_a_failure_the_next_tiers_run_only_with_keep_going() {
        assert_eq!(outcomes(false), ["passed", "FAILED", "did not run"]);
        assert_eq!(outcomes(true), ["passed", "FAILED", "passed"]);
    }
}
