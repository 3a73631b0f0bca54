//! Runs `docker compose up`, reads a value, and checks what edits compile again.

use std::fs::{self, File};
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::compose;
use groupcache_tools::progress::Progress;
use groupcache_tools::run;

use crate::docker::Docker;

/// Compose merges this file into `compose.yaml`. A release build would take three times as long.
const QUICK_PROFILE: &str = "services: { cache: { build: { args: { PROFILE: dev } } } }";
const KEY: &str = "http://localhost:8080/v1/groups/users/keys/ada";

/// `source` is a copy of the repository, whose images the engine has already built with the profile `dev`.
pub(crate) fn check(docker: &Docker, source: &Path, progress: &Progress) -> Result<()> {
    fs::write(source.join("compose.override.yaml"), QUICK_PROFILE)?;
    let services = compose::services(source, progress)?;
    docker.make_python_image(services["loader"]["image"].as_str().context("the loader has no image")?)?;
    let compose = |arguments: &[&str]| {
        let log = docker.run(docker.command(&["compose"]).args(arguments).current_dir(source))?;
        anyhow::Ok(compiled_crates(&log))
    };

    progress.step("from docker compose up to a value, without compiling again", || {
        let compiled = compose(&["up", "--build", "--detach"])?;
        ensure!(compiled.is_empty(), "it compiled {compiled:?}");
        let mut curl = docker.inside("curl");
        curl.args(["--silent", "--fail", "--noproxy", "*", "--retry", "8", "--retry-all-errors", KEY]);
        let value = run::output(&mut curl)?;
        ensure!(value == "Ada Lovelace", "the cache returned {value:?}");
        compose(&["down"]).map(drop)
    })?;
    progress.step("an edit of the node and the operator compiles only the node", || {
        edit(&source.join("node/src/main.rs"))?;
        edit(&source.join("operator/src/main.rs"))?;
        let compiled = compose(&["build"])?;
        ensure!(compiled == ["groupcache-node"], "it compiled {compiled:?}");
        Ok(())
    })
}

fn compiled_crates(log: &str) -> Vec<String> {
    let names = log.lines().filter_map(|line| line.split_once(" Compiling ")?.1.split(' ').next());
    names.map(str::to_owned).collect()
}

/// Changes a file and makes it look old, as if it came from another clone. Cargo by itself would miss that change.
fn edit(file: &Path) -> Result<()> {
    fs::write(file, fs::read_to_string(file)? + "\n")?;
    Ok(File::open(file)?.set_modified(SystemTime::UNIX_EPOCH)?)
}
