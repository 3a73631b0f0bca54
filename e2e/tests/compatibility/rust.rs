//! Defines the public Rust API of `docs/reference/rust-api.md`, and compares it with the previous release.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use groupcache_tools::builds::{self, BUILD, Compiled, MAIN_PACKAGES, TEST_FEATURES};
use groupcache_tools::cached_build::{self, CachedBuild};
use groupcache_tools::interrupt::Interrupt;
use groupcache_tools::previous_release::PREVIOUS;
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, run};

use crate::crates::Crates;
use crate::exports::Scope;
use crate::{facts, rustdoc};

const SCOPE: Scope = Scope {
    public: &[
        "groupcache_group::group",
        "groupcache_group::loader",
        "groupcache_group::value",
        "groupcache_group::metadata",
        "groupcache_group::tags",
        "groupcache_group::selector",
        "groupcache_group::operation",
        "groupcache_group::stats",
        "groupcache_group::prediction",
        "groupcache_group::explanation",
        "groupcache_embedded",
        "groupcache_client",
    ],
    except: &["groupcache_client::cli"],
    signature_only: &[
        "groupcache_group::group::Group::new",
        "groupcache_group::group::Group::adopt",
        "groupcache_group::group::Group::view",
        "groupcache_group::group::Group::purge",
        "groupcache_group::group::Settings::of",
        "groupcache_group::group::Policies::of",
    ],
};

const PACKAGES: [&str; 3] = ["groupcache-client", "groupcache-embedded", "groupcache-group"];

/// Examples that need all of [`PACKAGES`]. Selecting the packages instead would change the features of their
/// dependencies, and compile those again.
const EXAMPLES: [&str; 2] = ["--example=driver", "--example=start"];

#[test]
fn the_rust_api_has_no_breaking_change() -> Result<()> {
    let previous = Crates::read(&document_previous_release()?)?;
    check_scope(&previous)?;

    let folder = tempfile::tempdir()?;
    let mut build = builds::cargo_command(true);
    build.args(BUILD.split(' ')).args(MAIN_PACKAGES.split(' ')).arg(TEST_FEATURES).args(EXAMPLES);
    let compiled = Compiled::run(&mut build, &Interrupt::default())?;
    rustdoc::write(host::workspace(), &PACKAGES, &compiled, folder.path())?;
    let comparison = facts::compare(&previous, &Crates::read(folder.path())?, &SCOPE)?;
    println!("compared {} items", comparison.items);
    ensure!(
        comparison.breaks.is_empty(),
        "breaking changes; docs/reference/rust-api.md says what is allowed:\n{}",
        comparison.breaks.join("\n")
    );
    Ok(())
}

/// Returns the directory with rustdoc's output for the previous release.
///
/// # Errors
/// When the release does not build.
fn document_previous_release() -> Result<PathBuf> {
    let compiler = run::output(Command::new("rustdoc").arg("--version"))?;
    let inputs = [PREVIOUS.commit, &compiler, &rustdoc::FLAGS.concat(), &PACKAGES.concat()];
    let version = cached_build::fingerprint(&[], &inputs)?;
    let title = "describing the Rust API of the previous release (once)";
    CachedBuild { name: "rust-api", version: &version, title }.ensure(&Progress::default(), |folder| {
        let (sources, mut build) = PREVIOUS.prepare_build()?;
        let compiled = Compiled::run(build.args(EXAMPLES), &Interrupt::default())?;
        rustdoc::write(&sources, &PACKAGES, &compiled, folder)
    })
}

/// Tests the comparison on the real API. `Filling` is in an internal module, but `Group::fill` takes it. Only functions
/// of `signature_only` lead to `PurgeAck`.
fn check_scope(release: &Crates) -> Result<()> {
    let breaks = facts::compare(release, &release.with_new_field("Filling")?, &SCOPE)?.breaks;
    ensure!(breaks.len() == 1, "a new field in Filling must be one breaking change, not {breaks:?}");
    let breaks = facts::compare(release, &release.with_new_field("PurgeAck")?, &SCOPE)?.breaks;
    ensure!(breaks.is_empty(), "a new field in PurgeAck must be allowed, but: {breaks:?}");
    Ok(())
}
