//! Repeats tests to find flaky ones.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::Args;
use groupcache_local_kubernetes::tools::interrupt::Interrupt;

use crate::fuzz;
use crate::test::batch::Batch;

/// Busy threads per CPU. With two, a test gets about a third of the CPU time, as it would during a build.
const THREADS_PER_CPU: usize = 2;

/// How often to repeat the tests.
#[derive(Args, Clone, Debug)]
pub(crate) struct Repeat {
    /// Run the unit, process or kubernetes tier this many times, and list the tests that failed
    #[arg(long = "repeat", value_name = "ROUNDS", group = "rounds or minutes", value_parser = clap::value_parser!(u32).range(1..))]
    rounds: Option<u32>,
    /// Like --repeat, but for this many minutes, for example 30 or 0.5; the last round runs to completion
    #[arg(long, value_name = "N", group = "rounds or minutes", value_parser = fuzz::minutes)]
    minutes: Option<Duration>,
    /// Keep all CPUs busy while repeating the tests
    #[arg(long, requires = "rounds or minutes")]
    busy: bool,
}

impl Repeat {
    /// Whether repetition was requested.
    pub(crate) fn is_wanted(&self) -> bool {
        self.rounds.is_some() || self.minutes.is_some()
    }

    /// Runs the tests repeatedly and prints a table of failures, even after an interrupt. Each round's output goes to
    /// its own directory below `logs`.
    ///
    /// # Errors
    /// When a test failed, or the user interrupted the tests.
    pub(crate) fn run(&self, batches: &[Batch<'_>], logs: &Path, interrupt: &Interrupt) -> Result<()> {
        let _load = self.busy.then(Load::start);
        let started = Instant::now();
        let mut tally = Tally::default();
        for round in 1.. {
            let logs = logs.join(format!("round-{round}"));
            let before = tally.failures.len();
            for batch in batches {
                let failed = batch.run(&logs, false, interrupt);
                if interrupt.check().is_ok() {
                    tally.add(batch, failed, &logs);
                }
            }
            if tally.failures.len() == before {
                // The disk would fill with the logs of passed tests.
                fs::remove_dir_all(&logs)?;
            }
            println!("round {round}: {} tests have failed so far", tally.failures.len());
            let is_late = self.minutes.is_some_and(|minutes| started.elapsed() >= minutes);
            if self.rounds == Some(round) || is_late || interrupt.check().is_err() {
                break;
            }
        }
        print!("{}", tally.table());
        interrupt.check()?;
        match tally.failures.len() {
            0 => Ok(()),
            failed => bail!("{failed} tests failed at least once; the table above names them"),
        }
    }
}

/// The results of all rounds so far.
#[derive(Default)]
struct Tally {
    /// How often each test ran.
    runs: BTreeMap<String, u32>,
    failures: BTreeMap<String, Failures>,
}

/// The failures of one test.
struct Failures {
    count: u32,
    /// The file with the output of the first one.
    first: PathBuf,
}

impl Tally {
    /// Records one run of a batch. If the test binary exited early, that counts as a failure of the binary.
    fn add(&mut self, batch: &Batch<'_>, failed: Result<Vec<String>>, logs: &Path) {
        let full_name = |test: &str| format!("{}::{test}", batch.program.name);
        let failed = match failed {
            Ok(failed) => {
                for test in &batch.tests {
                    *self.runs.entry(full_name(test)).or_default() += 1;
                }
                failed.iter().map(|test| full_name(test)).collect()
            }
            Err(_) => {
                let program = format!("{} ended early", batch.name);
                *self.runs.entry(program.clone()).or_default() += 1;
                vec![program]
            }
        };
        for test in failed {
            let first = || Failures { count: 0, first: batch.output(logs) };
            self.failures.entry(test).or_insert_with(first).count += 1;
        }
    }

    /// A line for each test that failed, and one for all others.
    fn table(&self) -> String {
        let stable: Vec<u32> = self
            .runs
            .iter()
            .filter(|(test, _)| !self.failures.contains_key(*test))
            .map(|(_, runs)| *runs)
            .collect();
        let others = format!("tests that never failed: {}", stable.len());
        let width = self.failures.keys().chain([&others]).map(String::len).max().unwrap_or_default();
        let mut text = format!("\n{:<width$}  runs  failures  output of the first failure\n", "test");
        let mut line = |test: &str, runs: u32, failures: u32, file: &Path| {
            // Writing to a string cannot fail.
            writeln!(text, "{test:<width$} {runs:>5} {failures:>9}  {}", file.display()).ok();
        };
        for (test, failures) in &self.failures {
            line(test, self.runs.get(test).copied().unwrap_or_default(), failures.count, &failures.first);
        }
        line(&others, stable.into_iter().min().unwrap_or_default(), 0, Path::new("-"));
        text
    }
}

/// Threads that keep the CPUs busy until this is dropped, or the process ends.
struct Load {
    is_over: Arc<AtomicBool>,
}

impl Load {
    fn start() -> Self {
        let is_over = Arc::new(AtomicBool::new(false));
        let processors = thread::available_parallelism().map_or(1, usize::from);
        for _ in 0..processors * THREADS_PER_CPU {
            let is_over = Arc::clone(&is_over);
            thread::spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        Self { is_over }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;
    use crate::test::compiled::tests::this_program;

    #[test]
    fn the_table_names_the_tests_that_failed_and_the_first_output() {
        let program = this_program();
        let tests = ["one", "two", "three"].map(str::to_owned).into();
        let batch =
            Batch { name: "xtask".into(), program: &program, tests, arguments: Vec::new(), variables: &[] };
        let mut tally = Tally::default();
        for (round, failed) in [vec![], vec!["two"], vec!["two"]].into_iter().enumerate() {
            let failed = failed.into_iter().map(str::to_owned).collect();
            tally.add(&batch, Ok(failed), Path::new(&format!("round-{round}")));
        }
        tally.add(&batch, Err(anyhow!("signal: 6")), Path::new("round-3"));

        let lines = [
            "",
            "test                        runs  failures  output of the first failure",
            "groupcache-xtask::two          3         2  round-1/xtask.txt",
            "xtask ended early              1         1  round-3/xtask.txt",
            "tests that never failed: 2     3         0  -",
        ];
        assert_eq!(tally.table(), lines.map(|line| format!("{line}\n")).concat());
    }
}
