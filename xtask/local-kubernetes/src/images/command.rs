//! `cargo xtask images`: builds the images, and imports, saves or pushes them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use groupcache_tools::progress::Progress;

use crate::cluster::{Cluster, DEFAULT_NAME};
use crate::images::archive::Archive;
use crate::images::build::{self, IMAGES, Images, NODE};
use crate::images::{optimize, push, python};

/// The options of `cargo xtask images`.
#[derive(Args)]
pub struct ImagesCommand {
    /// The local cluster to load the images into
    #[arg(long, default_value = DEFAULT_NAME)]
    cluster: String,
    /// Write the images into this directory instead, for `docker load` or `ctr images import` on another machine
    #[arg(long, value_name = "FOLDER")]
    save: Option<PathBuf>,
    /// Push the images to this registry instead, for example registry.example/team; needs docker, or installs skopeo
    #[arg(long, value_name = "REGISTRY", conflicts_with_all = ["save", "cluster"])]
    registry: Option<String>,
    /// With --registry: the tag of the images, for example the chart's appVersion [default: a hash of the content]
    #[arg(long, value_name = "TAG", requires = "registry")]
    tag: Option<String>,
    /// Build only the image that runs loaders written in Python
    #[arg(long, conflicts_with = "registry")]
    python: bool,
    /// Put the node of `cargo xtask optimize` into its image, as in a release. It takes longer to build
    #[arg(long, conflicts_with = "python")]
    optimized: bool,
}

/// Runs the command, and prints one line for each image, beginning with its name.
///
/// # Errors
/// When a build fails, or the images cannot be imported, written or pushed.
pub fn run(command: &ImagesCommand, progress: &Progress) -> Result<()> {
    if let Some(folder) = &command.save {
        return save(folder, &archives(command, progress)?);
    }
    if let Some(registry) = &command.registry {
        let archives = project_images(command, progress)?;
        show(push::to_registry(&archives, registry, command.tag.as_deref(), progress)?);
        return Ok(());
    }
    // Look up the cluster before the build, which takes minutes, to fail fast if it is missing.
    let cluster = Cluster::find(&command.cluster, progress)?;
    if command.python {
        println!("{}", python::load(&cluster, progress)?);
        return Ok(());
    }
    show(build::import(&cluster, &project_images(command, progress)?, progress)?);
    Ok(())
}

fn show(images: Images) {
    let Images { node, operator, unicode_loader, ctl } = images;
    for image in [node, operator, unicode_loader, ctl] {
        println!("{image}");
    }
}

fn archives(command: &ImagesCommand, progress: &Progress) -> Result<Vec<Archive>> {
    if command.python {
        return Ok(vec![python::archive(progress)?]);
    }
    Ok(project_images(command, progress)?.into_values().collect())
}

fn project_images(command: &ImagesCommand, progress: &Progress) -> Result<BTreeMap<&'static str, Archive>> {
    if !command.optimized {
        return build::archives(&IMAGES, progress);
    }
    let node = optimize::node(progress)?;
    let others: Vec<_> = IMAGES.into_iter().filter(|definition| definition.program != NODE.program).collect();
    let mut programs = build::programs(&others, progress)?;
    programs.insert(NODE.program, node);
    build::pack(&IMAGES, &programs, progress)
}

fn save(folder: &Path, archives: &[Archive]) -> Result<()> {
    fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
    for archive in archives {
        let name = archive.reference.repository.rsplit('/').next().unwrap_or("image");
        let file = folder.join(format!("{name}.tar"));
        fs::write(&file, &archive.bytes).with_context(|| format!("writing {}", file.display()))?;
        println!("{}  {:.1} MB  {}", archive.reference, archive.layer_bytes as f64 / 1e6, file.display());
    }
    Ok(())
}
