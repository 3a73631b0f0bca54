//! Runs Maven on the Java client and its Spring Boot starter.

use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{env, fs};

use anyhow::Result;

use crate::progress::Progress;
use crate::{cargo, host, programs, run};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The directory of the modules.
pub const FOLDER: &str = "client/java";

/// The module of the client, and its directory.
pub const CLIENT: &str = "client";
/// The module of the starter, and its directory.
pub const STARTER: &str = "spring-boot-starter";

/// The goal that writes the libraries of each module into its `target/class-path`.
pub const WRITE_CLASS_PATH: [&str; 3] = [
    "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:build-classpath",
    "-Dmdep.outputFile=target/class-path",
    "-DincludeScope=runtime",
];

/// Whether this process has built the client's jars. Maven would relocate their libraries again in each build.
static IS_BUILT: AtomicBool = AtomicBool::new(false);

/// [`FOLDER`] in the workspace.
pub fn folder() -> PathBuf {
    host::workspace().join(FOLDER)
}

/// The jar of a module. `suffix` is empty, or a dash and a classifier.
pub fn jar(module: &str, suffix: &str) -> PathBuf {
    folder().join(format!("{module}/target/groupcache-{module}-{VERSION}{suffix}.jar"))
}

/// Installs Maven and a JDK if they are missing.
pub fn maven(progress: &Progress) -> Result<Command> {
    programs::ensure_maven(progress)?;
    let mut maven = Command::new("mvn");
    // A build is too short to gain from the optimizing compiler or from G1. The variable may also name a proxy.
    let options = env::var("MAVEN_OPTS").unwrap_or_default();
    maven.env("MAVEN_OPTS", format!("{options} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"));
    maven.args(["--batch-mode", "--no-transfer-progress"]).current_dir(folder());
    Ok(maven)
}

/// Downloads and compiles what the tests need, so that they do not do it while others run in real time.
pub fn prepare(progress: &Progress) -> Result<()> {
    if IS_BUILT.load(Ordering::Relaxed) {
        return Ok(());
    }
    let build =
        || run::output(maven(progress)?.args(["--quiet", "verify", "-DskipTests"]).args(WRITE_CLASS_PATH));
    progress.step("building the Java libraries", build)?;
    IS_BUILT.store(true, Ordering::Relaxed);
    Ok(())
}

/// Returns the settings for the drivers of Java and Spring.
pub fn build_drivers(progress: &Progress) -> Result<[(&'static str, PathBuf); 2]> {
    if !IS_BUILT.load(Ordering::Relaxed) {
        let mut package = maven(progress)?;
        package.args(["--quiet", "--projects", STARTER, "--also-make", "package", "-DskipTests"]);
        progress.step("building the drivers of Java and Spring", || {
            run::output(package.args(WRITE_CLASS_PATH))
        })?;
    }
    let folder = cargo::target_folder()?.join("java-driver");
    fs::create_dir_all(&folder)?;
    fs::copy(jar(CLIENT, ""), folder.join("client.jar"))?;
    fs::copy(jar(CLIENT, "-tests"), folder.join("driver.jar"))?;
    let starter = self::folder().join(STARTER).join("target");
    let libraries = fs::read_to_string(starter.join("class-path"))?;
    let own = [starter.join("test-classes"), jar(STARTER, "")];
    let class_path = env::join_paths(own.into_iter().chain(env::split_paths(&libraries)))?;
    Ok([("JAVA_DRIVER", folder), ("SPRING_CLASS_PATH", class_path.into())])
}
