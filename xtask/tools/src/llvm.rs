//! Provides `llvm-profdata` in the version of rustc's LLVM, because the format of profiles changes between versions.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::progress::Progress;
use crate::{cargo, conda, run};

const PROFDATA: &str = "llvm-profdata";

/// The path of `llvm-profdata`: rustup's if it is installed, otherwise conda-forge's.
///
/// # Errors
/// When it cannot be installed.
pub fn ensure_profdata(progress: &Progress) -> Result<PathBuf> {
    let library = run::output(Command::new("rustc").args(["--print", "target-libdir"]))?;
    let of_rustup = Path::new(library.trim()).with_file_name("bin").join(PROFDATA);
    if of_rustup.is_file() {
        return Ok(of_rustup);
    }
    let version = cargo::rustc_field("LLVM version")?;
    let release = version.rsplit_once('.').map_or(version.as_str(), |(release, _patch)| release);
    let folder = conda::ensure(&format!("llvm-tools={release}"), progress)
        .with_context(|| format!("{PROFDATA} is missing: run `rustup component add llvm-tools`"))?;
    Ok(folder.join(PROFDATA))
}
