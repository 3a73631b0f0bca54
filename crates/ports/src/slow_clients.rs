//! Counts and logs the clients that a node cuts off because they are too slow.

use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use groupcache_memory::refusals::{Reason, Refusals};
use groupcache_process::log_limiter::LogLimiter;

/// Names each host once a minute for each reason.
static WARNINGS: LazyLock<LogLimiter> = LazyLock::new(|| LogLimiter::new(Duration::from_secs(60)));

/// Records that a client has lost its connection or its call because it did not read. A peer has no address.
pub fn report_reader(refusals: &Refusals, client: Option<SocketAddr>) {
    report(refusals, Reason::SlowReader, client, "does not read its responses, or too slowly");
}

/// The same for one that did not send the rest of a request or of a transaction.
pub fn report_sender(refusals: &Refusals, client: Option<SocketAddr>) {
    report(refusals, Reason::SlowSender, client, "does not finish its request, or too slowly");
}

fn report(refusals: &Refusals, reason: Reason, client: Option<SocketAddr>, problem: &str) {
    refusals.count_client(reason, client);
    if WARNINGS.is_due((client.map(|address| address.ip()), problem)) {
        tracing::warn!(client = client.map(tracing::field::display), "cut off a client that {problem}");
    }
}
