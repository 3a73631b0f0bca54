//! The options that repeat tests to find flaky ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use clap::Args;

use crate::fuzz;

/// Busy threads per CPU. With two, a test gets about a third of the CPU time, as it would during a build.
const THREADS_PER_CPU: usize = 2;

/// How often to repeat the tests.
#[derive(Args, Clone, Debug)]
pub(crate) struct Repeat {
    /// Run the tests of a profile this many times, without retries, and stop at the first failure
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

    pub(crate) fn nextest_flags(&self) -> Vec<String> {
        let limit = match (self.rounds, self.minutes) {
            (Some(rounds), _) => format!("--stress-count={rounds}"),
            (None, Some(duration)) => format!("--stress-duration={}ms", duration.as_millis()),
            (None, None) => return Vec::new(),
        };
        // Otherwise the last round would decide the exit code, and overwrite the logs of a failure.
        vec![limit, "--retries=0".to_owned(), "--fail-fast".to_owned()]
    }

    /// Starts the load of `--busy`.
    pub(crate) fn start_load(&self) -> Option<Load> {
        self.busy.then(Load::start)
    }
}

/// Threads that keep the CPUs busy until this is dropped, or the process ends.
pub(crate) struct Load {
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
