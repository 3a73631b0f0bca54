//! Ends a login when the server asks for the password in cleartext.
//!
//! The driver answers every request for a password, and has nothing like libpq's `require_auth`. So the request must
//! not reach it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The tag and the length that start every message.
const HEADER_BYTES: usize = 5;

/// The header and the method of an authentication request.
const REQUEST_BYTES: usize = HEADER_BYTES + 4;

/// The server has asked for the password in cleartext. The text is short, because reports are truncated.
#[derive(Debug, PartialEq, Eq, Error)]
#[error(
    "the unverified server asks for a cleartext password: set `tls` to verify it, use scram-sha-256, or turn TLS off with sslmode=disable in `url`"
)]
pub(crate) struct CleartextRefused;

/// A stream that fails with [`CleartextRefused`] instead of returning an AuthenticationCleartextPassword message.
pub(crate) struct PasswordGuard<S> {
    stream: S,
    /// The start of the current message.
    start: [u8; REQUEST_BYTES],
    /// How many bytes of the current message were read.
    position: usize,
    is_logged_in: bool,
}

impl<S> PasswordGuard<S> {
    /// Guards a stream whose next byte starts a message.
    pub(crate) fn new(stream: S) -> Self {
        PasswordGuard { stream, start: [0; REQUEST_BYTES], position: 0, is_logged_in: false }
    }

    /// Follows the server's messages up to the first ReadyForQuery, after which nobody answers such a request.
    fn inspect(&mut self, input: &[u8]) -> Result<(), CleartextRefused> {
        for byte in input {
            if self.is_logged_in {
                break;
            }
            if let Some(slot) = self.start.get_mut(self.position) {
                *slot = *byte;
            }
            self.position += 1;
            if self.position == REQUEST_BYTES && matches!(self.start, [b'R', .., 0, 0, 0, 3]) {
                return Err(CleartextRefused);
            }
            let [tag, length @ .., _, _, _, _] = self.start;
            // The length does not count the tag.
            if self.position >= HEADER_BYTES && self.position > u32::from_be_bytes(length) as usize {
                self.position = 0;
                self.is_logged_in = tag == b'Z';
            }
        }
        Ok(())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for PasswordGuard<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        if let Err(refusal) = self.inspect(&buf.filled()[before..]) {
            buf.set_filled(before);
            return Poll::Ready(Err(io::Error::other(refusal)));
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for PasswordGuard<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLEARTEXT: &[u8] = b"R\0\0\0\x08\0\0\0\x03";
    const MD5: &[u8] = b"R\0\0\0\x0c\0\0\0\x05\0\0\0\x03";
    const ACCEPTED: &[u8] = b"R\0\0\0\x08\0\0\0\0";
    const EMPTY_NOTICE: &[u8] = b"N\0\0\0\x05\0";
    const READY: &[u8] = b"Z\0\0\0\x05I";

    /// Asserts the result for these messages, in reads of every size.
    fn assert_inspected(messages: &[&[u8]], expected: &Result<(), CleartextRefused>) {
        let input = messages.concat();
        for size in 1..=input.len() {
            let mut guard = PasswordGuard::new(());
            let result = input.chunks(size).try_for_each(|read| guard.inspect(read));
            assert_eq!(&result, expected, "{messages:?} in reads of {size}");
        }
    }

    #[test]
    fn a_request_for_cleartext_is_refused_anywhere_in_the_login() {
        for before in [b"".as_slice(), MD5, ACCEPTED, EMPTY_NOTICE] {
            assert_inspected(&[before, CLEARTEXT], &Err(CleartextRefused));
        }
    }

    #[test]
    fn the_same_bytes_pass_inside_a_message_and_after_the_login() {
        assert_inspected(&[b"S\0\0\0\x0d", CLEARTEXT, MD5, ACCEPTED, READY], &Ok(()));
        assert_inspected(&[ACCEPTED, READY, CLEARTEXT], &Ok(()));
    }
}
