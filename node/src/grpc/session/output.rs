//! What a session sends: the next message, up to a size that every gRPC client accepts, and a queue of large answers.

use std::collections::{HashSet, VecDeque};
use std::mem;

use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};
use groupcache_ports::outgoing::AttachedPermits;
use groupcache_proto::cache as wire;
use groupcache_proto::cache::batch_answer::Answer;
use prost::Message;

use crate::calls::CallError;
use crate::calls::responses::failure;
use crate::grpc::session::answer_parts::{AnswerParts, PART_BYTES, failure_bytes};

/// A message is sent once its small answers have this size.
const MESSAGE_BYTES: usize = 64 << 10;

/// The size of an answer without its value.
const ANSWER_BYTES: usize = 16;

/// Maximum number of queued answers. Reading resumes when one of them has been sent.
const MAX_QUEUED_ANSWERS: usize = 256;

/// The capacity of the queue that an idle stream keeps.
const IDLE_CAPACITY: usize = 4;

pub(super) struct Output {
    message: wire::SessionResponse,
    /// The size of the small answers in that message.
    message_bytes: usize,
    /// Answers that are sent one after the other, large ones in parts. Small answers overtake them.
    queue: VecDeque<AnswerParts>,
    queue_charge: Charge,
    /// The connection releases these when it has written the message.
    permits: AttachedPermits,
}

impl Output {
    pub(super) fn new(permits: AttachedPermits, budget: &WorkingMemory) -> Self {
        Output {
            message: wire::SessionResponse::default(),
            message_bytes: 0,
            queue: VecDeque::new(),
            queue_charge: budget.charge(Purpose::Call),
            permits,
        }
    }

    /// The next message, for what is not an answer.
    pub(super) fn message(&mut self) -> &mut wire::SessionResponse {
        &mut self.message
    }

    pub(super) fn is_message_empty(&self) -> bool {
        self.message == wire::SessionResponse::default()
    }

    pub(super) fn is_message_full(&self) -> bool {
        self.message_bytes >= MESSAGE_BYTES
    }

    /// Also updates the charge for the queue.
    pub(super) fn has_room_in_queue(&mut self) -> bool {
        self.queue_charge.admits_after(self.queue.len()) && self.queue.len() < MAX_QUEUED_ANSWERS
    }

    /// Adds a small answer, whose value has this size, to the next message.
    pub(super) fn add(&mut self, id: u64, bytes: usize, answer: Answer) {
        let bytes = if let Answer::Failure(failure) = &answer { failure.message.len() } else { bytes };
        self.message_bytes += ANSWER_BYTES + bytes;
        self.message.answers.push(wire::BatchAnswer { id, answer: Some(answer) });
    }

    pub(super) fn add_failure(&mut self, id: u64, error: &CallError) {
        self.add(id, 0, Answer::Failure(failure(error)));
    }

    pub(super) fn enqueue(&mut self, answer: AnswerParts) {
        self.queue.push_back(answer);
    }

    /// Adds an answer to the next message if it may overtake the queue, and otherwise to the queue.
    pub(super) fn send(&mut self, mut answer: AnswerParts) {
        let bytes = answer.bytes;
        if !answer.may_overtake {
            self.enqueue(answer);
        } else if let Some(whole) = answer.next().and_then(|whole| whole.answer) {
            self.add(answer.id, bytes, whole);
        }
    }

    /// Drops the queued answers of these calls.
    pub(super) fn cancel(&mut self, ids: &HashSet<u64>) {
        self.queue.retain(|answer| !ids.contains(&answer.id));
    }

    /// Moves the next parts from the queue to the message.
    pub(super) fn add_parts(&mut self) {
        let mut bytes = 0;
        while bytes < PART_BYTES
            && let Some(first) = self.queue.front_mut()
        {
            let before = first.bytes;
            self.permits.add(first.permit.take());
            let part = first.next();
            bytes += before - first.bytes + part.as_ref().map_or(0, failure_bytes);
            self.message.answers.extend(part);
            if first.is_over() {
                self.queue.pop_front();
            }
        }
    }

    /// The message to send. If it has too many loads, the first ones are sent on their own, and the rest of it stays.
    pub(super) fn take_message(&mut self) -> Option<wire::SessionResponse> {
        if self.is_message_empty() {
            return None;
        }
        let mut load_bytes = 0;
        for (index, load) in self.message.loads.iter().enumerate() {
            load_bytes += load.encoded_len();
            if load_bytes > MESSAGE_BYTES {
                let loads = self.message.loads.drain(..=index).collect();
                return Some(wire::SessionResponse {
                    owners: self.message.owners.take(),
                    loads,
                    ..Default::default()
                });
            }
        }
        self.message_bytes = 0;
        Some(mem::take(&mut self.message))
    }

    /// Frees the memory that an idle stream does not need.
    pub(super) fn shrink(&mut self) {
        self.queue.shrink_to(IDLE_CAPACITY);
    }
}
