//! Runs a batch of tests from one test binary, captures their output in a file, and reports which failed.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use groupcache_local_kubernetes::tools::interrupt::Interrupt;

use crate::test::compiled::TestProgram;

/// The environment variable that names the directory for scenario logs.
const LOGS: &str = "GROUPCACHE_E2E_LOGS";
/// How often new output is copied to the terminal.
const COPY_INTERVAL: Duration = Duration::from_millis(200);

/// Tests of one binary that run together.
#[derive(Clone, Debug)]
pub(crate) struct Batch<'a> {
    /// The name of the output file.
    pub(crate) name: String,
    pub(crate) program: &'a TestProgram,
    /// The full names of the tests.
    pub(crate) tests: Vec<String>,
    /// Additional arguments for the test binary, such as the thread count.
    pub(crate) arguments: Vec<String>,
    pub(crate) variables: &'a [(String, OsString)],
}

impl Batch<'_> {
    /// The command that runs the tests.
    pub(crate) fn command(&self) -> Command {
        let mut command = self.program.command();
        command.arg("--exact").args(&self.tests).args(&self.arguments).envs(self.variables.iter().cloned());
        command
    }

    /// The path of the output file in this log directory.
    pub(crate) fn output(&self, logs: &Path) -> PathBuf {
        logs.join(format!("{}.txt", self.name))
    }

    /// Runs the tests, writing all output to this directory, and returns the names of those that failed. With `show`,
    /// the output is also copied to the terminal.
    ///
    /// # Errors
    /// When the test binary exits before all tests finish, or the user interrupts it.
    pub(crate) fn run(&self, logs: &Path, show: bool, interrupt: &Interrupt) -> Result<Vec<String>> {
        fs::create_dir_all(logs).with_context(|| format!("creating {}", logs.display()))?;
        let output = self.output(logs);
        let file = File::create(&output).with_context(|| format!("creating {}", output.display()))?;
        let mut command = self.command();
        command.env(LOGS, logs).stdout(file.try_clone()?).stderr(file);
        let shown = if show { Some(File::open(&output)?) } else { None };
        let result = copying(shown, || interrupt.run(&mut command));
        interrupt.check()?;
        let failed = if result.is_ok() { Vec::new() } else { failed_tests(&fs::read(&output)?) };
        if failed.is_empty() {
            result.with_context(|| format!("the test binary exited early: see {}", output.display()))?;
        }
        Ok(failed)
    }
}

/// Tails the file to the terminal while `work` runs. A pipe would stay open as long as any process leaked by a test.
fn copying<T>(file: Option<File>, work: impl FnOnce() -> T) -> T {
    let (running, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        if let Some(mut file) = file {
            scope.spawn(move || {
                loop {
                    let is_running = ended.recv_timeout(COPY_INTERVAL) == Err(RecvTimeoutError::Timeout);
                    // The terminal may be gone; the output is in the file.
                    io::copy(&mut file, &mut io::stdout()).ok();
                    if !is_running {
                        break;
                    }
                }
            });
        }
        let result = work();
        drop(running);
        result
    })
}

/// Parses the list of failures at the end of a test binary's output.
fn failed_tests(output: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(output);
    let Some((_, list)) = text.rsplit_once("\nfailures:\n") else { return Vec::new() };
    list.lines().map_while(|line| line.strip_prefix("    ")).map(str::to_owned).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use std::env;

    use super::*;
    use crate::test::compiled::tests::this_program;

    /// Makes the next test fail.
    pub(crate) const FAIL: &str = "GROUPCACHE_XTASK_FAIL";

    /// Fails or aborts when another test in this module requests it.
    #[test]
    fn a_test_that_fails_on_request() {
        match env::var(FAIL) {
            Ok(how) if how == "abort" => std::process::abort(),
            how => assert_eq!(how, Err(env::VarError::NotPresent)),
        }
    }

    #[test]
    fn another_test() {}

    fn run(variables: &[(String, OsString)]) -> Result<Vec<String>> {
        let program = this_program();
        let folder = tempfile::tempdir()?;
        let names = ["a_test_that_fails_on_request", "another_test"];
        let tests = names.map(|name| format!("{}::{name}", module_path!().split_once("::").unwrap().1));
        let name = "output".to_owned();
        let batch = Batch { name, program: &program, tests: tests.into(), arguments: Vec::new(), variables };
        batch.run(folder.path(), false, &Interrupt::default())
    }

    /// Catches: a change to the test harness's output format in a newer Rust.
    #[test]
    fn the_failed_tests_are_named() {
        let fail = |how: &str| [(FAIL.to_owned(), OsString::from(how))];

        assert!(run(&[]).unwrap().is_empty());
        assert_eq!(run(&fail("panic")).unwrap(), ["test::batch::tests::a_test_that_fails_on_request"]);
        let error = format!("{:#}", run(&fail("abort")).unwrap_err());
        assert!(error.contains("the test binary exited early: see "), "{error}");
    }
}
