//! Memory accounting for values that wait for the rest of their call, or for a permit to be sent.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::outgoing::{PermitError, SMALL_BYTES, SendPermit, UnsentResponses};
use groupcache_memory::budget::{IfLate, Reservation};

/// How long a permit is held for a value that is fetched again. A slow fetch may be waiting for a loader or a getter
/// that reads another large value here.
const MAX_REFETCH_HOLD: Duration = Duration::from_secs(1);

/// A reservation for the values that one call buffers, released when dropped.
#[derive(Debug)]
pub struct BufferReservation {
    reserved: Reservation,
    /// The limit for one response.
    max_bytes: usize,
    /// The values of earlier parts of the call. The sizes in all methods are in addition to these.
    kept_bytes: usize,
    /// The largest total for which there was no memory.
    lacked_bytes: usize,
}

impl BufferReservation {
    pub(super) fn new(reserved: Reservation, max_bytes: usize) -> Self {
        BufferReservation { reserved, max_bytes, kept_bytes: 0, lacked_bytes: 0 }
    }

    /// Grows to this many bytes; false if there is not enough memory now.
    pub fn grow(&mut self, bytes: usize) -> bool {
        let total = self.kept_bytes + bytes;
        let fits = total < SMALL_BYTES || self.reserved.try_grow(total as u64);
        if !fits {
            self.lacked_bytes = self.lacked_bytes.max(total);
        }
        fits
    }

    /// Like [`Self::grow`], but also false beyond the limit for one response.
    pub fn grow_within_limit(&mut self, bytes: usize) -> bool {
        self.kept_bytes + bytes <= self.max_bytes && self.grow(bytes)
    }

    /// Whether values were dropped for lack of memory.
    pub fn is_full(&self) -> bool {
        self.lacked_bytes > 0
    }

    /// Ends a part of the call, whose values stay.
    pub fn keep(&mut self, bytes: usize) {
        self.kept_bytes += bytes;
    }

    /// Releases what the kept values do not need.
    pub fn release_unused(&mut self) {
        self.reserved.shrink(self.kept_bytes as u64);
    }

    /// What to wait for before the next attempt of a call that has found no memory for the rest of its `keys`, after
    /// the `answered` ones. It at least doubles, so there are few attempts.
    pub fn next_size(&self, answered: usize, keys: usize) -> usize {
        let expected = self.kept_bytes.div_ceil(answered.max(1)).saturating_mul(keys);
        expected.max(2 * self.reserved.bytes() as usize).min(self.max_bytes).max(self.lacked_bytes)
    }
}

/// How a call gets its value again.
#[derive(Debug)]
pub struct Refetch<C, F> {
    /// Returns the value if this node has it.
    pub cached: C,
    /// Gets it otherwise.
    pub fetch: F,
}

/// What a call has when its turn comes.
enum Permitted<T> {
    Answer(T, Option<SendPermit>),
    /// Its answer was dropped, and must be fetched again.
    NotCached(SendPermit),
}

/// Like [`UnsentResponses::buffer_reservation`], but it waits for its first `bytes`. The call must hold no values
/// meanwhile, or calls that each have a part of theirs would wait for each other.
///
/// # Errors
/// As for [`UnsentResponses::reserve`].
pub async fn wait_for_buffer(
    unsent: &UnsentResponses,
    group: &str,
    bytes: usize,
    max_bytes: usize,
    deadline: Instant,
) -> Result<BufferReservation, PermitError> {
    let mut buffer = unsent.buffer_reservation(group, max_bytes);
    if bytes > 0 {
        // Boxed, so that the future of a call that does not wait is small.
        let reserved = Box::pin(buffer.reserved.grow_by(bytes as u64, deadline, unsent.if_late())).await;
        buffer.reserved = reserved.inspect_err(|error| unsent.shared.outgoing.count_failure(*error))?;
    }
    Ok(buffer)
}

/// Waits for a permit to send buffered values, which count for the group of the first buffer. Like
/// [`UnsentResponses::reserve_after_write`], it is not rejected early.
///
/// # Errors
/// At the deadline.
pub async fn reserve_buffered(
    unsent: &UnsentResponses,
    buffers: &[BufferReservation],
    bytes: usize,
    deadline: Instant,
) -> Result<Option<SendPermit>, PermitError> {
    let group = buffers.first().map(|buffer| buffer.reserved.group()).unwrap_or_default();
    unsent.wait(group, bytes, deadline, IfLate::Wait).await
}

/// Waits for a permit to send a response. If there is no memory to hold the response meanwhile, drops it and gets
/// it again when it has its turn; most values are cached by then. Rejecting it instead would fail most of a burst
/// of forwarded Gets, although all of them can be sent in time.
pub async fn reserve_for<T, E, A>(
    unsent: &UnsentResponses,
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
    let Refetch { cached, fetch } = refetch;
    let permit = match reserve_or_drop(unsent, group, answer, &value_bytes, deadline, &cached).await? {
        Permitted::Answer(answer, permit) => return Ok((answer, permit)),
        Permitted::NotCached(permit) => permit,
    };
    let mut fetch = pin!(fetch());
    let answer = match timeout(MAX_REFETCH_HOLD, &mut fetch).await {
        Ok(Ok(answer)) if (SMALL_BYTES..=permit.bytes).contains(&value_bytes(&answer)) => {
            return Ok((answer, Some(permit)));
        }
        Ok(result) => {
            drop(permit);
            result?
        }
        Err(_) => {
            drop(permit);
            fetch.await?
        }
    };
    match reserve_or_drop(unsent, group, answer, &value_bytes, deadline, &cached).await? {
        Permitted::Answer(answer, permit) => Ok((answer, permit)),
        // A third attempt would only add load while memory is short.
        Permitted::NotCached(_) => {
            unsent.shared.outgoing.count_failure(PermitError::Overloaded);
            Err(PermitError::Overloaded.into())
        }
    }
}

/// Waits for a permit with the answer if there is memory for that, and otherwise looks it up again afterwards.
async fn reserve_or_drop<T, E: From<PermitError>>(
    unsent: &UnsentResponses,
    group: &str,
    mut answer: T,
    value_bytes: impl Fn(&T) -> usize,
    deadline: Instant,
    cached: impl Fn() -> Result<Option<T>, E>,
) -> Result<Permitted<T>, E> {
    loop {
        let bytes = value_bytes(&answer);
        if let Some(permit) = unsent.try_reserve(group, bytes) {
            return Ok(Permitted::Answer(answer, permit));
        }
        let mut buffer = unsent.buffer_reservation(group, bytes);
        if buffer.grow(bytes) {
            return Ok(Permitted::Answer(answer, unsent.reserve(group, bytes, deadline).await?));
        }
        drop(answer);
        let Some(permit) = unsent.reserve(group, bytes, deadline).await? else {
            unreachable!("a response without a permit never waits");
        };
        match cached()? {
            Some(found) if value_bytes(&found) <= bytes => {
                return Ok(Permitted::Answer(found, Some(permit)));
            }
            Some(larger) => answer = larger,
            None => return Ok(Permitted::NotCached(permit)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::sync::Arc;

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
        let first = [(); 2]
            .map(|()| UnsentResponses::new(&outgoing).try_reserve("g", ALL / 2 - 1).expect("it is free"));
        // There is memory for two of these to wait.
        let mut others = join_all((0..5).map(|_| async {
            let unsent = UnsentResponses::new(&outgoing);
            let fetch = || ready(Ok::<_, PermitError>(answer(&alive)));
            let refetch = Refetch { cached: || Ok(None), fetch };
            let placed = reserve_for(&unsent, "g", answer(&alive), Bytes::len, deadline, refetch).await;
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
                let owner = nodes[1 - at].clone().for_peers();
                let _permit = UnsentResponses::new(&owner).reserve("g", ALL, deadline).await?;
                sleep(Duration::from_millis(10)).await;
                Ok::<_, PermitError>(ALL)
            };
            let refetch = Refetch { cached: || Ok(None), fetch };
            let unsent = UnsentResponses::new(&nodes[at]);
            let _response = reserve_for(&unsent, "g", ALL, |bytes| *bytes, deadline, refetch).await?;
            sleep(Duration::from_millis(10)).await;
            Ok::<_, PermitError>(())
        };
        let start = Instant::now();
        assert_eq!(join_all((0..12).map(|n| get(n % 2))).await, [Ok(()); 12]);
        assert!(start.elapsed() < MAX_REFETCH_HOLD);
    }

    /// Catches: a Get that holds its memory while its getter waits for the same memory.
    #[tokio::test(start_paused = true)]
    async fn a_value_whose_load_reads_another_one_is_sent() {
        let outgoing = Outgoing::new(ALL as u64);
        let unsent = UnsentResponses::new(&outgoing);
        let deadline = Instant::now() + Duration::from_secs(30);
        let mut buffer = unsent.buffer_reservation("g", ALL);
        assert!(buffer.grow(ALL));
        let earlier = UnsentResponses::new(&outgoing).try_reserve("g", ALL);
        let load = async || {
            let fetch = || ready(Ok::<_, PermitError>(ALL));
            let refetch = Refetch { cached: || Ok(None), fetch };
            let (nested, _permit) = reserve_for(&unsent, "g", ALL, |bytes| *bytes, deadline, refetch).await?;
            Ok::<_, PermitError>(nested)
        };
        let refetch = Refetch { cached: || Ok(None), fetch: load };
        let mut outer = pin!(reserve_for(&unsent, "g", ALL, |bytes| *bytes, deadline, refetch));
        assert!(futures::poll!(&mut outer).is_pending());
        drop(earlier);
        assert_eq!(outer.await.map(|(bytes, _)| bytes), Ok(ALL));
    }
}
