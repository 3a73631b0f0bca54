//! Checks the Go client, as part of the tier `clients`, and builds applications with it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_local_kubernetes::images::archive::{self, Content, ImageRef};
use groupcache_tools::progress::Progress;
use groupcache_tools::{conda, go, host, run};

use crate::go_module::{self, FOLDER};
use crate::test::process::ORDINARY_WORK;

pub(super) const STATICCHECK: &str = "staticcheck=2026.1";
pub(super) const BENCHMARKS: &str = "tests/bench";

/// Runs the module's tests with the race detector.
pub(super) fn test(node: &Path) -> Result<()> {
    // The parallel tests mostly wait.
    run::inherit_output(test_command()?.env("GROUPCACHE_NODE", node).args([
        "-count=1",
        "-parallel=8",
        "./...",
    ]))
}

/// Fills Go's build cache for [`test()`].
pub(super) fn compile_tests() -> Result<()> {
    // `true` takes the place of each test binary.
    run::output(test_command()?.args(["-exec=true", "./..."])).map(drop)
}

fn test_command() -> Result<Command> {
    let mut go = go::command(&go_module::folder())?;
    // Only the race detector needs cgo. It has all dependencies compiled again, which is faster without inlining, debug
    // information and a second run of vet.
    go.env("CGO_ENABLED", "1").args(["test", "-race", "-gcflags=all=-l -dwarf=false", "-vet=off"]);
    Ok(go)
}

/// Lints the client, and the benchmarks and test programs that share its dependencies.
pub(super) fn staticcheck(progress: &Progress) -> Result<()> {
    let go = go::command(&go_module::folder())?;
    let mut staticcheck = Command::new(conda::ensure(STATICCHECK, progress)?.join("staticcheck"));
    // With the same settings, it uses the packages that Go has compiled for the examples.
    staticcheck.envs(go.get_envs().filter_map(|(name, value)| Some((name, value?))));
    staticcheck.arg("./...");
    for module in [FOLDER, BENCHMARKS, ORDINARY_WORK] {
        run::output(staticcheck.current_dir(host::workspace().join(module)))?;
    }
    Ok(())
}

/// Builds the image of the scenario `go_application`, and imports it into every node of a cluster.
pub(super) fn import_application(cluster: &Cluster) -> Result<ImageRef> {
    let scratch = tempfile::tempdir()?;
    let programs = build_from_git(scratch.path(), &["internal/traffic"])?;
    let mut content = Content::new(&["/traffic"]);
    content.add_file("/traffic", &programs.join("traffic"), 0o755)?;
    let archive = archive::pack("go-application", &content)?;
    cluster.import(&archive)?;
    Ok(archive.reference)
}

/// Releases the module in a Git repository in `scratch`, and builds copies of these commands in another module that
/// depends on it. Returns the directory of the binaries.
pub(super) fn build_from_git(scratch: &Path, commands: &[&str]) -> Result<PathBuf> {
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
