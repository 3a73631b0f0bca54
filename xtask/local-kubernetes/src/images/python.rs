//! An image with Python and its standard library from this machine, for small loaders in a ConfigMap.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use groupcache_tools::apt::{self, Package};
use groupcache_tools::progress::Progress;
use groupcache_tools::run;

use crate::cluster::Cluster;
use crate::images::archive::{self, Archive, Content, ImageRef};
use crate::images::build;
use crate::images::libraries;

/// The interpreter, its standard library and the shared libraries of both take about 45 MB.
const MAX_BYTES: usize = 80_000_000;
const PYTHON: &str = "/usr/bin/python3";
const PACKAGE: Package =
    Package { name: "python3", probe: PYTHON, why: "becomes the image that runs loaders written in Python" };

/// Packs the image and imports it into every node of a cluster, always as `localhost/python:3`.
///
/// # Errors
/// When the image cannot be packed, or a node rejects it.
pub fn load(cluster: &Cluster, progress: &Progress) -> Result<ImageRef> {
    let archive = archive(progress)?;
    progress.step("importing the Python image into every node", || cluster.import(&archive))?;
    Ok(archive.reference)
}

/// Packs the image. Its entrypoint is `python3`, and it has neither pip nor a shell.
///
/// # Errors
/// When Debian's Python cannot be installed, or a file cannot be read.
pub fn archive(progress: &Progress) -> Result<Archive> {
    apt::ensure(&[PACKAGE], progress)?;
    progress.step("packing the Python image", || {
        let interpreter = fs::canonicalize(PYTHON).context("finding the interpreter")?;
        let mut content = Content::new(&[PYTHON]);
        content.environment = vec![
            "PATH=/usr/bin".to_owned(),
            // The file system is read-only, and logs should appear immediately.
            "PYTHONDONTWRITEBYTECODE=1".to_owned(),
            "PYTHONUNBUFFERED=1".to_owned(),
        ];
        let files = files(&interpreter)?;
        libraries::add(&mut content, &files)?;
        for file in &files {
            content.add_file(path(file)?, file, if *file == interpreter { 0o755 } else { 0o644 })?;
        }
        content.add_link(PYTHON, path(&interpreter)?);
        content.add_folder("/tmp", 0o1777);
        let archive = archive::pack_with_tag("python", "3", &content)?;
        build::check_size(&archive, MAX_BYTES)?;
        Ok(archive)
    })
}

/// The interpreter and the modules of its standard library, from the file lists of Debian's packages.
fn files(interpreter: &Path) -> Result<Vec<PathBuf>> {
    let name = interpreter.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    if !name.starts_with("python3.") {
        bail!(
            "{PYTHON} is a link to {}, which is not Debian's Python: install the package python3",
            interpreter.display()
        );
    }
    let packages = [format!("{name}-minimal"), format!("lib{name}-minimal"), format!("lib{name}-stdlib")];
    let list = run::output(Command::new("dpkg").arg("--listfiles").args(&packages))?;
    let files: BTreeSet<PathBuf> = list
        .lines()
        .map(PathBuf::from)
        .filter(|file| *file == interpreter || is_module(file))
        // This drops directories, and follows the few links, whose targets are also in the list.
        .filter(|file| file.is_file())
        .collect();
    Ok(files.into_iter().collect())
}

fn is_module(file: &Path) -> bool {
    file.starts_with("/usr/lib") && !file.components().any(|part| part.as_os_str() == "__pycache__")
}

fn path(file: &Path) -> Result<&str> {
    file.to_str().with_context(|| format!("the path {} is not valid UTF-8", file.display()))
}
