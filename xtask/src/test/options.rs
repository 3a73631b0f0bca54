//! The options of `cargo xtask test` that the profiles read.

use std::path::PathBuf;

use clap::Args;

use crate::test::repeat::Repeat;

#[derive(Args)]
pub(crate) struct Options {
    /// Run only the tests whose name contains this word. Except in the profile unit, that includes long ones
    #[arg(long, value_name = "WORD")]
    pub(crate) only: Option<String>,
    /// Keep Docker's build cache and the test cluster; `cargo xtask cluster down --name groupcache-test`
    /// removes the cluster
    #[arg(long)]
    pub(crate) keep: bool,
    /// In the profiles clients and package, use the static binaries in FOLDER/amd64 and FOLDER/arm64
    #[arg(long, value_name = "FOLDER", value_parser = absolute_path)]
    pub(crate) binaries: Option<PathBuf>,
    /// In the profiles process, clients and kubernetes, test this node, such as that of `cargo xtask optimize`. The
    /// other binaries are then test builds
    #[arg(long, value_name = "PROGRAM", conflicts_with = "binaries", value_parser = absolute_path)]
    pub(crate) node: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) repeat: Repeat,
}

/// The absolute path, because tests run in another directory.
fn absolute_path(text: &str) -> std::io::Result<PathBuf> {
    std::path::absolute(text)
}
