//! Lints the code in other languages than Rust and Java.
//!
//! These tests get only idle CPU time. The others run in real time, and leave enough of it.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use groupcache_tools::conda::{self, SHELLCHECK, STATICCHECK};
use groupcache_tools::go_programs::ORDINARY_WORK;
use groupcache_tools::node_package::NodePackage;
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, go, go_module, host, python, run};

use crate::built_examples::{Examples, OPENAPI_CHECK};
use crate::checkstyle;
use crate::go::test_command;

/// The Go client, and the benchmarks and test programs that share its dependencies.
const GO_MODULES: [&str; 3] = [go_module::FOLDER, "tests/bench", ORDINARY_WORK];
const PYTHON_SOURCES: [&str; 5] = [
    "client/python/groupcache",
    "client/python/tests",
    "examples/python",
    "tests/bench/functions/python",
    "tests/bench/python-client",
];
/// The test programs that use Redis clients, with a directory for each language.
const REDIS_TESTS: [&str; 2] = ["e2e/redis-clients", "e2e/frameworks"];

/// Also fills Go's build cache for the suite.
#[test]
fn the_go_suite_compiles() -> Result<()> {
    host::use_only_idle_cpu()?;
    // `true` takes the place of each test binary.
    run::output(test_command()?.args(["-exec=true", "./..."])).map(drop)
}

#[test]
fn the_go_modules_pass_gofmt_vet_and_staticcheck() -> Result<()> {
    host::use_only_idle_cpu()?;
    let go = go::command(&go_module::folder())?;
    let mut staticcheck = Command::new(conda::ensure(STATICCHECK, &Progress::default())?.join("staticcheck"));
    // With the same settings, it uses the packages that Go has compiled for the examples.
    staticcheck.envs(go.get_envs().filter_map(|(name, value)| Some((name, value?))));
    staticcheck.arg("./...");
    for module in GO_MODULES {
        let folder = host::workspace().join(module);
        lint_go(&folder, &["./..."])?;
        run::output(staticcheck.current_dir(folder))?;
    }
    Ok(())
}

#[test]
fn the_node_js_client_passes_its_linters() -> Result<()> {
    host::use_only_idle_cpu()?;
    run::output(NodePackage::find(&Progress::default())?.command("npm").args(["run", "lint"])).map(drop)
}

#[test]
fn the_python_client_passes_ruff_and_mypy() -> Result<()> {
    host::use_only_idle_cpu()?;
    let libraries = python::ensure_test_libraries(&Progress::default())?;
    let caches = cargo::target_folder()?;
    let settings = host::workspace().join(python::CLIENT).join("pyproject.toml");
    for tool in ["ruff check --config", "ruff format --diff --config", "mypy --config-file"] {
        let mut python = Command::new("python3");
        python.arg("-m").args(tool.split(' ')).arg(&settings).args(PYTHON_SOURCES);
        python.env("RUFF_NO_CACHE", "true").env("MYPY_CACHE_DIR", caches.join("mypy"));
        run::inherit_output(python.env("PYTHONPATH", &libraries).current_dir(host::workspace()))?;
    }
    Ok(())
}

#[test]
fn the_examples_pass_their_linters_and_type_checkers() -> Result<()> {
    host::use_only_idle_cpu()?;
    let examples = &Examples::find()?;
    lint_go(&examples.folder("go"), &["./calls", "./channel", "./client", "./loader"])?;

    let mut files = ["calls.py", "channel.py", "client.py", "loader.py"].map(PathBuf::from).to_vec();
    files.push(host::workspace().join(OPENAPI_CHECK));
    lint_python(examples, &files)?;
    run::output(examples.python().args(["-m", "mypy"]).args(&files))?;

    run::output(&mut eslint(examples, &examples.folder("node")))?;

    checkstyle::check(&[examples.folder("java").join("src")])?;

    let scripts = ["go", "python", "node"].map(|language| examples.folder(language).join("generate.sh"));
    run::output(
        Command::new(conda::ensure(SHELLCHECK, &Progress::default())?.join("shellcheck")).args(scripts),
    )
    .map(drop)
}

/// Uses the linters of the examples, with their rules.
#[test]
fn the_tests_of_redis_clients_pass_the_linters() -> Result<()> {
    host::use_only_idle_cpu()?;
    let examples = &Examples::find()?;
    let folders = |language| REDIS_TESTS.map(|tests| host::workspace().join(tests).join(language));
    for folder in folders("go").iter().filter(|folder| folder.exists()) {
        lint_go(folder, &["."])?;
    }
    lint_python(examples, &folders("python"))?;
    // Only `require` finds libraries through NODE_PATH.
    let flags = ["--global=console,process,require", "--rule=@typescript-eslint/no-require-imports: off"];
    folders("node").iter().try_for_each(|folder| run::output(eslint(examples, folder).args(flags)).map(drop))
}

fn lint_python(examples: &Examples, paths: &[PathBuf]) -> Result<()> {
    for tool in [["ruff", "check"].as_slice(), &["ruff", "format", "--diff"]] {
        run::output(examples.python().arg("-m").args(tool).arg("--config=pyproject.toml").args(paths))?;
    }
    Ok(())
}

/// The command that lints all files in a directory.
fn eslint(examples: &Examples, folder: &Path) -> Command {
    let tools = examples.folder("node");
    let mut eslint = Command::new(tools.join("node_modules/.bin/eslint"));
    eslint.args(["--max-warnings=0", "--config"]).arg(tools.join("eslint.config.js")).current_dir(folder);
    eslint
}

fn lint_go(folder: &Path, packages: &[&str]) -> Result<()> {
    let go = || go::command(folder);
    let gofmt = Path::new(run::output(go()?.args(["env", "GOROOT"]))?.trim()).join("bin/gofmt");
    let folders = packages.iter().map(|package| package.trim_end_matches("/..."));
    let differences = run::output(Command::new(gofmt).arg("-d").args(folders).current_dir(folder))?;
    ensure!(differences.is_empty(), "gofmt would change:\n{differences}");
    run::output(go()?.arg("vet").args(packages)).map(drop)
}
