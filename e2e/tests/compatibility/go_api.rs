//! Compares the API of the Go client with that of the previous release.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use groupcache_tools::go_module::{self, FOLDER, NO_REPOSITORY};
use groupcache_tools::go_programs::build_apidiff;
use groupcache_tools::previous_release::PREVIOUS;
use groupcache_tools::progress::Progress;
use groupcache_tools::{go, host, run};

#[test]
fn the_go_api_has_no_breaking_change() -> Result<()> {
    let previous = tempfile::tempdir()?;
    let previous = previous.path();
    PREVIOUS.extract(previous)?;
    check(previous, host::workspace(), &Progress::default())
}

/// The import path while the project has no repository.
fn placeholder() -> String {
    format!("{NO_REPOSITORY}/{FOLDER}")
}

/// Compares the modules in two copies of the repository. May change the previous one.
fn check(previous: &Path, current: &Path, progress: &Progress) -> Result<()> {
    // To apidiff, a type with another import path is another type. But the placeholder has never been published, so
    // replacing it breaks nobody.
    if go_module::declared_path(previous)? == placeholder() {
        go_module::set_import_path(previous, &go_module::declared_path(current)?)?;
    }
    let apidiff = build_apidiff(progress)?;
    let old = previous.join("previous.api");
    let new = previous.join("current.api");
    for (root, file) in [(previous, &old), (current, &new)] {
        let folder = root.join(FOLDER);
        let mut export = Command::new(&apidiff);
        // With the same settings, it uses the packages that Go has compiled for the tests.
        export.envs(go::command(&folder)?.get_envs().filter_map(|(name, value)| Some((name, value?))));
        run::output(
            export.current_dir(folder).args(["-m", "-w"]).arg(file).arg(go_module::declared_path(root)?),
        )?;
    }
    // It succeeds whatever it finds.
    let changes = run::output(Command::new(apidiff).args(["-m", "-incompatible"]).arg(old).arg(new))?;
    ensure!(changes.trim().is_empty(), "breaking changes:\n{changes}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;

    /// A module whose root package has a function with a type of another package in its signature.
    fn release(path: &str, function: &str) -> TempDir {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join(FOLDER);
        fs::create_dir_all(folder.join("keys")).unwrap();
        fs::write(folder.join("go.mod"), format!("module {path}\n\ngo 1.26.0\n")).unwrap();
        fs::write(folder.join("keys/keys.go"), "package keys\n\ntype Key struct{}\n").unwrap();
        let code = format!("package cache\n\nimport \"{path}/keys\"\n\nfunc {function}(keys.Key) {{}}\n");
        fs::write(folder.join("cache.go"), code).unwrap();
        root
    }

    #[test]
    fn the_first_import_path_breaks_nothing_but_a_later_one_does() {
        let placeholder = placeholder();
        let compare = |previous: &str, function: &str| {
            let current = release("git.example/team/cache/client/go", function);
            check(release(previous, "Get").path(), current.path(), &Progress::default())
        };

        compare(&placeholder, "Get").unwrap();
        let removed = compare(&placeholder, "Fetch").unwrap_err().to_string();
        assert!(removed.contains("Get: removed"), "{removed}");
        let moved = compare("git.example/other/cache/client/go", "Get").unwrap_err().to_string();
        assert!(moved.contains("breaking changes"), "{moved}");
    }
}
