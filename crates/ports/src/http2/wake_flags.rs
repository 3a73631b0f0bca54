//! Lets an HTTP/2 connection and a call in the same task wake each other without the scheduler.
//!
//! tokio treats a task that is woken while it runs as one that yields, and wakes another worker to steal it. For a
//! small message, those system calls cost as much as reading and answering it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Wake, Waker};

use futures::task::AtomicWaker;

/// Set in the flags while the task is being polled.
const POLLING: u8 = 1;

/// One of the task's two futures, and its bit in the flags.
#[derive(Clone, Copy)]
pub(super) enum Part {
    Connection = 2,
    Call = 4,
}

/// Records which of the futures were woken.
pub(super) struct WakeFlags {
    shared: Arc<Shared>,
    connection: Waker,
    call: Waker,
}

struct Shared {
    flags: AtomicU8,
    task: AtomicWaker,
}

struct PartWaker {
    shared: Arc<Shared>,
    part: Part,
}

impl Wake for PartWaker {
    fn wake(self: Arc<Self>) {
        // One word holds both facts, so either `end_poll` sees this wake, or this sees that the poll has ended.
        if self.shared.flags.fetch_or(self.part as u8, Ordering::AcqRel) & POLLING == 0 {
            self.shared.task.wake();
        }
    }
}

impl WakeFlags {
    /// Both futures count as woken.
    pub(super) fn new() -> Self {
        let flags = AtomicU8::new(Part::Connection as u8 | Part::Call as u8);
        let shared = Arc::new(Shared { flags, task: AtomicWaker::new() });
        let waker = |part| Waker::from(Arc::new(PartWaker { shared: Arc::clone(&shared), part }));
        WakeFlags { connection: waker(Part::Connection), call: waker(Part::Call), shared }
    }

    pub(super) fn begin_poll(&self, task: &Waker) {
        self.shared.task.register(task);
        self.shared.flags.fetch_or(POLLING, Ordering::AcqRel);
    }

    /// Whether the future was woken since the last call. If so, it must be polled.
    pub(super) fn take(&self, part: Part) -> bool {
        self.shared.flags.fetch_and(!(part as u8), Ordering::AcqRel) & part as u8 != 0
    }

    /// The context to poll the future with.
    pub(super) fn context(&self, part: Part) -> Context<'_> {
        Context::from_waker(match part {
            Part::Connection => &self.connection,
            Part::Call => &self.call,
        })
    }

    /// Wakes the task if a wake was not taken.
    pub(super) fn end_poll(&self) {
        if self.shared.flags.fetch_and(!POLLING, Ordering::AcqRel) != POLLING {
            self.shared.task.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Task(AtomicU8);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn only_a_wake_that_the_poll_has_not_taken_reaches_the_task() {
        let task = Arc::new(Task::default());
        let waker = Waker::from(Arc::clone(&task));
        let wakes = || task.0.load(Ordering::Relaxed);
        let flags = WakeFlags::new();

        flags.begin_poll(&waker);
        assert!(flags.take(Part::Connection) && flags.take(Part::Call));
        flags.call.wake_by_ref();
        assert!(!flags.take(Part::Connection) && flags.take(Part::Call));
        flags.end_poll();
        assert_eq!(wakes(), 0);

        flags.connection.wake_by_ref();
        assert_eq!(wakes(), 1);

        flags.begin_poll(&waker);
        assert!(flags.take(Part::Connection));
        flags.call.wake_by_ref();
        assert_eq!(wakes(), 1);
        flags.end_poll();
        assert_eq!(wakes(), 2);
    }
}
