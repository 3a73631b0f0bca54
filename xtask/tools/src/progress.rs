//! Prints the steps of a command, with a heartbeat line during long steps.

use std::path::Path;
use std::process::ExitCode;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// A running step prints a heartbeat after this long without output, because CI kills commands that print nothing.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);

/// Columns by which the lines of a step are indented.
const INDENT: usize = 4;

/// Prints the steps of one command to standard error. Standard output is for the result of the command.
pub struct Progress {
    started: Instant,
    /// Marks the lines of steps that run beside the others.
    prefix: &'static str,
    state: Mutex<ProgressState>,
    steps: Arc<Mutex<Vec<StepTime>>>,
}

/// A step that has ended.
#[derive(Clone, Debug)]
pub struct StepTime {
    /// The title, indented as it was printed.
    pub title: String,
    /// The time from the start of the command to that of the step.
    pub start: Duration,
    /// How long the step took.
    pub duration: Duration,
}

struct ProgressState {
    /// When the last line was printed. Nested steps share it, so that only one of them prints a heartbeat.
    last_line: Instant,
    /// The number of running steps, for the indentation.
    depth: usize,
    /// The log directory of the started processes, printed after a failure.
    logs: Option<String>,
}

impl Default for Progress {
    fn default() -> Self {
        let started = Instant::now();
        let state = Mutex::new(ProgressState { last_line: started, depth: 0, logs: None });
        Self { started, prefix: "", state, steps: Arc::default() }
    }
}

impl Progress {
    /// For the steps of another thread, which have their own nesting.
    #[must_use]
    pub fn in_background(&self) -> Self {
        Self {
            started: self.started,
            prefix: "(background) ",
            steps: Arc::clone(&self.steps),
            ..Self::default()
        }
    }

    /// The steps that have ended, also in the background, in the order of their start.
    pub fn step_times(&self) -> Vec<StepTime> {
        let mut steps = self.steps().clone();
        steps.sort_by_key(|step| step.start);
        steps
    }

    /// Runs one step. Prints its title, a line at least every ten seconds, and the duration.
    ///
    /// # Errors
    /// The error of `work`, with the title of the step as context.
    pub fn step<T>(&self, title: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.line(&format!("==> {title}"));
        self.state().depth += 1;
        let started = Instant::now();
        let result = self.with_heartbeat(title, started, work);
        let duration = started.elapsed();
        let seconds = duration.as_secs_f64();
        match &result {
            Ok(_) => self.say(&format!("done in {seconds:.1} s")),
            Err(_) => self.say(&format!("FAILED after {seconds:.1} s")),
        }
        self.state().depth -= 1;
        let indented = self.indented(self.state().depth, title);
        self.steps().push(StepTime { title: indented, start: started - self.started, duration });
        result.with_context(|| title.to_owned())
    }

    /// Prints one line below the current step.
    pub fn say(&self, text: &str) {
        self.line(text);
    }

    /// Sets the directory of logs that [`finish`](Self::finish) prints after a failure.
    pub fn set_logs(&self, folder: &Path) {
        self.state().logs = Some(folder.display().to_string());
    }

    /// Ends the command. After a failure, prints the failed step, the causes and the directory of the logs.
    pub fn finish(&self, result: Result<()>) -> ExitCode {
        let Err(error) = result else { return ExitCode::SUCCESS };
        eprintln!("\nerror: {error}");
        for cause in error.chain().skip(1) {
            eprintln!("  because: {}", cause.to_string().replace('\n', "\n           "));
        }
        if let Some(folder) = &self.state().logs {
            eprintln!("  logs: {folder}");
        }
        ExitCode::FAILURE
    }

    fn with_heartbeat<T>(&self, title: &str, started: Instant, work: impl FnOnce() -> T) -> T {
        thread::scope(|scope| {
            // Dropping `done` ends the thread, even if `work` panics.
            let (done, done_rx) = mpsc::channel::<()>();
            scope.spawn(move || {
                while done_rx.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout) {
                    if self.state().last_line.elapsed() >= HEARTBEAT_INTERVAL {
                        self.say(&format!(
                            "still running: {title}, {} s so far",
                            started.elapsed().as_secs()
                        ));
                    }
                }
            });
            let result = work();
            drop(done);
            result
        })
    }

    fn line(&self, text: &str) {
        let mut state = self.state();
        let elapsed = self.started.elapsed().as_secs();
        eprintln!("[{:>3}:{:02}] {}", elapsed / 60, elapsed % 60, self.indented(state.depth, text));
        state.last_line = Instant::now();
    }

    fn indented(&self, depth: usize, text: &str) -> String {
        format!("{}{}{text}", self.prefix, " ".repeat(depth * INDENT))
    }

    fn steps(&self) -> MutexGuard<'_, Vec<StepTime>> {
        self.steps.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn state(&self) -> MutexGuard<'_, ProgressState> {
        // A panic while the lock was held can only have left an old time behind, which does no harm.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn the_error_of_a_step_has_its_title_and_its_cause() {
        let progress = Progress::default();

        let result = progress.step("outer", || progress.step("inner", || Err::<(), _>(anyhow!("no disk"))));

        let chain: Vec<String> = result.unwrap_err().chain().map(ToString::to_string).collect();
        assert_eq!(chain, ["outer", "inner", "no disk"]);
    }

    #[test]
    fn step_times_include_nested_steps_and_those_in_the_background() {
        let progress = Progress::default();
        let background = progress.in_background();

        progress.step("outer", || progress.step("inner", || background.step("other", || Ok(())))).unwrap();

        let mut titles: Vec<String> = progress.step_times().into_iter().map(|step| step.title).collect();
        titles.sort();
        assert_eq!(titles, ["    inner", "(background) other", "outer"]);
    }

    #[test]
    fn a_step_returns_the_result_of_its_work() {
        assert_eq!(Progress::default().step("count", || Ok(7)).unwrap(), 7);
    }
}
