//! Writes responses to a connection without hyper, in chunks, so that a client that does not read is detected.

use std::io;

use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::time::Instant;

use crate::ports::outgoing::{CHUNK_BYTES, SMALL_BYTES, SendPermit, UnsentResponses};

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
        let progress = self.start_sending(permits);
        for chunk in answers.chunks(CHUNK_BYTES) {
            io.write_all(chunk).await?;
            *progress.last_progress.lock() = Instant::now();
        }
        io.flush().await
    }
}
