//! Runs cargo in this workspace.

use std::env;
use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use cargo_metadata::MetadataCommand;

use crate::host;
use crate::run;

/// Prefixes of the variables that `cargo run` sets to describe the running binary, here xtask.
const XTASK_VARIABLES: [&str; 4] = ["CARGO_PKG_", "CARGO_MANIFEST_", "CARGO_BIN_", "CARGO_CRATE_"];

/// A command for the cargo that started xtask, in the workspace root.
pub fn command() -> Command {
    in_workspace(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// A command for a program that runs cargo, in the workspace root.
pub fn in_workspace(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.current_dir(host::workspace());
    // Some build scripts run again when one of these variables changes. Crates would then be compiled again each time a
    // developer switches between `cargo test` and `cargo xtask`.
    for (name, _) in env::vars_os() {
        if name.to_str().is_some_and(|name| XTASK_VARIABLES.iter().any(|prefix| name.starts_with(prefix))) {
            command.env_remove(&name);
        }
    }
    command
}

/// A profile of `Cargo.toml`.
#[derive(Clone, Copy, Debug)]
pub enum Profile {
    /// Not optimized, and the quickest to build.
    Dev,
    /// Optimized enough for a cluster under load.
    Test,
    /// What users install.
    Release,
}

/// Builds binaries for the host, each given as a package name and a binary name. Returns their paths.
///
/// # Errors
/// When a binary does not build.
pub fn local_programs(programs: &[(&str, &str)], profile: Profile) -> Result<Vec<PathBuf>> {
    let (name, folder) = match profile {
        Profile::Dev => ("dev", "debug"),
        Profile::Test => ("test", "debug"),
        Profile::Release => ("release", "release"),
    };
    let mut command = command();
    command.args(["build", "--locked", "--profile", name]);
    for (package, program) in programs {
        command.args(["--package", package, "--bin", program]);
    }
    run::inherit_output(&mut command)?;
    let folder = target_folder()?.join(folder);
    Ok(programs.iter().map(|(_, program)| folder.join(program)).collect())
}

/// A cargo command that builds binaries as for the images: optimized, and static on Linux. All optimized builds use it,
/// so that shared crates are compiled once.
///
/// # Errors
/// When rustc does not report the host target.
pub fn optimised(subcommand: &str) -> Result<Command> {
    Ok(for_images(subcommand, "release", &host_target()?))
}

/// Like [`optimised`], for any profile and target.
#[must_use]
pub fn for_images(subcommand: &str, profile: &str, target: &str) -> Command {
    let mut command = command();
    // With `--target`, the flags do not apply to build scripts and macros.
    command.args([subcommand, "--profile", profile, "--locked", "--target", target]);
    if target.contains("linux") {
        // This variable would take precedence over RUSTFLAGS.
        command.env_remove("CARGO_ENCODED_RUSTFLAGS");
        command.env("RUSTFLAGS", static_flags(&env::var("RUSTFLAGS").unwrap_or_default()));
    }
    command
}

/// The directory with the binaries that [`optimised`] has built.
///
/// # Errors
/// When cargo does not report its target directory.
pub fn programs_folder() -> Result<PathBuf> {
    Ok(target_folder()?.join(host_target()?).join("release"))
}

/// Cargo's target directory.
///
/// # Errors
/// When cargo does not report it.
pub fn target_folder() -> Result<PathBuf> {
    let metadata = MetadataCommand::new().current_dir(host::workspace()).no_deps().exec()?;
    Ok(metadata.target_directory.into_std_path_buf())
}

/// Adds static linking to the user's flags, because the images have no C library.
pub fn static_flags(user_flags: &str) -> String {
    format!("{user_flags} -C target-feature=+crt-static").trim().to_owned()
}

/// The host target, such as `x86_64-unknown-linux-gnu`.
///
/// # Errors
/// When rustc does not report it.
pub fn host_target() -> Result<String> {
    rustc_field("host")
}

/// A field of `rustc -vV`, such as `release`.
pub(crate) fn rustc_field(field: &str) -> Result<String> {
    let output = run::output(Command::new("rustc").arg("-vV"))?;
    let value = output.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(": "));
    Ok(value.with_context(|| format!("`rustc -vV` prints no {field}"))?.to_owned())
}

/// The installed rustc version and the one pinned in the Dockerfile, if they differ. Warnings and instruction counts
/// are enforced only with the pinned version.
///
/// # Errors
/// When one of the versions cannot be read.
pub fn other_compiler() -> Result<Option<(String, String)>> {
    let pinned = pinned_compiler()?;
    let installed = rustc_field("release")?;
    Ok((!is_release_of(&installed, &pinned)).then_some((installed, pinned)))
}

/// The version of Rust in the Dockerfile.
///
/// # Errors
/// When it cannot be read.
pub fn pinned_compiler() -> Result<String> {
    let text = std::fs::read_to_string(host::workspace().join("Dockerfile"))?;
    let pinned = text.lines().find_map(|line| line.strip_prefix("ARG RUST="));
    Ok(pinned.context("the Dockerfile has no line `ARG RUST=`")?.to_owned())
}

/// Whether a release belongs to a version, as 1.95.0 belongs to 1.95.
fn is_release_of(release: &str, version: &str) -> bool {
    release.strip_prefix(version).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_belongs_to_its_minor_version() {
        assert!(is_release_of("1.95.0", "1.95") && is_release_of("1.95.0", "1.95.0"));
        assert!(
            !is_release_of("1.96.0", "1.95")
                && !is_release_of("1.950.0", "1.95")
                && !is_release_of("1.95.1", "1.95.0")
        );
        // Checks that the Dockerfile has a version.
        other_compiler().unwrap();
    }

    #[test]
    fn the_users_own_flags_are_kept() {
        assert_eq!(static_flags("-C opt-level=1"), "-C opt-level=1 -C target-feature=+crt-static");
        assert_eq!(static_flags(""), "-C target-feature=+crt-static");
    }
}
