//! Decides when each profile runs.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use std::{panic, thread};

use anyhow::Result;
use groupcache_tools::host;

use crate::test::profile::{Kind, Profile, Stage};
use crate::test::report::{Outcome, Row};
use crate::test::world::World;

/// Runs profiles, and starts no further one after a failure, unless the user wants that.
pub(crate) struct Schedule {
    keep_going: bool,
    /// Whether every profile includes its long tests.
    adds_long_tests: bool,
    has_failed: AtomicBool,
}

impl Schedule {
    pub(crate) fn new(keep_going: bool, adds_long_tests: bool) -> Self {
        Self { keep_going, adds_long_tests, has_failed: AtomicBool::new(false) }
    }

    /// Runs one profile after the other.
    pub(crate) fn run_in_order(&self, profiles: &[&Profile], world: &mut World<'_>) -> Vec<Row> {
        let mut rows = Vec::new();
        for profile in profiles {
            rows.push(self.row(profile.name, || {
                world.interrupt.check()?;
                world.profile = profile.name;
                world.all = self.adds_long_tests || profile.kind == Kind::Long;
                world.progress.step(&format!("profile {}", profile.name), || (profile.run)(world))
            }));
        }
        rows
    }

    /// Runs each profile in its [`Stage`].
    pub(crate) fn run_overlapped(&self, profiles: &[&Profile], world: &mut World<'_>) -> Vec<Row> {
        let of = |wanted: Stage| -> Vec<&Profile> {
            profiles.iter().copied().filter(|profile| profile.stage == wanted).collect()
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
                    world.progress.say(&format!("no profile ran in the background: {error:#}"));
                    rows.extend(self.run_in_order(&of(Stage::Background), world));
                }
            }
        });
        rows.extend(self.run_in_order(&of(Stage::Last), world));
        rows
    }

    fn row(&self, profile: &'static str, run: impl FnOnce() -> Result<()>) -> Row {
        let started = Instant::now();
        let outcome = if self.has_failed.load(Ordering::Relaxed) && !self.keep_going {
            Outcome::DidNotRun
        } else if let Err(error) = run() {
            self.has_failed.store(true, Ordering::Relaxed);
            Outcome::Failed(error)
        } else {
            Outcome::Passed
        };
        Row { profile, elapsed: started.elapsed(), outcome }
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    fn outcomes(keep_going: bool) -> [&'static str; 3] {
        let schedule = Schedule::new(keep_going, false);
        [Ok(()), Err(anyhow!("red")), Ok(())].map(|result| schedule.row("unit", || result).outcome.name())
    }

    #[test]
    fn after_a_failure_the_next_profiles_run_only_with_keep_going() {
        assert_eq!(outcomes(false), ["passed", "FAILED", "did not run"]);
        assert_eq!(outcomes(true), ["passed", "FAILED", "passed"]);
    }
}
