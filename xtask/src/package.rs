//! `cargo xtask package`: writes the files of a release to one directory.
//!
//! The files are self-contained: they do not need the source tree.

pub(crate) mod binaries;
mod jars;
mod krew;
pub(crate) mod location;
pub(crate) mod manifests;
pub(crate) mod output;
mod sbom;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use groupcache_local_kubernetes::images::archive::{self, Archive, Content, append};
use groupcache_local_kubernetes::images::build::{
    IMAGES, ImageDefinition, PLUGIN, UNICODE_LOADER, release_binaries,
};
use groupcache_tools::distribution::Distribution;
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, host, node_package, programs, python};
use tar::Builder;

use crate::package::binaries::{Binaries, BuildOptions};
use crate::package::location::{Location, LocationOptions};
use crate::package::output::{CHECKSUMS, IMAGE_LIST, INSTALL, Output, QUICKSTART, VERSION};

/// The binaries that users run on their own machines.
const PROGRAMS: [&str; 3] = ["groupcache-node", "groupcachectl", PLUGIN.program];

/// The arguments of `cargo xtask package`.
#[derive(Args)]
pub(crate) struct PackageCommand {
    /// The output directory; files from an earlier run are overwritten [default: target/package]
    #[arg(value_name = "FOLDER")]
    folder: Option<PathBuf>,
    #[command(flatten)]
    location: LocationOptions,
    #[command(flatten)]
    build: BuildOptions,
}

/// Writes the package, and prints its files.
///
/// # Errors
/// When an option is invalid, a build fails or the directory cannot be written.
pub(crate) fn run(command: &PackageCommand, progress: &Progress) -> Result<()> {
    let folder = folder_or_default(command.folder.as_deref())?;
    let location = command.location.resolve()?;
    write(&folder, &location, &command.build, progress)?;
    for name in output::verified_files(&folder)?.iter().map(String::as_str).chain([CHECKSUMS]) {
        let file = folder.join(name);
        println!("{:>6.1} MB  {}", fs::metadata(&file)?.len() as f64 / 1e6, file.display());
    }
    println!("\nThe chart and the manifests use the images in {}.", location.registry);
    println!("Push them there with `cargo xtask publish`, or preload them; see docs/images.md.");
    Ok(())
}

/// The directory of a package.
///
/// # Errors
/// When cargo does not report its target directory.
pub(crate) fn folder_or_default(folder: Option<&Path>) -> Result<PathBuf> {
    folder.map_or_else(|| Ok(cargo::target_folder()?.join("package")), |folder| Ok(folder.to_owned()))
}

/// Builds and writes all files of the package.
///
/// # Errors
/// When a build fails or the directory cannot be written.
fn write(folder: &Path, location: &Location, build: &BuildOptions, progress: &Progress) -> Result<()> {
    let helm = programs::ensure_clients(Distribution::quickest(), progress)?.helm;
    let definitions: Vec<_> = release_binaries().collect();
    let built = build.binaries(&definitions, progress)?;
    let mut wheels = Vec::new();
    if build.binaries.is_none() {
        for target in built.iter().flat_map(|binaries| python::wheel_targets(binaries.architecture.target()))
        {
            wheels.push(wheel(&target, &build.profile, progress)?);
        }
    }
    let tarball = build.binaries.is_none().then(|| node_package::tarball(progress)).transpose()?;
    let jars = if build.binaries.is_none() { Some(jars::build(progress)?) } else { None };
    progress.step(&format!("writing {}", folder.display()), || {
        let mut output = Output::create(folder)?;
        let mut downloads = Vec::new();
        for binaries in &built {
            let name = output::binaries_file(binaries.architecture.target());
            downloads.push((binaries.architecture, output.add_compressed(&name, &programs(binaries)?)?));
        }
        for (name, bytes) in wheels.iter().chain(&tarball) {
            output.add(name, bytes)?;
        }
        if let Some(jars) = &jars {
            jars.add_to(&mut output)?;
        }
        output.add("groupcache.yaml", krew::manifest(location, &downloads).as_bytes())?;
        add_images(&mut output, location, &built)?;
        output.add_compressed(&output::chart_file(), &manifests::chart(location)?)?;
        output.add(INSTALL, manifests::install(&helm, &folder.join(output::chart_file()))?.as_bytes())?;
        output.add(QUICKSTART, manifests::quickstart(&location.image(UNICODE_LOADER.image))?.as_bytes())?;
        let architectures: Vec<_> = built.iter().map(|binaries| binaries.architecture).collect();
        let clients = jars.as_ref().map(|jars| sbom::clients(&jars.libraries)).unwrap_or_default();
        output.add(&format!("groupcache-{VERSION}.cdx.json"), &sbom::write(&architectures, &clients)?)?;
        output.finish()
    })
}

/// The name and the content of the Python client's wheel.
fn wheel(target: &str, profile: &str, progress: &Progress) -> Result<(String, Vec<u8>)> {
    let scratch = tempfile::tempdir()?;
    let file = python::build_wheel(target, profile, scratch.path(), progress)?;
    let name = file.file_name().context("the wheel has no name")?;
    Ok((name.to_string_lossy().into_owned(), fs::read(&file)?))
}

/// A tar with the binaries for users' machines, and the license.
fn programs(binaries: &Binaries) -> Result<Vec<u8>> {
    let mut tar = Builder::new(Vec::new());
    for program in PROGRAMS {
        let bytes = fs::read(binaries.path(program))?;
        append(&mut tar, &format!("groupcache-{VERSION}/{program}"), &bytes, 0o755)?;
    }
    let license = fs::read(host::workspace().join("LICENSE"))?;
    append(&mut tar, &format!("groupcache-{VERSION}/LICENSE"), &license, 0o644)?;
    Ok(tar.into_inner()?)
}

fn add_images(output: &mut Output, location: &Location, built: &[Binaries]) -> Result<()> {
    let mut list = String::new();
    for definition in IMAGES {
        let image = image(definition, location, built)?;
        output.add(&output::image_file(definition.image), &image.bytes)?;
        list.push_str(&format!("{}@{}\n", image.reference, image.digest));
    }
    output.add(IMAGE_LIST, list.as_bytes()).map(drop)
}

/// Packs an image for all architectures that were built.
///
/// # Errors
/// When a binary cannot be read.
pub(crate) fn image(definition: ImageDefinition, location: &Location, built: &[Binaries]) -> Result<Archive> {
    let path = format!("/{}", definition.program);
    let mut contents = Vec::new();
    for binaries in built {
        let mut content = Content::new(&[&path]);
        content.add_file(&path, &binaries.path(definition.program), 0o755)?;
        contents.push((binaries.architecture.name(), content));
    }
    archive::pack_index(location.image(definition.image), &contents)
}
