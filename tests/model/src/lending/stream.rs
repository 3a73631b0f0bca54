//! The messages from the node to the client, in the model of near caches.

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Loan {
    pub(super) value: u8,
    pub(super) sequence: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Message {
    Invalidation(u8),
    Renewal(u8),
    Answer(Loan),
}

/// The client's current stream.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Stream {
    /// They may still arrive after the node has lost the stream.
    pub(super) messages: Vec<Message>,
    /// True while the node carries the lease on it.
    pub(super) is_open: bool,
}

impl Stream {
    pub(super) fn send(&mut self, message: Message) {
        if self.is_open {
            self.messages.push(message);
        }
    }
}
