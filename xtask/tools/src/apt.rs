//! Installs missing Debian packages, without starting their services.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, bail};

use crate::host;
use crate::progress::Progress;
use crate::run;

/// Debian asks this file whether an installed package may start its service.
const POLICY: &str = "/usr/sbin/policy-rc.d";
/// A policy that forbids starting any service. The comment identifies the file if an interrupted installation leaves it
/// behind.
const NO_SERVICES: &str = "#!/bin/sh\n# Written by `cargo xtask` while it installs packages.\nexit 101\n";

/// Whether this process has updated the package lists.
static IS_UPDATED: AtomicBool = AtomicBool::new(false);

/// A Debian package.
#[derive(Debug)]
pub struct Package {
    /// The name in apt.
    pub name: &'static str,
    /// An executable name or absolute path that exists if the package is installed.
    pub probe: &'static str,
    /// The purpose, which is printed during the installation.
    pub why: &'static str,
}

/// The packages of clients and loaders in other languages.
pub(crate) const LANGUAGE_PACKAGES: &[Package] =
    &[Package { name: "python3-pip", probe: "pip3", why: "installs gRPC for Python" }, JDK, MAVEN];

pub(crate) const MAVEN: Package =
    Package { name: "maven", probe: "mvn", why: "builds Java libraries and installs others" };

pub(crate) const PROTOC: Package =
    Package { name: "protobuf-compiler", probe: "protoc", why: "generates the code of gRPC clients" };

pub(crate) const JDK: Package =
    Package { name: "default-jdk-headless", probe: "javac", why: "runs a client and a loader in Java" };

/// The services of packages. Commands start their own processes instead.
const SERVICES: [(&str, &str); 12] = [
    ("containerd", "containerd.service"),
    ("docker-registry", "docker-registry.service"),
    ("docker.io", "docker.service"),
    ("docker.io", "docker.socket"),
    ("etcd-server", "etcd.service"),
    ("memcached", "memcached.service"),
    ("nginx-light", "nginx.service"),
    ("nutcracker", "nutcracker.service"),
    ("pgbouncer", "pgbouncer.service"),
    ("postgresql", "postgresql.service"),
    ("prometheus", "prometheus.service"),
    ("redis-server", "redis-server.service"),
];

/// Installs the packages whose probe is missing, and disables their services. Services of packages that were installed
/// before are not changed.
///
/// # Errors
/// When a package is missing and cannot be installed: without root, without apt, or because apt fails.
pub fn ensure(packages: &[Package], progress: &Progress) -> Result<()> {
    let missing: Vec<&Package> =
        packages.iter().filter(|package| host::find_program(package.probe).is_none()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let names: Vec<&'static str> = missing.iter().map(|package| package.name).collect();
    if host::find_program("apt-get").is_none() {
        let programs: Vec<String> =
            missing.iter().map(|package| format!("{} ({})", package.probe, package.why)).collect();
        bail!(
            "missing programs: {}. This system has no apt-get: install them with its package manager",
            programs.join(", ")
        );
    }
    if !rustix::process::geteuid().is_root() {
        bail!(
            "missing packages: {0}. Install them with `sudo apt-get install {1}`",
            names.join(", "),
            names.join(" ")
        );
    }
    progress.step(&format!("installing {} Debian packages", missing.len()), || {
        for package in &missing {
            progress.say(&format!("{}: {}", package.name, package.why));
        }
        // Tests that run at the same time may lack the same package, and apt does not wait to update its lists.
        let lock = std::fs::File::create("/run/groupcache-apt.lock")?;
        lock.lock()?;
        let _guard = ServiceGuard::new()?;
        if !IS_UPDATED.load(Ordering::Relaxed) {
            run::output(apt_get().arg("update"))?;
            IS_UPDATED.store(true, Ordering::Relaxed);
        }
        run::output(apt_get().args(["install", "--yes", "--no-install-recommends"]).args(&names))?;
        if let Some(package) = missing.iter().find(|package| host::find_program(package.probe).is_none()) {
            bail!("package {} is installed, but {} is still missing", package.name, package.probe);
        }
        let services = SERVICES.iter().filter(|(package, _)| names.contains(package));
        disable(&services.map(|(_, service)| *service).collect::<Vec<_>>())
    })
}

fn apt_get() -> Command {
    let mut command = Command::new("apt-get");
    command
        .env("DEBIAN_FRONTEND", "noninteractive")
        // needrestart then only lists services, instead of asking or restarting them.
        .env("NEEDRESTART_MODE", "l")
        // Waits for another running installation instead of failing.
        .args(["-qq", "-o", "DPkg::Lock::Timeout=300"]);
    command
}

/// Keeps new packages such as etcd and containerd from starting their services, until it is dropped. An existing policy
/// of the machine is not changed.
struct ServiceGuard {
    /// Whether the policy file is ours, and is to be removed.
    ours: bool,
}

impl ServiceGuard {
    fn new() -> Result<Self> {
        let created = fs::File::options().write(true).create_new(true).open(POLICY);
        match created {
            Ok(mut file) => {
                let guard = Self { ours: true };
                std::io::Write::write_all(&mut file, NO_SERVICES.as_bytes())
                    .and_then(|()| fs::set_permissions(POLICY, fs::Permissions::from_mode(0o755)))
                    .with_context(|| format!("writing {POLICY}"))?;
                Ok(guard)
            }
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                Ok(Self { ours: fs::read_to_string(POLICY).is_ok_and(|text| text == NO_SERVICES) })
            }
            Err(error) => Err(error).with_context(|| format!("creating {POLICY}")),
        }
    }
}

impl Drop for ServiceGuard {
    fn drop(&mut self) {
        if self.ours && Path::new(POLICY).exists() {
            // The installation has finished, so this is only a warning.
            if let Err(error) = fs::remove_file(POLICY) {
                eprintln!("warning: could not remove {POLICY} ({error}); remove it by hand");
            }
        }
    }
}

/// Keeps services from starting at the next boot.
fn disable(services: &[&str]) -> Result<()> {
    if services.is_empty() || !Path::new("/run/systemd/system").exists() {
        return Ok(());
    }
    run::output(Command::new("systemctl").args(["disable", "--quiet"]).args(services)).map(drop)
}
