//! The directory and the import path of the Go client.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use walkdir::{DirEntry, WalkDir};

use crate::{go, host, run};

/// The module's directory. Go requires its import path to end with it.
pub const FOLDER: &str = "client/go";
/// Stands in while Cargo.toml names no repository. The domain is reserved, so nobody else can serve a module there.
pub const NO_REPOSITORY: &str = "groupcache.example";

/// The module's directory in the workspace.
pub fn folder() -> PathBuf {
    host::workspace().join(FOLDER)
}

/// Replaces the import path in the Go files and the pages of the repository at `root`.
///
/// # Errors
/// When Go is missing, or a file cannot be read or written.
pub fn set_import_path(root: &Path, path: &str) -> Result<()> {
    let old = declared_path(root)?;
    if old == path {
        return Ok(());
    }
    let go_root = run::output(go::command(root)?.args(["env", "GOROOT"]))?;
    let gofmt = Path::new(go_root.trim()).join("bin/gofmt");
    let is_source = |entry: &DirEntry| {
        entry.depth() == 0 || !host::SKIPPED_FOLDERS.iter().any(|name| entry.file_name() == *name)
    };
    for entry in WalkDir::new(root).into_iter().filter_entry(is_source) {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy();
        let may_import = [".go", "go.mod", ".md"].iter().any(|ending| name.ends_with(ending));
        if !may_import || !entry.file_type().is_file() {
            continue;
        }
        let text = fs::read_to_string(entry.path())?;
        if !text.contains(&old) {
            continue;
        }
        fs::write(entry.path(), text.replace(&old, path))?;
        // Imports and requirements are sorted by their paths.
        if name.ends_with(".go") {
            run::output(Command::new(&gofmt).arg("-w").arg(entry.path()))?;
        } else if name.ends_with("go.mod") {
            run::output(go::command(root)?.args(["mod", "edit", "-fmt"]).arg(entry.path()))?;
        }
    }
    Ok(())
}

/// The import path of the module in the repository at `root`.
pub fn declared_path(root: &Path) -> Result<String> {
    let manifest = fs::read_to_string(root.join(FOLDER).join("go.mod"))?;
    let path = manifest.lines().find_map(|line| line.strip_prefix("module "));
    Ok(path.context("go.mod names no module")?.to_owned())
}
