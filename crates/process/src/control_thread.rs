//! A thread for heartbeats and probes, so that they do not wait in the run queues behind requests.
//!
//! It is the main thread, which would otherwise be idle. It has no runtime of its own: sockets, timers and
//! `tokio::spawn` stay with the workers. So a process whose workers hang still fails its probes and loses its lease.
//!
//! A process that does not call [`run`], such as an application that embeds the cache, runs everything on its workers.

use std::cell::Cell;
use std::pin::Pin;
use std::sync::OnceLock;

use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, LocalSet, spawn_local};

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// It holds at most one task for each connection.
static NEW_TASKS: OnceLock<mpsc::UnboundedSender<Task>> = OnceLock::new();

thread_local! {
    static IS_CONTROL_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// Runs `main`, and makes the current thread the control thread until it ends.
///
/// # Panics
/// If the process has called it before.
pub fn run<T>(runtime: &Runtime, main: impl Future<Output = T>) -> T {
    let (sender, mut new_tasks) = mpsc::unbounded_channel();
    assert!(NEW_TASKS.set(sender).is_ok(), "a process has only one control thread");
    let tasks = LocalSet::new();
    tasks.spawn_local(async move {
        while let Some(task) = new_tasks.recv().await {
            spawn_local(task);
        }
    });
    IS_CONTROL_THREAD.set(true);
    let result = tasks.block_on(runtime, main);
    IS_CONTROL_THREAD.set(false);
    // The destructors of the remaining tasks may need the runtime.
    let _runtime = runtime.enter();
    drop(tasks);
    result
}

/// Runs a future on the control thread, and cancels it if this one is dropped. A panic only ends it.
pub async fn isolate(future: impl Future<Output = ()> + Send + 'static) {
    let future: Task = Box::pin(future);
    let Some(new_tasks) = NEW_TASKS.get() else { return future.await };
    let (mut running, ended) = oneshot::channel::<()>();
    let task = async move {
        tokio::select! {
            biased;
            () = running.closed() => {}
            () = future => {}
        }
    };
    if new_tasks.send(Box::pin(task)).is_ok() {
        ended.await.ok();
    }
}

/// Like `tokio::spawn`, but a task that the control thread spawns stays on it.
pub fn spawn_here(future: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    if IS_CONTROL_THREAD.get() { spawn_local(future) } else { tokio::spawn(future) }
}
