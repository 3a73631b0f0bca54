//! The tier `clients`: tests the Go and Python clients, lints and runs what applications in other languages start
//! from, and lints the tests of Redis clients.

use std::ffi::OsString;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{panic, thread};

use anyhow::{Context, Result, ensure};
use groupcache_launcher::ports::free_port;
use groupcache_local_kubernetes::images::archive::host_architecture;
use groupcache_tools::grpc_examples::{self, EXAMPLES, PYTHON_LIBRARIES};
use groupcache_tools::progress::Progress;
use groupcache_tools::{conda, go, host, programs, python, run};
use serde_json::Value;

use crate::go_module;
use crate::package::npm;
use crate::test::process::ORDINARY_WORK;
use crate::test::server::{self, Server, curl};
use crate::test::world::World;
use crate::test::{checkstyle, go_client, hung_node, java_client, load_tokens, node_client, python_client};

const COMPOSE: &str = "docker-compose=5.5.1";
const SHELLCHECK: &str = "shellcheck=0.11";
const LANGUAGES: [&str; 4] = ["go", "python", "node", "java"];
const OPENAPI_CHECK: &str = "e2e/openapi/check.py";
/// The test programs that use Redis clients, with a directory for each language.
const REDIS_TESTS: [&str; 2] = ["e2e/redis-clients", "e2e/frameworks"];

pub(crate) fn install_tools(progress: &Progress) -> Result<()> {
    for package in [COMPOSE, SHELLCHECK, go_client::STATICCHECK] {
        conda::ensure(package, progress)?;
    }
    npm::ensure_node(progress)?;
    python::ensure_test_libraries(progress)?;
    programs::ensure_java(progress)?;
    programs::ensure_redis(progress)?;
    java_client::prepare(progress)?;
    grpc_examples::ensure_built(progress).map(drop)
}

/// Runs all checks.
///
/// # Errors
/// When an example has a lint or a type error or does not work, or a description does not match the node.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    let progress = world.progress;
    let node = node(world)?;
    programs::ensure_test_tools(progress)?;
    let examples = Examples { root: grpc_examples::ensure_built(progress)? };
    let python_path = python_client::assemble(world)?;
    // The tests run in real time and leave much of the CPU idle, which is enough for the compiler and the linters.
    let background = progress.in_background();
    thread::scope(|scope| {
        let linting = scope.spawn(|| {
            host::use_only_idle_cpu()?;
            background.step("compiling the tests of the Go client", go_client::compile_tests)?;
            lint_all(&examples, &node, &background)
        });
        let tested = test_all(&examples, &python_path, &node, world);
        let wait = || linting.join().unwrap_or_else(|payload| panic::resume_unwind(payload));
        tested.and(progress.step("waiting for the linters", wait))
    })?;
    if world.all {
        progress.step("generated gRPC clients while a node hangs", || {
            hung_node::check(&node, |language| examples.program(language, "calls"))
        })?;
    }
    Ok(())
}

fn test_all(examples: &Examples, python_path: &OsString, node: &Path, world: &World<'_>) -> Result<()> {
    let progress = world.progress;
    for language in LANGUAGES {
        let title = format!("the client and the loader in {EXAMPLES}/{language}");
        progress.step(&title, || check_example(examples, language, node))?;
    }
    java_client::check(node, world)?;
    progress.step("the OpenAPI description", || check_openapi(examples, node))?;
    progress.step("the example for load tokens", || load_tokens::check(node, progress))?;
    node_client::check(node, progress)?;
    progress.step("Go programs with the client from a Git repository", || check_go_programs(node))?;
    progress.step("the tests of the Python client", || python_client::test(python_path, node))?;
    progress.step("the tests of the Go client", || go_client::test(node))
}

/// The binary of the node that clients are tested with.
pub(super) fn node(world: &mut World<'_>) -> Result<PathBuf> {
    match &world.binaries {
        Some(folder) => Ok(fs::canonicalize(folder.join(host_architecture()).join("groupcache-node"))?),
        None => world.programs()?.remove("groupcache-node").context("the node was not built"),
    }
}

fn lint_all(examples: &Examples, node: &Path, progress: &Progress) -> Result<()> {
    progress.step("the Compose file", || check_compose(node, progress))?;
    progress.step("linting the Go client and checking its generated code", || {
        go_module::check()?;
        lint_go(&go_module::folder(), &["./..."])?;
        lint_go(&host::workspace().join(go_client::BENCHMARKS), &["./..."])?;
        lint_go(&host::workspace().join(ORDINARY_WORK), &["./..."])?;
        go_client::staticcheck(progress)
    })?;
    progress.step("linting the Python client and checking its types", || python_client::lint(progress))?;
    progress.step("linting the examples and checking their types", || examples.lint(progress))?;
    progress.step("linting the tests of Redis clients", || examples.lint_redis_tests())
}

/// The built copy of the examples.
struct Examples {
    root: PathBuf,
}

impl Examples {
    fn folder(&self, language: &str) -> PathBuf {
        self.root.join(EXAMPLES).join(language)
    }

    fn python(&self) -> Command {
        let mut python = Command::new("python3");
        python.env("PYTHONPATH", self.root.join(PYTHON_LIBRARIES)).current_dir(self.folder("python"));
        python
    }

    /// The command of the program `client`, `loader` or `calls` in a language.
    fn program(&self, language: &str, name: &str) -> Command {
        let folder = self.folder(language);
        let mut command = match language {
            "go" => Command::new(folder.join("dist").join(name)),
            "python" => Command::new("python3"),
            "java" => Command::new("java"),
            _ => Command::new("node"),
        };
        if language == "python" {
            let path = format!("generated:{}", self.root.join(PYTHON_LIBRARIES).display());
            command.env("PYTHONPATH", path).env("PYTHONUTF8", "1").arg(format!("{name}.py"));
        }
        if language == "java" {
            let class = format!("example.{}{}", name[..1].to_uppercase(), &name[1..]);
            command.args(["-XX:TieredStopAtLevel=1", "-cp", "target/classes:target/dependency/*", &class]);
            // Java decodes its arguments as the locale says.
            command.env("LC_ALL", "C.UTF-8");
        }
        command.args((language == "node").then(|| format!("dist/{name}.js")));
        command.current_dir(folder).env("no_grpc_proxy", "127.0.0.1");
        command
    }

    fn lint(&self, progress: &Progress) -> Result<()> {
        lint_go(&self.folder("go"), &["./calls", "./channel", "./client", "./loader"])?;

        let mut files = ["calls.py", "channel.py", "client.py", "loader.py"].map(PathBuf::from).to_vec();
        files.push(host::workspace().join(OPENAPI_CHECK));
        self.lint_python(&files)?;
        run::output(self.python().args(["-m", "mypy"]).args(&files))?;

        run::output(&mut self.eslint(&self.folder("node")))?;

        checkstyle::check(&[self.folder("java").join("src")])?;

        let scripts = ["go", "python", "node"].map(|language| self.folder(language).join("generate.sh"));
        run::output(Command::new(conda::ensure(SHELLCHECK, progress)?.join("shellcheck")).args(scripts))
            .map(drop)
    }

    /// Uses the linters of the examples, with their rules.
    fn lint_redis_tests(&self) -> Result<()> {
        let folders = |language| REDIS_TESTS.map(|tests| host::workspace().join(tests).join(language));
        for folder in folders("go").iter().filter(|folder| folder.exists()) {
            lint_go(folder, &["."])?;
        }
        self.lint_python(&folders("python"))?;
        // Only `require` finds libraries through NODE_PATH.
        let flags = ["--global=console,process,require", "--rule=@typescript-eslint/no-require-imports: off"];
        folders("node").iter().try_for_each(|folder| run::output(self.eslint(folder).args(flags)).map(drop))
    }

    fn lint_python(&self, paths: &[PathBuf]) -> Result<()> {
        for tool in [["ruff", "check"].as_slice(), &["ruff", "format", "--diff"]] {
            run::output(self.python().arg("-m").args(tool).arg("--config=pyproject.toml").args(paths))?;
        }
        Ok(())
    }

    /// The command that lints all files in a directory.
    fn eslint(&self, folder: &Path) -> Command {
        let tools = self.folder("node");
        let mut eslint = Command::new(tools.join("node_modules/.bin/eslint"));
        eslint.args(["--max-warnings=0", "--config"]).arg(tools.join("eslint.config.js")).current_dir(folder);
        eslint
    }
}

fn lint_go(folder: &Path, packages: &[&str]) -> Result<()> {
    let go = || go::command(folder);
    let gofmt = Path::new(run::output(go()?.args(["env", "GOROOT"]))?.trim()).join("bin/gofmt");
    let folders = packages.iter().map(|package| package.trim_end_matches("/..."));
    let differences = run::output(Command::new(gofmt).arg("-d").args(folders).current_dir(folder))?;
    ensure!(differences.is_empty(), "gofmt would change:\n{differences}");
    run::output(go()?.arg("vet").args(packages)).map(drop)
}

/// Starts a ring of one node with this configuration, and returns its data port when it is ready.
fn start_node(program: &Path, config: &str) -> Result<(Server, SocketAddr)> {
    let node = server::start_ring(&mut [Command::new(program)], config)?.remove(0);
    Ok((node.server, node.ports.data))
}

/// Checks that the client gets the loader's values, and that its Remove removes the key that it has read.
fn check_example(examples: &Examples, language: &str, node: &Path) -> Result<()> {
    let address = free_port();
    let mut loader = Server::start(examples.program(language, "loader").arg(address.to_string()))?;
    loader.wait_until("the loader to listen", || Ok(std::net::TcpStream::connect(address)?))?;
    let config = format!(
        "resources: {{ limits: {{ memory: 256Mi }} }}\ngroups: [{{ name: users, maxBytes: 16Mi }}]\n\
         loaders: [{{ name: users, timeoutMilliseconds: 5000, grpc: {{ target: '{address}' }} }}]\n"
    );
    let (_node, data) = start_node(node, &config)?;
    let client = |key: &str| run::output(examples.program(language, "client").args([&data.to_string(), key]));
    for (key, path, value) in [("ada", "ada", "Ada Lovelace"), ("jürgen/1", "j%C3%BCrgen%2F1", "Jürgen")] {
        let url = format!("http://{data}/v1/groups/users/keys/{path}");
        let cached = || curl(&["--header", "Cache-Control: only-if-cached", &url]);
        loader.wait_until("the key to be cached", || curl(&[&url]).and_then(|_| cached()))?;
        let printed = client(key)?;
        ensure!(printed.trim() == value, "the client printed {printed:?} for {key}");
        let after = cached().unwrap_or_else(|error| error.to_string());
        ensure!(after.contains("not-cached"), "the client did not remove {key}: {after}");
    }
    let printed = client("nobody")?;
    ensure!(printed.trim() == "not found", "the client printed {printed:?} for a missing key");
    Ok(())
}

/// Runs the programs of the migration guide, with the guide's configuration.
fn check_go_programs(node: &Path) -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let programs = go_client::build_from_git(scratch.path(), &["example", "example/mailgun"])?;
    let config = fs::read_to_string(host::workspace().join("examples/cacheclusters/from-go.yaml"))?;
    let (_node, data) = start_node(node, &config)?;
    for name in ["example", "mailgun"] {
        let printed = run::output(Command::new(programs.join(name)).args(["-cache", &data.to_string()]))?;
        ensure!(printed.trim() == "the user 7", "{name} printed {printed:?}");
    }
    Ok(())
}

fn check_openapi(examples: &Examples, node: &Path) -> Result<()> {
    let config = fs::read_to_string(host::workspace().join("e2e/openapi/cache.yaml"))?;
    let (mut node, data) = start_node(node, &config.replace("LOADER", &free_port().to_string()))?;
    let url = format!("http://{data}/v1/groups/notes/keys/first");
    node.wait_until("the node to accept writes", || curl(&["--request", "PUT", "--data", "1", &url]))?;
    let files = [OPENAPI_CHECK, "docs/reference/openapi.yaml"].map(|file| host::workspace().join(file));
    run::inherit_output(examples.python().args(files).arg(data.to_string()))
}

/// Validates the file without a Docker engine, and has the node check the command and the file that it would get.
fn check_compose(node: &Path, progress: &Progress) -> Result<()> {
    let services = compose_services(host::workspace(), progress)?;
    let source = |service: &str| services[service]["volumes"][0]["source"].as_str().unwrap_or_default();
    ensure!(
        Path::new(source("loader")).is_file(),
        "the loader mounts {:?}, which is no file",
        source("loader")
    );
    let words = services["cache"]["command"].as_array().context("the cache has no command")?;
    let mounted = &services["cache"]["volumes"][0]["target"];
    let words = words
        .iter()
        .map(|word| if word == mounted { source("cache") } else { word.as_str().unwrap_or_default() });
    run::output(Command::new(node).args(words).arg("--check")).map(drop)
}

/// The services of the Compose file in a directory, as Compose reads them.
pub(super) fn compose_services(folder: &Path, progress: &Progress) -> Result<Value> {
    let mut compose = Command::new(conda::ensure(COMPOSE, progress)?.join("docker-compose"));
    let text = run::output(compose.args(["config", "--format=json"]).current_dir(folder))?;
    Ok(serde_json::from_str::<Value>(&text)?["services"].take())
}
