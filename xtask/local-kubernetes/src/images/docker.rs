//! Builds the images with Docker and the Dockerfile. This also works on hosts that cannot compile Linux binaries.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result};
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, run};

use crate::images::archive::{ImageRef, REGISTRY, TAG_DIGITS};
use crate::images::build::{ImageDefinition, Images};

/// Builds all images with a cargo profile, and loads them into every node of a kind cluster.
///
/// # Errors
/// When Docker or kind fails.
pub fn into_kind(cluster: &str, profile: &str, progress: &Progress) -> Result<Images> {
    build_and_load(|program| Command::new(program), cluster, profile, progress)
}

/// `command` creates the command for a program's name.
fn build_and_load(
    command: impl Fn(&str) -> Command,
    cluster: &str,
    profile: &str,
    progress: &Progress,
) -> Result<Images> {
    Images::from_fn(|definition| {
        let title = format!("building {} with Docker", definition.image);
        let image = progress.step(&title, || build(|| command("docker"), definition, profile))?;
        progress.step(&format!("loading {image} into kind"), || {
            run::output(command("kind").args(["load", "docker-image", "--name", cluster, &image.to_string()]))
        })?;
        Ok(image)
    })
}

/// Builds an image and tags it with its ID, so that pods are replaced when the code has changed.
fn build(docker: impl Fn() -> Command, definition: ImageDefinition, profile: &str) -> Result<ImageRef> {
    let repository = format!("{REGISTRY}/{}", definition.image);
    let latest = format!("{repository}:latest");
    let folder = tempfile::tempdir()?;
    let id_file = folder.path().join("id");

    let mut build = docker();
    build.args(["build", "--target", definition.image, "--tag", &latest]);
    build.args(["--build-arg", &format!("PROFILE={profile}")]);
    build.arg("--iidfile").arg(&id_file).arg(host::workspace());
    // Standard output is reserved for the results, which may be JSON.
    run::inherit_output(build.stdout(std::io::stderr()))?;

    let id = fs::read_to_string(&id_file).context("reading the image ID that Docker wrote")?;
    let tag = id.trim_start_matches("sha256:").get(..TAG_DIGITS);
    let tag = tag.with_context(|| format!("Docker reported the invalid image ID {id:?}"))?;
    let image = ImageRef { repository, tag: tag.to_owned() };
    run::output(docker().args(["tag", &latest, &image.to_string()]))?;
    Ok(image)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::images::build::IMAGES;

    /// Stands in for Docker and kind: records its command line, and writes an image ID when it is asked for one.
    const FAKE: &str = r#"
        echo "$0 $*" >> "$CALLS"
        while [ $# -gt 0 ]; do
            if [ "$1" = --iidfile ]; then printf sha256:0123456789abcdef > "$2"; fi
            shift
        done"#;

    #[test]
    fn each_image_is_built_tagged_with_its_id_and_loaded() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let fake = |program: &str| {
            let mut command = Command::new("sh");
            command.args(["-c", FAKE, program]).env("CALLS", log.path());
            command
        };

        let images = build_and_load(fake, "demo", "dev", &Progress::default()).unwrap();

        assert_eq!(images.operator.to_string(), "localhost/groupcache-operator:0123456789ab");
        let log = fs::read_to_string(log.path()).unwrap();
        let mut calls = log.lines();
        for ImageDefinition { image, .. } in IMAGES {
            let name = format!("localhost/{image}");
            let build = format!("docker build --target {image} --tag {name}:latest --build-arg PROFILE=dev ");
            assert!(calls.next().unwrap().starts_with(&build), "{log}");
            assert_eq!(calls.next().unwrap(), format!("docker tag {name}:latest {name}:0123456789ab"));
            assert_eq!(
                calls.next().unwrap(),
                format!("kind load docker-image --name demo {name}:0123456789ab")
            );
        }
    }
}
