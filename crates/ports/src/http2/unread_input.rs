//! Charges for the input that the HTTP/2 library buffers for calls that are not reading it, such as paused streams.
//!
//! The library does not report it. So all that a connection receives counts until it is consumed, or until each of its
//! calls waits for more.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake};

use axum::body::Body;
use bytes::Bytes;
use futures::task::AtomicWaker;
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;

use self::ReadState::{Behind, Ended, Reading, Waiting};
use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};

/// A connection with less is never paused, so that its pings and window updates are read.
const MIN_PAUSED_BYTES: usize = 4 << 10;

/// The unread input of one connection.
pub(crate) struct UnreadInput {
    charge: Mutex<Charge>,
    /// The number of request bodies that may have some.
    bodies: AtomicUsize,
    /// The flow-control window of each, and so the most that is buffered for it.
    pub(crate) window: usize,
}

impl UnreadInput {
    pub(crate) fn new(budget: &WorkingMemory, window: usize) -> Arc<Self> {
        Arc::new(UnreadInput {
            charge: Mutex::new(budget.charge(Purpose::Call)),
            bodies: AtomicUsize::new(0),
            window,
        })
    }

    /// Records a read from the socket.
    pub(crate) fn note_received(&self, bytes: usize) {
        if self.has_any() {
            self.update(|unread| unread + bytes);
        }
    }

    /// Whether the connection must stop reading, because there is no memory for more.
    pub(crate) fn is_full(&self) -> bool {
        if !self.has_any() {
            return false;
        }
        let charge = self.charge.lock();
        (MIN_PAUSED_BYTES..self.max_bytes()).contains(&charge.bytes()) && charge.budget().is_low()
    }

    /// Follows the reads of a request body.
    pub(crate) fn track(self: &Arc<Self>, inner: Body) -> Body {
        let reader = Reader { input: Arc::clone(self), state: Mutex::new(Behind), task: AtomicWaker::new() };
        self.bodies.fetch_add(1, Ordering::Relaxed);
        Body::new(RequestBody { inner, reader: Arc::new(reader) })
    }

    fn has_any(&self) -> bool {
        self.bodies.load(Ordering::Relaxed) > 0
    }

    fn max_bytes(&self) -> usize {
        self.bodies.load(Ordering::Relaxed) * self.window
    }

    fn update(&self, change: impl FnOnce(usize) -> usize) {
        let mut charge = self.charge.lock();
        let unread = change(charge.bytes());
        charge.resize(unread.min(self.max_bytes()));
    }
}

/// The state of one body. It is also the body's waker, and so learns of input even if its call never polls again.
struct Reader {
    input: Arc<UnreadInput>,
    state: Mutex<ReadState>,
    task: AtomicWaker,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadState {
    /// It may have unread input.
    Behind,
    /// The same, but no input has arrived since its last poll began.
    Reading,
    Waiting,
    Ended,
}

impl Reader {
    /// Changes the state if it is one of those in `from`.
    fn change(&self, from: &[ReadState], to: ReadState) {
        let counts = |state| matches!(state, Behind | Reading);
        let mut state = self.state.lock();
        if !from.contains(&state) {
            return;
        }
        if counts(to) && !counts(*state) {
            self.input.bodies.fetch_add(1, Ordering::Relaxed);
        } else if counts(*state) && !counts(to) {
            self.input.bodies.fetch_sub(1, Ordering::Relaxed);
            self.input.update(|unread| unread);
        }
        *state = to;
    }

    fn end(&self) {
        self.change(&[Behind, Reading, Waiting], Ended);
    }
}

impl Wake for Reader {
    fn wake(self: Arc<Self>) {
        self.change(&[Reading, Waiting], Behind);
        self.task.wake();
    }
}

struct RequestBody {
    inner: Body,
    reader: Arc<Reader>,
}

impl http_body::Body for RequestBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let RequestBody { inner, reader } = self.get_mut();
        reader.task.register(cx.waker());
        reader.change(&[Behind, Waiting], Reading);
        let polled = Pin::new(inner).poll_frame(&mut Context::from_waker(&Arc::clone(reader).into()));
        match &polled {
            Poll::Pending => reader.change(&[Reading], Waiting),
            Poll::Ready(Some(Ok(frame))) => {
                reader.input.update(|unread| unread.saturating_sub(frame.data_ref().map_or(0, Bytes::len)));
            }
            Poll::Ready(_) => reader.end(),
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        self.reader.end();
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use futures::FutureExt;
    use futures::channel::mpsc;
    use http_body_util::BodyExt;

    use super::*;

    #[test]
    fn input_counts_only_while_a_call_leaves_it_unread() {
        let budget = WorkingMemory::unlimited();
        budget.set_limit(20_000);
        let input = UnreadInput::new(&budget, 1 << 20);
        let (client, frames) = mpsc::unbounded::<io::Result<Vec<u8>>>();
        let mut body = input.track(Body::from_stream(frames));
        assert!(body.frame().now_or_never().is_none());
        input.note_received(50_000);
        assert_eq!(budget.taken(), 0, "that was for other calls");
        for _ in 0..2 {
            client.unbounded_send(Ok(vec![0; 10_000])).unwrap();
            input.note_received(10_009);
        }
        assert!(input.is_full());
        assert!(body.frame().now_or_never().is_some());
        assert!(!input.is_full());
        assert_eq!(budget.taken(), 10_018);
        drop(body);
        assert_eq!(budget.taken(), 0);
    }
}
