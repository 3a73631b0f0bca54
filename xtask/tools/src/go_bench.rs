//! Builds the binary in `tests/bench/go/`, which benchmarks the Go cache libraries.

use std::path::PathBuf;

use anyhow::Result;

use crate::cached_build::{self, CachedBuild};
use crate::progress::Progress;
use crate::{go, host, run};

/// The files of the binary. A change of one of them causes a new build.
const SOURCES: [&str; 8] =
    ["go.mod", "go.sum", "main.go", "measure.go", "golang.go", "mailgun.go", "groupcachego.go", "otter.go"];

/// Returns the path of the binary, which is built first if necessary.
///
/// # Errors
/// When the Go module proxy does not respond, or the binary does not build.
pub fn ensure_built(progress: &Progress) -> Result<PathBuf> {
    let source = host::workspace().join("tests/bench/go");
    let version = cached_build::fingerprint(&SOURCES.map(|file| source.join(file)), &[])?;
    let title = "building the caches written in Go";
    let folder = CachedBuild { name: "go-bench", version: &version, title }.ensure(progress, |folder| {
        run::output(go::command(&source)?.args(["vet", "."]))?;
        run::output(go::command(&source)?.args(["build", "-o"]).arg(folder.join("bench")).arg(".")).map(drop)
    })?;
    Ok(folder.join("bench"))
}
