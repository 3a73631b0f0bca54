//! Generates the code of the examples in `examples/grpc` and builds them, in a copy in the user's cache.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use walkdir::WalkDir;

use crate::progress::Progress;
use crate::tools::apt::{self, Package};
use crate::tools::cached_build::{self, CachedBuild};
use crate::tools::{go, host, run};

/// The examples, in the workspace and in the copy.
pub const EXAMPLES: &str = "examples/grpc";
/// The directory of the copy with the Python libraries and linters.
pub const PYTHON_LIBRARIES: &str = "python";

const CHECKERS: &str = "e2e/openapi/requirements.txt";
const SOURCES: [&str; 4] = [EXAMPLES, "proto/proto", "client/service-config.json", CHECKERS];
/// What a developer who has run the examples may have in the workspace.
const OUTPUTS: [&str; 7] =
    [".venv", "generated", "node_modules", "dist", "__pycache__", ".mypy_cache", ".ruff_cache"];

const PACKAGES: [Package; 3] = [
    Package { name: "protobuf-compiler", probe: "protoc", why: "generates the code of the examples" },
    Package { name: "python3-pip", probe: "pip3", why: "installs gRPC for Python" },
    Package { name: "npm", probe: "npm", why: "installs gRPC for Node.js" },
];

/// Returns the root of the copy. Building checks the types of the Go and TypeScript examples.
///
/// # Errors
/// When a tool or a library cannot be installed, or an example does not build.
pub fn ensure_built(progress: &Progress) -> Result<PathBuf> {
    apt::ensure(&PACKAGES, progress)?;
    let mut files = Vec::new();
    for source in SOURCES {
        files.extend(files_in(&host::workspace().join(source))?);
    }
    // Compiled libraries work only with the Python that installed them.
    let python = run::output(Command::new("python3").arg("--version"))?;
    let version = cached_build::fingerprint(&files, &[&python])?;
    let title = "building the examples in Go, Python and TypeScript";
    CachedBuild { name: "examples", version: &version, title }.ensure(progress, |root| {
        copy(&files, host::workspace(), root)?;
        build_go(&root.join(EXAMPLES).join("go"))?;
        build_python(root)?;
        build_node(&root.join(EXAMPLES).join("node"))
    })
}

fn build_go(folder: &Path) -> Result<()> {
    let mut go = go::command(folder)?;
    let variables = go.get_envs().filter_map(|(name, value)| Some((name, value?)));
    run::output(generate(folder).envs(variables))?;
    run::output(go.args(["build", "-o", "dist/", "./client", "./loader"])).map(drop)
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

fn generate(folder: &Path) -> Command {
    let mut script = Command::new("sh");
    script.arg("generate.sh").current_dir(folder);
    script
}

/// The source files at or below a path.
pub(super) fn files_in(path: &Path) -> Result<Vec<PathBuf>> {
    let is_source = |entry: &walkdir::DirEntry| {
        entry.depth() == 0 || !OUTPUTS.iter().any(|name| entry.file_name() == *name)
    };
    let entries: Result<Vec<_>, _> =
        WalkDir::new(path).sort_by_file_name().into_iter().filter_entry(is_source).collect();
    Ok(entries?.into_iter().map(walkdir::DirEntry::into_path).filter(|path| path.is_file()).collect())
}

/// Copies files that are below `from` to the same relative paths below `to`.
pub(super) fn copy(files: &[PathBuf], from: &Path, to: &Path) -> Result<()> {
    for file in files {
        let target = to.join(file.strip_prefix(from)?);
        fs::create_dir_all(target.parent().unwrap_or(to))?;
        fs::copy(file, target)?;
    }
    Ok(())
}
