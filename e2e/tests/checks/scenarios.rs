//! Compares the files of the scenarios with their lists in `.config/nextest.toml`.

use std::fs;

use groupcache_tools::host;
use walkdir::WalkDir;

/// A file with scenarios.
struct ScenarioFile {
    /// The module of the file, such as `alone::herd`.
    module: String,
    text: String,
}

fn all_files() -> Vec<ScenarioFile> {
    let mut files = Vec::new();
    for binary in ["process", "kubernetes"] {
        let folder = host::workspace().join("e2e/tests").join(binary);
        for entry in WalkDir::new(&folder).into_iter().flatten() {
            let text = fs::read_to_string(entry.path()).unwrap_or_default();
            if text.contains("#[test]")
                && let Ok(path) = entry.path().with_extension("").strip_prefix(&folder)
            {
                files.push(ScenarioFile { module: path.to_string_lossy().replace('/', "::"), text });
            }
        }
    }
    files
}

/// The modules in the lists of those tables of `.config/nextest.toml` that have this setting.
fn modules_with(setting: &str) -> Vec<String> {
    let config = include_str!("../../../.config/nextest.toml");
    let mut modules = Vec::new();
    for table in config.split("\n[").filter(|table| table.contains(setting)) {
        if let Some((list, _)) = table.split_once("(?x:").and_then(|(_, rest)| rest.split_once(')')) {
            modules.extend(list.split('|').map(|module| module.trim().to_owned()));
        }
    }
    assert!(!modules.is_empty(), "no list has {setting}");
    modules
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
    for module in modules_with("filter =") {
        assert!(files.iter().any(|file| file.module == module), "there is no scenario {module}");
    }
}
