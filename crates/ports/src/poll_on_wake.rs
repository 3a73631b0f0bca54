//! Polls long-lived futures only when they are woken.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// Wakes a task, and records that the wrapped future caused the wake-up.
struct Signal {
    task: Waker,
    is_woken: AtomicBool,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

/// Polls a future only when its own waker fires. In a plain `select!` with a connection, it would be polled for every
/// request. `FuturesUnordered` does the same, but writes to shared memory each time.
pub fn poll_on_wake(future: impl Future<Output = ()>) -> impl Future<Output = ()> {
    // Not an `async fn`, which would keep the space of its argument beside the box.
    let mut future = Box::pin(future);
    let mut signal = None::<Arc<Signal>>;
    poll_fn(move |cx| {
        let signal = match &signal {
            Some(signal) if signal.task.will_wake(cx.waker()) => {
                if !signal.is_woken.load(Ordering::Relaxed) {
                    return Poll::Pending;
                }
                // A swap, so that the future sees the reason for every wake that it clears.
                signal.is_woken.swap(false, Ordering::Acquire);
                signal
            }
            _ => {
                signal.insert(Arc::new(Signal { task: cx.waker().clone(), is_woken: AtomicBool::new(false) }))
            }
        };
        future.as_mut().poll(&mut Context::from_waker(&Waker::from(Arc::clone(signal))))
    })
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::pin::pin;

    use super::*;

    #[test]
    fn a_future_is_polled_for_its_own_wakes_and_for_a_new_task() {
        let task = || Arc::new(Signal { task: Waker::noop().clone(), is_woken: AtomicBool::new(false) });
        let tasks = [task(), task()];
        let polls = RefCell::new(Vec::<Waker>::new());
        let wakers = tasks.clone().map(Waker::from);
        let mut future = pin!(poll_on_wake(poll_fn(|cx| {
            polls.borrow_mut().push(cx.waker().clone());
            Poll::Pending
        })));
        let mut poll = |task: usize| {
            assert!(future.as_mut().poll(&mut Context::from_waker(&wakers[task])).is_pending());
            polls.borrow().len()
        };
        assert_eq!([poll(0), poll(0)], [1, 1]);
        polls.borrow()[0].wake_by_ref();
        assert!(tasks[0].is_woken.load(Ordering::Relaxed));
        assert_eq!([poll(0), poll(0), poll(1), poll(1)], [2, 2, 3, 3]);
        polls.borrow()[2].wake_by_ref();
        assert!(tasks[1].is_woken.load(Ordering::Relaxed));
    }
}
