//! Copies the workspace into a new Git repository, for checks that install from a URL or edit the source.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use groupcache_tools::{host, run};
use tempfile::TempDir;

/// A repository whose only commit has the workspace's files, including uncommitted changes.
///
/// Clients must not install from the workspace itself. Git refuses to clone another user's checkout, and pip's partial
/// clone of a shallow one starts processes without end.
pub(crate) fn create() -> Result<TempDir> {
    create_from(host::workspace())
}

fn create_from(checkout: &Path) -> Result<TempDir> {
    let repository = tempfile::tempdir()?;
    let mut list = git(checkout);
    // Its code is already running, so it is trusted whoever owns it.
    list.arg("-c").arg(format!("safe.directory={}", checkout.display()));
    let files = run::output(list.args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]))?;
    // A deleted file is listed until its deletion is staged.
    for file in files.split('\0').filter(|file| checkout.join(file).is_file()) {
        let copy = repository.path().join(file);
        fs::create_dir_all(copy.parent().unwrap_or(repository.path()))?;
        fs::copy(checkout.join(file), copy).with_context(|| format!("copying {file}"))?;
    }
    for arguments in [["init", "."], ["add", "."], ["commit", "--message=Release"]] {
        run::output(git(repository.path()).args(arguments))?;
    }
    Ok(repository)
}

/// Git without the user's settings, such as signed commits.
fn git(folder: &Path) -> Command {
    let mut git = Command::new("git");
    git.args(["-c", "user.name=test", "-c", "user.email=test@example.com"]);
    git.env("GIT_CONFIG_GLOBAL", "/dev/null").current_dir(folder);
    git
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_of_a_shallow_checkout_is_complete_and_has_its_current_files() {
        let run =
            |folder: &Path, arguments: &str| run::output(git(folder).args(arguments.split(' '))).unwrap();
        let checkout = tempfile::tempdir().unwrap();
        let checkout = checkout.path();
        for file in [".gitignore", "deleted", "ignored"] {
            fs::write(checkout.join(file), "ignored").unwrap();
        }
        for arguments in ["init", "add .", "commit --message=First"] {
            run(checkout, arguments);
        }
        fs::write(checkout.join(".git/shallow"), run(checkout, "rev-parse HEAD")).unwrap();
        fs::rename(checkout.join("deleted"), checkout.join("new")).unwrap();
        assert_eq!(run(checkout, "rev-parse --is-shallow-repository"), "true\n");

        let copy = create_from(checkout).unwrap();

        assert_eq!(run(copy.path(), "rev-parse --is-shallow-repository"), "false\n");
        assert_eq!(run(copy.path(), "ls-tree --name-only HEAD"), ".gitignore\nnew\n");
    }
}
