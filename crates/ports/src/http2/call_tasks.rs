//! The executor for the calls of an HTTP/2 connection. A call runs inline in the connection's task if it can respond as
//! soon as its message has arrived, or if it is the connection's only stream of Gets. Others get their own task.

use std::future::poll_fn;
use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use futures::FutureExt;
use futures::future::{AbortRegistration, Abortable};
use hyper::rt::Executor;
use parking_lot::Mutex;

use crate::outgoing::UnsentResponses;
use crate::outgoing::calls::{HeldAnswer, RunningCall};
use groupcache_memory::working_memory::{MULTIPLEXED_CALL_BYTES, Purpose};

/// A call in the connection's task.
pub(crate) type Call = Box<dyn Future<Output = ()> + Send + Unpin>;

/// Runs the calls of one connection. Cheap to clone; clones share it.
#[derive(Clone)]
pub(crate) struct CallTasks(Arc<Shared>);

/// Where a call starts.
#[derive(Default)]
pub(crate) enum Placement {
    #[default]
    OwnTask,
    /// In the connection's task. It moves to its own unless it completes immediately or is waiting for its message.
    Inline,
    /// It is a stream of Gets, which the connection takes with [`CallTasks::take_streaming`].
    Streaming(AbortRegistration),
}

struct Shared {
    unsent: UnsentResponses,
    next_call: Mutex<Placement>,
    /// A call that is a stream of Gets, until the connection takes it.
    streaming: Mutex<Option<Call>>,
    /// Each open stream of Gets holds a reference.
    open_streams: Arc<()>,
    /// The call that is being polled waits for its message.
    waits: AtomicBool,
    /// The call that is being polled needs a task of its own.
    leaves: AtomicBool,
    /// The calls that wait for their messages, the oldest first.
    waiting: Mutex<Vec<Call>>,
}

impl CallTasks {
    /// The tasks of the connection with these responses.
    pub(crate) fn new(unsent: UnsentResponses) -> Self {
        CallTasks(Arc::new(Shared {
            unsent,
            next_call: Mutex::default(),
            streaming: Mutex::default(),
            open_streams: Arc::default(),
            waits: AtomicBool::new(false),
            leaves: AtomicBool::new(false),
            waiting: Mutex::default(),
        }))
    }

    /// Sets where the next call starts. Later ones get their own tasks again.
    pub(crate) fn place_next(&self, placement: Placement) {
        *self.0.next_call.lock() = placement;
    }

    /// A stream of Gets that has not been polled yet.
    pub(crate) fn take_streaming(&self) -> Option<Call> {
        self.0.streaming.lock().take()
    }

    /// The number of streams of Gets that have not ended.
    pub(crate) fn open_streams(&self) -> usize {
        Arc::strong_count(&self.0.open_streams) - 1
    }

    /// Waits in the connection's task, which polls this call again when it has read more.
    pub(crate) fn wait_here<T>(&self) -> Poll<T> {
        self.0.waits.store(true, Ordering::Relaxed);
        Poll::Pending
    }

    /// Moves the call that is being polled to its own task.
    pub(crate) async fn leave(&self) {
        let mut has_left = false;
        poll_fn(|_| {
            if mem::replace(&mut has_left, true) {
                return Poll::Ready(());
            }
            self.0.leaves.store(true, Ordering::Relaxed);
            Poll::Pending
        })
        .await;
    }

    /// The number of calls that wait for their messages.
    pub(crate) fn waiting(&self) -> usize {
        self.0.waiting.lock().len()
    }

    /// Polls the calls that are waiting for their messages. Returns whether any has stopped waiting.
    pub(crate) fn poll_waiting(&self) -> bool {
        let calls = mem::take(&mut *self.0.waiting.lock());
        let before = calls.len();
        let waiting: Vec<Call> = calls.into_iter().filter_map(|call| self.poll_here(call)).collect();
        let ended = waiting.len() < before;
        *self.0.waiting.lock() = waiting;
        ended
    }

    /// Drops the calls that wait for their messages.
    pub(crate) fn cancel_waiting(&self) {
        drop(mem::take(&mut *self.0.waiting.lock()));
    }

    /// Polls a call in the connection's task, and returns it if it waits for its message.
    fn poll_here<F: Future<Output = ()> + Send + Unpin + 'static>(&self, mut call: F) -> Option<F> {
        // No waker is needed: the connection polls waiting calls itself, and the first poll in another task has one.
        let polled = Pin::new(&mut call).poll(&mut Context::from_waker(Waker::noop()));
        if self.0.waits.swap(false, Ordering::Relaxed) {
            return Some(call);
        }
        if polled.is_ready() {
            return None;
        }
        if self.0.leaves.swap(false, Ordering::Relaxed) {
            tokio::spawn(call);
        } else {
            // The response is ready, but the client's flow-control window is full.
            let unsent = &self.0.unsent;
            let running = RunningCall::begin(unsent, Purpose::Call, MULTIPLEXED_CALL_BYTES);
            let answer = HeldAnswer::new(unsent, running);
            tokio::spawn(async move {
                call.await;
                drop(answer);
            });
        }
        None
    }
}

impl<F: Future<Output = ()> + Send + Unpin + 'static> Executor<F> for CallTasks {
    fn execute(&self, call: F) {
        let placement = mem::take(&mut *self.0.next_call.lock());
        match placement {
            Placement::OwnTask => {
                tokio::spawn(call);
            }
            Placement::Inline => {
                if let Some(call) = self.poll_here(call) {
                    self.0.waiting.lock().push(Box::new(call));
                }
            }
            Placement::Streaming(registration) => {
                let open = Arc::clone(&self.0.open_streams);
                let call = Abortable::new(call, registration).map(move |_| drop(open));
                if let Some(earlier) = self.0.streaming.lock().replace(Box::new(call)) {
                    tokio::spawn(earlier);
                }
            }
        }
    }
}
