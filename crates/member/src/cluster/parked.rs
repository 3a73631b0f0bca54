//! Holds large uncached responses until the caller collects them, so that they are not loaded twice.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::peer::Reply;
use groupcache_ports::outgoing::buffered::BufferReservation;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::response_memory::value_bytes;

/// How long a response is held. The caller connects as soon as it gets the ticket.
const LIFETIME: Duration = Duration::from_secs(1);

/// The parked responses. Cheap to clone; clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct ParkedAnswers {
    answers: Arc<Mutex<HashMap<u64, ParkedAnswer>>>,
}

/// A response, with the memory in which it waits.
#[derive(Debug)]
pub(crate) struct ParkedAnswer {
    pub(crate) reply: Reply,
    _memory: BufferReservation,
}

/// The ticket for a parked response. Dropping it drops the response.
#[derive(Debug)]
pub(crate) struct Ticket {
    parked: ParkedAnswers,
    number: u64,
}

impl ParkedAnswers {
    /// Parks a response, if `memory` can grow to hold it. Otherwise it is loaded again.
    pub(crate) fn park(&self, reply: Reply, mut memory: BufferReservation) -> Option<Ticket> {
        if !memory.grow(value_bytes(&reply)) {
            return None;
        }
        let number = rand::random_range(1..=u64::MAX);
        self.answers.lock().insert(number, ParkedAnswer { reply, _memory: memory });
        Some(Ticket { parked: self.clone(), number })
    }

    /// Removes and returns the response with this ticket number. The number 0 stands for none.
    pub(crate) fn collect(&self, number: u64) -> Option<ParkedAnswer> {
        if number == 0 {
            return None;
        }
        self.answers.lock().remove(&number)
    }
}

impl Ticket {
    /// The number by which the caller fetches the response.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Keeps the response until its lifetime is over.
    pub(crate) async fn expire(self) {
        sleep(LIFETIME).await;
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.parked.collect(self.number);
    }
}
