//! Builds the programs in Go that tests run.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::go_module::{self, FOLDER};
use crate::progress::Progress;
use crate::{cargo, go, host, run};

/// The callers and the source of the scenario `ordinary_work`.
pub const ORDINARY_WORK: &str = "e2e/ordinary-work";

/// Builds [`ORDINARY_WORK`].
pub fn build_ordinary_work() -> Result<PathBuf> {
    build(&host::workspace().join(ORDINARY_WORK), ".", "ordinary-work")
}

/// Builds the driver of the Go client.
pub fn build_driver() -> Result<PathBuf> {
    build(&go_module::folder(), "./internal/driver", "go-driver")
}

fn build(module: &Path, package: &str, name: &str) -> Result<PathBuf> {
    let program = cargo::target_folder()?.join(name);
    run::output(go::command(module)?.args(["build", "-buildvcs=false", "-o"]).arg(&program).arg(package))?;
    Ok(program)
}

/// Returns the path of apidiff in Go's build cache.
pub fn build_apidiff(progress: &Progress) -> Result<PathBuf> {
    let mut go = go::command(&host::workspace().join("xtask/apidiff"))?;
    let path = progress.step("building apidiff", || run::output(go.args(["tool", "-n", "apidiff"])))?;
    Ok(path.trim().into())
}

/// Releases the module in a Git repository in `scratch`, and builds copies of these commands in another module that
/// depends on it. Returns the directory of the binaries.
pub fn build_from_git(scratch: &Path, commands: &[&str]) -> Result<PathBuf> {
    // Go's module cache would keep serving an earlier run's module of the same name.
    let url = format!("127.0.0.1/cache{}", scratch.file_name().unwrap_or_default().display());
    let module = format!("{url}.git/{FOLDER}");
    let version = concat!("v", env!("CARGO_PKG_VERSION"));
    let repository = scratch.join("cache");
    let config = scratch.join("gitconfig");
    let user = "[user]\nname = test\nemail = test@example.com\n";
    fs::write(
        &config,
        format!("{user}[url \"file://{}\"]\ninsteadOf = https://{url}\n", repository.display()),
    )?;

    fs::create_dir_all(repository.join("client"))?;
    run::output(Command::new("cp").arg("-R").arg(go_module::folder()).arg(repository.join(FOLDER)))?;
    go_module::set_import_path(&repository, &module)?;
    let tag = format!("{FOLDER}/{version}");
    for arguments in [["init", "."], ["add", "."], ["commit", "--message=Release"], ["tag", &tag]] {
        run::output(
            Command::new("git").args(arguments).env("GIT_CONFIG_GLOBAL", &config).current_dir(&repository),
        )?;
    }

    let application = scratch.join("application");
    for command in commands {
        let source = Path::new(command).join("main.go");
        fs::create_dir_all(application.join(command))?;
        fs::copy(repository.join(FOLDER).join(&source), application.join(&source))?;
    }
    fs::copy(repository.join(FOLDER).join("go.sum"), application.join("go.sum"))?;
    fs::write(
        application.join("go.mod"),
        format!("module application\ngo 1.26.0\nrequire {module} {version}\n"),
    )?;
    let mut go = go::command(&application)?;
    go.env("GOPRIVATE", "127.0.0.1")
        .env("GIT_CONFIG_GLOBAL", &config)
        .env("GIT_ALLOW_PROTOCOL", "file:https");
    run::output(go.args(["build", "-mod=mod", "-buildvcs=false", "-ldflags=-w", "-o", "bin/", "./..."]))?;
    Ok(application.join("bin"))
}
