//! Asks cargo-nextest for the tests of each profile.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use cargo_metadata::MetadataCommand;
use groupcache_e2e::settings;
use groupcache_tools::nextest::{self, Test};
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, host, run};
use tempfile::NamedTempFile;

/// The profiles that select from other builds, or that only combine other profiles.
const IGNORED: [&str; 4] = ["default", "unit", "schedules", "package"];

/// Catches: a test that runs nowhere, a scenario that never meets release binaries, and one that runs twice a night.
#[test]
fn every_test_is_in_a_profile_and_every_scenario_in_exactly_one_long_one() -> Result<()> {
    let config = fs::read_to_string(host::workspace().join(".config/nextest.toml"))?;
    let metadata = NamedTempFile::new()?;
    fs::write(
        &metadata,
        run::output(cargo::command().args(["metadata", "--format-version=1", "--locked"]))?,
    )?;
    let mut profiles_of: BTreeMap<Test, Vec<&str>> = BTreeMap::new();
    for profile in config.lines().filter_map(|line| line.strip_prefix("[profile.")?.strip_suffix(']')) {
        if !IGNORED.contains(&profile) {
            for test in list(profile, metadata.path())? {
                profiles_of.entry(test).or_default().push(profile);
            }
        }
    }
    let default_members = default_members()?;
    let mut problems = Vec::new();
    for test in list("default", metadata.path())? {
        let profiles = profiles_of.remove(&test).unwrap_or_default();
        let package = test.binary.split("::").next().unwrap_or_default();
        let long = profiles.iter().filter(|profile| profile.starts_with("long-")).count();
        let is_right = if is_scenario(&test) { long == 1 } else { !profiles.is_empty() };
        // `cargo test` runs the default members.
        if !is_right && !default_members.contains(package) {
            problems.push(format!("{} {} is in {profiles:?}", test.binary, test.name));
        }
    }
    ensure!(problems.is_empty(), "edit the profiles in .config/nextest.toml:\n{}", problems.join("\n"));
    Ok(())
}

fn is_scenario(test: &Test) -> bool {
    let binaries = ["groupcache-e2e::process", "groupcache-e2e::kubernetes", "groupcache-e2e::package"];
    let is_helper = test.name.contains("::tests::") || test.name.starts_with("permissions::");
    binaries.contains(&test.binary.as_str()) && !is_helper
}

fn list(profile: &str, metadata: &Path) -> Result<Vec<Test>> {
    let mut list = cargo::in_workspace(nextest::install(&Progress::default())?);
    list.args(["nextest", "list", "--message-format=json", "--profile", profile]);
    list.arg("--cargo-metadata")
        .arg(metadata)
        .arg("--binaries-metadata")
        .arg(settings::path("TEST_BINARIES")?);
    let tests = nextest::matching_tests(&run::output(&mut list)?)?;
    ensure!(profile != "default" || tests.iter().any(is_scenario), "nextest has listed no scenario");
    Ok(tests)
}

fn default_members() -> Result<BTreeSet<String>> {
    let metadata = MetadataCommand::new().current_dir(host::workspace()).no_deps().exec()?;
    Ok(metadata.workspace_default_packages().iter().map(|package| package.name.to_string()).collect())
}
