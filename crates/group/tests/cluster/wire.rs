//! The distance and the bandwidth of the test network, for the messages of key-value groups.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// One medium that all nodes share.
#[derive(Default)]
pub(crate) struct Wire(Mutex<WireState>);

#[derive(Default)]
struct WireState {
    one_way: Duration,
    time_per_byte: Duration,
    busy_until: Option<Instant>,
    bytes: usize,
}

impl Wire {
    pub(crate) fn set(&self, round_trip: Duration, bytes_per_second: u32) {
        let mut state = self.0.lock();
        state.one_way = round_trip / 2;
        state.time_per_byte = Duration::from_secs(1) / bytes_per_second;
    }

    /// The bytes that were carried since the last call.
    pub(crate) fn take_bytes(&self) -> usize {
        std::mem::take(&mut self.0.lock().bytes)
    }

    /// Takes as long as a message of this size does.
    pub(crate) async fn carry(&self, bytes: usize) {
        let now = Instant::now();
        let arrival = {
            let mut state = self.0.lock();
            state.bytes += bytes;
            if state.one_way.is_zero() {
                return;
            }
            let sent = state.busy_until.unwrap_or(now).max(now) + state.time_per_byte * bytes as u32;
            state.busy_until = Some(sent);
            sent + state.one_way
        };
        sleep_until(arrival).await;
    }
}
