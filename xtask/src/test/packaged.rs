//! The tier `package`: installs from the source and from a release, and checks the crates and the minimum Rust version.

mod binaries;
mod cluster;
mod compose;
mod docker;
mod from_source;
mod laptop;

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use groupcache_local_kubernetes::images::build::{MAX_BYTES, check_size};
use groupcache_local_kubernetes::images::push;
use groupcache_tools::{cargo, programs, python, run, rust};

use crate::package::binaries::{Architecture, BuildOptions};
use crate::package::location::Location;
use crate::package::output::VERSION;
use crate::test::registry::Registry;
use crate::test::world::World;
use crate::test::{clients, fresh_repository, node_client, python_client};
use crate::{package, publish};

const ARCHITECTURES: [Architecture; 2] = [Architecture::Amd64, Architecture::Arm64];
/// The names of the checks, for `--only` and `--part`.
pub(super) const CHECKS: [&str; 8] =
    ["crates", "minimum_rust", "npm", "python", "from_source", "dockerfile", "binaries", "install"];

/// Runs the selected checks.
///
/// # Errors
/// When one fails.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    let progress = world.progress;
    let only = world.only.clone();
    let part = world.part;
    let is_selected = |name: &str| {
        only.as_ref().is_none_or(|word| name.contains(word)) && part.is_none_or(|part| part.has(name))
    };
    ensure!(CHECKS.into_iter().any(is_selected), "--only matches none of {}", CHECKS.join(", "));
    if is_selected("crates") {
        progress.step("packaging and building the public crates", || check_crates(world))?;
    }
    if is_selected("minimum_rust") {
        progress.step(&format!("building with Rust {}", rust::MINIMUM), || check_minimum_rust(world))?;
    }
    if is_selected("npm") {
        node_client::check_installed(&clients::node(world)?, progress)?;
    }
    if is_selected("python") {
        check_python(world)?;
    }
    if is_selected("from_source") {
        from_source::check(world)?;
    }
    if is_selected("dockerfile") {
        let source = fresh_repository::create()?;
        docker::with(world, |docker| {
            laptop::check(docker, source.path(), progress)?;
            compose::check(docker, source.path(), progress)
        })?;
    }
    if !is_selected("binaries") && !is_selected("install") {
        return Ok(());
    }
    programs::ensure_test_tools(progress)?;
    programs::ensure_registry(progress)?;
    let storage = tempfile::tempdir()?;
    let folder = tempfile::tempdir()?;
    let registry = Registry::start(storage.path())?;
    let location = Location::new("", Some(&format!("{}/team", registry.address)))?;
    let build = BuildOptions {
        architectures: ARCHITECTURES.to_vec(),
        profile: "release".to_owned(),
        binaries: world.binaries.clone(),
        plain: false,
        nodes: Vec::new(),
    };
    let images = package::write(folder.path(), &location, &build, progress)?;
    // Binaries from elsewhere may be debug builds, which are several times larger.
    if build.binaries.is_none() {
        images.iter().try_for_each(|image| check_size(image, MAX_BYTES))?;
    }
    if is_selected("binaries") {
        progress.step("an arm64 node serves in a ring of amd64 nodes", || {
            binaries::check(folder.path(), progress)
        })?;
    }
    if is_selected("install") {
        check_push(folder.path(), world)?;
        cluster::check(folder.path(), &registry, storage.path(), progress)?;
    }
    Ok(())
}

/// Builds each crate that may be published from its archive, as a user of crates.io would.
fn check_crates(world: &World<'_>) -> Result<()> {
    let metadata = cargo_metadata::MetadataCommand::new()
        .no_deps()
        .current_dir(groupcache_tools::host::workspace())
        .exec()?;
    let public = metadata.packages.iter().filter(|package| package.publish.is_none());
    let selection: Vec<_> = public.map(|package| format!("--package={}", package.name)).collect();
    ensure!(!selection.is_empty(), "no crate may be published");
    world.run(cargo::command().args(["package", "--locked", "--allow-dirty"]).args(selection))
}

/// Installs the Python client from its wheel, and from a Git URL.
fn check_python(world: &mut World<'_>) -> Result<()> {
    programs::ensure_postgres(world.progress)?;
    let node = clients::node(world)?;
    let folder = tempfile::tempdir()?;
    let wheel = python::build_wheel(&cargo::host_target()?, "release", folder.path(), world.progress)?;
    let files = run::output(Command::new("python3").args(["-m", "zipfile", "--list"]).arg(&wheel))?;
    ensure!(files.contains("licenses/LICENSE"), "the wheel has no license file:\n{files}");
    ensure!(wheel.to_string_lossy().contains("manylinux_2_28"), "{} is for another glibc", wheel.display());
    let repository = fresh_repository::create()?;
    let url = format!("git+file://{}#subdirectory={}", repository.path().display(), python::CLIENT);
    for requirement in [wheel.display().to_string(), url] {
        let title = format!("the Python client from {requirement}");
        world.progress.step(&title, || python_client::test_installed(&requirement, &node))?;
    }
    Ok(())
}

fn check_minimum_rust(world: &World<'_>) -> Result<()> {
    let mut build = cargo::command();
    build.env("RUSTC", rust::ensure_minimum(world.progress)?).env("CARGO_PROFILE_DEV_DEBUG", "false");
    // In the usual directory, the two compilers would replace each other's binaries.
    world.run(
        build.args(["build", "--locked", "--target-dir"]).arg(cargo::target_folder()?.join("minimum-rust")),
    )
}

/// Publishes the package, and checks that the registry has each listed digest, for each architecture.
fn check_push(folder: &Path, world: &World<'_>) -> Result<()> {
    for image in publish::push_to_registry(folder, world.progress)? {
        for architecture in ARCHITECTURES.map(Architecture::name) {
            let format = ["--tls-verify=false", "--format={{.Digest}} {{.Architecture}}"];
            let mut inspect = push::skopeo("inspect", &format);
            inspect.arg(format!("--override-arch={architecture}"));
            let found =
                run::output(inspect.arg(format!("docker://{}/{}:{VERSION}", image.registry, image.name)))?;
            let expected = format!("{} {architecture}", image.digest);
            ensure!(found.trim() == expected, "{} is {} instead of {expected}", image.name, found.trim());
        }
    }
    Ok(())
}
