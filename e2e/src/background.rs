//! Runs a workload in the background while a scenario disrupts the cluster.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::{Result, anyhow};

/// Runs `workload` on another thread, sets its flag when `steps` have ended, and returns its result.
///
/// # Errors
/// When one of the two fails.
pub fn during<T: Send>(
    workload: impl FnOnce(&AtomicBool) -> Result<T> + Send,
    steps: impl FnOnce() -> Result<()>,
) -> Result<T> {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let workload = scope.spawn(|| workload(&is_over));
        let result = steps();
        is_over.store(true, Ordering::Relaxed);
        result.and(workload.join().map_err(|_| anyhow!("the workload panicked"))?)
    })
}
