//! Builds the project's binaries, and packs each into an image.

use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use groupcache_tools::cargo::{self, Profile};
use groupcache_tools::progress::Progress;
use groupcache_tools::run;

use crate::cluster::Cluster;
use crate::images::archive::{self, Archive, Content, ImageRef};
use crate::images::libraries;

/// The maximum size of an image. It contains one static binary, and pods should start quickly. Only tests
/// enforce it, because the size also depends on the user's compiler and architecture.
pub const MAX_BYTES: usize = 40_000_000;

/// An image and its binary.
#[derive(Clone, Copy, Debug)]
pub struct ImageDefinition {
    /// The last part of the image's name.
    pub image: &'static str,
    /// The crate of the binary.
    pub package: &'static str,
    /// The name of the binary.
    pub program: &'static str,
}

/// The cache node. `cargo xtask bench` also runs its binary without an image.
pub const NODE: ImageDefinition =
    ImageDefinition { image: "groupcache-node", package: "groupcache-node", program: "groupcache-node" };
/// The operator. `cargo xtask scale` also runs its binary without an image.
pub const OPERATOR: ImageDefinition = ImageDefinition {
    image: "groupcache-operator",
    package: "groupcache-operator",
    program: "groupcache-operator",
};
/// The loader of the quickstart.
pub const UNICODE_LOADER: ImageDefinition = ImageDefinition {
    image: "groupcache-unicode-loader",
    package: "groupcache-examples",
    program: "unicode-loader",
};
const CTL: ImageDefinition =
    ImageDefinition { image: "groupcachectl", package: "groupcache-client", program: "groupcachectl" };

/// All images with binaries of this project.
pub const IMAGES: [ImageDefinition; 4] = [NODE, OPERATOR, UNICODE_LOADER, CTL];

/// The kubectl plugin. It is built like the binaries in the images, but has no image.
pub const PLUGIN: ImageDefinition =
    ImageDefinition { image: "", package: "groupcache-kubectl", program: "kubectl-groupcache" };

/// All binaries of a release.
pub fn release_binaries() -> impl Iterator<Item = ImageDefinition> {
    IMAGES.into_iter().chain([PLUGIN])
}

/// The arguments that select the packages of a release. Cargo chooses the features of shared crates by the selected
/// packages, so every build with these reuses what the others have compiled.
pub fn release_packages() -> impl Iterator<Item = String> {
    release_binaries().map(|definition| format!("--package={}", definition.package))
}

/// The names of the images, for the chart's values and for manifests.
#[derive(Clone, Debug)]
pub struct Images {
    /// The cache node.
    pub node: ImageRef,
    /// The operator.
    pub operator: ImageRef,
    /// The loader of the quickstart.
    pub unicode_loader: ImageRef,
    /// `groupcachectl`.
    pub ctl: ImageRef,
}

impl Images {
    /// Calls `name` for each of [`IMAGES`], and stops at the first error.
    pub(crate) fn from_fn(name: impl Fn(ImageDefinition) -> Result<ImageRef>) -> Result<Self> {
        Ok(Self {
            node: name(NODE)?,
            operator: name(OPERATOR)?,
            unicode_loader: name(UNICODE_LOADER)?,
            ctl: name(CTL)?,
        })
    }
}

/// Builds all images with debug binaries, which is faster.
///
/// # Errors
/// When a build fails.
pub fn quick_archives(progress: &Progress) -> Result<BTreeMap<&'static str, Archive>> {
    let names = IMAGES.map(|definition| (definition.package, definition.program));
    let paths = progress.step("building the binaries", || cargo::local_programs(&names, Profile::Test))?;
    let programs = names.into_iter().map(|(_, program)| program).zip(paths).collect();
    pack(&IMAGES, &programs, progress)
}

/// Imports all images into every node of a cluster.
///
/// # Errors
/// When a node rejects an image, or one of [`IMAGES`] is missing.
pub fn import(
    cluster: &Cluster,
    archives: &BTreeMap<&'static str, Archive>,
    progress: &Progress,
) -> Result<Images> {
    progress.step("importing the images into every node", || {
        archives.values().try_for_each(|archive| cluster.import(archive))
    })?;
    images(archives)
}

/// Packs the binaries `groupcache-node` and `groupcache-operator` of a directory, and imports the images into every
/// node of a cluster. Returns the names of the two images.
///
/// # Errors
/// When a binary cannot be read, or a node rejects an image.
pub fn import_release(cluster: &Cluster, folder: &Path, progress: &Progress) -> Result<(ImageRef, ImageRef)> {
    let definitions = [NODE, OPERATOR];
    let programs = definitions.map(|definition| (definition.program, folder.join(definition.program))).into();
    let archives = pack(&definitions, &programs, progress)?;
    archives.values().try_for_each(|archive| cluster.import(archive))?;
    let name = |definition: ImageDefinition| archives[definition.image].reference.clone();
    Ok((name(NODE), name(OPERATOR)))
}

/// The names of the images of a build.
///
/// # Errors
/// When one of [`IMAGES`] is missing.
pub fn images(archives: &BTreeMap<&'static str, Archive>) -> Result<Images> {
    Images::from_fn(|definition| {
        let archive = archives
            .get(definition.image)
            .with_context(|| format!("image {} was not built", definition.image))?;
        Ok(archive.reference.clone())
    })
}

/// Builds images with release binaries, keyed by image name.
///
/// # Errors
/// When a build fails.
pub fn archives(
    definitions: &[ImageDefinition],
    progress: &Progress,
) -> Result<BTreeMap<&'static str, Archive>> {
    pack(definitions, &programs(definitions, progress)?, progress)
}

/// Packs images from existing binaries, given by their paths. The shared libraries of a binary are added to its image.
///
/// # Errors
/// When a binary is missing or cannot be read.
pub fn pack(
    definitions: &[ImageDefinition],
    programs: &BTreeMap<&'static str, PathBuf>,
    progress: &Progress,
) -> Result<BTreeMap<&'static str, Archive>> {
    progress.step(&format!("packing {} images", definitions.len()), || {
        let mut packed = BTreeMap::new();
        for definition in definitions {
            let program = programs
                .get(definition.program)
                .with_context(|| format!("{} was not built", definition.program))?;
            let path = format!("/{}", definition.program);
            let mut content = Content::new(&[&path]);
            content.add_file(&path, program, 0o755)?;
            libraries::add(&mut content, std::slice::from_ref(program))?;
            packed.insert(definition.image, archive::pack(definition.image, &content)?);
        }
        Ok(packed)
    })
}

/// Checks the size of an image.
///
/// # Errors
/// When the image is larger than its limit; the message names likely reasons.
pub fn check_size(archive: &Archive, limit: usize) -> Result<()> {
    if archive.layer_bytes > limit {
        bail!(
            "image {} has {:.1} MB, its limit is {:.0} MB: look for a new large dependency (`cargo tree`), \
             or for debug information that is not stripped",
            archive.reference.repository,
            archive.layer_bytes as f64 / 1e6,
            limit as f64 / 1e6
        );
    }
    Ok(())
}

/// Builds the images' static release binaries. Returns their paths, keyed by binary name.
///
/// # Errors
/// When this is not Linux, or cargo fails.
pub fn programs(
    definitions: &[ImageDefinition],
    progress: &Progress,
) -> Result<BTreeMap<&'static str, PathBuf>> {
    if !cfg!(target_os = "linux") {
        bail!(
            "images can only be built on Linux, and this is {}: use Docker with the Dockerfile in the repository root",
            env::consts::OS
        );
    }
    let mut command = cargo::optimised("build")?;
    command.args(release_packages());
    for definition in definitions {
        command.args(["--package", definition.package, "--bin", definition.program]);
    }
    let names: Vec<&str> = definitions.iter().map(|definition| definition.program).collect();
    progress.step(&format!("building {}", names.join(", ")), || run::inherit_output(&mut command))?;
    let folder = cargo::programs_folder()?;
    Ok(names.into_iter().map(|name| (name, folder.join(name))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use groupcache_tools::host;

    #[test]
    fn an_oversized_image_is_rejected_with_both_sizes() {
        let archive = archive::pack("large", &Content::new(&["/large"])).unwrap();
        let large = Archive { layer_bytes: 40_100_000, ..archive };

        let text = check_size(&large, MAX_BYTES).unwrap_err().to_string();

        assert!(
            text.contains("localhost/large") && text.contains("40.1 MB") && text.contains("40 MB"),
            "{text}"
        );
        check_size(&Archive { layer_bytes: MAX_BYTES, ..large }, MAX_BYTES).unwrap();
    }

    #[test]
    fn the_dockerfile_builds_the_same_images() {
        let dockerfile = std::fs::read_to_string(host::workspace().join("Dockerfile")).unwrap();

        for ImageDefinition { image, package, program } in IMAGES {
            let user = archive::USER;
            for line in [
                format!("--package {package} "),
                format!(
                    "FROM scratch AS {image}\nCOPY --from=build /programs/{program} /{program}\n\
                     USER {user}:{user}\nENTRYPOINT [\"/{program}\"]\n"
                ),
            ] {
                assert!(dockerfile.contains(&line), "the Dockerfile lacks: {line}");
            }
        }
    }

    #[test]
    fn the_names_of_the_images_are_unique() {
        let names: std::collections::BTreeSet<_> = IMAGES.iter().map(|definition| definition.image).collect();
        assert_eq!(names.len(), IMAGES.len());
    }
}
