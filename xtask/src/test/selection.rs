//! The tests that cargo-nextest selects for a profile, and the environment in which it runs them.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, anyhow, ensure};
use groupcache_tools::builds::Build;
use groupcache_tools::{cargo, nextest, run};

use crate::test::failures::Failures;
use crate::test::world::World;

/// The filterset of a profile to which `--all` and `--only` add no tests.
pub(crate) const NO_LONG_TESTS: &str = "default()";

/// Tests that are to run, and their environment.
#[derive(Clone)]
pub(crate) struct Selection {
    build: Build,
    filterset: String,
    only: Option<String>,
    names: Vec<String>,
    variables: Vec<(String, OsString)>,
}

impl Selection {
    /// Compiles the build, and lists the tests of the running profile. `--all` and `--only` instead select from the
    /// filterset `with_long_tests`.
    ///
    /// # Errors
    /// When something does not compile, or no test matches: a misspelled name must not look like success.
    pub(crate) fn new(build: Build, with_long_tests: &str, world: &mut World<'_>) -> Result<Self> {
        let is_widened = !world.profile.starts_with("long-") && (world.all || world.options.only.is_some());
        let filterset = if is_widened { with_long_tests } else { NO_LONG_TESTS }.to_owned();
        let only = world.options.only.clone();
        let mut selection = Self { build, filterset, only, names: Vec::new(), variables: Vec::new() };
        let list = run::output(selection.command("list", world)?.arg("--message-format=json"))?;
        selection.names = nextest::matching_tests(&list)?.into_iter().map(|test| test.name).collect();
        let word = world.options.only.as_deref().unwrap_or_default();
        ensure!(!selection.names.is_empty(), "no test of this profile has {word:?} in its name");
        selection.set_programs(&world.compiled(build)?.programs);
        if world.all {
            selection.set("LONG", "1");
        }
        Ok(selection)
    }

    /// Whether a test of this module, or of one below it, is to run.
    pub(crate) fn has(&self, module: &str) -> bool {
        self.names.iter().any(|name| name.starts_with(module))
    }

    /// Only the tests of these modules.
    pub(crate) fn with_only(&self, modules: &[&str]) -> Self {
        self.narrowed("&", modules, true)
    }

    /// All tests except those of these modules.
    pub(crate) fn without(&self, modules: &[&str]) -> Self {
        self.narrowed("-", modules, false)
    }

    /// Other tests with the same environment, whatever `--only` says.
    pub(crate) fn instead(&self, filterset: &str) -> Self {
        Self { filterset: filterset.to_owned(), only: None, names: Vec::new(), ..self.clone() }
    }

    fn narrowed(&self, operator: &str, modules: &[&str], keeps_them: bool) -> Self {
        let mut narrowed = self.clone();
        narrowed.filterset = format!("({}) {operator} test(/^({})/)", self.filterset, modules.join("|"));
        narrowed.names.retain(|name| modules.iter().any(|module| name.starts_with(module)) == keeps_them);
        narrowed
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Sets an environment variable for the tests. The name gets the prefix `GROUPCACHE_E2E_`.
    pub(crate) fn set(&mut self, name: &str, value: impl Into<OsString>) {
        self.variables.push((format!("GROUPCACHE_E2E_{name}"), value.into()));
    }

    /// Tells the tests where these binaries are. The default is those of their own build.
    pub(crate) fn set_programs(&mut self, programs: &BTreeMap<impl AsRef<str>, PathBuf>) {
        for (name, path) in programs {
            self.set(&name.as_ref().to_uppercase().replace('-', "_"), path);
        }
    }

    /// Creates an empty directory for the logs of the tests, and returns it.
    pub(crate) fn set_logs(&mut self, name: &str) -> Result<PathBuf> {
        let folder = cargo::target_folder()?.join("test-logs").join(name);
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        fs::create_dir_all(&folder).with_context(|| format!("creating {}", folder.display()))?;
        self.set("LOGS", &folder);
        Ok(folder)
    }

    /// # Errors
    /// When a test fails.
    pub(crate) fn run(&self, world: &mut World<'_>) -> Result<()> {
        self.run_with(&[], world)
    }

    /// The same with further environment variables, whose names get no prefix.
    pub(crate) fn run_with(&self, variables: &[(&str, PathBuf)], world: &mut World<'_>) -> Result<()> {
        let mut nextest = self.command("run", world)?;
        nextest.args(world.options.repeat.nextest_flags());
        nextest.envs(self.variables.iter().cloned()).envs(variables.iter().cloned());
        let _load = world.options.repeat.start_load();
        let failures = Failures::watch(world.profile);
        world.run(&mut nextest).map_err(|error| match failures.describe() {
            Ok(text) if !text.is_empty() => anyhow!("{error:#}\n{text}"),
            _ => error,
        })
    }

    fn command(&self, verb: &str, world: &mut World<'_>) -> Result<Command> {
        let mut nextest = cargo::in_workspace(nextest::install(world.progress)?);
        nextest.args(["nextest", verb, "--profile", world.profile]);
        nextest.args(["--ignore-default-filter", "--filterset", &self.filterset]);
        nextest.arg("--binaries-metadata").arg(world.list_binaries(self.build)?).args(&self.only);
        Ok(nextest)
    }
}
