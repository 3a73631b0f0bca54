//! Provides Rust for another architecture or in the minimum version, and runs binaries of another architecture.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, bail};

use crate::apt::{self, Package};
use crate::progress::Progress;
use crate::{cargo, conda, run};

/// The oldest Rust that builds the workspace.
pub const MINIMUM: &str = env!("CARGO_PKG_RUST_VERSION");

const TO_ARM64: [Package; 2] = [
    Package {
        name: "gcc-aarch64-linux-gnu",
        probe: "aarch64-linux-gnu-gcc",
        why: "compiles and links for arm64",
    },
    Package {
        name: "libc6-dev-arm64-cross",
        probe: "/usr/aarch64-linux-gnu/lib/libc.a",
        why: "is arm64's C library",
    },
];
const TO_AMD64: [Package; 2] = [
    Package {
        name: "gcc-x86-64-linux-gnu",
        probe: "x86_64-linux-gnu-gcc",
        why: "compiles and links for amd64",
    },
    Package {
        name: "libc6-dev-amd64-cross",
        probe: "/usr/x86_64-linux-gnu/lib/libc.a",
        why: "is amd64's C library",
    },
];
const QEMU: Package =
    Package { name: "qemu-user", probe: "qemu-aarch64", why: "runs binaries of another architecture" };

/// Installs what a cargo command needs to build for `target`, and makes the command use it.
///
/// # Errors
/// When the C compiler or Rust's standard library for the target cannot be installed.
pub fn prepare_for_target(command: &mut Command, target: &str, progress: &Progress) -> Result<()> {
    if target == cargo::host_target()? {
        return Ok(());
    }
    let packages = match target {
        "aarch64-unknown-linux-gnu" => &TO_ARM64,
        "x86_64-unknown-linux-gnu" => &TO_AMD64,
        _ => bail!("no cross compiler is known for {target}"),
    };
    apt::ensure(packages, progress)?;
    let linker = format!("CARGO_TARGET_{}_LINKER", target.to_uppercase().replace('-', "_"));
    if env::var_os(&linker).is_none() {
        command.env(linker, packages[0].probe);
    }
    provide_standard_library(command, target, progress)
}

/// Makes a cargo command use a Rust that has the standard library for `target`.
///
/// # Errors
/// When it cannot be installed.
pub fn provide_standard_library(command: &mut Command, target: &str, progress: &Progress) -> Result<()> {
    let library = run::output(Command::new("rustc").args(["--print", "target-libdir", "--target", target]))?;
    if Path::new(library.trim()).is_dir() {
        return Ok(());
    }
    progress
        .say(&format!("rustc lacks {target} (`rustup target add`): using Rust {MINIMUM} from conda-forge"));
    let package = if target.ends_with("-musl") {
        // conda-forge has no build for musl, so cargo compiles it from source.
        command.env("RUSTC_BOOTSTRAP", "1").env("CARGO_UNSTABLE_BUILD_STD", "std");
        "rust-src".to_owned()
    } else {
        format!("rust-std-{target}")
    };
    let folder = conda::ensure(&format!("rust={MINIMUM} {package}={MINIMUM}"), progress)?;
    command.env("RUSTC", folder.join("rustc"));
    Ok(())
}

/// The path of rustc in the minimum version: rustup's if it is installed, otherwise conda-forge's.
///
/// # Errors
/// When it cannot be installed.
pub fn ensure_minimum(progress: &Progress) -> Result<PathBuf> {
    let mut rustup = Command::new("rustup");
    rustup.args(["which", "--toolchain", MINIMUM, "rustc"]).env("RUSTUP_AUTO_INSTALL", "0");
    match run::output(&mut rustup) {
        Ok(path) => Ok(path.trim().into()),
        Err(_) => Ok(conda::ensure(&format!("rust={MINIMUM}"), progress)?.join("rustc")),
    }
}

/// A command that runs a static binary for `target`, under qemu-user if this machine has another architecture.
///
/// # Errors
/// When qemu cannot be installed.
pub fn emulated(binary: &Path, target: &str, progress: &Progress) -> Result<Command> {
    let processor = target.split('-').next().unwrap_or(target);
    if processor == env::consts::ARCH {
        return Ok(Command::new(binary));
    }
    apt::ensure(&[QEMU], progress)?;
    let mut qemu = Command::new(format!("qemu-{processor}"));
    qemu.arg(binary);
    Ok(qemu)
}
