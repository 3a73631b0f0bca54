//! Builds the static binaries of a release for each architecture, or takes existing ones.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use groupcache_local_kubernetes::images::build::ImageDefinition;
use groupcache_local_kubernetes::progress::Progress;
use groupcache_local_kubernetes::tools::{cargo, run, rust};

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
}

/// A directory with the binaries for one architecture.
pub(crate) struct Binaries {
    pub(super) architecture: Architecture,
    pub(super) folder: PathBuf,
}

impl BuildOptions {
    pub(crate) fn binaries(
        &self,
        definitions: &[ImageDefinition],
        progress: &Progress,
    ) -> Result<Vec<Binaries>> {
        let mut selected = Architecture::value_variants().to_vec();
        selected.retain(|one| self.architectures.contains(one));
        if self.binaries.is_none() {
            self.build(&selected, definitions, progress)?;
        }
        let mut all = Vec::new();
        for architecture in selected {
            let folder = self.folder(architecture)?;
            for path in definitions.iter().map(|definition| folder.join(definition.program)) {
                let checked =
                    fs::read(&path).map_err(Into::into).and_then(|bytes| check(&bytes, architecture));
                checked.with_context(|| format!("cannot package {}", path.display()))?;
            }
            all.push(Binaries { architecture, folder });
        }
        Ok(all)
    }

    fn build(
        &self,
        architectures: &[Architecture],
        definitions: &[ImageDefinition],
        progress: &Progress,
    ) -> Result<()> {
        ensure!(
            cfg!(target_os = "linux"),
            "a release can only be built on Linux; elsewhere use the Dockerfile"
        );
        // A missing cross compiler is reported before the first build.
        let mut builds = Vec::new();
        for &architecture in architectures {
            let mut command = cargo::for_images("build", &self.profile, architecture.target());
            rust::prepare_for_target(&mut command, architecture.target(), progress)?;
            for definition in definitions {
                command.args(["--package", definition.package, "--bin", definition.program]);
            }
            builds.push((architecture, command));
        }
        for (architecture, mut command) in builds {
            progress.step(&format!("building for {}", architecture.name()), || {
                run::inherit_output(&mut command)
            })?;
        }
        Ok(())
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
