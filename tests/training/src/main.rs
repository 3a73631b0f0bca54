//! Runs a node binary through what production does. `cargo xtask optimize` records the profile of this run.
//!
//! The compiler optimizes for size what the profile lacks, so a new path for requests needs a phase in `phases.rs`.

mod call;
mod cluster;
mod connection;
mod groups;
mod phases;
mod security;
mod source;
mod traffic;

use std::env;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::cluster::{Cluster, Setup};
use crate::phases::{DIRECT_WRITES, EVERYWHERE, HANDOFF, OVERLOAD};
use crate::source::Source;

#[tokio::main]
async fn main() -> Result<()> {
    let node = PathBuf::from(env::args_os().nth(1).context("usage: groupcache-training NODE_BINARY")?);
    let source = Source::start()?;
    // It starts first, because it allows direct writes only after a minute.
    let mut secure = Cluster::start(&node, Setup::Secure, 5, &source)?;

    for size in [1, 3] {
        let cluster = Cluster::start(&node, Setup::Plain, size, &source)?;
        for phase in EVERYWHERE {
            traffic::run(phase, &cluster).await?;
        }
        if size == 1 {
            traffic::run(&OVERLOAD, &cluster).await?;
        }
        cluster.stop()?;
    }

    secure.wait_for("groupcache_direct_writes")?;
    traffic::run(&DIRECT_WRITES, &secure).await?;
    for phase in EVERYWHERE {
        traffic::run(phase, &secure).await?;
    }
    let before = secure.metrics()?;
    secure.add_node()?;
    traffic::run_since(&before, &HANDOFF, &secure).await?;
    secure.stop()
}
