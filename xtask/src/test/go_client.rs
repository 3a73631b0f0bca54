//! Checks the Go client, as part of the tier `clients`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use groupcache_local_kubernetes::progress::Progress;
use groupcache_local_kubernetes::tools::{conda, go, run};

use crate::go_module::{self, FOLDER};

const STATICCHECK: &str = "staticcheck=2026.1";

/// Runs the module's tests with the race detector.
pub(super) fn test(node: &Path) -> Result<()> {
    let mut go = go::command(&go_module::folder())?;
    // Only the race detector needs cgo. It has all dependencies compiled again, which is faster without inlining, debug
    // information and a second run of vet. The parallel tests mostly wait.
    go.env("CGO_ENABLED", "1").env("GROUPCACHE_NODE", node);
    go.args([
        "test",
        "-race",
        "-gcflags=all=-l -dwarf=false",
        "-vet=off",
        "-count=1",
        "-parallel=8",
        "./...",
    ]);
    run::inherit_output(&mut go)
}

pub(super) fn staticcheck(progress: &Progress) -> Result<()> {
    let go = go::command(&go_module::folder())?;
    let mut staticcheck = Command::new(conda::ensure(STATICCHECK, progress)?.join("staticcheck"));
    // With the same settings, it uses the packages that Go has compiled for the examples.
    staticcheck.envs(go.get_envs().filter_map(|(name, value)| Some((name, value?))));
    run::output(staticcheck.arg("./...").current_dir(go_module::folder())).map(drop)
}

/// Releases the module in a Git repository in `scratch`, and builds its example as an application that depends on it.
pub(super) fn build_example_from_git(scratch: &Path) -> Result<PathBuf> {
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
    fs::create_dir(&application)?;
    fs::copy(repository.join(FOLDER).join("example/main.go"), application.join("main.go"))?;
    fs::copy(repository.join(FOLDER).join("go.sum"), application.join("go.sum"))?;
    fs::write(
        application.join("go.mod"),
        format!("module application\ngo 1.26.0\nrequire {module} {version}\n"),
    )?;
    let mut go = go::command(&application)?;
    go.env("GOPRIVATE", "127.0.0.1")
        .env("GIT_CONFIG_GLOBAL", &config)
        .env("GIT_ALLOW_PROTOCOL", "file:https");
    run::output(go.args(["build", "-mod=mod", "-buildvcs=false"]))?;
    Ok(application.join("application"))
}
