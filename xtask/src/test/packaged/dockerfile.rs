//! Builds Compose's image from the Dockerfile with buildah, runs it, and checks what edits compile again.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use groupcache_local_kubernetes::progress::Progress;
use groupcache_local_kubernetes::tools::cached_build::{self, CachedBuild};
use groupcache_local_kubernetes::tools::{self, cargo, host, run};
use serde_json::Value;
use tempfile::TempDir;

use crate::test::world::World;
use crate::test::{clients, fresh_repository};

/// The workflows mount a volume here. Overlays cannot be stacked on a container's own file system.
const STORAGE: &str = "/var/lib/groupcache";
/// What the official image `rust:slim` adds to Debian, apart from Rust.
const BASE_PACKAGES: &str = "ca-certificates,gcc,libc6-dev";
const CERTIFICATES: &str = "/etc/ssl/certs/ca-certificates.crt";
const IMAGE: &str = "localhost/compose";

pub(super) fn check(world: &World<'_>) -> Result<()> {
    let progress = world.progress;
    host::require_root_on_linux()?;
    tools::ensure_buildah(progress)?;
    let buildah = Buildah::new()?;
    progress.step("making the base image", || buildah.make_base_image(progress))?;
    let source = fresh_repository::create()?;
    let source = source.path();
    let service = &clients::compose_services(source, progress)?["cache"];
    let build = || buildah.build(&service["build"], world);
    let mounted = service["volumes"][0]["source"].as_str().context("the cache mounts no file")?;

    progress.step("Compose's image compiles only the node", || {
        let compiled = build()?;
        let has = |name: &str| compiled.iter().any(|found| found == name);
        ensure!(has("groupcache-node") && has("tokio"), "the first build compiled only {compiled:?}");
        for other in ["groupcache-operator", "groupcache-examples"] {
            ensure!(!has(other), "{other} was compiled");
        }
        buildah.check_configuration(service, mounted)
    })?;
    progress.step("an edit of the file that Compose mounts compiles nothing", || {
        edit(Path::new(mounted))?;
        let compiled = build()?;
        ensure!(compiled.is_empty(), "it compiled {compiled:?}");
        Ok(())
    })?;
    progress.step("an edit of the node compiles only the node", || {
        edit(&source.join("node/src/main.rs"))?;
        let compiled = build()?;
        ensure!(compiled == ["groupcache-node"], "it compiled {compiled:?}");
        Ok(())
    })
}

/// Changes a file and makes it look old, as if it came from another clone. Cargo by itself would miss that change.
fn edit(file: &Path) -> Result<()> {
    fs::write(file, fs::read_to_string(file)? + "\n")?;
    Ok(File::open(file)?.set_modified(SystemTime::UNIX_EPOCH)?)
}

/// buildah with its own images and cache mounts, which are removed on drop.
struct Buildah {
    folder: TempDir,
}

impl Buildah {
    fn new() -> Result<Self> {
        fs::create_dir_all(STORAGE)?;
        Ok(Self { folder: tempfile::Builder::new().prefix("buildah-").tempdir_in(STORAGE)? })
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let folder = self.folder.path();
        let mut buildah = Command::new("buildah");
        buildah.env("TMPDIR", folder).env("BUILDAH_ISOLATION", "chroot");
        buildah.arg("--root").arg(folder.join("root")).arg("--runroot").arg(folder.join("run"));
        buildah
            .args(["--storage-driver=overlay", "--storage-opt=overlay.skip_mount_home=true"])
            .args(arguments);
        buildah
    }

    /// Makes the Dockerfile's base image from Debian's packages and this machine's Rust, so that no registry is needed.
    fn make_base_image(&self, progress: &Progress) -> Result<()> {
        let rust = run::output(Command::new("rustc").args(["--print", "sysroot"]))?;
        let rust = Path::new(rust.trim());
        run::output(&mut self.command(&["from", "--name=base", "scratch"]))?;
        let root = PathBuf::from(run::output(&mut self.command(&["mount", "base"]))?.trim());
        let copy = |from: &Path, to: &str| {
            run::output(
                Command::new("cp").args(["--archive", "--no-target-directory"]).arg(from).arg(root.join(to)),
            )
        };
        copy(&ensure_debian(progress)?, "")?;
        copy(&rust.join("bin"), "usr/local/bin")?;
        copy(&rust.join("lib"), "usr/local/lib")?;
        // This machine may reach crates.io through a proxy with its own certificate authority.
        fs::copy(CERTIFICATES, root.join(CERTIFICATES.trim_start_matches('/')))?;
        let name = format!("docker.io/library/rust:{}-slim-bookworm", cargo::pinned_compiler()?);
        run::output(&mut self.command(&["commit", "--rm", "base", &name])).map(drop)
    }

    /// Builds an image as the section `build` of a Compose service says, but unoptimized. Returns the compiled crates.
    fn build(&self, section: &Value, world: &World<'_>) -> Result<Vec<String>> {
        let text = |field: &str| section[field].as_str().with_context(|| format!("the build has no {field}"));
        let mut build = self.command(&["build", "--layers", "--pull-never", "--build-arg=PROFILE=dev"]);
        for (name, value) in section["args"].as_object().into_iter().flatten() {
            build.arg(format!("--build-arg={name}={}", value.as_str().unwrap_or_default()));
        }
        build.args(["--target", text("target")?, "--tag", IMAGE, text("context")?]);
        let log = self.folder.path().join("build.log");
        world.run(build.stderr(File::create(&log)?)).with_context(|| run::last_lines(&log, 30))?;
        let log = fs::read_to_string(log)?;
        let crates = log.lines().filter_map(|line| line.trim().strip_prefix("Compiling ")?.split(' ').next());
        Ok(crates.map(str::to_owned).collect())
    }

    /// Runs the service's command in the image, with `--check`.
    fn check_configuration(&self, service: &Value, mounted: &str) -> Result<()> {
        let target = service["volumes"][0]["target"].as_str().unwrap_or_default();
        let words = service["command"].as_array().context("the cache has no command")?;
        run::output(&mut self.command(&["from", "--name=cache", "--pull-never", IMAGE]))?;
        let mut node = self.command(&["run", &format!("--volume={mounted}:{target}:ro"), "cache", "--"]);
        node.arg("/groupcache-node").args(words.iter().filter_map(Value::as_str));
        run::output(node.arg("--check")).map(drop)
    }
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
