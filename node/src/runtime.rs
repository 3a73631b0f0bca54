//! The threads of a node. A worker that runs out of tasks lets other programs run first, while another worker serves.
//!
//! Otherwise the busy worker wakes it for each batch of requests. Where cores are scarce, that interrupts a client on
//! the same machine or the busy worker itself, thousands of times a second. On a free core the yield returns at once.
//! Beside busy programs it takes a time slice of theirs, in which the runtime wakes no further worker. So the last
//! worker never yields: every request would wait for that slice.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::runtime::{Builder, Handle, Runtime};

/// The runtime of a node, with one worker for each core.
///
/// # Errors
/// If the system refuses its threads or its file descriptors.
pub fn build() -> io::Result<Runtime> {
    with_yield(Builder::new_multi_thread().enable_all(), std::thread::yield_now).build()
}

/// Lets a worker call `yield_now` before it sleeps, unless all others are idle, too.
fn with_yield(builder: &mut Builder, yield_now: impl Fn() + Send + Sync + 'static) -> &mut Builder {
    let idle = Arc::new(AtomicUsize::new(0));
    let woken = Arc::clone(&idle);
    builder
        .on_thread_park(move || {
            if idle.fetch_add(1, Ordering::Relaxed) + 1 < Handle::current().metrics().num_workers() {
                yield_now();
            }
        })
        .on_thread_unpark(move || {
            woken.fetch_sub(1, Ordering::Relaxed);
        })
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::time::Duration;

    use super::*;

    const NAPS: usize = 100;

    /// How often two workers yield while a task sleeps again and again, with or without another task that is running.
    fn yields(is_other_busy: bool) -> usize {
        let yields = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&yields);
        let count = move || _ = counted.fetch_add(1, Ordering::Relaxed);
        let runtime =
            with_yield(Builder::new_multi_thread().worker_threads(2).enable_all(), count).build().unwrap();
        let ((start, started), (end, ended)) = (channel(), channel::<()>());
        if is_other_busy {
            runtime.spawn(async move { start.send(()).map(|()| ended.recv()) });
            started.recv().unwrap();
        }
        let naps = runtime.spawn(async {
            for _ in 0..NAPS {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        });
        runtime.block_on(naps).unwrap();
        drop(end);
        yields.load(Ordering::Relaxed)
    }

    /// Catches: a node that gives its core away after each request of a single client.
    #[test]
    fn a_worker_yields_only_while_another_one_serves() {
        let (alone, beside_another) = (yields(false), yields(true));
        assert!(alone < NAPS / 2 && beside_another > NAPS / 2, "{alone} and {beside_another} yields");
    }
}
