//! Generates the code of the examples in `examples/grpc` and builds them, in a copy in the user's cache.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use walkdir::WalkDir;

use crate::apt::{self, LANGUAGE_PACKAGES, Package};
use crate::cached_build::{self, CachedBuild};
use crate::progress::Progress;
use crate::{go, host, run};

/// The examples, in the workspace and in the copy.
pub const EXAMPLES: &str = "examples/grpc";
/// The directory of the copy with the Python libraries and linters.
pub const PYTHON_LIBRARIES: &str = "python";

const CHECKERS: &str = "e2e/openapi/requirements.txt";
/// Test programs that use the channels of the examples. They are added to the copy, and built and linted with it.
const TEST_PROGRAMS: &str = "e2e/languages/calls";
const SOURCES: [&str; 4] = [EXAMPLES, "proto/proto", "client/service-config.json", CHECKERS];
/// What a developer who has run the examples may have in the workspace.
const OUTPUTS: [&str; 8] =
    [".venv", "generated", "node_modules", "dist", "target", "__pycache__", ".mypy_cache", ".ruff_cache"];

const PACKAGES: [Package; 2] =
    [apt::PROTOC, Package { name: "npm", probe: "npm", why: "installs gRPC for Node.js" }];

/// Returns the root of the copy. Building checks the types of the Go, TypeScript and Java examples.
///
/// # Errors
/// When a tool or a library cannot be installed, or an example does not build.
pub fn ensure_built(progress: &Progress) -> Result<PathBuf> {
    apt::ensure(LANGUAGE_PACKAGES, progress)?;
    apt::ensure(&PACKAGES, progress)?;
    let mut files = Vec::new();
    for source in SOURCES {
        files.extend(files_in(&host::workspace().join(source))?);
    }
    let test_folder = host::workspace().join(TEST_PROGRAMS);
    let test_files = files_in(&test_folder)?;
    // Compiled libraries work only with the Python that installed them.
    let python = run::output(Command::new("python3").arg("--version"))?;
    let version = cached_build::fingerprint(&[files.as_slice(), &test_files].concat(), &[&python])?;
    let title = "building the examples in Go, Python, TypeScript and Java";
    CachedBuild { name: "examples", version: &version, title }.ensure(progress, |root| {
        copy(&files, host::workspace(), root)?;
        copy(&test_files, &test_folder, &root.join(EXAMPLES))?;
        build_go(&root.join(EXAMPLES).join("go"))?;
        build_python(root)?;
        build_node(&root.join(EXAMPLES).join("node"))?;
        build_java(&root.join(EXAMPLES).join("java"))
    })
}

fn build_go(folder: &Path) -> Result<()> {
    let mut go = go::command(folder)?;
    let variables = go.get_envs().filter_map(|(name, value)| Some((name, value?)));
    run::output(generate(folder).envs(variables))?;
    run::output(go.args(["build", "-o", "dist/", "./client", "./loader", "./calls"])).map(drop)
}

fn build_python(root: &Path) -> Result<()> {
    let folder = root.join(EXAMPLES).join("python");
    let libraries = root.join(PYTHON_LIBRARIES);
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile", "--target"]);
    pip.arg(&libraries).arg("-r").arg(folder.join("requirements.txt")).arg("-r").arg(root.join(CHECKERS));
    run::output(&mut pip)?;
    run::output(generate(&folder).env("PYTHONPATH", libraries)).map(drop)
}

fn build_node(folder: &Path) -> Result<()> {
    let install = ["ci", "--ignore-scripts", "--no-audit", "--no-fund"];
    run::output(Command::new("npm").args(install).current_dir(folder))?;
    run::output(&mut generate(folder))?;
    run::output(Command::new(folder.join("node_modules/.bin/tsc")).current_dir(folder)).map(drop)
}

fn build_java(folder: &Path) -> Result<()> {
    let mut maven = Command::new("mvn");
    // The optimizing compiler costs a short build more CPU time than it saves.
    maven.env("JDK_JAVA_OPTIONS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC");
    run::output(maven.args(["--quiet", "--batch-mode"]).current_dir(folder)).map(drop)
}

fn generate(folder: &Path) -> Command {
    let mut script = Command::new("sh");
    script.arg("generate.sh").current_dir(folder);
    script
}

/// The source files at or below a path.
pub(crate) fn files_in(path: &Path) -> Result<Vec<PathBuf>> {
    let is_source = |entry: &walkdir::DirEntry| {
        entry.depth() == 0 || !OUTPUTS.iter().any(|name| entry.file_name() == *name)
    };
    let entries: Result<Vec<_>, _> =
        WalkDir::new(path).sort_by_file_name().into_iter().filter_entry(is_source).collect();
    Ok(entries?.into_iter().map(walkdir::DirEntry::into_path).filter(|path| path.is_file()).collect())
}

/// Copies files that are below `from` to the same relative paths below `to`.
pub(crate) fn copy(files: &[PathBuf], from: &Path, to: &Path) -> Result<()> {
    for file in files {
        let target = to.join(file.strip_prefix(from)?);
        fs::create_dir_all(target.parent().unwrap_or(to))?;
        fs::copy(file, target)?;
    }
    Ok(())
}
