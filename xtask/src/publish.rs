//! `cargo xtask publish`: pushes a package's images and chart, signs them, and creates the release on GitHub.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use clap::Args;
use groupcache_local_kubernetes::images::push;
use groupcache_tools::distribution::Distribution;
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, programs, run};

use crate::package;
use crate::package::output::{self, CHECKSUMS, IMAGE_LIST, VERSION};

/// The signature of the checksums, which covers all other files.
const SIGNATURE: &str = "SHA256SUMS.sigstore.json";

/// The arguments of `cargo xtask publish`.
#[derive(Args)]
pub(crate) struct PublishCommand {
    /// The directory of the package [default: target/package]
    #[arg(value_name = "FOLDER")]
    folder: Option<PathBuf>,
    /// Sign the images and the checksums with cosign and the caller's OIDC identity, in Sigstore's public log
    #[arg(long)]
    sign: bool,
    /// Create the GitHub release of this version's tag with gh, and attach the files
    #[arg(long)]
    github_release: bool,
}

/// An image in the list of a package.
struct Image {
    registry: String,
    name: String,
    digest: String,
}

/// Publishes the package.
///
/// # Errors
/// When a file of the package has changed, the Git tag is not this version's, or a tool fails.
pub(crate) fn run(command: &PublishCommand, progress: &Progress) -> Result<()> {
    let folder = package::folder_or_default(command.folder.as_deref())?;
    let mut files = output::verified_files(&folder)?;
    files.push(CHECKSUMS.to_owned());
    let tag = format!("v{VERSION}");
    if command.github_release
        && let Ok(pushed) = env::var("GITHUB_REF_NAME")
    {
        ensure!(pushed == tag, "the tag is {pushed}, but Cargo.toml has the version {VERSION}");
    }
    let changelog = fs::read_to_string(host::workspace().join("CHANGELOG.md"))?;
    let notes = notes(&changelog, VERSION).filter(|_| command.github_release);
    ensure!(notes.is_some() || !command.github_release, "CHANGELOG.md has no section {VERSION}");
    let images = push_to_registry(&folder, progress)?;
    if command.sign {
        progress.step("signing", || sign(&folder, &images))?;
        files.push(SIGNATURE.to_owned());
    }
    if let Some(notes) = notes {
        let mut gh = Command::new("gh");
        gh.args(["release", "create", &tag, "--verify-tag", "--title", VERSION, "--notes", notes]);
        gh.args(files.iter().map(|file| folder.join(file)));
        progress.step("creating the release", || run::inherit_output(&mut gh))?;
    }
    Ok(())
}

/// Pushes the images, and the chart to `charts` next to them, to the registry that the package was written for.
///
/// # Errors
/// When the registry rejects one.
fn push_to_registry(folder: &Path, progress: &Progress) -> Result<Vec<Image>> {
    let list = fs::read_to_string(folder.join(IMAGE_LIST))?;
    let images: Option<Vec<Image>> = list.lines().map(parse_image).collect();
    let images = images.with_context(|| format!("{IMAGE_LIST} does not list images of version {VERSION}"))?;
    let registry = &images.first().with_context(|| format!("{IMAGE_LIST} is empty"))?.registry;
    ensure!(
        registry != "localhost",
        "this package is for preloading: write it with --repository or --registry"
    );
    let is_local = push::is_local(registry);
    programs::ensure_skopeo(progress)?;
    let mut helm = Command::new(programs::ensure_clients(Distribution::quickest(), progress)?.helm);
    for Image { registry, name, .. } in &images {
        let to = format!("{registry}/{name}:{VERSION}");
        let mut skopeo = push::copy_command(&output::image_file(name), &to);
        skopeo.current_dir(folder);
        progress.step(&format!("pushing {registry}/{name}"), || run::output(&mut skopeo))?;
    }
    helm.arg("push").arg(folder.join(output::chart_file())).arg(format!("oci://{registry}/charts"));
    progress.step("pushing the chart", || run::output(helm.args(is_local.then_some("--plain-http"))))?;
    Ok(images)
}

fn parse_image(line: &str) -> Option<Image> {
    let (repository, digest) = line.split_once(&format!(":{VERSION}@"))?;
    let (registry, name) = repository.rsplit_once('/')?;
    Some(Image { registry: registry.to_owned(), name: name.to_owned(), digest: digest.to_owned() })
}

fn sign(folder: &Path, images: &[Image]) -> Result<()> {
    let digests = images.iter().map(|Image { registry, name, digest }| format!("{registry}/{name}@{digest}"));
    run::inherit_output(Command::new("cosign").args(["sign", "--yes", "--recursive"]).args(digests))?;
    let checksums = ["sign-blob", "--yes", "--bundle", SIGNATURE, CHECKSUMS];
    run::inherit_output(Command::new("cosign").args(checksums).current_dir(folder))
}

/// The section of a version in the changelog.
fn notes<'a>(changelog: &'a str, version: &str) -> Option<&'a str> {
    let (_, section) = changelog.split_once(&format!("\n## {version}\n"))?;
    section.split("\n## ").next().map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notes_are_the_section_of_the_version() {
        let changelog = "# Changelog\n\n## 2.0.0\n\n### Added\n\nNew.\n\n## 1.0.0\n\nOld.\n";
        assert_eq!(notes(changelog, "2.0.0"), Some("### Added\n\nNew."));
        assert_eq!(notes(changelog, "3.0.0"), None);
        let real = fs::read_to_string(host::workspace().join("CHANGELOG.md")).unwrap();
        assert!(notes(&real, VERSION).is_some(), "CHANGELOG.md has no section {VERSION}");
    }
}
