//! A `watch` channel like the runtime's, but its receivers are woken in the order in which they began to wait.
//!
//! The runtime's version wakes them in random order, so the simulation could not replay a seed.
//!
//! Internal: for this project's crates, with no stable API.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The sender is gone, so the value will not change any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Closed;

#[derive(Debug)]
struct Value<T> {
    value: T,
    changes: u64,
    closed: bool,
}

#[derive(Debug)]
struct Shared<T> {
    value: Mutex<Value<T>>,
    changed: Notify,
}

/// The side that changes the value.
#[derive(Debug)]
pub struct Sender<T>(Arc<Shared<T>>);

/// The side that follows the value.
#[derive(Debug)]
pub struct Receiver<T> {
    shared: Arc<Shared<T>>,
    last_seen: u64,
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Receiver { shared: self.shared.clone(), last_seen: self.last_seen }
    }
}

/// Creates a value with one receiver.
pub fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let sender = Sender::new(value);
    let receiver = sender.subscribe();
    (sender, receiver)
}

impl<T> Sender<T> {
    /// Creates a value without receivers.
    pub fn new(value: T) -> Self {
        let value = Mutex::new(Value { value, changes: 0, closed: false });
        Sender(Arc::new(Shared { value, changed: Notify::new() }))
    }

    /// Creates a receiver, which follows the value from now on.
    #[must_use]
    pub fn subscribe(&self) -> Receiver<T> {
        Receiver { shared: self.0.clone(), last_seen: self.0.value.lock().changes }
    }

    /// Replaces the value, and returns the previous one.
    pub fn send_replace(&self, value: T) -> T {
        let mut present = self.0.value.lock();
        present.changes += 1;
        let previous = std::mem::replace(&mut present.value, value);
        drop(present);
        self.0.changed.notify_waiters();
        previous
    }

    /// Changes the value in place, and wakes the receivers if `change` returns true.
    pub fn send_if_modified(&self, change: impl FnOnce(&mut T) -> bool) -> bool {
        let mut present = self.0.value.lock();
        let changed = change(&mut present.value);
        present.changes += u64::from(changed);
        drop(present);
        if changed {
            self.0.changed.notify_waiters();
        }
        changed
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        self.0.value.lock().closed = true;
        self.0.changed.notify_waiters();
    }
}

impl<T: Clone> Receiver<T> {
    /// Returns the current value, and marks it as seen.
    pub fn borrow_and_update(&mut self) -> T {
        let present = self.shared.value.lock();
        self.last_seen = present.changes;
        present.value.clone()
    }

    /// Waits for a value that this receiver has not seen.
    ///
    /// # Errors
    /// When none will come.
    pub async fn changed(&mut self) -> Result<(), Closed> {
        let last_seen = self.last_seen;
        self.wait_until(|present| present.changes != last_seen).await.map(drop)
    }

    /// Waits for a value for which `matches` returns true.
    ///
    /// # Errors
    /// When none will come.
    pub async fn wait_for(&mut self, mut matches: impl FnMut(&T) -> bool) -> Result<T, Closed> {
        self.wait_until(|present| matches(&present.value)).await
    }

    async fn wait_until(&mut self, mut matches: impl FnMut(&Value<T>) -> bool) -> Result<T, Closed> {
        let shared = self.shared.clone();
        loop {
            let mut changed = std::pin::pin!(shared.changed.notified());
            changed.as_mut().enable();
            {
                let present = shared.value.lock();
                if matches(&present) {
                    self.last_seen = present.changes;
                    return Ok(present.value.clone());
                }
                if present.closed {
                    return Err(Closed);
                }
            }
            changed.await;
        }
    }
}
