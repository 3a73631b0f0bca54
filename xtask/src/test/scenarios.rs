//! Selects the scenarios of a tier, and runs them with their environment.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use groupcache_tools::cargo;

use crate::test::compiled::Build;
use crate::test::nextest;
use crate::test::part::{self, Part};
use crate::test::scenario_files::{self, ScenarioFile};
use crate::test::world::World;

/// The prefix of the environment variables that scenarios read.
const VARIABLE_PREFIX: &str = "GROUPCACHE_E2E_";

/// The scenarios of one tier that are to run, and their environment.
#[derive(Debug)]
pub(crate) struct Scenarios {
    tier: &'static str,
    modules: Vec<String>,
    logs: PathBuf,
    variables: Vec<(String, OsString)>,
}

impl Scenarios {
    /// Selects the scenarios to run, and creates an empty directory for their logs. This needs no build, so that a
    /// misspelled name is reported early.
    ///
    /// # Errors
    /// When no scenario matches: a misspelled name must not look like success.
    pub(crate) fn find(tier: &'static str, world: &World<'_>) -> Result<Self> {
        let mut modules = Vec::new();
        for file in scenario_files::read(tier)? {
            if is_selected(&file, world.only.as_deref(), world.part, world.all) {
                modules.push(file.module);
            }
        }
        if modules.is_empty() {
            let word = world.only.as_deref().unwrap_or_default();
            bail!(
                "no scenario of tier {tier} has {word:?} in its name; the scenarios are the files of e2e/tests/{tier}"
            );
        }
        Ok(Self { tier, modules, logs: fresh_logs(tier)?, variables: Vec::new() })
    }

    /// The directory of the scenarios' logs.
    pub(crate) fn logs(&self) -> &Path {
        &self.logs
    }

    /// Whether a scenario of this module, or of one below it, is to run.
    pub(crate) fn has(&self, module: &str) -> bool {
        self.modules.iter().any(|selected| selected.starts_with(module))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.modules.is_empty()
    }

    /// Takes out the scenarios of this module, for a run of their own. `None` if none is selected.
    ///
    /// # Errors
    /// When the directory for their logs cannot be created.
    pub(crate) fn split_off(&mut self, module: &str) -> Result<Option<Self>> {
        if !self.has(module) {
            return Ok(None);
        }
        let modules = self.modules.extract_if(.., |selected| selected.starts_with(module)).collect();
        let logs = fresh_logs(&format!("{}-{}", self.tier, module.replace("::", "-")))?;
        Ok(Some(Self { tier: self.tier, modules, logs, variables: Vec::new() }))
    }

    /// Sets an environment variable for the scenarios. The name gets the prefix `GROUPCACHE_E2E_`.
    pub(crate) fn set(&mut self, name: &str, value: impl Into<OsString>) {
        self.variables.push((format!("{VARIABLE_PREFIX}{name}"), value.into()));
    }

    /// Runs the scenarios.
    ///
    /// # Errors
    /// When a scenario fails.
    pub(crate) fn run(&self, world: &mut World<'_>) -> Result<()> {
        let mut command = nextest::command(Build::Main, &self.filterset()?, world)?;
        command.arg("--profile=scenarios");
        command.env(format!("{VARIABLE_PREFIX}LOGS"), &self.logs).envs(self.variables.iter().cloned());
        nextest::run(&mut command, world)
    }

    /// Excludes the other files, so that a test which is in no known module runs instead of being forgotten.
    fn filterset(&self) -> Result<String> {
        let mut filterset = format!("binary_id(=groupcache-e2e::{})", self.tier);
        let mut others: Vec<String> =
            scenario_files::read(self.tier)?.into_iter().map(|file| file.module).collect();
        others.retain(|module| !self.modules.contains(module));
        if !others.is_empty() {
            filterset.push_str(&format!(" - test(/^({})::[^:]+$/)", others.join("|")));
        }
        Ok(filterset)
    }
}

fn is_selected(file: &ScenarioFile, only: Option<&str>, part: Option<Part>, all: bool) -> bool {
    if only.is_some_and(|word| !file.has_test_with(word)) {
        return false;
    }
    match part {
        Some(part) => part.has(&file.module),
        None => all || only.is_some() || part::runs_in_ci(&file.module),
    }
}

/// An empty directory for the logs of a run.
fn fresh_logs(name: &str) -> Result<PathBuf> {
    let folder = cargo::target_folder()?.join("test-logs").join(name);
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    fs::create_dir_all(&folder).with_context(|| format!("creating {}", folder.display()))?;
    Ok(folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn handoffs(only: Option<&str>, part: Option<Part>, all: bool) -> Vec<String> {
        let mut files = scenario_files::read("process").unwrap();
        files.retain(|file| file.module.starts_with("handoff") && is_selected(file, only, part, all));
        let mut modules: Vec<String> = files.into_iter().map(|file| file.module).collect();
        modules.sort();
        modules
    }

    #[test]
    fn a_long_scenario_runs_with_all_in_its_part_and_by_name() {
        assert_eq!(handoffs(None, None, false), ["handoff"]);
        assert_eq!(handoffs(None, None, true), ["handoff", "handoff::large"]);
        assert_eq!(handoffs(None, Some(Part::ProcessLoad), true), ["handoff::large"]);
        assert_eq!(handoffs(Some("handoff::large::five_"), None, false), ["handoff::large"]);
        assert!(handoffs(Some("misspelled"), None, true).is_empty());
    }
}
