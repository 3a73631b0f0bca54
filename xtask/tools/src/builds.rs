//! Compiles the tests and binaries, with or without lints, once for all profiles.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use cargo_metadata::diagnostic::DiagnosticLevel;
use cargo_metadata::{Artifact, Message};

use crate::interrupt::Interrupt;
use crate::{cargo, host};

/// Compiles the workspace's own crates with clippy-driver, which is rustc with lints. `cargo clippy` would compile
/// every dependency a second time. Release binaries are compiled without it, because it skips some optimizations.
pub const LINTER: (&str, &str) = ("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");

/// One cargo invocation. Crates that need different features are built separately, because cargo unifies features
/// within an invocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Build {
    /// The tests of the default members: what `cargo test` builds.
    Unit,
    /// The simulation over messages. It reuses the output of [`Build::Unit`].
    Simulation,
    /// The tests and binaries of all crates except the simulation. It reuses the output of [`Build::Unit`].
    Main,
    /// The node's tests with PostgreSQL, which cargo builds only by name.
    Postgres,
    /// The simulation with the node's real transport, and its tests.
    Transport,
    /// The tests named `schedules`. They use the locks and tasks of a model checker, which work in no other test.
    Schedules,
    /// The model checker, optimized. [`Build::Main`] only lints it.
    Model,
}

/// Selects all crates except the simulation, and the scenarios.
pub const MAIN_PACKAGES: &str = "--workspace --exclude groupcache-sim --features groupcache-e2e/system";

/// Selects the simulation with the real transport.
const WIRE_PACKAGES: &str = "--workspace --features groupcache-sim/wire";

/// Builds with the profile of `cargo test`.
const BUILD: &str = "build --profile=test";

/// With this small example, a build of a few targets shares its dependencies with the tests. Cargo enables the features
/// of dev-dependencies only if it builds a test or an example. It also compiles a macro's dependency with other LTO
/// settings if no target needs it at run time, as this one needs `unicode-ident`; that would rebuild nearly everything.
const TEST_FEATURES: &str = "--example=protogen";

impl Build {
    /// The builds that cover all code.
    pub const ALL: [Self; 5] = [Self::Unit, Self::Main, Self::Postgres, Self::Transport, Self::Schedules];

    /// The name in messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unit => "the unit and integration tests",
            Self::Simulation => "the simulation",
            Self::Main => "all crates",
            Self::Postgres => "the tests with PostgreSQL",
            Self::Transport => "the simulation with the real transport",
            Self::Schedules => "the schedules",
            Self::Model => "the model checker",
        }
    }

    /// The cargo arguments.
    fn arguments(self) -> String {
        match self {
            Self::Unit => format!("{BUILD} --keep-going {}", self.tests()),
            Self::Simulation => format!("{BUILD} --workspace --bin sim {TEST_FEATURES}"),
            Self::Main => format!("{BUILD} --keep-going --all-targets {MAIN_PACKAGES}"),
            Self::Postgres => format!("{BUILD} {}", self.tests()),
            Self::Transport => format!("{BUILD} {} --bin sim", self.tests()),
            Self::Schedules | Self::Model => format!("test --no-run {}", self.tests()),
        }
    }

    /// The arguments with which `cargo test` selects the tests of this build, and compiles nothing more.
    pub fn tests(self) -> String {
        match self {
            Self::Unit => "--tests".to_owned(),
            Self::Main => format!("--tests {MAIN_PACKAGES}"),
            Self::Postgres => format!("{MAIN_PACKAGES} --test postgres {TEST_FEATURES}"),
            Self::Simulation | Self::Transport => format!("{WIRE_PACKAGES} --test runs {TEST_FEATURES}"),
            Self::Schedules => {
                "--lib --package groupcache-read-through --package groupcache-store --features shuttle".to_owned()
            }
            // Its tests search tens of millions of states.
            Self::Model => {
                "--tests --package groupcache-model --config=profile.test.package.groupcache-model.opt-level=3"
                    .to_owned()
            }
        }
    }
}

/// A cargo command whose build output is shared with every [`Build`] that has the same value of `lints`.
pub fn cargo_command(lints: bool) -> Command {
    let mut command = cargo::command();
    command.envs(lints.then_some(LINTER));
    command
}

/// A binary of tests.
pub struct TestBinary {
    /// The name of its target.
    pub name: String,
    /// Its main file, relative to the workspace.
    pub source: PathBuf,
    /// The path of the binary.
    pub program: PathBuf,
    /// The directory of its package, in which `cargo test` runs it.
    pub package: PathBuf,
}

impl TestBinary {
    fn of(artifact: Artifact) -> Option<Self> {
        let source = artifact.target.src_path.as_std_path();
        Some(Self {
            source: source.strip_prefix(host::workspace()).unwrap_or(source).to_owned(),
            name: artifact.target.name,
            program: artifact.executable?.into(),
            package: artifact.manifest_path.parent()?.into(),
        })
    }
}

/// The result of a build.
#[derive(Default)]
pub struct Compiled {
    /// The path of each binary, by name.
    pub programs: BTreeMap<String, PathBuf>,
    /// The test binaries, in the order of their main files.
    pub tests: Vec<TestBinary>,
    /// The libraries and macros, including those of third parties.
    pub libraries: Vec<Artifact>,
    /// The number of compiler and lint warnings.
    pub warnings: usize,
}

impl Compiled {
    /// Runs a build.
    ///
    /// # Errors
    /// When something does not compile; the compiler's messages are printed.
    pub fn build(build: Build, lints: bool, interrupt: &Interrupt) -> Result<Self> {
        Self::run(cargo_command(lints).args(build.arguments().split(' ')), interrupt)
    }

    /// Runs a cargo build command, and collects the binaries that it reports.
    ///
    /// # Errors
    /// As [`Compiled::build`].
    pub fn run(command: &mut Command, interrupt: &Interrupt) -> Result<Self> {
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
                    compiled.libraries.push(artifact);
                }
                Message::CompilerArtifact(artifact) if artifact.profile.test => {
                    compiled.tests.extend(TestBinary::of(artifact));
                }
                Message::CompilerArtifact(Artifact { executable: Some(path), target, .. }) => {
                    compiled.programs.insert(target.name, path.into());
                }
                _ => {}
            }
        }
        compiled.tests.sort_by(|one, other| one.source.cmp(&other.source));
        Ok(compiled)
    }

    /// The path of a binary.
    ///
    /// # Errors
    /// When the build did not produce the binary.
    pub fn program(&self, name: &str) -> Result<&PathBuf> {
        self.programs.get(name).with_context(|| format!("{name} was not built"))
    }
}
