//! Compares the hit ratios that a group predicts for a recorded trace with those of real groups of the other sizes.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::loader::{FnLoader, LoadRequest, Loaded};
use groupcache_cluster::prediction::{CURRENT, MEMORY_FACTORS};
use groupcache_cluster::settings::Settings;
use groupcache_group::group::Group;
use groupcache_store::value::Key;
use serde::Serialize;
use tokio::time::Instant;

use crate::trace;

/// The Gets between two updates of the prediction, which a node makes every second.
const GETS_PER_UPDATE: usize = 10_000;

/// Hit ratios for each memory factor, including the cold start.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Accuracy {
    predicted: [f64; MEMORY_FACTORS.len()],
    real: [f64; MEMORY_FACTORS.len()],
}

impl fmt::Display for Accuracy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "memory  predicted %  real %  error")?;
        for (index, factor) in MEMORY_FACTORS.iter().enumerate() {
            let predicted = self.predicted[index] * 100.0;
            let real = self.real[index] * 100.0;
            writeln!(f, "{factor:>5}x {predicted:>12.1} {real:>7.1} {:>+6.1}", predicted - real)?;
        }
        Ok(())
    }
}

/// Replays the trace at each multiple of this many MiB.
///
/// # Errors
/// If the file cannot be read or is not a trace.
pub fn run(file: &Path, mib: u32) -> anyhow::Result<Accuracy> {
    let keys = trace::read(file)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let mut accuracy = Accuracy::default();
    for (index, factor) in MEMORY_FACTORS.iter().enumerate() {
        let max_bytes = (u64::from(mib) << 20) as f64 * factor;
        let group = runtime.block_on(replay(&keys, max_bytes as u64))?;
        accuracy.real[index] = group.stats().main_hits as f64 / keys.len() as f64;
        if index == CURRENT {
            let predicted = group.read_through().and_then(|group| group.prediction().total.hit_ratios());
            accuracy.predicted = predicted.context("the group has no prediction")?;
        }
    }
    Ok(accuracy)
}

async fn replay(keys: &[u32], max_bytes: u64) -> anyhow::Result<Arc<Group>> {
    let loader = FnLoader::new("trace", |request: LoadRequest| async move {
        let key = request.key.as_bytes().first_chunk().copied().map_or(0, u32::from_be_bytes);
        Ok(Loaded::value(vec![0; trace::value_bytes(key)]))
    });
    let group = Group::alone(Settings::new("trace", max_bytes), Arc::new(loader));
    let deadline = Instant::now() + Duration::from_secs(3_600);
    for keys in keys.chunks(GETS_PER_UPDATE) {
        for key in keys {
            group
                .get(&Key::new(key.to_be_bytes().to_vec(), size_of::<u32>())?, Origin::Client, deadline)
                .await?;
        }
        let _ = group.read_through().map(|group| group.prediction());
    }
    Ok(group)
}
