//! `cargo xtask images`: builds the images, and imports, saves or pushes them.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;

use crate::cluster::{Cluster, DEFAULT_NAME};
use crate::images::archive::Archive;
use crate::images::build::{self, Images};
use crate::images::{push, python};
use crate::progress::Progress;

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
}

/// Runs the command, and prints one line for each image, beginning with its name.
///
/// # Errors
/// When a build fails, or the images cannot be imported, written or pushed.
pub fn run(command: &ImagesCommand, progress: &Progress) -> Result<()> {
    if let Some(folder) = &command.save {
        return save(folder, &archives(command.python, progress)?);
    }
    if let Some(registry) = &command.registry {
        let archives = build::archives(&build::IMAGES, progress)?;
        show(push::to_registry(&archives, registry, command.tag.as_deref(), progress)?);
        return Ok(());
    }
    // Look up the cluster before the build, which takes minutes, to fail fast if it is missing.
    let cluster = Cluster::find(&command.cluster, progress)?;
    if command.python {
        println!("{}", python::load(&cluster, progress)?);
        return Ok(());
    }
    show(build::build_and_import(&cluster, progress)?);
    Ok(())
}

fn show(images: Images) {
    let Images { node, operator, unicode_loader, ctl } = images;
    for image in [node, operator, unicode_loader, ctl] {
        println!("{image}");
    }
}

fn archives(python: bool, progress: &Progress) -> Result<Vec<Archive>> {
    if python {
        return Ok(vec![python::archive(progress)?]);
    }
    Ok(build::archives(&build::IMAGES, progress)?.into_values().collect())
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
