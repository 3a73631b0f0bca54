//! Distinguishes gRPC calls that the loader has answered from those that were lost with their connection.

use groupcache_process::causes::find_cause;

/// How a call was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallLoss {
    /// The loader has not processed the call, and never will: a retry causes no second load.
    Unprocessed,
    /// The connection broke or the peer aborted the call, which may have been processed.
    Broken,
}

/// Returns how the call was lost, or `None` if the loader has reset only this call, with an error.
pub(super) fn call_loss(hyper: &hyper::Error) -> Option<CallLoss> {
    // The connection ended before the call was sent.
    if hyper.is_canceled() || hyper.is_closed() {
        return Some(CallLoss::Unprocessed);
    }
    let Some(h2) = find_cause::<h2::Error>(hyper) else { return Some(CallLoss::Broken) };
    match h2.reason() {
        // A GOAWAY names the last stream that the other end processes. This one came later (RFC 9113, 6.8).
        _ if h2.is_go_away() && h2.is_remote() => Some(CallLoss::Unprocessed),
        Some(h2::Reason::REFUSED_STREAM) => Some(CallLoss::Unprocessed),
        // The node has not cancelled the call. Servers and proxies use this code for calls that they drop when they
        // stop.
        Some(h2::Reason::CANCEL) | None => Some(CallLoss::Broken),
        Some(_) if h2.is_go_away() => Some(CallLoss::Broken),
        Some(_) => None,
    }
}
