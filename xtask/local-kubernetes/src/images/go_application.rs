//! The image of an application that uses the Go client.

use anyhow::Result;
use groupcache_tools::go_programs::build_from_git;

use crate::cluster::Cluster;
use crate::images::archive::{self, Content, ImageRef};

/// Builds the image of the scenario `go_application`, and imports it into every node of a cluster.
pub fn import(cluster: &Cluster) -> Result<ImageRef> {
    let scratch = tempfile::tempdir()?;
    let programs = build_from_git(scratch.path(), &["internal/traffic"])?;
    let mut content = Content::new(&["/traffic"]);
    content.add_file("/traffic", &programs.join("traffic"), 0o755)?;
    let archive = archive::pack("go-application", &content)?;
    cluster.import(&archive)?;
    Ok(archive.reference)
}
