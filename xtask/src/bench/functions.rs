//! `cargo xtask bench --only functions`: builds the drivers, and returns the command of the Go program that runs them.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::Result;
use clap::{Args, ValueEnum};
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, go, host, java_modules, node_package, programs, python, run};

const FOLDER: &str = "tests/bench/functions";

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Language {
    Spring,
    Node,
    Python,
    Go,
    Rust,
}

/// The options that only this benchmark has.
#[derive(Args)]
pub(super) struct FunctionsOptions {
    /// The languages of `functions`
    #[arg(long, value_delimiter = ',', default_value = "spring,node,python,go,rust")]
    languages: Vec<Language>,
    /// The rows of `functions`, such as hit-1,miss-32
    #[arg(long, default_value = "all", conflicts_with = "write")]
    rows: String,
    /// The numbers of nodes in `functions`
    #[arg(long, default_value = "3,12")]
    sizes: String,
    /// For `functions`, take rust-driver and libgroupcache_python.so from this directory instead of building them
    #[arg(long, value_name = "DIRECTORY")]
    drivers: Option<PathBuf>,
}

pub(super) fn command(options: &FunctionsOptions, scratch: &Path, progress: &Progress) -> Result<Command> {
    programs::ensure_redis(progress)?;
    let folder = host::workspace().join(FOLDER);
    let mut bench = go::command(&folder)?;
    let names = options.languages.iter().filter_map(ValueEnum::to_possible_value);
    let names: Vec<String> = names.map(|name| name.get_name().to_owned()).collect();
    bench.args([
        "run",
        ".",
        "-languages",
        &names.join(","),
        "-rows",
        &options.rows,
        "-sizes",
        &options.sizes,
    ]);

    let has = |language| options.languages.contains(&language);
    if has(Language::Spring) {
        bench.env("CLASSPATH", build_spring(&folder.join("spring/target"), progress)?);
    }
    if has(Language::Node) {
        let mut tsc = node_package::build_with_tests(progress)?.command("npx");
        run::output(tsc.args(["tsc", "--noCheck", "--project"]).arg(folder.join("node")))?;
        // Its `PATH` has Node.js.
        bench.envs(tsc.get_envs().filter_map(|(name, value)| Some((name, value?))));
    }
    if has(Language::Python) || has(Language::Rust) {
        let built = match &options.drivers {
            Some(drivers) => std::path::absolute(drivers)?,
            None => build_rust(progress)?,
        };
        bench.arg("-rust-driver").arg(built.join("rust-driver"));
        if has(Language::Python) {
            let extension = built.join("libgroupcache_python.so");
            bench.env("PYTHONPATH", python::assemble_in(scratch.join("python"), &extension, progress)?);
        }
    }
    Ok(bench)
}

/// Returns the class path.
fn build_spring(target: &Path, progress: &Progress) -> Result<OsString> {
    let mut maven = java_modules::maven(progress)?;
    maven.args(["--quiet", "--activate-profiles=benchmark", "--projects=:groupcache-spring-bench"]);
    maven.args(["--also-make", "package", "-DskipTests"]).args(java_modules::WRITE_CLASS_PATH);
    progress.step("building the driver of Spring", || run::output(&mut maven))?;
    let libraries = fs::read_to_string(target.join("class-path"))?;
    Ok(env::join_paths([target.join("classes")].into_iter().chain(env::split_paths(&libraries)))?)
}

/// Returns the directory of the Rust driver and of Python's extension module, which cannot be linked statically.
fn build_rust(progress: &Progress) -> Result<PathBuf> {
    let mut build = cargo::command();
    build.args(["build", "--release", "--locked"]);
    build.args(["--package=groupcache-rust-driver", "--package=groupcache-python"]);
    progress.step("building the drivers of Rust and Python", || run::inherit_output(&mut build))?;
    Ok(cargo::target_folder()?.join("release"))
}
