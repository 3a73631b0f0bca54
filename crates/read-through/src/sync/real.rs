//! The real locks, atomics and tasks: of parking_lot, the standard library and tokio.

pub(crate) use std::sync::atomic::{AtomicBool, AtomicUsize};

pub(crate) use parking_lot::{Mutex, MutexGuard};

/// Spawns a task.
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(task);
}
