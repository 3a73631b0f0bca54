//! The options of a run, and the builds that its profiles share.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Result, ensure};
use groupcache_local_kubernetes::images::build::{self, IMAGES, NODE};
use groupcache_tools::builds::{Build, Compiled, LINTER};
use groupcache_tools::interrupt::Interrupt;
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, nextest};

use crate::test::options::Options;

/// The options of the run, and the builds that have ended. Each build runs when a profile first needs it.
#[derive(Clone)]
pub(crate) struct World<'a> {
    pub(crate) progress: &'a Progress,
    pub(crate) options: &'a Options,
    pub(crate) interrupt: Interrupt,
    /// The name of the profile that is running.
    pub(crate) profile: &'static str,
    /// Whether that profile runs long tests, with release binaries.
    pub(crate) all: bool,
    /// Whether builds run the lints. The default profiles by themselves do not, so that they need no clippy.
    pub(crate) lints: bool,
    /// Whether rustc is the version pinned in the Dockerfile. Warnings fail the run only with that version.
    pub(crate) is_pinned_compiler: bool,
    /// Whether `--keep` has left the test cluster running.
    pub(crate) has_kept_cluster: bool,
    /// For each build, the file in which cargo-nextest has listed its test binaries.
    test_binaries: BTreeMap<Build, PathBuf>,
    compiled: BTreeMap<Build, Arc<Compiled>>,
}

impl<'a> World<'a> {
    /// # Errors
    /// When the compiler version cannot be read, or a given path does not exist.
    pub(crate) fn new(progress: &'a Progress, options: &'a Options, lints: bool) -> Result<Self> {
        for path in options.node.iter().chain(&options.binaries) {
            ensure!(path.exists(), "cannot find {}", path.display());
        }
        let other_compiler = cargo::other_compiler()?;
        if lints && let Some((installed, pinned)) = &other_compiler {
            progress.say(&format!(
                "Rust {installed} is installed, but the Dockerfile pins {pinned}: warnings and instruction counts are shown, but do not fail the run"
            ));
        }
        Ok(Self {
            progress,
            options,
            interrupt: Interrupt::listen()?,
            profile: "",
            all: false,
            lints,
            is_pinned_compiler: other_compiler.is_none(),
            has_kept_cluster: false,
            test_binaries: BTreeMap::new(),
            compiled: BTreeMap::new(),
        })
    }

    /// The same options and finished builds, for profiles that run in another thread.
    pub(crate) fn in_background(&self, progress: &'a Progress) -> Self {
        Self { progress, ..self.clone() }
    }

    /// Runs a command and shows its output, until it exits or the user interrupts it.
    ///
    /// # Errors
    /// When the command fails.
    pub(crate) fn run(&self, command: &mut Command) -> Result<()> {
        self.interrupt.run(command)
    }

    /// The result of a build, which runs only the first time.
    ///
    /// # Errors
    /// When something does not compile.
    pub(crate) fn compiled(&mut self, build: Build) -> Result<Arc<Compiled>> {
        if let Some(compiled) = self.compiled.get(&build) {
            return Ok(Arc::clone(compiled));
        }
        let title = format!("compiling {}", build.name());
        let compiled =
            Arc::new(self.progress.step(&title, || Compiled::build(build, self.lints, &self.interrupt))?);
        self.compiled.insert(build, Arc::clone(&compiled));
        Ok(compiled)
    }

    /// Compiles a build, and writes the list of its test binaries into a file. With that list, cargo-nextest does not
    /// call `cargo test`, which would wait for the lock of a build in the background.
    ///
    /// # Errors
    /// When something does not compile, or cargo-nextest cannot be installed.
    pub(crate) fn list_binaries(&mut self, build: Build) -> Result<PathBuf> {
        if let Some(file) = self.test_binaries.get(&build) {
            return Ok(file.clone());
        }
        let mut nextest = cargo::in_workspace(nextest::install(self.progress)?);
        self.compiled(build)?;
        nextest.envs(self.lints.then_some(LINTER));
        nextest.args(["nextest", "list", "--locked", "--list-type=binaries-only", "--message-format=json"]);
        nextest.args(build.tests().split(' '));
        let folder = cargo::target_folder()?.join("nextest");
        fs::create_dir_all(&folder)?;
        let file = folder.join(format!("{build:?}.json"));
        self.run(nextest.stdout(File::create(&file)?))?;
        self.test_binaries.insert(build, file.clone());
        Ok(file)
    }

    /// The paths of the images' binaries, by name: those compiled with the tests, or for long tests the static,
    /// optimized binaries of a release.
    ///
    /// # Errors
    /// When a binary does not build.
    pub(crate) fn programs(&mut self) -> Result<BTreeMap<&'static str, PathBuf>> {
        self.interrupt.check()?;
        if self.all { self.release_programs() } else { self.test_programs() }
    }

    /// Like [`World::programs`] for long tests. A node that the user has given spares the release build.
    ///
    /// # Errors
    /// When a binary does not build.
    pub(crate) fn release_programs(&mut self) -> Result<BTreeMap<&'static str, PathBuf>> {
        if self.options.node.is_some() {
            self.test_programs()
        } else {
            build::programs(&IMAGES, self.progress)
        }
    }

    fn test_programs(&mut self) -> Result<BTreeMap<&'static str, PathBuf>> {
        let compiled = self.compiled(Build::Main)?;
        let mut programs = BTreeMap::new();
        for definition in IMAGES {
            programs.insert(definition.program, compiled.program(definition.program)?.clone());
        }
        if let Some(node) = &self.options.node {
            programs.insert(NODE.program, node.clone());
        }
        Ok(programs)
    }
}
