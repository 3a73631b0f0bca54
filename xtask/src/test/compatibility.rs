//! The tier `compatibility`: compares the public Rust API and the `.proto` files with the previous release.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use cargo_metadata::{DependencyKind, MetadataCommand};
use groupcache_local_kubernetes::tools::{self, cargo, host, previous_release};
use serde_json::Value;

use crate::test::world::World;

mod reexports;

/// Pinned, because each version of cargo-semver-checks reads only some versions of rustdoc's output.
const SEMVER_CHECKS: &str = "0.51.0";
const BUF: &str = "@bufbuild/buf@1.76.0";

/// The public crates, and those whose types appear in their API.
const CRATES: [&str; 5] =
    ["groupcache-client", "groupcache-embedded", "groupcache-group", "groupcache-ring", "groupcache-store"];

/// The public crate that re-exports items of the internal crates that it depends on.
const FACADE: &str = "groupcache-group";

/// buf's strictest rules: they also protect code that applications have generated from the files.
const BUF_CONFIG: &str = r#"{"version": "v2", "breaking": {"use": ["FILE"]}}"#;

/// Runs both comparisons, even after a failure.
///
/// # Errors
/// When a change breaks code that was written against the previous release. The tools print each such change.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    let folder = cargo::target_folder()?.join("compatibility");
    let previous = folder.join(previous_release::PREVIOUS.commit);
    previous_release::PREVIOUS.extract(&previous)?;
    let protocol = world.progress.step("the .proto files", || check_protocol(&previous, world));
    let api = world.progress.step("the Rust API", || check_api(&previous, &folder, world));
    protocol.and(api)
}

fn check_protocol(previous: &Path, world: &World<'_>) -> Result<()> {
    tools::ensure_npm(world.progress)?;
    let mut buf = Command::new("npx");
    buf.args(["--yes", BUF, "breaking", "--config", BUF_CONFIG, "--against-config", BUF_CONFIG]);
    buf.current_dir(host::workspace().join("proto/proto")).arg("--against").arg(previous.join("proto/proto"));
    world.run(&mut buf).context("the .proto files are incompatible with the previous release")
}

fn check_api(previous: &Path, folder: &Path, world: &World<'_>) -> Result<()> {
    let checker = cargo::ensure_installed("cargo-semver-checks", SEMVER_CHECKS, world.progress)?;
    // Separate target directories: in a shared one, cargo could mistake the crates of one tree for those of the other.
    let baseline = rustdoc_json(previous, &previous.join("target"), world)?;
    let current = rustdoc_json(host::workspace(), &folder.join("current"), world)?;
    let mut broken = Vec::new();
    for name in CRATES {
        world.progress.say(name);
        let file = json_file(name);
        let mut command = Command::new(&checker);
        // A minor release may add to the API, but not break it.
        command.args(["semver-checks", "--release-type", "minor"]);
        command.arg("--baseline-rustdoc").arg(baseline.join(&file));
        if world.run(command.arg("--current-rustdoc").arg(current.join(&file))).is_err() {
            world.interrupt.check()?;
            broken.push(name);
        }
    }
    match broken.as_slice() {
        [] => Ok(()),
        names => bail!("breaking changes in {}: keep the old names as deprecated aliases", names.join(", ")),
    }
}

/// Describes the API of [`CRATES`] in JSON, and returns the directory of the files. cargo-semver-checks could do that
/// itself, but it would compile the dependencies again for each crate, and ignore `Cargo.lock`.
fn rustdoc_json(workspace: &Path, target: &Path, world: &World<'_>) -> Result<PathBuf> {
    let mut command = cargo::command();
    command
        .current_dir(workspace)
        .args(["doc", "--locked", "--lib", "--no-deps", "--target-dir"])
        .arg(target);
    let parts = parts_of_facade(workspace)?;
    let names = CRATES.into_iter().chain(parts.iter().map(String::as_str));
    command.args(names.flat_map(|name| ["--package", name]));
    // Leaves out the client's internal `cli` module, whose types change with every new flag.
    command.arg("--no-default-features");
    // The JSON format is unstable. This is how cargo-semver-checks gets it from a stable compiler, too.
    command.env("RUSTC_BOOTSTRAP", "1").env(
        "RUSTDOCFLAGS",
        "-Zunstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow",
    );
    world.run(&mut command)?;
    // Written elsewhere, because cargo does not regenerate its own files while the sources are unchanged.
    let generated = target.join("doc");
    let merged = target.join("api");
    std::fs::create_dir_all(&merged)?;
    let read = |name: &str| {
        Ok::<_, anyhow::Error>(serde_json::from_slice(&std::fs::read(generated.join(json_file(name)))?)?)
    };
    for name in CRATES {
        let mut api: Value = read(name)?;
        for part in parts.iter().filter(|_| name == FACADE) {
            reexports::inline(&mut api, read(part)?).context("unknown format of rustdoc's JSON")?;
        }
        std::fs::write(merged.join(json_file(name)), serde_json::to_vec(&api)?)?;
    }
    Ok(merged)
}

/// The internal crates that [`FACADE`] depends on. Each comes before those that it depends on, and may re-export.
fn parts_of_facade(workspace: &Path) -> Result<Vec<String>> {
    let packages = MetadataCommand::new().no_deps().current_dir(workspace).exec()?.packages;
    let mut parts = vec![FACADE.to_owned()];
    let mut visited = 0;
    while let Some(name) = parts.get(visited) {
        let package = packages.iter().find(|package| package.name.as_str() == name);
        let dependencies = package.into_iter().flat_map(|package| &package.dependencies);
        let own = dependencies.filter(|it| it.path.is_some() && it.kind == DependencyKind::Normal);
        parts.extend(own.map(|dependency| dependency.name.clone()));
        visited += 1;
    }
    // The last mention of a crate follows all crates that depend on it.
    let is_last = |at: usize| !parts[at + 1..].contains(&parts[at]);
    let ordered = (0..parts.len()).filter(|at| is_last(*at)).map(|at| parts[at].clone());
    Ok(ordered.filter(|name| !CRATES.contains(&name.as_str())).collect())
}

fn json_file(name: &str) -> String {
    format!("{}.json", name.replace('-', "_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_the_facade_come_before_the_crate_that_they_share() {
        let parts = parts_of_facade(host::workspace()).unwrap();

        let position = |name: &str| parts.iter().position(|part| part == name);
        assert!(position("groupcache-read-through").unwrap() < position("groupcache-cluster").unwrap());
        assert_eq!(position("groupcache-store"), None, "it is compared by itself");
    }
}
