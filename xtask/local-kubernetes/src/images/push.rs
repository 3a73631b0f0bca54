//! Loads images into a kind cluster, or pushes them to a registry.

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::process::Command;

use anyhow::{Context, Result, bail};
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, programs, run};

use crate::images::archive::{Archive, ImageRef};
use crate::images::build::{self, Images};

/// Images by name.
type Archives = BTreeMap<&'static str, Archive>;

/// Loads the images into every node of a kind cluster.
///
/// # Errors
/// When `kind` is not installed, or fails.
pub fn into_kind(archives: &Archives, cluster: &str, progress: &Progress) -> Result<Images> {
    if host::find_program("kind").is_none() {
        bail!(
            "`kind` is not on PATH: it is needed to load the images into the cluster of context kind-{cluster}"
        );
    }
    for archive in archives.values() {
        progress.step(&format!("loading {} into kind", archive.reference), || {
            let file = write_to_file(archive)?;
            run::output(
                Command::new("kind").args(["load", "image-archive", "--name", cluster]).arg(file.path()),
            )
            .map(drop)
        })?;
    }
    build::images(archives)
}

/// Pushes the images to a registry, such as `registry.example/team`, and returns their names there. Without a tag, each
/// image keeps its own.
///
/// As with Docker, a registry on this machine may use HTTP, and any other must use HTTPS. Users log in with `skopeo
/// login` or `docker login`.
///
/// # Errors
/// When there is neither skopeo nor docker, and skopeo cannot be installed, or when the registry rejects an image.
pub fn to_registry(
    archives: &Archives,
    registry: &str,
    tag: Option<&str>,
    progress: &Progress,
) -> Result<Images> {
    let registry = registry.trim_end_matches('/');
    let pusher = Pusher::find(progress)?;
    let mut images = build::images(archives)?;
    for image in [&mut images.node, &mut images.operator, &mut images.unicode_loader, &mut images.ctl] {
        let name = image.repository.rsplit('/').next().unwrap_or_default();
        let Some(archive) = archives.values().find(|archive| archive.reference == *image) else { continue };
        let pushed =
            ImageRef { repository: format!("{registry}/{name}"), tag: tag.unwrap_or(&image.tag).to_owned() };
        progress.step(&format!("pushing {pushed}"), || pusher.push(archive, &pushed.to_string()))?;
        *image = pushed;
    }
    Ok(images)
}

/// The tool that pushes images.
#[derive(Clone, Copy)]
enum Pusher {
    Skopeo,
    Docker,
}

impl Pusher {
    fn find(progress: &Progress) -> Result<Self> {
        if host::find_program("skopeo").is_none() && host::find_program("docker").is_some() {
            return Ok(Self::Docker);
        }
        programs::ensure_skopeo(progress).context(
            "pushing images needs skopeo or docker; without them, write the images with `cargo xtask images --save FOLDER`, and push them from another machine",
        )?;
        Ok(Self::Skopeo)
    }

    fn push(self, archive: &Archive, to: &str) -> Result<()> {
        match self {
            Self::Skopeo => with_skopeo(archive, to),
            Self::Docker => {
                let file = write_to_file(archive)?;
                let path = file.path().display().to_string();
                let docker =
                    |arguments: &[&str]| run::output(Command::new("docker").args(arguments)).map(drop);
                docker(&["load", "--input", &path])?;
                docker(&["tag", &archive.reference.to_string(), to])?;
                docker(&["push", to])
            }
        }
    }
}

/// Pushes an image with all of its architectures.
///
/// # Errors
/// When the registry is unreachable, or rejects the image.
pub fn with_skopeo(archive: &Archive, to: &str) -> Result<()> {
    let file = write_to_file(archive)?;
    run::output(&mut copy_command(&file.path().to_string_lossy(), to)).map(drop)
}

/// The command that pushes an image's file. The digest stays the same, so that it identifies the built image.
#[must_use]
pub fn copy_command(file: &str, to: &str) -> Command {
    let mut skopeo = skopeo("copy", &["--quiet", "--all", "--preserve-digests"]);
    if is_local(to) {
        skopeo.arg("--dest-tls-verify=false");
    }
    skopeo.arg(format!("oci-archive:{file}")).arg(format!("docker://{to}"));
    skopeo
}

/// A command of skopeo. It needs no policy for signatures, because the images were built on this machine.
pub fn skopeo(command: &str, arguments: &[&str]) -> Command {
    let mut skopeo = Command::new("skopeo");
    skopeo.args(["--insecure-policy", command]).args(arguments);
    skopeo
}

/// Whether the registry of an image is on this machine.
#[must_use]
pub fn is_local(image: &str) -> bool {
    let authority = image.split('/').next().unwrap_or_default();
    let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host);
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

fn write_to_file(archive: &Archive) -> Result<tempfile::NamedTempFile> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(file.path(), &archive.bytes)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_registry_on_this_machine_may_use_http() {
        for local in ["localhost:5000/a:1", "127.0.0.1:5000/team/a:1", "127.9.9.9/a", "[::1]:5000/a:1"] {
            assert!(is_local(local), "{local}");
        }
        for other in ["registry.example/a:1", "10.0.0.1:5000/a:1", "localhost.example:5000/a", "a"] {
            assert!(!is_local(other), "{other}");
        }
    }
}
