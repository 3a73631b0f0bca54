//! Decides when the HTTP/2 library may read from its socket, so that its input stays within the memory budget.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use std::{io, mem};

use groupcache_memory::refusals::Reason;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use crate::frame_size::ClientSettings;
use crate::http2::read_ahead::ReadAhead;
use crate::http2::unread_input::UnreadInput;
use crate::outgoing::UnsentResponses;

/// The input per turn while memory is short. It is charged after the turn, so the connection cannot pause sooner.
const LOW_BUDGET_READ_BYTES: usize = 2 << 10;

/// How often a connection with too much unread input checks whether it may read again.
const PAUSE: Duration = Duration::from_millis(20);

/// How long it may stay paused. Its calls may be waiting for a window update that is behind that input.
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// The reading side of one connection.
pub(super) struct PacedInput {
    responses: UnsentResponses,
    unread: Arc<UnreadInput>,
    pause: Option<Pause>,
    /// The bytes read since the last [`Self::charge`]. By the next one, their calls have started.
    received: usize,
    read_ahead: ReadAhead,
    /// `None` once they have been read.
    settings: Option<ClientSettings>,
    /// Since the last [`Self::end_reading`].
    progress: ReadProgress,
}

/// What the HTTP/2 library has read in one poll.
#[derive(Clone, Copy)]
pub(super) enum ReadProgress {
    Nothing,
    /// Some bytes, and it may read more.
    Reading,
    /// New calls, and all that has arrived. It gets no more until they have started, so that calls which replace them
    /// do not count as concurrent.
    Drained,
    /// New calls, but not what follows them. Nothing wakes the library for the rest, so it must be polled again.
    Deferred,
}

struct Pause {
    since: Instant,
    timer: Pin<Box<Sleep>>,
}

impl PacedInput {
    pub(super) fn new(responses: UnsentResponses, unread: Arc<UnreadInput>) -> Self {
        PacedInput {
            read_ahead: ReadAhead::new(responses.budget()),
            responses,
            unread,
            settings: Some(ClientSettings::default()),
            pause: None,
            received: 0,
            progress: ReadProgress::Nothing,
        }
    }

    /// Must follow each poll of the library, with the number of calls that wait for their messages.
    pub(super) fn end_reading(&mut self, waiting_calls: usize) -> ReadProgress {
        if self.read_ahead.has_unstarted() {
            self.read_ahead.note_started(self.responses.calls() + waiting_calls);
        }
        mem::replace(&mut self.progress, ReadProgress::Nothing)
    }

    /// Charges for what was read.
    pub(super) fn charge(&mut self) {
        self.unread.note_received(mem::take(&mut self.received));
    }

    /// Reads as much of `stream` as the library may have now.
    pub(super) fn poll_read(
        &mut self,
        stream: Pin<&mut impl AsyncRead>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if matches!(self.progress, ReadProgress::Drained | ReadProgress::Deferred) {
            return Poll::Pending;
        }
        let before = buf.filled().len();
        let polled = self.poll_within_budget(stream, cx, buf);
        let read = buf.filled().len() - before;
        if read > 0 {
            self.progress = ReadProgress::Reading;
            self.received += read;
            if let Some(settings) = &mut self.settings
                && let Some(frame_bytes) = settings.read(&buf.filled()[before..])?
            {
                self.responses.set_chunk_bytes(frame_bytes);
                self.settings = None;
            }
        } else if self.read_ahead.has_unstarted() {
            // The end of the input must also wait: the library would drop these calls, but a removal has to run even
            // if its client has left. The socket reports its end again.
            self.progress = if polled.is_ready() { ReadProgress::Deferred } else { ReadProgress::Drained };
            return Poll::Pending;
        }
        polled
    }

    fn poll_within_budget(
        &mut self,
        stream: Pin<&mut impl AsyncRead>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_may_read(cx))?;
        if self.read_ahead.has_deferred() {
            self.read_ahead.read_deferred(buf);
            return Poll::Ready(Ok(()));
        }
        let before = buf.filled().len();
        if !self.responses.budget().is_low() {
            ready!(stream.poll_read(cx, buf))?;
        } else if self.received == 0 {
            let mut chunk =
                ReadBuf::new(buf.initialize_unfilled_to(buf.remaining().min(LOW_BUDGET_READ_BYTES)));
            ready!(stream.poll_read(cx, &mut chunk))?;
            let read = chunk.filled().len();
            buf.advance(read);
        } else {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.read_ahead.defer_excess(buf, before);
        Poll::Ready(Ok(()))
    }

    /// Waits until there is memory for more input.
    fn poll_may_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.unread.is_full() {
            let now = Instant::now();
            let pause = self.pause.get_or_insert_with(|| Pause { since: now, timer: Box::pin(sleep(PAUSE)) });
            if now >= pause.since + MAX_PAUSE {
                self.responses.budget().refusals().count(Reason::Memory);
                return Poll::Ready(Err(io::ErrorKind::OutOfMemory.into()));
            }
            ready!(pause.timer.as_mut().poll(cx));
            pause.timer.as_mut().reset(now + PAUSE);
        }
        self.pause = None;
        Poll::Ready(Ok(()))
    }
}
