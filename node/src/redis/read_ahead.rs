//! The input of a client that sends on while its replies are blocked.
//!
//! It is kept in blocks of its own. The commands that run hold slices of the receive buffer, so each time that buffer
//! grew, its earlier form would stay in memory.

use std::collections::VecDeque;
use std::io;
use std::task::{Context, Waker};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::redis::request::ReceiveBuffer;

/// The size of a block.
pub(super) const BLOCK_BYTES: usize = 64 << 10;

/// Input that follows that in the receive buffer.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    blocks: VecDeque<BytesMut>,
}

impl ReadAhead {
    pub(super) fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    pub(super) fn memory(&self) -> usize {
        self.blocks.len() * BLOCK_BYTES
    }

    /// Reads more input, into a new block at most. Returns false at its end.
    pub(super) async fn read(&mut self, io: &mut (impl AsyncRead + Unpin)) -> io::Result<bool> {
        if self.blocks.back().is_none_or(|block| block.len() == block.capacity()) {
            self.blocks.push_back(BytesMut::with_capacity(BLOCK_BYTES));
        }
        let last = self.blocks.len() - 1;
        Ok(io.read_buf(&mut self.blocks[last]).await? > 0)
    }

    /// Moves the next input to the receive buffer. False if there is none.
    pub(super) fn move_to(&mut self, received: &mut ReceiveBuffer) -> bool {
        let Some(block) = self.blocks.front_mut() else { return false };
        let mut rest = &block[..];
        // Reading from a slice neither waits nor fails.
        let _ = received.poll_read(&mut rest, &mut Context::from_waker(Waker::noop()));
        block.advance(block.len() - rest.len());
        if block.is_empty() {
            self.blocks.pop_front();
        }
        true
    }
}
