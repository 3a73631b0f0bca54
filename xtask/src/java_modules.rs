//! Runs Maven on the Java client and its Spring Boot starter.

use std::env;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, programs};

use crate::package::output::VERSION;

pub(crate) const FOLDER: &str = "client/java";

/// The modules that are released. Each is in the directory of that name.
pub(crate) const CLIENT: &str = "client";
pub(crate) const STARTER: &str = "spring-boot-starter";

pub(crate) fn folder() -> PathBuf {
    host::workspace().join(FOLDER)
}

/// The jar of a module. `suffix` is empty, or a dash and a classifier.
pub(crate) fn jar(module: &str, suffix: &str) -> PathBuf {
    folder().join(format!("{module}/target/groupcache-{module}-{VERSION}{suffix}.jar"))
}

/// Installs Maven and a JDK if they are missing.
pub(crate) fn maven(progress: &Progress) -> Result<Command> {
    programs::ensure_maven(progress)?;
    let mut maven = Command::new("mvn");
    // A build is too short to gain from the optimizing compiler or from G1. The variable may also name a proxy.
    let options = env::var("MAVEN_OPTS").unwrap_or_default();
    maven.env("MAVEN_OPTS", format!("{options} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"));
    maven.args(["--batch-mode", "--no-transfer-progress"]).current_dir(folder());
    Ok(maven)
}
