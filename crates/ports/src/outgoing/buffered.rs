//! Memory accounting for values that wait for the rest of their call, or for a permit to be sent.

use std::future::ready;

use tokio::time::Instant;

use crate::outgoing::buffer_budget::BufferBudget;
use crate::outgoing::scheduler::{GroupId, IfLate};
use crate::outgoing::{PermitError, SMALL_BYTES, SendPermit, UnsentResponses};

/// A reservation for the values that one call buffers, released when dropped.
#[derive(Debug)]
pub struct BufferReservation {
    budget: BufferBudget,
    group: GroupId,
    reserved: u64,
    /// The limit for one response.
    max_bytes: usize,
    is_full: bool,
}

impl BufferReservation {
    /// Grows to this many bytes; false if there is not enough memory now.
    pub fn grow(&mut self, bytes: usize) -> bool {
        let fits = bytes < SMALL_BYTES || self.budget.grow(self.group, &mut self.reserved, bytes as u64);
        self.is_full |= !fits;
        fits
    }

    /// Like [`Self::grow`], but also false beyond the limit for one response.
    pub fn grow_within_limit(&mut self, bytes: usize) -> bool {
        bytes <= self.max_bytes && self.grow(bytes)
    }

    /// Whether values were dropped for lack of memory.
    pub fn is_full(&self) -> bool {
        self.is_full
    }
}

impl Drop for BufferReservation {
    fn drop(&mut self) {
        self.budget.release(self.group, self.reserved);
    }
}

/// Who has asked for a value that may be at another node. The fetch for a client can wait for a zone replica's own
/// fetch, so the two must not wait for the same memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requester {
    /// An application.
    Client,
    /// A node that asks this one as a zone replica.
    Peer,
}

/// How a call gets its value again.
#[derive(Debug)]
pub struct Refetch<C, F> {
    /// Whose call it is.
    pub requester: Requester,
    /// Returns the value if this node has it.
    pub cached: C,
    /// Gets it otherwise.
    pub fetch: F,
}

impl UnsentResponses {
    /// Creates a reservation for the values of one call to a group, which can grow to `max_bytes`.
    pub fn buffer_reservation(&self, group: &str, max_bytes: usize) -> BufferReservation {
        let budget = self.shared.outgoing.buffered.clone();
        BufferReservation { budget, group: GroupId::of(group), reserved: 0, max_bytes, is_full: false }
    }

    /// Waits for a permit to send buffered values, which count for the group of the first buffer. Like
    /// [`Self::reserve_after_write`], it is not rejected early.
    ///
    /// # Errors
    /// At the deadline.
    pub async fn reserve_buffered(
        &self,
        buffers: &[BufferReservation],
        bytes: usize,
        deadline: Instant,
    ) -> Result<Option<SendPermit>, PermitError> {
        let group = buffers.first().map(|buffer| buffer.group).unwrap_or_default();
        self.wait(group, bytes, deadline, IfLate::Wait).await
    }

    /// Waits for a permit to send a response. If there is no memory to hold the response meanwhile, drops it and calls
    /// `again` once the permit is granted; most values are cached by then. `again` must not wait for another node.
    pub async fn reserve_for<T, A, E>(
        &self,
        group: &str,
        mut answer: T,
        value_bytes: impl Fn(&T) -> usize,
        deadline: Instant,
        again: impl Fn() -> A,
    ) -> Result<(T, Option<SendPermit>), E>
    where
        A: Future<Output = Result<T, E>>,
        E: From<PermitError>,
    {
        loop {
            let bytes = value_bytes(&answer);
            if let Some(permit) = self.try_reserve(group, bytes) {
                return Ok((answer, permit));
            }
            let mut buffer = self.buffer_reservation(group, bytes);
            if buffer.grow(bytes) {
                return Ok((answer, self.reserve(group, bytes, deadline).await?));
            }
            drop(answer);
            let permit = self.reserve(group, bytes, deadline).await?;
            answer = again().await?;
            if value_bytes(&answer) <= bytes {
                return Ok((answer, permit));
            }
        }
    }

    /// Like [`Self::reserve_for`], for a value that may have to be fetched again. No permit is held during that fetch:
    /// two nodes that fetch from each other would each hold the memory that their answer to the other needs.
    pub async fn reserve_or_refetch<T, E, A>(
        &self,
        group: &str,
        answer: T,
        value_bytes: impl Fn(&T) -> usize,
        deadline: Instant,
        refetch: Refetch<impl Fn() -> Result<Option<T>, E>, impl FnOnce() -> A>,
    ) -> Result<(T, Option<SendPermit>), E>
    where
        A: Future<Output = Result<T, E>>,
        E: From<PermitError>,
    {
        let bytes = value_bytes(&answer);
        let bytes_if_any = |answer: &Option<T>| answer.as_ref().map_or(0, &value_bytes);
        let cached = || ready((refetch.cached)());
        let (answer, permit) = self.reserve_for(group, Some(answer), bytes_if_any, deadline, cached).await?;
        if let Some(answer) = answer {
            return Ok((answer, permit));
        }
        drop(permit);
        let outgoing = &self.shared.outgoing;
        let group = GroupId::of(group);
        let budget = &outgoing.refetches[refetch.requester as usize];
        let reserved = budget.reserve(group, bytes as u64, deadline, IfLate::Reject).await;
        let _reserved = reserved.inspect_err(|error| outgoing.count_failure(*error))?;
        let answer = (refetch.fetch)().await?;
        let permit = self.wait(group, value_bytes(&answer), deadline, IfLate::Wait).await?;
        Ok((answer, permit))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use bytes::Bytes;
    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;
    use crate::outgoing::Outgoing;

    const ALL: usize = 1 << 20;

    /// A value whose references can be counted.
    struct Value {
        _alive: Arc<()>,
    }

    impl AsRef<[u8]> for Value {
        fn as_ref(&self) -> &[u8] {
            &[0; ALL / 5 * 2]
        }
    }

    fn answer(alive: &Arc<()>) -> Bytes {
        Bytes::from_owner(Value { _alive: Arc::clone(alive) })
    }

    /// Catches: answers that wait for their permit without a limit on their memory.
    #[tokio::test]
    async fn an_answer_without_memory_to_wait_is_dropped_and_requested_again() {
        let outgoing = Outgoing::new(ALL as u64);
        let alive = Arc::new(());
        let deadline = Instant::now() + Duration::from_secs(30);
        let first =
            [(); 2].map(|()| UnsentResponses::new(&outgoing).try_reserve("g", ALL / 2).expect("it is free"));
        // There is memory for two of these to wait.
        let mut others = join_all((0..5).map(|_| async {
            let unsent = UnsentResponses::new(&outgoing);
            let again = || ready(Ok::<_, PermitError>(answer(&alive)));
            let placed = unsent.reserve_for("g", answer(&alive), Bytes::len, deadline, again).await;
            placed.is_ok()
        }));
        assert!(futures::poll!(&mut others).is_pending());
        assert_eq!(Arc::strong_count(&alive) - 1, 2);
        drop(first);
        assert_eq!(others.await, [true; 5]);
        assert_eq!((Arc::strong_count(&alive) - 1, outgoing.taken(), outgoing.held()), (0, 0, 0));
    }

    /// Catches: two nodes that each hold their memory while they wait for the other's answer.
    #[tokio::test(start_paused = true)]
    async fn nodes_that_fetch_values_again_from_each_other_do_not_deadlock() {
        let nodes = [(); 2].map(|()| Outgoing::new(ALL as u64));
        let deadline = Instant::now() + Duration::from_secs(30);
        let get = async |at: usize| {
            let fetch = async || {
                sleep(Duration::from_millis(10)).await;
                let _permit = UnsentResponses::new(&nodes[1 - at]).reserve("g", ALL, deadline).await?;
                sleep(Duration::from_millis(10)).await;
                Ok::<_, PermitError>(ALL)
            };
            let refetch = Refetch { requester: Requester::Client, cached: || Ok(None), fetch };
            let unsent = UnsentResponses::new(&nodes[at]);
            let _response = unsent.reserve_or_refetch("g", ALL, |bytes| *bytes, deadline, refetch).await?;
            sleep(Duration::from_millis(10)).await;
            Ok::<_, PermitError>(())
        };
        assert_eq!(join_all((0..12).map(|n| get(n % 2))).await, [Ok(()); 12]);
    }
}
