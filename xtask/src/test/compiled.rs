//! Compiles the tests and binaries, with or without lints, once for all tiers.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use cargo_metadata::diagnostic::DiagnosticLevel;
use cargo_metadata::{Artifact, Message, PackageId};
use groupcache_local_kubernetes::tools::interrupt::Interrupt;
use groupcache_local_kubernetes::tools::{cargo, run};

/// Compiles the workspace's own crates with clippy-driver, which is rustc with lints. `cargo clippy` would compile
/// every dependency a second time. Release binaries are compiled without it, because it skips some optimizations.
const LINTER: (&str, &str) = ("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");

/// One cargo invocation. Crates that need different features are built separately, because cargo unifies features
/// within an invocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Build {
    /// The tests of the default members: what `cargo test` builds.
    Unit,
    /// The simulation, which needs the cache with test hooks that no other binary may have.
    Simulation,
    /// The same without optimizing the simulation itself, which takes most of the time. It is only linted, not run.
    SimulationLints,
    /// The tests and binaries of all crates except the simulation. It reuses the output of [`Build::Unit`].
    Main,
    /// The node's tests with PostgreSQL, which cargo builds only by name.
    Postgres,
    /// The simulation with the node's real transport, and its tests.
    Transport,
    /// The tests named `schedules`. They use the locks and tasks of a model checker, which work in no other test.
    Schedules,
}

/// Selects all crates except the simulation, and the scenarios.
pub(crate) const MAIN_PACKAGES: &str =
    "--workspace --exclude groupcache-sim --features groupcache-e2e/process,groupcache-e2e/kubernetes";

/// With this small example, a build of a few targets shares its dependencies with the tests. Cargo enables the features
/// of dev-dependencies only if it builds a test or an example. It also compiles a macro's dependency with other LTO
/// settings if no target needs it at run time, as this one needs `unicode-ident`; that would rebuild nearly everything.
pub(crate) const TEST_FEATURES: &str = "--example=protogen";

impl Build {
    /// The builds that cover all code. Those of the simulation write the same file, so the one that is run comes last.
    pub(crate) const ALL: [Self; 6] =
        [Self::Unit, Self::SimulationLints, Self::Main, Self::Postgres, Self::Transport, Self::Schedules];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Unit => "the unit and integration tests",
            Self::Simulation => "the simulation",
            Self::SimulationLints => "the simulation, for its lints",
            Self::Main => "all crates",
            Self::Postgres => "the tests with PostgreSQL",
            Self::Transport => "the simulation with the real transport",
            Self::Schedules => "the schedules",
        }
    }

    /// The cargo arguments.
    fn arguments(self) -> String {
        match self {
            Self::Unit => "build --keep-going --tests".to_owned(),
            Self::Simulation => format!("build --workspace --bin sim {TEST_FEATURES}"),
            Self::SimulationLints => {
                format!("{} --config=profile.dev.package.groupcache-sim.opt-level=0", Self::Simulation.arguments())
            }
            Self::Main => format!("build --keep-going --all-targets {MAIN_PACKAGES}"),
            Self::Postgres => format!("build {MAIN_PACKAGES} --test postgres {TEST_FEATURES}"),
            Self::Transport => {
                format!(
                    "build --workspace --features groupcache-sim/wire --bin sim --test runs {TEST_FEATURES}"
                )
            }
            Self::Schedules => {
                "test --no-run --lib --package groupcache-read-through --package groupcache-store --features shuttle".to_owned()
            }
        }
    }
}

/// A cargo command whose build output is shared with every [`Build`] that has the same value of `lints`.
pub(crate) fn cargo_command(lints: bool) -> Command {
    let mut command = cargo::command();
    command.envs(lints.then_some(LINTER));
    command
}

/// The result of a build.
#[derive(Default)]
pub(crate) struct Compiled {
    pub(crate) tests: Vec<TestProgram>,
    /// The path of each binary, by name.
    pub(crate) programs: BTreeMap<String, PathBuf>,
    /// The libraries and macros, including those of third parties.
    pub(crate) libraries: BTreeMap<PackageId, Artifact>,
    /// The number of compiler and lint warnings.
    pub(crate) warnings: usize,
}

/// A test binary that cargo has built.
#[derive(Debug)]
pub(crate) struct TestProgram {
    /// The directory of its crate.
    pub(crate) folder: PathBuf,
    /// The name of the tested library or binary, or of the file in `tests/`.
    pub(crate) name: String,
    path: PathBuf,
}

impl Compiled {
    /// Runs a build.
    ///
    /// # Errors
    /// When something does not compile; the compiler's messages are printed.
    pub(crate) fn build(build: Build, lints: bool, interrupt: &Interrupt) -> Result<Self> {
        Self::run(cargo_command(lints).args(build.arguments().split(' ')), interrupt)
    }

    /// Runs a cargo build command, and collects the binaries that it reports.
    ///
    /// # Errors
    /// As [`Compiled::build`].
    pub(crate) fn run(command: &mut Command, interrupt: &Interrupt) -> Result<Self> {
        let messages = tempfile::NamedTempFile::new()?;
        command.args(["--locked", "--message-format", "json"]);
        let built = interrupt.run(command.stdout(messages.reopen()?));
        let compiled = Self::read(BufReader::new(File::open(messages.path())?))?;
        built.map(|()| compiled)
    }

    /// Reads cargo's messages, and prints those of the compiler.
    fn read(messages: impl BufRead) -> Result<Self> {
        let mut compiled = Self::default();
        for message in Message::parse_stream(messages) {
            match message.context("reading cargo's messages")? {
                Message::CompilerMessage(diagnostic) => {
                    let diagnostic = diagnostic.message;
                    compiled.warnings += usize::from(diagnostic.level == DiagnosticLevel::Warning);
                    eprint!("{}", diagnostic.rendered.unwrap_or(diagnostic.message));
                }
                Message::CompilerArtifact(artifact) if artifact.target.is_custom_build() => {}
                Message::CompilerArtifact(artifact) if artifact.executable.is_none() => {
                    compiled.libraries.insert(artifact.package_id.clone(), artifact);
                }
                Message::CompilerArtifact(artifact) => {
                    let Some(path) = artifact.executable.map(PathBuf::from) else { continue };
                    let name = artifact.target.name;
                    if artifact.profile.test {
                        let folder = artifact
                            .manifest_path
                            .parent()
                            .context("the manifest has no parent directory")?
                            .into();
                        compiled.tests.push(TestProgram { folder, name, path });
                    } else {
                        compiled.programs.insert(name, path);
                    }
                }
                _ => {}
            }
        }
        Ok(compiled)
    }

    /// The path of a binary.
    ///
    /// # Errors
    /// When the build did not produce the binary.
    pub(crate) fn program(&self, name: &str) -> Result<&PathBuf> {
        self.programs.get(name).with_context(|| format!("{name} was not built"))
    }

    /// The tests of a file in `tests/`.
    ///
    /// # Errors
    /// When the build did not produce them.
    pub(crate) fn test(&self, name: &str) -> Result<&TestProgram> {
        self.tests.iter().find(|test| test.name == name).with_context(|| format!("no tests named {name}"))
    }
}

impl TestProgram {
    /// The command that runs the tests as `cargo test` does.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.current_dir(&self.folder).env("CARGO_MANIFEST_DIR", &self.folder);
        command
    }

    /// The full names of the tests whose names contain all these words.
    ///
    /// # Errors
    /// When the binary cannot be run.
    pub(crate) fn names(&self, words: &[&str]) -> Result<Vec<String>> {
        let list = run::output(self.command().args(["--list", "--format", "terse"]))?;
        let names = list.lines().filter_map(|line| line.strip_suffix(": test"));
        Ok(names.filter(|name| words.iter().all(|word| name.contains(word))).map(str::to_owned).collect())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::env;

    use super::*;

    /// xtask's own test binary.
    pub(crate) fn this_program() -> TestProgram {
        let path = env::current_exe().unwrap();
        TestProgram { folder: env!("CARGO_MANIFEST_DIR").into(), name: "groupcache-xtask".into(), path }
    }

    #[test]
    fn tests_are_selected_by_words_in_their_full_names() {
        let names = this_program().names(&["compiled::", "by_words"]).unwrap();

        assert_eq!(names, ["test::compiled::tests::tests_are_selected_by_words_in_their_full_names"]);
    }
}
