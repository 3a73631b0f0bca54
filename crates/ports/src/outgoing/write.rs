//! Writes responses to a connection without hyper, and records their progress, so that a client that does not read is
//! detected.

use std::io::{self, IoSlice};

use tokio::io::{AsyncWrite, AsyncWriteExt};

use crate::outgoing::{SMALL_BYTES, SendPermit, UnsentResponses};

impl UnsentResponses {
    /// Writes responses. Their permits are released once the operating system has taken all bytes.
    pub async fn write(
        &self,
        io: &mut (impl AsyncWrite + Unpin),
        answers: &[u8],
        permits: Vec<SendPermit>,
    ) -> io::Result<()> {
        if answers.len() < SMALL_BYTES && permits.is_empty() {
            io.write_all(answers).await?;
            return io.flush().await;
        }
        self.write_vectored(io, &mut [IoSlice::new(answers)], permits).await
    }

    /// Like [`Self::write`], for a large response in several parts, which are not copied.
    pub async fn write_vectored(
        &self,
        io: &mut (impl AsyncWrite + Unpin),
        mut parts: &mut [IoSlice<'_>],
        permits: Vec<SendPermit>,
    ) -> io::Result<()> {
        let _charge = self.charge_output(parts.iter().map(|part| part.len()).sum(), &permits);
        let progress = self.start_sending(permits);
        // Skips empty parts.
        IoSlice::advance_slices(&mut parts, 0);
        while !parts.is_empty() {
            match io.write_vectored(parts).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => IoSlice::advance_slices(&mut parts, written),
            }
            progress.touch();
        }
        io.flush().await
    }
}
