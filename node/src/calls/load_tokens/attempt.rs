//! Acts for a caller without a stream: offers a getter, and holds the one attempt that it accepts.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use groupcache_cluster::caller::{Attempts, CallerLoader, GetterCall, GetterResult, Offer, WantedKey};
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep_until};

pub(super) struct TokenOffer {
    offer: Offer,
    attempts: Attempts,
}

impl TokenOffer {
    pub(super) fn new(loader: &CallerLoader, group: Arc<str>, key: Key) -> Self {
        let attempts = Attempts::default();
        TokenOffer { offer: loader.offer(&attempts.getter(GetterCall::only(group)), vec![key]), attempts }
    }

    /// Waits until a load has started an attempt.
    pub(super) async fn chosen(&self) {
        poll_fn(|cx| if has_open(&self.attempts, cx) { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    /// Ends the offer. If several loads have chosen it, the newest one gets it: the others were purged.
    pub(super) fn accept(self) -> Option<TokenAttempt> {
        let TokenOffer { offer, attempts } = self;
        drop(offer);
        let (id, wanted, deadline) = attempts.keep_newest()?;
        Some(TokenAttempt { attempts, id, wanted, deadline })
    }
}

/// Dropping it passes the load to the next caller.
pub(super) struct TokenAttempt {
    attempts: Attempts,
    id: u64,
    pub(super) wanted: WantedKey,
    /// When its load times out.
    pub(super) deadline: Instant,
}

impl TokenAttempt {
    /// Gives the token's result to the load, unless the token expires or the load ends first.
    pub(super) async fn hold(self, result: impl Future<Output = Option<GetterResult>>, expiry: Instant) {
        let result = tokio::select! {
            biased;
            result = result => result,
            () = self.canceled() => None,
            () = sleep_until(expiry) => None,
        };
        if let Some(result) = result {
            self.attempts.finish(self.id, result);
        } else if Instant::now() >= self.deadline {
            // The owner's timer may fire later than this one. The next caller would get a token with no time left.
            self.canceled().await;
        }
    }

    async fn canceled(&self) {
        poll_fn(|cx| if has_open(&self.attempts, cx) { Poll::Pending } else { Poll::Ready(()) }).await;
    }
}

/// The task is woken when an attempt starts or is canceled.
fn has_open(attempts: &Attempts, cx: &Context<'_>) -> bool {
    attempts.take_events(cx);
    !attempts.is_empty()
}
