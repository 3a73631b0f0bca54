//! Limits how many calls the HTTP/2 library reads ahead, and charges for its tables of calls and its read buffer.
//!
//! The library decodes all input that it can get before it starts the first call. Its tables double as needed and never
//! shrink, so one burst of calls can triple the memory of a connection for as long as that is open.

use tokio::io::ReadBuf;

use crate::frame_size::{DEFAULT_FRAME_BYTES, FRAME_HEADER_BYTES, LARGE_FRAME_BYTES, LENGTH_BYTES};
use crate::preface;
use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};

/// The calls for which the charge of every connection has room.
const INITIAL_CAPACITY: usize = 4;

/// The table entries of one call: its stream, and the frames of its request and its response.
const ENTRY_BYTES: usize = 1536;

/// The library's read buffer after a large frame. It grows by doubling, and never shrinks.
const LARGE_BUFFER_BYTES: usize = 2 * LARGE_FRAME_BYTES as usize;

/// The type of the frame that begins a call.
const HEADERS: u8 = 1;

/// The input of one connection on its way to the library.
pub(super) struct ReadAhead {
    position: Position,
    /// The calls that the library has read, but may not have started.
    unstarted: usize,
    /// The calls that fit into its tables.
    capacity: usize,
    tables: Charge,
    large_buffer: Charge,
    /// What was read from the socket, but must wait until those calls have started.
    deferred: Vec<u8>,
    deferred_charge: Charge,
}

/// The place in the sequence of frames.
#[derive(Default)]
struct Position {
    /// The bytes before the next frame.
    skip: usize,
    /// The length of that frame, and how many bytes of it are known.
    length: usize,
    length_bytes: usize,
}

impl ReadAhead {
    pub(super) fn new(budget: &WorkingMemory) -> Self {
        ReadAhead {
            position: Position { skip: preface::HTTP2.len(), ..Position::default() },
            unstarted: 0,
            capacity: INITIAL_CAPACITY,
            tables: budget.charge(Purpose::Client),
            large_buffer: budget.charge(Purpose::Client),
            deferred: Vec::new(),
            deferred_charge: budget.charge(Purpose::Call),
        }
    }

    /// Whether the next input comes from [`Self::read_deferred`], not from the socket.
    pub(super) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// Whether the library has read a call since [`Self::note_started`].
    pub(super) fn has_unstarted(&self) -> bool {
        self.unstarted > 0
    }

    /// Takes back what the library may not read yet. The socket has just filled `buffer` from `start` on.
    pub(super) fn defer_excess(&mut self, buffer: &mut ReadBuf<'_>, start: usize) {
        let input = &buffer.filled()[start..];
        let allowed = self.advance(input);
        if allowed < input.len() {
            self.deferred = input[allowed..].to_vec();
            self.deferred_charge.resize(self.deferred.capacity());
            buffer.set_filled(start + allowed);
        }
    }

    /// Appends as much of the deferred input as the library may read.
    pub(super) fn read_deferred(&mut self, buffer: &mut ReadBuf<'_>) {
        let mut input = std::mem::take(&mut self.deferred);
        let allowed = self.advance(&input[..input.len().min(buffer.remaining())]);
        buffer.put_slice(&input[..allowed]);
        if allowed < input.len() {
            input.drain(..allowed);
            self.deferred = input;
        }
        self.deferred_charge.resize(self.deferred.capacity());
    }

    /// Records that all calls that were read have started, and how many calls of the connection have not ended.
    pub(super) fn note_started(&mut self, open_calls: usize) {
        self.unstarted = 0;
        if open_calls > self.capacity {
            self.grow(open_calls);
        }
    }

    /// Follows the frames up to the first call for which there is no room. Returns the number of bytes before its
    /// frame type; the library waits for the rest of that frame.
    fn advance(&mut self, input: &[u8]) -> usize {
        let mut offset = self.position.skip;
        while offset < input.len() {
            if self.position.length_bytes < LENGTH_BYTES {
                self.position.length = self.position.length << 8 | usize::from(input[offset]);
                self.position.length_bytes += 1;
                offset += 1;
            } else if input[offset] != HEADERS || self.admit_call() {
                if self.position.length > DEFAULT_FRAME_BYTES {
                    self.large_buffer.resize(LARGE_BUFFER_BYTES);
                }
                offset += FRAME_HEADER_BYTES - LENGTH_BYTES + self.position.length;
                self.position = Position::default();
            } else {
                self.position.skip = 0;
                return offset;
            }
        }
        self.position.skip = offset - input.len();
        input.len()
    }

    /// Reading far ahead is worth its memory while there is plenty: it finds calls that are already canceled.
    fn admit_call(&mut self) -> bool {
        if self.unstarted == self.capacity {
            if !self.tables.budget().is_mostly_free() {
                return false;
            }
            self.grow(self.unstarted + 1);
        }
        self.unstarted += 1;
        true
    }

    fn grow(&mut self, calls: usize) {
        self.capacity = calls.next_power_of_two();
        self.tables.resize((self.capacity - INITIAL_CAPACITY) * ENTRY_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESSAGE_BYTES: usize = 300;
    const CALL_BYTES: usize = 2 * FRAME_HEADER_BYTES + MESSAGE_BYTES;

    /// A preface and calls, in which all bytes but the frame headers look like the type that begins a call.
    fn calls(count: usize) -> Vec<u8> {
        let mut call = vec![0, 0, 0, HEADERS, 4, 0, 0, 0, 1];
        call.extend([0, 1, 44, 0, 1, 0, 0, 0, 1]);
        call.extend([HEADERS; MESSAGE_BYTES]);
        [vec![HEADERS; preface::HTTP2.len()], call.repeat(count)].concat()
    }

    /// Reads as the library does: in pieces, until it gets no more.
    fn read(ahead: &mut ReadAhead, socket: &mut &[u8], piece: usize) -> Vec<u8> {
        let mut all = Vec::new();
        let mut space = vec![0; piece];
        loop {
            let mut buffer = ReadBuf::new(&mut space);
            if ahead.has_deferred() {
                ahead.read_deferred(&mut buffer);
            } else {
                buffer.put_slice(socket.split_off(..piece.min(socket.len())).unwrap());
                ahead.defer_excess(&mut buffer, 0);
            }
            if buffer.filled().is_empty() {
                return all;
            }
            all.extend(buffer.filled());
        }
    }

    #[test]
    fn without_memory_calls_pass_four_at_a_time_however_the_input_is_split() {
        let budget = WorkingMemory::unlimited();
        budget.set_limit(0);
        let input = calls(14);
        for piece in (1..400).chain([8192]) {
            let mut ahead = ReadAhead::new(&budget);
            let mut socket = &input[..];
            let mut passed = Vec::new();
            for expected in [4, 8, 12, 14] {
                passed.extend(read(&mut ahead, &mut socket, piece + expected % 3));
                assert_eq!((passed.len() - preface::HTTP2.len()) / CALL_BYTES, expected, "pieces of {piece}");
                ahead.note_started(0);
            }
            assert_eq!(passed, input);
            assert_eq!(budget.taken(), 0);
        }
    }

    #[test]
    fn the_buffer_for_large_frames_is_charged_from_the_first_one_on() {
        let budget = WorkingMemory::unlimited();
        let mut ahead = ReadAhead::new(&budget);
        read(&mut ahead, &mut &calls(0)[..], 8192);
        for (length, charged) in [(16_384_u32, 0), (16_385, LARGE_BUFFER_BYTES), (5, LARGE_BUFFER_BYTES)] {
            let mut frame = length.to_be_bytes()[1..].to_vec();
            frame.resize(FRAME_HEADER_BYTES + length as usize, 0);
            read(&mut ahead, &mut &frame[..], 8192);
            assert_eq!(budget.taken(), charged);
        }
    }

    #[test]
    fn the_most_calls_at_one_time_are_charged_until_the_connection_ends() {
        let budget = WorkingMemory::unlimited();
        let mut ahead = ReadAhead::new(&budget);
        let input = calls(14);
        assert_eq!(read(&mut ahead, &mut &input[..], 8192), input);
        assert_eq!(budget.taken(), 12 * ENTRY_BYTES);
        ahead.note_started(100);
        ahead.note_started(0);
        assert_eq!(budget.taken(), 124 * ENTRY_BYTES);
        drop(ahead);
        assert_eq!(budget.taken(), 0);
    }
}
