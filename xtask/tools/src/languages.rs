//! Downloads the libraries of the programs in a directory of `e2e/`, such as `languages`, and builds those in Go.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::cached_build::{self, CachedBuild};
use crate::progress::Progress;
use crate::{go, grpc_examples, host, run};

/// The lists of libraries, and the sources of the program in Go. The other programs need no build.
const SOURCES: [&str; 11] = [
    "go/go.mod",
    "go/go.sum",
    "go/main.go",
    "go/failover.go",
    "go/frameworks.go",
    "go/measure.go",
    "go/traces.go",
    "go/tracking.go",
    "python/requirements.txt",
    "java/pom.xml",
    "node/package.json",
];

/// Interpreters whose version is part of the fingerprint: compiled libraries work only with the version that installed
/// them.
const INTERPRETERS: [(&str, &str); 2] =
    [("python/requirements.txt", "python3"), ("node/package.json", "node")];

/// Returns a directory for the programs in `e2e/<name>`. It has the program `go` if there is one, and the directories
/// `python`, `java` and `node` with libraries.
///
/// # Errors
/// When a registry does not respond, or the build fails.
pub fn ensure_built(name: &str, title: &str, progress: &Progress) -> Result<PathBuf> {
    ensure_built_with(name, title, None, progress)
}

/// Like [`ensure_built`]. With the directory of the built examples, the programs in Go and Python can import the code
/// that was generated for those.
pub(crate) fn ensure_built_with(
    name: &str,
    title: &str,
    examples: Option<&Path>,
    progress: &Progress,
) -> Result<PathBuf> {
    let source = host::workspace().join("e2e").join(name);
    let mut files: Vec<PathBuf> =
        SOURCES.iter().map(|file| source.join(file)).filter(|file| file.exists()).collect();
    if let Some(examples) = examples {
        files.extend(grpc_examples::files_in(&examples.join("go/generated"))?);
    }
    let mut versions = Vec::new();
    for (libraries, interpreter) in INTERPRETERS {
        if source.join(libraries).exists() {
            versions.push(run::output(Command::new(interpreter).arg("--version"))?);
        }
    }
    let versions: Vec<&str> = versions.iter().map(String::as_str).collect();
    let version = cached_build::fingerprint(&files, &versions)?;
    CachedBuild { name, version: &version, title }.ensure(progress, |folder| {
        let Some(examples) = examples else { return build(&source, folder) };
        let copy = |from: &Path, to: &Path| grpc_examples::copy(&grpc_examples::files_in(from)?, from, to);
        let complete = tempfile::tempdir()?;
        copy(&source, complete.path())?;
        copy(&examples.join("go/generated"), &complete.path().join("go/generated"))?;
        build(complete.path(), folder)?;
        copy(&examples.join("python/generated"), &folder.join("python"))
    })
}

fn build(source: &Path, into: &Path) -> Result<()> {
    if source.join("go").exists() {
        let mut go = go::command(&source.join("go"))?;
        run::output(go.args(["build", "-o"]).arg(into.join("go")).arg("."))?;
    }

    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--requirement"]);
    run::output(pip.arg(source.join("python/requirements.txt")).arg("--target").arg(into.join("python")))?;

    if source.join("java").exists() {
        let mut maven = Command::new("mvn");
        maven.args(["--quiet", "--batch-mode", "dependency:copy-dependencies", "--file"]);
        maven.arg(source.join("java/pom.xml"));
        run::output(maven.arg(format!("-DoutputDirectory={}", into.join("java").display())))?;
    }

    let packages = source.join("node/package.json");
    if packages.exists() {
        let folder = into.join("node");
        std::fs::create_dir(&folder)?;
        std::fs::copy(&packages, folder.join("package.json")).context("copying package.json")?;
        let mut npm = Command::new("npm");
        npm.args(["install", "--silent", "--no-audit", "--no-fund", "--no-package-lock", "--prefix"]);
        run::output(npm.arg(&folder))?;
    }
    Ok(())
}
