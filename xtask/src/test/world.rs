//! The resources that the tiers share: compiled tests and binaries, and a Kubernetes cluster with the images.

use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result};
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_local_kubernetes::images::build::{self, IMAGES, Images, NODE};
use groupcache_tools::distribution::Distribution;
use groupcache_tools::interrupt::Interrupt;
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, host};

use crate::test::TestCommand;
use crate::test::compiled::{Build, Compiled};
use crate::test::part::Part;
use crate::test::repeat::Repeat;

/// The name of the test cluster, which is separate from the demo's cluster.
pub(crate) const CLUSTER: &str = "groupcache-test";
const HOSTS: u8 = 2;

/// The options of the run, and the resources that the tiers share. Each resource is created when a tier first needs it,
/// and removed at the end of the run.
pub(crate) struct World<'a> {
    pub(crate) progress: &'a Progress,
    pub(crate) interrupt: Interrupt,
    /// Run only tests with this word in their name.
    pub(crate) only: Option<String>,
    /// Existing binaries for the tiers `clients` and `package`.
    pub(crate) binaries: Option<PathBuf>,
    /// Whether to repeat the tests of a tier, to find flaky tests.
    pub(crate) repeat: Repeat,
    /// Also run the long tests, with release binaries.
    pub(crate) all: bool,
    /// Of those, run only this part.
    pub(crate) part: Option<Part>,
    /// Whether to keep the cluster and Docker's build cache after the run.
    pub(crate) keep: bool,
    /// Whether builds run the lints. The quick tiers by themselves do not, so that they need no clippy.
    pub(crate) lints: bool,
    /// Whether rustc is the version pinned in the Dockerfile. Warnings and changed instruction counts fail the run only
    /// with that version.
    pub(crate) is_pinned_compiler: bool,
    /// The path of the xtask binary. It is read at startup, because building the tests replaces the file.
    pub(crate) xtask: PathBuf,
    /// For each build, the file in which cargo-nextest has listed its test binaries.
    pub(crate) test_binaries: BTreeMap<Build, PathBuf>,
    /// The node to test in place of a compiled one.
    node: Option<PathBuf>,
    compiled: BTreeMap<Build, Arc<Compiled>>,
    hosts: u8,
    cluster: Option<Cluster>,
    images: Option<Images>,
    /// Whether the cluster may be running, completely or in part.
    started_cluster: bool,
}

impl<'a> World<'a> {
    /// # Errors
    /// When the path of this binary or the compiler version cannot be read, or the given node does not exist.
    pub(crate) fn new(
        progress: &'a Progress,
        interrupt: Interrupt,
        command: &TestCommand,
        lints: bool,
    ) -> Result<Self> {
        let other_compiler = cargo::other_compiler()?;
        if lints && let Some((installed, pinned)) = &other_compiler {
            progress.say(&format!(
                "Rust {installed} is installed, but the Dockerfile pins {pinned}: warnings and instruction counts are shown, but do not fail the run"
            ));
        }
        Ok(Self {
            is_pinned_compiler: other_compiler.is_none(),
            progress,
            interrupt,
            only: command.only.clone(),
            binaries: command.binaries.clone(),
            all: command.all || command.part.is_some(),
            part: command.part,
            keep: command.keep,
            lints,
            repeat: command.repeat.clone(),
            xtask: env::current_exe().context("reading the path of the xtask binary")?,
            test_binaries: BTreeMap::new(),
            node: command.node.as_deref().map(find_node).transpose()?,
            compiled: BTreeMap::new(),
            hosts: HOSTS,
            cluster: None,
            images: None,
            started_cluster: false,
        })
    }

    /// The same options and finished builds, for tiers that run in another thread and need no cluster.
    pub(crate) fn in_background<'b>(&self, progress: &'b Progress) -> World<'b> {
        World {
            progress,
            interrupt: self.interrupt.clone(),
            only: self.only.clone(),
            binaries: self.binaries.clone(),
            repeat: self.repeat.clone(),
            all: self.all,
            part: self.part,
            keep: self.keep,
            lints: self.lints,
            is_pinned_compiler: self.is_pinned_compiler,
            xtask: self.xtask.clone(),
            test_binaries: self.test_binaries.clone(),
            node: self.node.clone(),
            compiled: self.compiled.clone(),
            hosts: HOSTS,
            cluster: None,
            images: None,
            started_cluster: false,
        }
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

    /// The paths of the images' binaries, by name: those compiled with the tests, or with `--all` the static, optimized
    /// binaries of a release.
    ///
    /// # Errors
    /// When a binary does not build.
    pub(crate) fn programs(&mut self) -> Result<BTreeMap<&'static str, PathBuf>> {
        self.interrupt.check()?;
        if self.all { self.release_programs() } else { self.test_programs() }
    }

    /// Like [`World::programs`] with `--all`. A node that the user has given spares the release build.
    ///
    /// # Errors
    /// When a binary does not build.
    pub(crate) fn release_programs(&mut self) -> Result<BTreeMap<&'static str, PathBuf>> {
        if self.node.is_some() { self.test_programs() } else { build::programs(&IMAGES, self.progress) }
    }

    fn test_programs(&mut self) -> Result<BTreeMap<&'static str, PathBuf>> {
        let compiled = self.compiled(Build::Main)?;
        let mut programs = BTreeMap::new();
        for definition in IMAGES {
            programs.insert(definition.program, compiled.program(definition.program)?.clone());
        }
        if let Some(node) = &self.node {
            programs.insert(NODE.program, node.clone());
        }
        Ok(programs)
    }

    /// The Kubernetes of the tests. Only `--all` can afford to build the newest supported release.
    pub(crate) fn distribution(&self) -> Distribution {
        if self.all { Distribution::Source } else { Distribution::quickest() }
    }

    /// The test cluster, which is started on first use.
    ///
    /// # Errors
    /// When this host cannot run a cluster.
    pub(crate) fn cluster(&mut self) -> Result<&Cluster> {
        if self.cluster.is_none() {
            self.interrupt.check()?;
            host::require_root_on_linux()?;
            self.started_cluster = true;
            self.cluster = Some(Cluster::up(CLUSTER, Some(self.hosts), self.distribution(), self.progress)?);
        }
        self.cluster.as_ref().context("the cluster was just brought up")
    }

    /// The test cluster, with the images on its nodes.
    ///
    /// # Errors
    /// When an image does not build or a node rejects it.
    pub(crate) fn cluster_with_images(&mut self) -> Result<(&Cluster, &Images)> {
        if self.images.is_none() {
            let progress = self.progress;
            let programs = self.programs()?;
            let archives = build::pack(&IMAGES, &programs, progress)?;
            self.images = Some(build::import(self.cluster()?, &archives, progress)?);
        }
        let cluster = self.cluster.as_ref().context("the cluster was just brought up")?;
        Ok((cluster, self.images.as_ref().context("the images were just built")?))
    }

    /// Removes the cluster. The next one has this many hosts.
    ///
    /// # Errors
    /// As [`World::clean_up`].
    pub(crate) fn replace_cluster(&mut self, hosts: u8) -> Result<()> {
        self.hosts = hosts;
        self.images = None;
        self.clean_up()
    }

    /// Removes the cluster.
    ///
    /// # Errors
    /// When a part of the cluster could not be removed.
    pub(crate) fn clean_up(&mut self) -> Result<()> {
        self.cluster = None;
        if std::mem::take(&mut self.started_cluster) {
            Cluster::down(CLUSTER, true, self.progress)?;
        }
        Ok(())
    }
}

/// The absolute path, because scenarios run in another directory.
fn find_node(path: &Path) -> Result<PathBuf> {
    path.canonicalize().with_context(|| format!("cannot find the node {}", path.display()))
}
