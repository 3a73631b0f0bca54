//! Builds a recent PgBouncer from the sources of Debian 13. conda-forge has none, and Debian's binary needs a newer C
//! library than older releases have.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::apt::{self, Package};
use crate::cached_build::{self, CachedBuild};
use crate::progress::Progress;
use crate::run;

const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";
const SUITE: &str = "trixie main";

const PACKAGES: &[Package] = &[
    Package { name: "debian-archive-keyring", probe: KEYRING, why: "verifies PgBouncer's sources" },
    Package { name: "libevent-dev", probe: "/usr/include/event.h", why: "is PgBouncer's event loop" },
    Package { name: "make", probe: "make", why: "builds PgBouncer" },
    Package { name: "pkg-config", probe: "pkg-config", why: "finds PgBouncer's libraries" },
];

/// Returns the path of the binary, after building it if it is not in the cache.
///
/// # Errors
/// When the sources cannot be downloaded or built.
pub fn ensure_recent(progress: &Progress) -> Result<PathBuf> {
    apt::ensure(PACKAGES, progress)?;
    let version = cached_build::fingerprint(&[], &[SUITE])?;
    let cached = CachedBuild { name: "pgbouncer", version: &version, title: "building a recent PgBouncer" };
    Ok(cached.ensure(progress, build)?.join("pgbouncer"))
}

fn build(into: &Path) -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let folder = temporary.path();
    fs::create_dir_all(folder.join("lists/partial"))?;
    let run = |program: &str, arguments: &[&str]| {
        run::output(Command::new(program).args(arguments).current_dir(folder))
    };
    let mirrors = run("apt-get", &["indextargets", "--format", "$(SITE)", "Label: Debian"])?;
    let mirror = mirrors.lines().next().context("apt knows no Debian mirror: run `apt-get update`")?;
    fs::write(folder.join("sources.list"), format!("deb-src [signed-by={KEYRING}] {mirror} {SUITE}\n"))?;
    // With lists of its own, apt leaves the system's as they are.
    let own = [
        "Dir::Etc::SourceList=./sources.list",
        "Dir::Etc::SourceParts=-",
        "Dir::State::Lists=./lists",
        "Dir::Cache=.",
    ];
    let options = own.map(|option| format!("-o={}", option.replace("=.", &format!("={}", folder.display()))));
    let options = options.each_ref().map(String::as_str);
    run("apt-get", &[&options[..], &["update"]].concat())?;
    run("apt-get", &[&options[..], &["source", "--download-only", "pgbouncer"]].concat())?;
    let mut names = fs::read_dir(folder)?.flatten().map(|file| file.file_name().display().to_string());
    let archive = names.find(|name| name.ends_with(".orig.tar.gz")).context("apt downloaded no sources")?;
    run("tar", &["--extract", "--strip-components=1", "--file", &archive])?;
    run("sh", &["configure", "--without-openssl", "--without-cares"])?;
    run("make", &["pgbouncer"])?;
    fs::copy(folder.join("pgbouncer"), into.join("pgbouncer")).context("copying the binary")?;
    Ok(())
}
