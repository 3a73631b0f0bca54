//! Reads the body of a PUT, subject to the group's size limit and the memory budget for requests.

use std::future::poll_fn;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use groupcache_cluster::answer::GetError;
use http::header::EXPECT;
use http::request::Parts;
use http_body::Body as _;
use http_body_util::BodyExt;
use tokio::time::{Instant, timeout_at};

use crate::calls::CallError;
use crate::calls::incoming::Reservation;

/// Maximum number of bytes to drain from a rejected body. Most clients read no response until they have sent
/// everything, and would otherwise see only a closed connection.
const MAX_DRAINED_BYTES: usize = 16 << 20;

/// Timeout for draining, so that a slow client still gets its response.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Reads a value of at most `limit` bytes, by `deadline`.
pub(crate) async fn read(
    head: &Parts,
    mut body: Body,
    limit: usize,
    reservation: &mut Reservation,
    deadline: Instant,
) -> Result<Bytes, CallError> {
    reservation.note_client(&head.extensions);
    let read = timeout_at(deadline, read_all(&mut body, limit, reservation)).await;
    reservation.stop_waiting();
    let result = read.unwrap_or(Err(GetError::DeadlineExceeded.into()));
    if matches!(result, Err(CallError::ValueTooLarge { .. })) {
        reservation.count_too_large();
    }
    if matches!(result, Err(CallError::ValueTooLarge { .. } | CallError::BudgetExhausted(_))) {
        reservation.shrink_to(0);
        drain(head, &mut body, deadline).await;
    }
    result
}

async fn read_all(body: &mut Body, limit: usize, reservation: &mut Reservation) -> Result<Bytes, CallError> {
    let declared = body.size_hint().exact().unwrap_or_default();
    if declared > limit as u64 {
        return Err(CallError::ValueTooLarge { bytes: Some(declared), limit });
    }
    // Reserve everything up front if the length is known: two bodies with half of their memory each could not finish.
    reservation.grow_to(declared as usize).await?;
    let mut value = Vec::with_capacity(declared as usize);
    loop {
        let frame = tokio::select! {
            biased;
            frame = body.frame() => frame,
            receive_error = poll_fn(|cx| reservation.poll_timeout(value.len(), cx)) => return Err(receive_error.into()),
        };
        let Some(frame) = frame else { return Ok(Bytes::from(value)) };
        let frame = frame.map_err(|error| CallError::Invalid(format!("the body ended early: {error}")))?;
        let Ok(data) = frame.into_data() else { continue };
        if value.len() + data.len() > limit {
            return Err(CallError::ValueTooLarge { bytes: None, limit });
        }
        // A growing buffer may have twice the capacity of its content.
        reservation.grow_to((value.len() + data.len()).max(value.capacity())).await?;
        value.extend_from_slice(&data);
    }
}

/// Reads and drops the body of a client that is still sending. A client that sent `Expect: 100-continue` has not begun
/// and gets its response immediately.
pub(super) async fn drain(head: &Parts, body: &mut Body, deadline: Instant) {
    if head.headers.contains_key(EXPECT) {
        return;
    }
    let dropped = async {
        let mut dropped = 0;
        while dropped < MAX_DRAINED_BYTES
            && let Some(Ok(frame)) = body.frame().await
        {
            dropped += frame.data_ref().map_or(0, Bytes::len);
        }
    };
    // After this time the client gets its response in any case.
    timeout_at(deadline.min(Instant::now() + DRAIN_TIMEOUT), dropped).await.ok();
}
