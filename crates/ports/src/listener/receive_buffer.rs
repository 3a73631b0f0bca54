//! Bounds the kernel's receive buffer of a client's socket, which counts toward a container's memory limit.
//!
//! Linux grows the buffer to megabytes while a client sends fast, and a request that then waits for memory fills it.
//! But a distant client needs more than the initial size. So the kernel may grow the buffer as far as that can be
//! charged, and the size is then fixed. Fixing it from the start would also fix the window, which a later size does not
//! raise.

use std::io;

use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};
use socket2::SockRef;
use tokio::net::TcpStream;

/// Linux's initial size, which is not charged. A smaller buffer would drop data that the client was invited to send.
const INITIAL_BYTES: usize = 128 << 10;

/// The largest size that Linux lets a program set by default.
const MAX_BYTES: usize = 416 << 10;

/// The input between two checks. The window that the kernel announces grows by about as much meanwhile.
const CHECK_INTERVAL_BYTES: usize = 32 << 10;

/// The charge for a receive buffer. It lasts as long as the connection, because an offered window cannot be withdrawn.
pub(crate) struct ReceiveBuffer {
    growth: Charge,
    state: State,
}

enum State {
    Growing { unchecked_bytes: usize },
    Fixed,
}

impl ReceiveBuffer {
    /// Bounds the buffer of a new connection, if sockets count against `memory`.
    pub(crate) fn of(stream: &TcpStream, memory: &WorkingMemory) -> Option<Self> {
        if !memory.covers_sockets() {
            return None;
        }
        let mut buffer = ReceiveBuffer { growth: memory.charge(Purpose::Client), state: State::Fixed };
        // A host may be configured with a larger initial size.
        buffer.check(stream);
        Some(buffer)
    }

    /// Must be called after each read, because that is when the kernel grows the buffer.
    pub(crate) fn note_read(&mut self, stream: &TcpStream, bytes: usize) {
        if let State::Growing { unchecked_bytes } = &mut self.state {
            *unchecked_bytes += bytes;
            if *unchecked_bytes >= CHECK_INTERVAL_BYTES {
                self.check(stream);
            }
        }
    }

    #[cold]
    fn check(&mut self, stream: &TcpStream) {
        self.state = self.charge_or_fix(&SockRef::from(stream)).unwrap_or_else(|error| {
            tracing::debug!(%error, "a connection's receive buffer could not be limited");
            State::Fixed
        });
    }

    fn charge_or_fix(&mut self, socket: &SockRef<'_>) -> io::Result<State> {
        let size = socket.recv_buffer_size()?;
        let wanted = size.min(MAX_BYTES).saturating_sub(INITIAL_BYTES);
        if wanted > self.growth.bytes() && self.growth.budget().is_mostly_free() {
            self.growth.resize(wanted);
        }
        let allowed = INITIAL_BYTES + self.growth.bytes();
        if size <= allowed {
            return Ok(State::Growing { unchecked_bytes: 0 });
        }
        // Linux doubles the value.
        socket.set_recv_buffer_size(allowed / 2)?;
        Ok(State::Fixed)
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Reads 16 MiB from a fast client. Returns the size of the kernel's buffer, and its charge.
    async fn size_after_an_upload(memory: &WorkingMemory) -> (usize, Option<ReceiveBuffer>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut buffer = ReceiveBuffer::of(&stream, memory);
        tokio::spawn(async move { client.write_all(&vec![7; 16 << 20]).await });
        let mut input = vec![0; 1 << 20];
        while let bytes @ 1.. = stream.read(&mut input).await.unwrap() {
            if let Some(buffer) = &mut buffer {
                buffer.note_read(&stream, bytes);
            }
        }
        (SockRef::from(&stream).recv_buffer_size().unwrap(), buffer)
    }

    #[tokio::test]
    async fn a_buffer_grows_only_as_far_as_it_is_charged() {
        let memory = WorkingMemory::unlimited();
        memory.set_limit(1 << 20);
        memory.cover_sockets();

        let (size, first) = size_after_an_upload(&memory).await;
        assert_eq!((size, memory.taken()), (MAX_BYTES, MAX_BYTES - INITIAL_BYTES));
        let (size, _second) = size_after_an_upload(&memory).await;
        assert_eq!((size, memory.taken()), (INITIAL_BYTES, MAX_BYTES - INITIAL_BYTES));

        drop(first);
        assert_eq!(memory.taken(), 0);
    }

    #[tokio::test]
    async fn outside_a_container_the_kernel_decides() {
        let (size, _) = size_after_an_upload(&WorkingMemory::unlimited()).await;
        assert!(size > MAX_BYTES, "{size}");
    }
}
