//! Writes the calls of a framed stream directly from the calling tasks.

use std::fmt;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use bytes::{Buf, Bytes, BytesMut};
use groupcache_proto::cluster as wire;
use parking_lot::Mutex;
use tokio::io::{AsyncWrite, WriteHalf};
use tokio::sync::mpsc;
use tokio::task::yield_now;

use crate::wire::large_fields::WithValue;
use groupcache_ports::frames;
use groupcache_ports::io::BoxedIo;

/// Maximum bytes per batched write.
const MAX_BATCH_BYTES: usize = 64 << 10;

/// Writes the queued calls of one stream.
pub(super) struct CallWriter {
    slot: Mutex<WriterSlot>,
    /// Odd while tasks are about to write the queued calls. The first of them to write makes it even.
    writes: AtomicU64,
    /// Wakes the reader task, which resumes writing when the connection is writable again.
    reader: Waker,
}

struct WriterSlot {
    /// `None` while a task writes.
    writer: Option<Box<Writer>>,
    is_closed: bool,
}

struct Writer {
    stream: WriteHalf<BoxedIo>,
    calls: mpsc::Receiver<wire::ExchangeRequest>,
    /// Calls that were taken from the queue and are not fully written.
    unwritten: BytesMut,
    /// The large value with which the last of them ends.
    value: Bytes,
}

impl fmt::Debug for CallWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallWriter").finish_non_exhaustive()
    }
}

impl CallWriter {
    /// Writes the calls of this queue. `reader` wakes the task that reads their responses.
    pub(super) fn new(
        stream: WriteHalf<BoxedIo>,
        calls: mpsc::Receiver<wire::ExchangeRequest>,
        reader: Waker,
    ) -> Self {
        let writer = Writer { stream, calls, unwritten: BytesMut::new(), value: Bytes::new() };
        CallWriter {
            slot: Mutex::new(WriterSlot { writer: Some(Box::new(writer)), is_closed: false }),
            writes: AtomicU64::new(0),
            reader,
        }
    }

    /// Writes the queued calls, batched with those that other tasks queue meanwhile:
    ///
    /// 1. Task A queues a call, makes `writes` odd, and yields.
    /// 2. Task B queues a call, finds the same odd number, and yields.
    /// 3. Whichever continues or is cancelled first makes the number even, and writes both calls.
    /// 4. The other one finds that the number has changed, and writes nothing.
    ///
    /// B must not leave step 3 to A, which may not be polled for a long time, for example while its own client is not
    /// reading.
    pub(super) async fn write_soon(&self) {
        let write = PendingWrite { writer: self, number: self.writes.fetch_or(1, Ordering::AcqRel) | 1 };
        yield_now().await;
        drop(write);
    }

    /// Writes as many queued calls as the connection accepts.
    pub(super) fn write(&self) -> io::Result<()> {
        loop {
            // Task A holds the writer and has emptied the queue. Task B queues a call, finds no writer, and returns
            // here. A then looks at the queue again, under the lock that B has just held, and writes B's call.
            let Some(mut writer) = self.slot.lock().writer.take() else { return Ok(()) };
            let written = writer.write(&mut Context::from_waker(&self.reader));
            let mut slot = self.slot.lock();
            if slot.is_closed {
                return Ok(());
            }
            let has_more = matches!(written, Poll::Ready(Ok(()))) && !writer.calls.is_empty();
            slot.writer = Some(writer);
            drop(slot);
            match written {
                Poll::Ready(Err(error)) => {
                    // The reader ends the stream and fails its calls.
                    self.reader.wake_by_ref();
                    return Err(error);
                }
                _ if has_more => {}
                _ => return Ok(()),
            }
        }
    }

    /// Drops this half of the connection, and all queued calls.
    pub(super) fn close(&self) {
        let mut slot = self.slot.lock();
        slot.is_closed = true;
        slot.writer = None;
    }

    /// Wakes the task that reads, which checks whether the stream is closed.
    pub(super) fn wake_reader(&self) {
        self.reader.wake_by_ref();
    }
}

/// Writes when dropped, unless another task with the same number has written. So the calls are written even if this
/// task is cancelled first.
struct PendingWrite<'a> {
    writer: &'a CallWriter,
    number: u64,
}

impl Drop for PendingWrite<'_> {
    fn drop(&mut self) {
        // The compare-and-swap makes visible what was queued by tasks that saw the odd number.
        let even = self.number.wrapping_add(1);
        let writes = &self.writer.writes;
        if writes.compare_exchange(self.number, even, Ordering::AcqRel, Ordering::Relaxed).is_ok() {
            let _ = self.writer.write();
        }
    }
}

impl Writer {
    fn write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            while self.value.is_empty()
                && self.unwritten.len() < MAX_BATCH_BYTES
                && let Ok(call) = self.calls.try_recv()
            {
                self.value = call.put(&mut self.unwritten);
            }
            if self.unwritten.is_empty() && self.value.is_empty() {
                if self.unwritten.try_reclaim(frames::MAX_KEPT_BYTES + 1) {
                    self.unwritten = BytesMut::new();
                }
                return Pin::new(&mut self.stream).poll_flush(cx);
            }
            match self.poll_write_some(cx) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(Ok(written)) => self.advance(written),
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    fn poll_write_some(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let stream = Pin::new(&mut self.stream);
        if self.value.is_empty() {
            return stream.poll_write(cx, &self.unwritten);
        }
        stream.poll_write_vectored(cx, &[IoSlice::new(&self.unwritten), IoSlice::new(&self.value)])
    }

    fn advance(&mut self, written: usize) {
        (&mut self.unwritten).chain(&mut self.value).advance(written);
        if self.value.is_empty() {
            // Even an empty slice keeps its buffer in memory.
            self.value = Bytes::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, StreamExt, poll};
    use groupcache_ports::frames::Frames;
    use groupcache_proto::cluster::exchange_request::Call;
    use tokio::io::AsyncReadExt;
    use tokio_util::codec::FramedRead;

    use super::*;

    /// Catches: a call that is written between a large value and the start of its frame.
    #[tokio::test]
    async fn large_and_small_calls_arrive_whole_through_a_small_buffer() {
        let (near, far) = tokio::io::duplex(1000);
        let (queue, calls) = mpsc::channel(4);
        let near: BoxedIo = Box::new(near);
        let writer = CallWriter::new(tokio::io::split(near).1, calls, Waker::noop().clone());
        let sent = [100_000, 10, 20_000, 20_000].map(|bytes| {
            let request = wire::KeyValueRequest { body: vec![7; bytes].into(), ..Default::default() };
            wire::ExchangeRequest { id: bytes as u64, call: Some(Call::KeyValue(request)) }
        });
        sent.iter().for_each(|call| queue.try_send(call.clone()).unwrap());
        let mut frames = FramedRead::new(far, Frames::<wire::ExchangeRequest>::default());
        let mut received = Vec::new();
        while received.len() < sent.len() {
            writer.write().unwrap();
            received.extend(frames.next().now_or_never().flatten().map(Result::unwrap));
            yield_now().await;
        }
        assert!(received == sent);
    }

    /// Catches: calls that wait until the first caller is polled again, which a slow client of its own prevents.
    #[tokio::test]
    async fn a_caller_that_is_not_polled_delays_no_other() {
        let (near, mut far) = tokio::io::duplex(1024);
        let (queue, calls) = mpsc::channel(2);
        let near: BoxedIo = Box::new(near);
        let writer = CallWriter::new(tokio::io::split(near).1, calls, Waker::noop().clone());
        let call = |id| wire::ExchangeRequest { id, call: Some(Call::Ping(wire::Ping {})) };
        queue.try_send(call(1)).unwrap();
        let mut first = Box::pin(writer.write_soon());
        assert!(poll!(&mut first).is_pending());
        queue.try_send(call(2)).unwrap();
        writer.write_soon().await;
        let mut both = BytesMut::new();
        frames::put(&call(1), &mut both);
        frames::put(&call(2), &mut both);
        let mut written = vec![0; both.len()];
        let read = poll!(Box::pin(far.read_exact(&mut written)));
        assert!(matches!(read, Poll::Ready(Ok(_))), "nothing is written: {read:?}");
        assert_eq!(written, both);
    }
}
