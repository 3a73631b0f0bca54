//! Explains the loads during a membership change, using the nodes' metrics.

use crate::scenario::format_count;
use crate::scraper::MetricsScraper;

/// The metrics that are read, all of one group.
const NAMES: [&str; 6] =
    ["taken_over", "peek_hits", "peeks", "passed_through", "second_owner_fetches", "fetch_failures"];

/// The sums of these metrics over all nodes.
#[derive(Clone, Debug)]
pub struct LoadCauses([u64; NAMES.len()]);

impl LoadCauses {
    /// The sums so far, for the group `unicode`.
    #[must_use]
    pub fn of(scraper: &MetricsScraper) -> Self {
        Self(NAMES.map(|name| scraper.sum(&format!("groupcache_{name}_total"), &["group=\"unicode\""])))
    }

    /// Entries that were handed off between nodes since `before`.
    #[must_use]
    pub fn handed_off_since(&self, before: &Self) -> u64 {
        self.0[0] - before.0[0]
    }

    /// A summary since `before`: entries that were handed off, and causes of loads.
    #[must_use]
    pub fn summary_since(&self, before: &Self) -> String {
        let counts: Vec<u64> = self.0.iter().zip(before.0).map(|(now, was)| now - was).collect();
        let [taken, hits, peeks, passed, second, failed] = counts[..] else { return String::new() };
        format!(
            "{} entries handed off and {} found at former owners; {} not found there, {} Gets without a read lease, \
             {} fetches at second owners, {} fetches unanswered",
            format_count(taken),
            format_count(hits),
            format_count(peeks - hits),
            format_count(passed),
            format_count(second),
            format_count(failed)
        )
    }
}
