//! Builds the Go binaries in `e2e/go-fleet/`, which form a ring with nodes.

use std::path::PathBuf;

use anyhow::Result;

use crate::cached_build::{self, CachedBuild};
use crate::progress::Progress;
use crate::{go, host, run};

/// One binary for each library, and one that prints the owners of keys.
const PROGRAMS: [&str; 4] = ["./golang", "./groupcachego", "./mailgun", "./rings"];

/// The files of the binaries. A change of one of them causes a new build. Those in `guide/` are only checked.
const SOURCES: [&str; 8] = [
    "go.mod",
    "go.sum",
    "member/member.go",
    "golang/main.go",
    "groupcachego/main.go",
    "mailgun/main.go",
    "rings/main.go",
    "guide/golang/main.go",
];

/// Returns the directory with the binaries, which are built first if necessary.
///
/// # Errors
/// When the Go module proxy does not respond, or a binary does not build.
pub fn ensure_built(progress: &Progress) -> Result<PathBuf> {
    let source = host::workspace().join("e2e/go-fleet");
    let version = cached_build::fingerprint(&SOURCES.map(|file| source.join(file)), &PROGRAMS)?;
    let title = "building Go programs with the libraries of the groupcache family";
    CachedBuild { name: "go-fleet", version: &version, title }.ensure(progress, |folder| {
        run::output(go::command(&source)?.args(["vet", "./..."]))?;
        let mut build = go::command(&source)?;
        build.args(["build", "-o"]).arg(format!("{}/", folder.display())).args(PROGRAMS);
        run::output(&mut build).map(drop)
    })
}
