//! Reads the files of `e2e/tests/`. They tell before any build which scenarios a run has, and so which tools it needs.

use std::fs;

use anyhow::Result;
use groupcache_tools::host;
use walkdir::WalkDir;

/// A file with scenarios.
#[derive(Clone, Debug)]
pub(crate) struct ScenarioFile {
    /// The module of the file, such as `alone::herd`.
    pub(crate) module: String,
    text: String,
}

impl ScenarioFile {
    /// Whether the full name of one of its tests contains the word.
    pub(crate) fn has_test_with(&self, word: &str) -> bool {
        let functions = self.text.split("#[test]").skip(1);
        let mut names = functions.filter_map(|rest| rest.trim_start().strip_prefix("fn ")?.split('(').next());
        names.any(|name| format!("{}::{name}", self.module).contains(word))
    }
}

/// The files of the tier `process` or `kubernetes` that have tests.
///
/// # Errors
/// When a file cannot be read.
pub(crate) fn read(tier: &str) -> Result<Vec<ScenarioFile>> {
    let folder = host::workspace().join("e2e/tests").join(tier);
    let mut files = Vec::new();
    for entry in WalkDir::new(&folder).sort_by_file_name() {
        let entry = entry?;
        if entry.path().extension().is_none_or(|extension| extension != "rs") {
            continue;
        }
        let text = fs::read_to_string(entry.path())?;
        if text.contains("#[test]") {
            let path = entry.path().strip_prefix(&folder)?.with_extension("");
            let names: Vec<_> = path.iter().map(|name| name.to_string_lossy()).collect();
            files.push(ScenarioFile { module: names.join("::"), text });
        }
    }
    Ok(files)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn all_files() -> Vec<ScenarioFile> {
        [read("process").unwrap(), read("kubernetes").unwrap()].concat()
    }

    /// The modules in the override of `.config/nextest.toml` that has this setting.
    fn modules_with(setting: &str) -> Vec<String> {
        let config = fs::read_to_string(host::workspace().join(".config/nextest.toml")).unwrap();
        let mut overrides = config.split("[[profile.scenarios.overrides]]").skip(1);
        let section = overrides.find(|section| section.contains(setting)).unwrap();
        let (_, rest) = section.split_once("(?x:").unwrap();
        let (list, _) = rest.split_once(')').unwrap();
        list.split('|').map(|module| module.trim().to_owned()).collect()
    }

    /// Whether the header names one of the guarantees in `docs/reliability.md`, such as P1.
    fn names_a_guarantee(file: &ScenarioFile) -> bool {
        let header = file.text.lines().take_while(|line| line.starts_with("//!"));
        let mut words = header.flat_map(|line| line.split(|c: char| !c.is_alphanumeric()));
        words.any(|word| word.strip_prefix('P').is_some_and(|number| number.parse::<u8>().is_ok()))
    }

    /// Catches: a rarely violated guarantee being dismissed as a flaky test.
    #[test]
    fn a_scenario_that_tests_a_guarantee_is_never_retried() {
        let retried = modules_with("retries =");
        let mut guarantees = all_files();
        guarantees.retain(names_a_guarantee);

        assert!(guarantees.iter().any(|file| file.module == "alone::herd"));
        for file in guarantees {
            assert!(!retried.contains(&file.module), "{} is retried", file.module);
        }
    }

    /// Catches: a wrong value that is read once, in a scenario whose header names no guarantee.
    #[test]
    fn a_scenario_that_reads_values_is_never_retried() {
        let retried = modules_with("retries =");
        for file in all_files().iter().filter(|file| retried.contains(&file.module)) {
            for reader in ["driver::", "checker::", "load::", "caller::", "/keys/", "node.get("] {
                assert!(!file.text.contains(reader), "{} has {reader}, but is retried", file.module);
            }
        }
    }

    #[test]
    fn every_module_in_the_configuration_of_nextest_exists() {
        let files = all_files();
        for module in [modules_with("retries ="), modules_with("threads-required =")].concat() {
            assert!(files.iter().any(|file| file.module == module), "there is no scenario {module}");
        }
    }

    #[test]
    fn a_word_matches_the_module_and_the_names_of_tests() {
        let text = "/// Why.\n#[test]\nfn one() {}\nfn two() {}\n".to_owned();
        let file = ScenarioFile { module: "alone::herd".to_owned(), text };

        assert!(file.has_test_with("herd::on"));
        assert!(!file.has_test_with("two"));
    }
}
