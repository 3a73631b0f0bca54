//! Installs the tools of the Python client, and builds its wheel.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result};

use crate::apt::{self, Package};
use crate::builds::Compiled;
use crate::cached_build::{self, CachedBuild};
use crate::progress::Progress;
use crate::{cargo, host, run, rust};

/// The Python client, in the workspace.
pub const CLIENT: &str = "client/python";

/// Zig links against any version of glibc and against musl, for every architecture and without a container.
const WHEEL_TOOLS: [&str; 2] = ["maturin==1.17.1", "ziglang==0.15.2"];
const PIP: Package =
    Package { name: "python3-pip", probe: "pip3", why: "installs the tools of the Python client" };

/// A command that installs the requirements that are added to it into a directory.
#[must_use]
pub fn install_into(folder: &Path) -> Command {
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile", "--target"]);
    pip.arg(folder);
    pip
}

/// Returns a directory for `PYTHONPATH` with the libraries and linters of the client's tests.
///
/// # Errors
/// When they cannot be installed.
pub fn ensure_test_libraries(progress: &Progress) -> Result<PathBuf> {
    apt::ensure(&[PIP], progress)?;
    let requirements = [host::workspace().join(CLIENT).join("tests/requirements.txt")];
    // Compiled libraries work only with the Python that installed them.
    let python = run::output(Command::new("python3").arg("--version"))?;
    let version = cached_build::fingerprint(&requirements, &[&python])?;
    let title = "installing the libraries of the Python client's tests";
    CachedBuild { name: "python-client", version: &version, title }.ensure(progress, |folder| {
        run::output(install_into(folder).arg("--requirement").args(&requirements)).map(drop)
    })
}

/// Returns a `PYTHONPATH` with the package and the libraries of its tests. The extension module is the one that was
/// compiled with the other tests, because maturin would compile all dependencies again.
pub fn assemble_client(compiled: &Compiled, progress: &Progress) -> Result<OsString> {
    let library = compiled.libraries.iter().find(|library| library.target.name == "groupcache_python");
    let extension = library.and_then(|library| library.filenames.first());
    let extension = extension.context("the extension module was not built")?;
    let folder = cargo::target_folder()?.join("python-client");
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    assemble_in(folder, extension.as_std_path(), progress)
}

/// Like [`assemble_client`], in a new directory and with any build of the extension module.
pub fn assemble_in(folder: PathBuf, extension: &Path, progress: &Progress) -> Result<OsString> {
    fs::create_dir(&folder)?;
    run::output(
        Command::new("cp").arg("-R").arg(host::workspace().join(CLIENT).join("groupcache")).arg(&folder),
    )?;
    fs::copy(extension, folder.join("groupcache/_native.abi3.so"))
        .with_context(|| format!("copying {}", extension.display()))?;
    Ok(env::join_paths([folder, ensure_test_libraries(progress)?])?)
}

/// Builds the wheel in an empty directory, and returns its path. It runs with glibc 2.28 or musl 1.2, as the target
/// says, whatever the C library of this host.
///
/// # Errors
/// When maturin cannot be installed, or the build fails.
pub fn build_wheel(target: &str, profile: &str, into: &Path, progress: &Progress) -> Result<PathBuf> {
    apt::ensure(&[PIP], progress)?;
    let version = cached_build::fingerprint(&[], &WHEEL_TOOLS)?;
    let tools = CachedBuild { name: "maturin", version: &version, title: "installing maturin and Zig" }
        .ensure(progress, |folder| run::output(install_into(folder).args(WHEEL_TOOLS)).map(drop))?;
    let mut maturin = Command::new(tools.join("bin/maturin"));
    maturin.args(["build", "--target", target, "--profile", profile, "--out"]).arg(into);
    // maturin fails if the library needs a symbol that the platform lacks.
    let platform = if target.ends_with("-musl") { "musllinux_1_2" } else { "manylinux_2_28" };
    maturin.args(["--zig", "--compatibility", platform]).env("PYTHONPATH", &tools);
    // The static binaries have other flags, so in one directory each build would discard the other.
    maturin.arg("--target-dir").arg(cargo::target_folder()?.join("wheel"));
    maturin.current_dir(host::workspace().join(CLIENT));
    rust::provide_standard_library(&mut maturin, target, progress)?;
    progress.step(&format!("building the wheel for {target}"), || run::inherit_output(&mut maturin))?;
    Ok(fs::read_dir(into)?.next().context("maturin wrote no wheel")??.path())
}

/// The targets of a release's wheels, for the architecture of this glibc target.
#[must_use]
pub fn wheel_targets(target: &str) -> [String; 2] {
    [target.to_owned(), target.replace("-gnu", "-musl")]
}
