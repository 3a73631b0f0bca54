//! A Docker engine in namespaces of its own, with base images that are made locally.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use groupcache_e2e::server::Server;
use groupcache_e2e::settings;
use groupcache_tools::cached_build::{self, CachedBuild};
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, conda, host, programs, run};
use serde_json::json;
use tempfile::{NamedTempFile, TempDir};

/// The workflows mount a volume at its parent. Overlays cannot be stacked on a container's own file system.
const STORAGE: &str = "/var/lib/groupcache/docker";
/// Debian lacks the plugins that Docker Desktop includes. Later releases of Compose reject conda-forge's buildx, which
/// reports no version.
const CLIENT: &str = "docker-cli=28.3.1 docker-buildx=0.26.1 docker-compose=2.33.0";
/// What the official image `rust:slim` adds to Debian, apart from Rust.
const BASE_PACKAGES: &str = "ca-certificates,gcc,libc6-dev";
const CERTIFICATES: &str = "/etc/ssl/certs/ca-certificates.crt";
/// The address at which slirp4netns forwards to this machine's resolver.
const RESOLVER: &str = "10.0.2.3";

/// A running engine. It ends on drop, with its containers.
pub(crate) struct Docker {
    engine: Server,
    _network: Server,
    /// The socket, the client's configuration, and `bin` with the client.
    folder: TempDir,
}

/// Runs `check` with an engine, and removes its images and its build cache unless they are to be kept.
pub(crate) fn with(progress: &Progress, check: impl FnOnce(&Docker) -> Result<()>) -> Result<()> {
    host::require_root_on_linux()?;
    programs::ensure_network_tools(progress)?;
    programs::ensure_docker(progress)?;
    fs::create_dir_all(STORAGE)?;
    let checked = Docker::start(progress).and_then(|docker| {
        progress.step("making the base image", || docker.make_rust_image(progress))?;
        check(&docker)
    });
    if settings::is_set("KEEP") {
        return checked;
    }
    checked.and(fs::remove_dir_all(STORAGE).with_context(|| format!("removing {STORAGE}")))
}

impl Docker {
    fn start(progress: &Progress) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let path = folder.path();
        let client = conda::ensure(CLIENT, progress)?;
        fs::write(path.join("config.json"), json!({"cliPluginsExtraDirs": [client]}).to_string())?;
        fs::create_dir(path.join("bin"))?;
        symlink(client.join("docker"), path.join("bin/docker"))?;

        let settings = json!({
            "hosts": [socket(path)],
            "data-root": Path::new(STORAGE).join("data"),
            "exec-root": path.join("run"),
            "pidfile": path.join("pid"),
            "dns": [RESOLVER],
            "cgroup-parent": "/groupcache-docker",
        });
        fs::write(path.join("daemon.json"), settings.to_string())?;
        // The engine changes neither this machine's packet filter nor its mounts, and leaves no process behind.
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "--mount", "--pid", "--mount-proc", "--kill-child", "sh", "-c"]);
        // Hides the sockets of a containerd that is running already, which the engine would otherwise use.
        unshare.arg(r#"mkdir -p /run/containerd && mount -t tmpfs none /run/containerd && exec dockerd --config-file "$0""#);
        let mut engine = Server::start(unshare.arg(path.join("daemon.json")))?;
        let mut version = Command::new(client.join("docker"));
        version.args(["--host", &socket(path), "version"]);
        engine.wait_until("Docker to start", || run::output(&mut version))?;

        let mut slirp = Command::new("slirp4netns");
        slirp.args([
            "--configure",
            "--mtu=65520",
            "--disable-host-loopback",
            &engine.id().to_string(),
            "tap0",
        ]);
        let mut network = Server::start(&mut slirp)?;
        let mut route = in_network_of(&engine, "ip");
        route.args(["route", "get", RESOLVER]);
        network.wait_until("Docker's network", || run::output(&mut route))?;
        Ok(Self { engine, _network: network, folder })
    }

    /// The directory with the client.
    pub(crate) fn programs(&self) -> PathBuf {
        self.folder.path().join("bin")
    }

    /// Points the client that a command runs at this engine.
    pub(crate) fn configure(&self, command: &mut Command) {
        command.env("DOCKER_HOST", socket(self.folder.path())).env("DOCKER_CONFIG", self.folder.path());
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut docker = Command::new(self.programs().join("docker"));
        self.configure(docker.args(arguments));
        docker
    }

    /// A command that reaches the ports that containers publish.
    pub(crate) fn inside(&self, program: &str) -> Command {
        in_network_of(&self.engine, program)
    }

    /// Runs a command that may take long, and returns both of its outputs.
    pub(crate) fn run(&self, command: &mut Command) -> Result<String> {
        let log = NamedTempFile::new()?;
        command.stdout(log.as_file().try_clone()?).stderr(log.as_file().try_clone()?);
        run::inherit_output(command).with_context(|| run::last_lines(log.path(), 30))?;
        Ok(fs::read_to_string(log)?)
    }

    /// Makes the Dockerfile's base image from Debian's packages and this machine's Rust.
    fn make_rust_image(&self, progress: &Progress) -> Result<()> {
        let rust = run::output(Command::new("rustc").args(["--print", "sysroot"]))?;
        let archive = NamedTempFile::new_in(STORAGE)?;
        let mut tar = Command::new("tar");
        tar.arg("--create").arg("--file").arg(archive.path());
        tar.args([
            "--exclude=./usr/local/bin",
            "--exclude=./usr/local/lib",
            &format!("--exclude=.{CERTIFICATES}"),
        ]);
        tar.arg("--directory").arg(ensure_debian(progress)?).arg(".");
        tar.args(["--directory", rust.trim(), r"--transform=s,^\(bin\|lib\),./usr/local/\1,S", "bin", "lib"]);
        // This machine may reach crates.io through a proxy with its own certificate authority.
        run::output(tar.arg(CERTIFICATES))?;
        let mut import = self.command(&["import"]);
        run::output(import.arg(archive.path()).arg(rust_image()?)).map(drop)
    }

    /// Makes an image with Debian's Python under the name of an official one.
    pub(crate) fn make_python_image(&self, name: &str) -> Result<()> {
        let context = tempfile::tempdir()?;
        let install = "apt-get update && apt-get install --yes --no-install-recommends python3";
        fs::write(context.path().join("Dockerfile"), format!("FROM {}\nRUN {install}\n", rust_image()?))?;
        self.run(self.command(&["build", "--tag", name]).arg(context.path())).map(drop)
    }
}

fn socket(folder: &Path) -> String {
    format!("unix://{}/docker.sock", folder.display())
}

fn in_network_of(engine: &Server, program: &str) -> Command {
    let mut nsenter = Command::new("nsenter");
    nsenter.args(["--net", "--target", &engine.id().to_string(), program]);
    nsenter
}

fn rust_image() -> Result<String> {
    Ok(format!("docker.io/library/rust:{}-slim-bookworm", cargo::pinned_compiler()?))
}

/// Returns a directory with a minimal Debian.
fn ensure_debian(progress: &Progress) -> Result<PathBuf> {
    let version = cached_build::fingerprint(&[], &[BASE_PACKAGES])?;
    CachedBuild { name: "bookworm", version: &version, title: "installing a minimal Debian" }.ensure(
        progress,
        |folder| {
            let mut debootstrap = Command::new("debootstrap");
            debootstrap.args(["--variant=minbase", "--include", BASE_PACKAGES, "bookworm"]);
            run::output(debootstrap.arg(folder)).map(drop)
        },
    )
}
