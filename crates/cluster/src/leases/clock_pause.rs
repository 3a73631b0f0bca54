//! Detects clock pauses: a virtual machine does not notice when its host pauses or migrates it.
//!
//! After a pause, the lease still looks valid by the node's own clock, although Removes have already waited for it to
//! expire. Voters therefore report their uptime. If a voter's clock has advanced more than this node's since the last
//! reply, this node's clock was paused.

use std::collections::HashMap;
use std::time::Duration;

/// Clocks may run at speeds that differ by 1 in 32.
const DRIFT_SHARE: u32 = 32;

/// How long a voter and this node had been running at the voter's last answer.
#[derive(Clone, Copy, Debug)]
struct Reading {
    voter_uptime: Duration,
    /// When the heartbeat was sent, which is before the voter read its clock.
    own_uptime: Duration,
}

/// The last reading for each voter.
#[derive(Debug, Default)]
pub(super) struct ClockReadings(HashMap<String, Reading>);

impl ClockReadings {
    /// True if this node's clock was paused for longer than `least` since the voter's last reply. `voter_uptime` is the
    /// uptime in the voter's reply; `sent` and `answered` are this node's uptimes when it sent the heartbeat and
    /// received the reply.
    pub(super) fn detect_pause(
        &mut self,
        voter: &str,
        voter_uptime: Duration,
        (sent, answered): (Duration, Duration),
        least: Duration,
    ) -> bool {
        let reading = Reading { voter_uptime, own_uptime: sent };
        let Some(last) = self.0.insert(voter.to_owned(), reading) else { return false };
        // The time that passed at the voter is at least this, and the time here at most this. A voter that has
        // restarted has a lower uptime than before, which gives zero.
        let voter_elapsed = voter_uptime.saturating_sub(last.voter_uptime);
        let own_elapsed = answered.saturating_sub(last.own_uptime);
        let was_paused = voter_elapsed.saturating_sub(own_elapsed) > least.max(own_elapsed / DRIFT_SHARE);
        if was_paused {
            // The other voters' readings would report the same pause again.
            self.0 = HashMap::from([(voter.to_owned(), reading)]);
        }
        was_paused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_replies_drift_and_restarts_are_not_clock_pauses() {
        let mut clocks = ClockReadings::default();
        let mut was_paused = |voter_uptime, sent, answered| {
            let [voter_uptime, sent, answered] = [voter_uptime, sent, answered].map(Duration::from_millis);
            clocks.detect_pause("a", voter_uptime, (sent, answered), Duration::from_millis(80))
        };
        assert!(!was_paused(50_000, 1_000, 1_001), "there is nothing to compare the first answer with");
        assert!(!was_paused(51_000, 2_000, 2_001));
        assert!(!was_paused(53_000, 3_000, 4_100), "it answered late");
        assert!(!was_paused(3_660_000, 3_600_000, 3_600_001), "an hour in which the clocks drifted apart");
        assert!(!was_paused(1_000, 3_601_000, 3_601_001), "the voter has restarted");
        assert!(!was_paused(2_070, 3_602_000, 3_602_001), "too short to do harm");
        assert!(was_paused(9_000, 3_603_000, 3_603_001));
        assert!(!was_paused(10_000, 3_604_000, 3_604_001), "the clock runs again");
    }
}
