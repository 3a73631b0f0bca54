//! Writes and publishes a release with the commands of `docs/releasing.md`, and uses its files.

use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::registry::Registry;
use groupcache_e2e::settings;
use groupcache_local_kubernetes::images::build::{IMAGES, MAX_BYTES};
use groupcache_local_kubernetes::images::push;
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, programs, run};

use crate::{binaries, manifests};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// One test, because writing the release takes most of the time.
#[test]
fn the_binaries_run_and_the_images_install() -> Result<()> {
    let progress = &Progress::default();
    programs::ensure_registry(progress)?;
    let storage = tempfile::tempdir()?;
    let package = tempfile::tempdir()?;
    let package = package.path();
    let registry = Registry::start(storage.path())?;
    let xtask = settings::program("groupcache-xtask")?;
    let mut write = cargo::in_workspace(&xtask);
    write
        .arg("package")
        .arg(package)
        .args(["--repository=", &format!("--registry={}/team", registry.address)]);
    if let Ok(folder) = settings::path("BINARIES") {
        // These may be debug builds, which are several times larger than the limit.
        run::inherit_output(write.arg("--binaries").arg(folder))?;
    } else {
        run::inherit_output(&mut write)?;
        check_sizes(package)?;
    }
    progress.step("an arm64 node serves in a ring of amd64 nodes", || binaries::check(package, progress))?;
    run::inherit_output(cargo::in_workspace(&xtask).arg("publish").arg(package))?;
    check_digests(package)?;
    manifests::check(package, &registry, storage.path(), progress)
}

/// The archive of an image has one uncompressed layer for each architecture.
fn check_sizes(package: &Path) -> Result<()> {
    for image in IMAGES.map(|definition| definition.image) {
        let file = File::open(package.join(format!("{image}-{VERSION}.oci.tar")))?;
        for entry in tar::Archive::new(file).entries()? {
            let bytes = entry?.size();
            ensure!(
                bytes <= MAX_BYTES as u64,
                "{image} has {bytes} bytes, its limit is {MAX_BYTES}: look for a new large dependency, or for symbols"
            );
        }
    }
    Ok(())
}

/// Checks that the registry has each listed digest, for each architecture.
fn check_digests(package: &Path) -> Result<()> {
    for line in fs::read_to_string(package.join("images.txt"))?.lines() {
        let (image, digest) = line.split_once('@').with_context(|| format!("{line} has no digest"))?;
        for architecture in ["amd64", "arm64"] {
            let format = ["--tls-verify=false", "--format={{.Digest}} {{.Architecture}}"];
            let mut inspect = push::skopeo("inspect", &format);
            inspect.arg(format!("--override-arch={architecture}"));
            let found = run::output(inspect.arg(format!("docker://{image}")))?;
            let expected = format!("{digest} {architecture}");
            ensure!(found.trim() == expected, "{image} is {} instead of {expected}", found.trim());
        }
    }
    Ok(())
}
