//! `cargo xtask optimize`: builds the node with profile-guided optimization, for this machine's architecture.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use anyhow::{Context, Result, bail, ensure};
use cargo_metadata::Message;
use cargo_metadata::diagnostic::DiagnosticLevel;
use groupcache_tools::cargo::{self, Profile};
use groupcache_tools::progress::Progress;
use groupcache_tools::{cached_build, llvm, run};

use crate::images::build::NODE;

/// The package and the binary of the workload.
const TRAINING: &str = "groupcache-training";

/// By default, LLVM optimizes for size the blocks that make up the last 5% of a large profile. The node's profile is so
/// flat that they would include the writes.
const ONLY_COLD_CODE_FOR_SIZE: &str = "-Cllvm-args=-pgso-cold-code-only";

/// Builds a node that records its profile, trains it, and builds it again with that profile. Returns the path of the
/// result. If neither the node nor the training has changed, it is the same as in the last run.
///
/// # Errors
/// When a tool is missing, a build or the training fails, or the profile does not match the build.
pub fn node(progress: &Progress) -> Result<PathBuf> {
    ensure!(cfg!(target_os = "linux"), "the node can only be optimized on Linux");
    let profdata = llvm::ensure_profdata(progress)?;
    let folder = cargo::target_folder()?.join("optimized");
    // Cargo keeps the crates of both builds, and shares the macros between them.
    let target = folder.join("build");
    let built = target.join(cargo::host_target()?).join("release").join(NODE.program);

    let training = progress.step("building the training", || {
        Ok(cargo::local_programs(&[(TRAINING, TRAINING)], Profile::Test)?.remove(0))
    })?;
    progress.step("building a node that records its profile", || {
        run::inherit_output(&mut cargo_command("build", &target, &["-C", "profile-generate"])?)
    })?;

    let profile = folder.join("node.profdata");
    let stamp = folder.join("node.fingerprint");
    let fingerprint = cached_build::fingerprint(&[built.clone(), training.clone()], &[])?;
    if profile.exists() && fs::read_to_string(&stamp).is_ok_and(|last| last == fingerprint) {
        progress.say("keeping the profile: the node and the training have not changed");
    } else {
        progress.step("training the node", || train(&training, &built, &profdata, &profile))?;
        fs::write(&stamp, fingerprint)?;
    }

    progress.step("building the node with its profile", || build_with_profile(&target, &profile))?;
    let node = folder.join(NODE.program);
    // The last one may be running, and then cannot be written to.
    let fresh = node.with_extension("new");
    fs::copy(&built, &fresh).with_context(|| format!("copying {}", built.display()))?;
    fs::rename(&fresh, &node)?;
    Ok(node)
}

/// Both builds must be equal except for these flags of rustc: the names in a profile depend on features and settings.
fn cargo_command(subcommand: &str, target: &Path, own_flags: &[&str]) -> Result<Command> {
    let mut command = cargo::optimised(subcommand)?;
    let flags = cargo::static_flags(&env::var("RUSTFLAGS").unwrap_or_default());
    let flags: Vec<&str> = flags.split_whitespace().chain(own_flags.iter().copied()).collect();
    // Unlike RUSTFLAGS, this variable allows spaces in a path.
    command.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
    command.args(["--package", NODE.package, "--bin", NODE.program, "--target-dir"]).arg(target);
    Ok(command)
}

fn train(training: &Path, node: &Path, profdata: &Path, profile: &Path) -> Result<()> {
    let raw = tempfile::tempdir()?;
    let file_of_process = raw.path().join("%p.profraw");
    run::inherit_output(Command::new(training).arg(node).env("LLVM_PROFILE_FILE", file_of_process))?;
    run::output(Command::new(profdata).arg("merge").arg("--output").arg(profile).arg(raw.path())).map(drop)
}

fn build_with_profile(target: &Path, profile: &Path) -> Result<()> {
    let profile_use = format!("-Cprofile-use={}", profile.display());
    let mut command = cargo_command("rustc", target, &[&profile_use, ONLY_COLD_CODE_FOR_SIZE])?;
    command.args(["--message-format=json", "--", "-Cllvm-args=-pgo-warn-missing-function"]);
    let output = command.stderr(Stdio::inherit()).output().context("starting cargo")?;
    let mut warnings = Vec::new();
    for message in Message::parse_stream(output.stdout.as_slice()) {
        let Message::CompilerMessage(message) = message? else { continue };
        if message.message.level == DiagnosticLevel::Warning {
            warnings.push(message.message.message);
        } else {
            eprint!("{}", message.message);
        }
    }
    ensure!(output.status.success(), "cargo failed ({}); its output is above", output.status);
    check_warnings(&warnings)
}

/// With a profile of another build, rustc only warns, and the node is not optimized.
///
/// The profile may lack functions that the linker has dropped, but never `main`, whose symbol depends on the
/// compiler and on the versions, features and settings of all crates.
fn check_warnings(warnings: &[String]) -> Result<()> {
    for warning in warnings {
        let lacks_main = warning.contains("no profile data") && warning.contains("groupcache_node4main");
        if lacks_main || warning.contains("hash mismatch") {
            bail!(
                "the profile does not match the build; run the command again, and change nothing while it runs\n{warning}"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAIN: &str = "_ZN15groupcache_node4main17h2b76cc49e8aa65d4E";
    const DROPPED: &str = "_ZN15groupcache_node4heap5purge17h837cf80811a7cb8aE";
    const MISSING: &str = "no profile data available for function";
    const CHANGED: &str = "function control flow change detected (hash mismatch)";

    fn matches(problem: &str, symbol: &str) -> bool {
        let warning =
            format!("groupcache_node.6749db22-cgu.0: {problem} {symbol} Hash = 9 up to 4 count discarded");
        check_warnings(&[warning]).is_ok()
    }

    #[test]
    fn a_profile_of_another_build_is_rejected() {
        assert!(!matches(MISSING, MAIN));
        assert!(!matches(CHANGED, DROPPED));
    }

    #[test]
    fn a_profile_may_lack_functions_that_were_not_linked() {
        assert!(matches(MISSING, DROPPED));
    }
}
