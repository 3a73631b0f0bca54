//! `cargo xtask package`: writes the release artifacts to one directory.
//!
//! The binaries, chart and images are self-contained: they do not need the source tree.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;
use groupcache_local_kubernetes::images::archive::{self, Archive, Content, append};
use groupcache_local_kubernetes::images::build::{self, IMAGES, ImageDefinition};
use groupcache_local_kubernetes::install;
use groupcache_local_kubernetes::progress::Progress;
use groupcache_local_kubernetes::tools::{cargo, host, run};
use tar::Builder;
use walkdir::WalkDir;

/// The binaries that users run on their own machines.
const BINARIES: [&str; 3] = ["groupcache-node", "groupcachectl", PLUGIN.program];

/// The kubectl plugin. It is built like the binaries in the images, but has no image.
const PLUGIN: ImageDefinition =
    ImageDefinition { image: "", package: "groupcache-kubectl", program: "kubectl-groupcache" };

/// The arguments of `cargo xtask package`.
#[derive(Args)]
pub(crate) struct PackageCommand {
    /// The output directory; files from an earlier run are overwritten [default: target/package]
    #[arg(value_name = "FOLDER")]
    folder: Option<PathBuf>,
}

/// The paths of the files of a package.
#[derive(Debug)]
pub(crate) struct Package {
    /// An archive with static binaries.
    pub(crate) binaries: PathBuf,
    /// The chart, for `helm install`.
    pub(crate) chart: PathBuf,
    /// One archive for each image, for `docker load`, `kind load image-archive` and `ctr images import`.
    pub(crate) images: Vec<PathBuf>,
}

/// Writes the package, and prints its files and how to use them.
///
/// # Errors
/// When a build fails or the directory cannot be written.
pub(crate) fn run(command: &PackageCommand, progress: &Progress) -> Result<()> {
    let folder = match &command.folder {
        Some(folder) => folder.clone(),
        None => cargo::target_folder()?.join("package"),
    };
    let package = write(&folder, progress)?;
    for file in [&package.binaries, &package.chart].into_iter().chain(&package.images) {
        println!("{:>6.1} MB  {}", fs::metadata(file)?.len() as f64 / 1e6, file.display());
    }
    println!("\n{}", usage(&package));
    Ok(())
}

fn usage(package: &Package) -> String {
    let Package { binaries, chart, images } = package;
    let images = images.first().and_then(|image| image.parent()).unwrap_or(Path::new("."));
    format!(
        "On a machine:   tar xzf {} && groupcache-{}/groupcache-node dev\n\
         On a cluster:   kind load image-archive {}/*.tar, or on each Kubernetes node ctr --namespace k8s.io images import FILE\n\
         \x20               helm install groupcache-operator {} --namespace groupcache-system --create-namespace",
        binaries.display(),
        version(),
        images.display(),
        chart.display()
    )
}

/// The version of the workspace and of the chart.
pub(crate) fn version() -> &'static str {
    env!("CARGO_PKG_VERSION")
}

/// Builds and writes all files of the package.
///
/// # Errors
/// When a build fails or the directory cannot be written.
pub(crate) fn write(folder: &Path, progress: &Progress) -> Result<Package> {
    let built = build::programs(&[IMAGES.as_slice(), &[PLUGIN]].concat(), progress)?;
    progress.step(&format!("writing {}", folder.display()), || {
        fs::create_dir_all(folder.join("images"))?;
        let name = format!("groupcache-{}", version());
        let mut binaries = Builder::new(Vec::new());
        for program in BINARIES {
            let path = built.get(program).context("a binary is missing from the build")?;
            append(&mut binaries, &format!("{name}/{program}"), &fs::read(path)?, 0o755)?;
        }
        let licence = fs::read(host::workspace().join("LICENSE"))?;
        append(&mut binaries, &format!("{name}/LICENSE"), &licence, 0o644)?;
        let target = cargo::host_target()?;
        let binaries =
            write_compressed(&folder.join(format!("{name}-{target}.tar.gz")), &binaries.into_inner()?)?;

        let chart = format!("{}-{}.tgz", install::RELEASE, version());
        let chart = write_compressed(&folder.join(chart), &chart_files()?)?;
        let mut written = Vec::new();
        for definition in IMAGES {
            let program = built.get(definition.program).context("a binary is missing from the build")?;
            let file = folder.join("images").join(format!("{}-{}.tar", definition.image, version()));
            fs::write(&file, image(definition, program)?.bytes)?;
            written.push(file);
        }
        Ok(Package { binaries, chart, images: written })
    })
}

fn image(definition: ImageDefinition, program: &Path) -> Result<Archive> {
    let inner = format!("/{}", definition.program);
    let mut content = Content::new(&[&inner]);
    content.add_file(&inner, program, 0o755)?;
    archive::pack_for_release(definition.image, version(), &content)
}

/// The files of the chart as Helm packages them, in a directory with the name of the chart.
fn chart_files() -> Result<Vec<u8>> {
    let chart = install::chart();
    let mut tar = Builder::new(Vec::new());
    for entry in WalkDir::new(&chart).sort_by_file_name() {
        let entry = entry?;
        let path = entry.path().strip_prefix(&chart)?;
        if entry.file_type().is_file() && path != Path::new(".helmignore") {
            let name = format!("{}/{}", install::RELEASE, path.display());
            append(&mut tar, &name, &fs::read(entry.path())?, 0o644)?;
        }
    }
    Ok(tar.into_inner()?)
}

/// Writes a tar, compressed by the system's gzip. A library would add to the compile time of xtask, which every
/// command waits for.
fn write_compressed(file: &Path, tar: &[u8]) -> Result<PathBuf> {
    let plain = file.with_extension("uncompressed");
    fs::write(&plain, tar)?;
    run::output(Command::new("gzip").args(["--no-name", "--force", "--suffix=.gz"]).arg(&plain))?;
    fs::rename(plain.with_extension("uncompressed.gz"), file)?;
    Ok(file.to_owned())
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn the_archive_contains_the_chart_in_a_folder_of_its_name() {
        let bytes = chart_files().unwrap();
        let mut archive = tar::Archive::new(bytes.as_slice());
        let mut found = Vec::new();
        for entry in archive.entries().unwrap() {
            let mut entry = entry.unwrap();
            let path = entry.path().unwrap().display().to_string();
            if path == "groupcache-operator/Chart.yaml" {
                let mut text = String::new();
                entry.read_to_string(&mut text).unwrap();
                assert!(
                    text.contains(&format!("\nversion: {}\n", version())),
                    "the chart's version is not the workspace's"
                );
                assert!(
                    text.contains(&format!("\nappVersion: \"{}\"\n", version())),
                    "the chart would install images of another version"
                );
            }
            found.push(path);
        }
        for file in ["Chart.yaml", "values.yaml", "values.schema.json", "templates/crds/cacheclusters.yaml"] {
            assert!(found.contains(&format!("groupcache-operator/{file}")), "{file} is not in {found:?}");
        }
    }
}
