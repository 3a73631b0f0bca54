//! Builds the static binaries of a release for each architecture, or takes existing ones.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use groupcache_local_kubernetes::images::build::{ImageDefinition, NODE, release_packages};
use groupcache_local_kubernetes::images::optimize;
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, run, rust};

/// A processor architecture that releases support, on Linux.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Architecture {
    Amd64,
    Arm64,
}

impl Architecture {
    /// The name in images and in Kubernetes.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    pub(crate) fn target(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64-unknown-linux-gnu",
            Self::Arm64 => "aarch64-unknown-linux-gnu",
        }
    }

    /// The field `e_machine` of an ELF header.
    fn machine(self) -> usize {
        match self {
            Self::Amd64 => 62,
            Self::Arm64 => 183,
        }
    }
}

/// The options that say how to get the binaries.
#[derive(Args)]
pub(crate) struct BuildOptions {
    /// The architectures to package
    #[arg(
        long = "arch",
        value_name = "LIST",
        value_enum,
        value_delimiter = ',',
        default_value = "amd64,arm64"
    )]
    pub(crate) architectures: Vec<Architecture>,
    /// The cargo profile to build with
    #[arg(long, default_value = "release", conflicts_with = "binaries")]
    pub(crate) profile: String,
    /// Build nothing, not even the client libraries, and take static binaries from FOLDER/amd64 and FOLDER/arm64
    #[arg(long, value_name = "FOLDER")]
    pub(crate) binaries: Option<PathBuf>,
    /// Do not run `cargo xtask optimize` for the node of this machine's architecture
    #[arg(long)]
    pub(crate) plain: bool,
    /// Take this node for its architecture, such as one that was optimized on another machine. Repeatable
    #[arg(long = "node", value_name = "FILE")]
    pub(crate) nodes: Vec<PathBuf>,
}

/// The binaries for one architecture.
pub(crate) struct Binaries {
    pub(super) architecture: Architecture,
    folder: PathBuf,
    node: NodeSource,
}

/// Where the node of an architecture comes from.
#[derive(Debug, PartialEq, Eq)]
enum NodeSource {
    /// The directory of the other binaries.
    Folder,
    /// `cargo xtask optimize`, which has yet to run.
    Optimize,
    File(PathBuf),
}

impl Binaries {
    pub(super) fn path(&self, program: &str) -> PathBuf {
        match &self.node {
            NodeSource::File(node) if program == NODE.program => node.clone(),
            _ => self.folder.join(program),
        }
    }
}

impl BuildOptions {
    pub(crate) fn binaries(
        &self,
        definitions: &[ImageDefinition],
        progress: &Progress,
    ) -> Result<Vec<Binaries>> {
        let mut all = self.plan(&cargo::host_target()?)?;
        if self.binaries.is_none() {
            self.build(&mut all, definitions, progress)?;
        }
        for binaries in &all {
            for path in definitions.iter().map(|definition| binaries.path(definition.program)) {
                let checked = fs::read(&path)
                    .map_err(Into::into)
                    .and_then(|bytes| check(&bytes, binaries.architecture));
                checked.with_context(|| format!("cannot package {}", path.display()))?;
            }
        }
        Ok(all)
    }

    /// Where the binaries of each selected architecture will be.
    fn plan(&self, host_target: &str) -> Result<Vec<Binaries>> {
        let mut all = Vec::new();
        for &architecture in Architecture::value_variants() {
            if self.architectures.contains(&architecture) {
                // The training runs the node.
                let can_train = architecture.target() == host_target;
                let node =
                    if self.optimizes() && can_train { NodeSource::Optimize } else { NodeSource::Folder };
                all.push(Binaries { architecture, folder: self.folder(architecture)?, node });
            }
        }
        for node in &self.nodes {
            let bytes = fs::read(node).with_context(|| format!("reading {}", node.display()))?;
            let binaries = all.iter_mut().find(|binaries| check(&bytes, binaries.architecture).is_ok());
            let binaries = binaries.with_context(|| {
                format!("{} is not a static binary for a selected architecture", node.display())
            })?;
            binaries.node = NodeSource::File(node.clone());
        }
        Ok(all)
    }

    fn optimizes(&self) -> bool {
        !self.plain && self.profile == "release" && self.binaries.is_none()
    }

    fn build(
        &self,
        all: &mut [Binaries],
        definitions: &[ImageDefinition],
        progress: &Progress,
    ) -> Result<()> {
        ensure!(
            cfg!(target_os = "linux"),
            "a release can only be built on Linux; elsewhere use the Dockerfile"
        );
        // A missing cross compiler is reported before the first build.
        let mut builds = Vec::new();
        for Binaries { architecture, node, .. } in &*all {
            let mut command = self.cargo_build(*architecture, node, definitions);
            rust::prepare_for_target(&mut command, architecture.target(), progress)?;
            if self.optimizes() && *node == NodeSource::Folder {
                let name = architecture.name();
                progress.say(&format!("the node for {name} is a plain build: this machine cannot train it"));
            }
            builds.push((*architecture, command));
        }
        for binaries in all.iter_mut().filter(|binaries| binaries.node == NodeSource::Optimize) {
            binaries.node = NodeSource::File(optimize::node(progress)?);
        }
        for (architecture, mut command) in builds {
            progress.step(&format!("building for {}", architecture.name()), || {
                run::inherit_output(&mut command)
            })?;
        }
        Ok(())
    }

    fn cargo_build(
        &self,
        architecture: Architecture,
        node: &NodeSource,
        definitions: &[ImageDefinition],
    ) -> Command {
        let mut command = cargo::for_images("build", &self.profile, architecture.target());
        // Always the same packages, so that no binary depends on which others are built with it.
        command.args(release_packages());
        for definition in definitions {
            if definition.program != NODE.program || *node == NodeSource::Folder {
                command.args(["--bin", definition.program]);
            }
        }
        command
    }

    fn folder(&self, architecture: Architecture) -> Result<PathBuf> {
        if let Some(folder) = &self.binaries {
            return Ok(folder.join(architecture.name()));
        }
        let profile = self.profile.as_str();
        let folder = if matches!(profile, "dev" | "test") { "debug" } else { profile };
        Ok(cargo::target_folder()?.join(architecture.target()).join(folder))
    }
}

/// Checks that a binary can run in an image of this architecture, which has no shared libraries.
fn check(binary: &[u8], architecture: Architecture) -> Result<()> {
    const PT_INTERP: usize = 3;
    let number = |at: usize, length: usize| {
        let bytes = binary.get(at..).and_then(|rest| rest.get(..length)).context("it is truncated")?;
        anyhow::Ok(bytes.iter().rev().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    };
    ensure!(binary.starts_with(b"\x7fELF\x02\x01"), "it is not a 64-bit Linux binary");
    ensure!(number(18, 2)? == architecture.machine(), "it is not built for {}", architecture.name());
    let table = number(32, 8)?;
    let entry_bytes = number(54, 2)?;
    let entries = number(56, 2)?;
    for entry in 0..entries {
        let kind = number(table.saturating_add(entry * entry_bytes), 4)?;
        ensure!(kind != PT_INTERP, "it is linked dynamically; build it with `-C target-feature=+crt-static`");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use groupcache_local_kubernetes::images::build::{OPERATOR, UNICODE_LOADER};

    use super::*;

    /// An arm64 ELF header, followed by one program header of this type.
    fn binary(segment: u8) -> Vec<u8> {
        let mut bytes = vec![0; 120];
        bytes[..6].copy_from_slice(b"\x7fELF\x02\x01");
        for (at, byte) in [(18, 183), (32, 64), (54, 56), (56, 1), (64, segment)] {
            bytes[at] = byte;
        }
        bytes
    }

    #[derive(Parser)]
    struct Arguments {
        #[command(flatten)]
        options: BuildOptions,
    }

    /// The sources of the nodes, on an amd64 machine.
    fn nodes(flags: &[&str]) -> Result<Vec<NodeSource>> {
        let arguments = Arguments::try_parse_from(["package"].iter().chain(flags))?;
        let plan = arguments.options.plan(Architecture::Amd64.target())?;
        Ok(plan.into_iter().map(|binaries| binaries.node).collect())
    }

    #[test]
    fn a_release_optimizes_the_node_that_this_machine_can_run() {
        assert_eq!(nodes(&[]).unwrap(), [NodeSource::Optimize, NodeSource::Folder]);
        for flag in ["--plain", "--profile=dev", "--binaries=elsewhere"] {
            assert_eq!(nodes(&[flag]).unwrap(), [NodeSource::Folder, NodeSource::Folder], "{flag}");
        }
    }

    /// Catches: other features of shared crates, and so new images, when `install` is repeated with `--quickstart`.
    #[test]
    fn a_further_binary_selects_no_further_package() {
        let options = Arguments::parse_from(["package"]).options;
        let line = |definitions: &[ImageDefinition]| {
            run::command_line(&options.cargo_build(Architecture::Amd64, &NodeSource::Folder, definitions))
        };
        assert_eq!(
            line(&[NODE, OPERATOR, UNICODE_LOADER]),
            line(&[NODE, OPERATOR]) + " --bin unicode-loader"
        );
    }

    #[test]
    fn a_given_node_is_packaged_for_its_architecture() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, binary(1)).unwrap();
        let flag = format!("--node={}", file.path().display());

        let [amd64, arm64] = nodes(&[&flag]).unwrap().try_into().unwrap();

        assert_eq!(amd64, NodeSource::Optimize);
        let binaries = Binaries { architecture: Architecture::Arm64, folder: "built".into(), node: arm64 };
        assert_eq!(binaries.path(NODE.program), file.path());
        assert_eq!(binaries.path("groupcachectl"), PathBuf::from("built/groupcachectl"));
        let error = nodes(&[&flag, "--arch=amd64"]).unwrap_err();
        assert!(error.to_string().contains("a selected architecture"), "{error}");
    }

    #[test]
    fn only_static_binaries_of_the_architecture_are_packaged() {
        let error = |bytes: &[u8], architecture| check(bytes, architecture).unwrap_err().to_string();
        check(&binary(1), Architecture::Arm64).unwrap();
        assert!(error(&binary(1), Architecture::Amd64).contains("not built for amd64"));
        assert!(error(&binary(3), Architecture::Arm64).contains("dynamically"));
        assert!(error(&binary(1)[..60], Architecture::Arm64).contains("truncated"));
        assert!(error(b"#!/bin/sh", Architecture::Arm64).contains("not a 64-bit"));
    }
}
