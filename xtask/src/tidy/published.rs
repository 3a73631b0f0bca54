//! Rule: a crate that may be published depends only on such crates, and names their version.

use std::path::Path;

use anyhow::{Context, Result};
use cargo_metadata::semver::VersionReq;
use cargo_metadata::{DependencyKind, MetadataCommand, Package};

use crate::tidy::violation::Violation;

/// Checks the workspace at `root`. `cargo package` would find the same, but takes minutes.
///
/// # Errors
/// When cargo cannot list the crates.
pub(crate) fn check(root: &Path) -> Result<Vec<Violation>> {
    let metadata = MetadataCommand::new().manifest_path(root.join("Cargo.toml")).no_deps().exec();
    let packages = metadata.context("reading the crates from cargo")?.packages;
    let published: Vec<&Package> = packages.iter().filter(|package| package.publish.is_none()).collect();
    let mut violations = Vec::new();
    for package in &published {
        let path = package.manifest_path.as_std_path();
        let path = path.strip_prefix(root).unwrap_or(path).to_string_lossy();
        let own = package.dependencies.iter().filter(|dependency| dependency.path.is_some());
        for dependency in own.filter(|dependency| dependency.kind != DependencyKind::Development) {
            let remedy = if !published.iter().any(|other| other.name.as_str() == dependency.name) {
                "remove `publish` from its manifest"
            } else if dependency.req == VersionReq::STAR {
                "add its `version` in the workspace's manifest"
            } else {
                continue;
            };
            let problem = format!("this crate cannot be published with `{}`", dependency.name);
            violations.push(Violation::new(&path, 1, problem, remedy));
        }
    }
    Ok(violations)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// The violations of a crate with a dependency, given the additions to that and to the other crate's manifest.
    fn lines(in_dependency: &str, in_manifest: &str) -> Vec<String> {
        let root = tempfile::tempdir().unwrap();
        let dependency = format!("[dependencies]\nb = {{ path = \"../b\"{in_dependency} }}");
        for (name, rest) in [("a", dependency.as_str()), ("b", in_manifest)] {
            let folder = root.path().join(name);
            fs::create_dir_all(folder.join("src")).unwrap();
            fs::write(folder.join("src/lib.rs"), "").unwrap();
            let manifest = format!("[package]\nname = \"{name}\"\nversion = \"1.0.0\"\n{rest}\n");
            fs::write(folder.join("Cargo.toml"), manifest).unwrap();
        }
        fs::write(root.path().join("Cargo.toml"), "[workspace]\nmembers = [\"a\", \"b\"]\n").unwrap();
        check(root.path()).unwrap().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_private_dependency_and_one_without_a_version_are_found() {
        let version = ", version = \"=1.0.0\"";
        assert_eq!(lines(version, ""), [""; 0]);
        assert!(lines(version, "publish = false")[0].contains("with `b`; remove `publish`"));
        assert!(lines("", "")[0].contains("with `b`; add its `version`"));
    }
}
