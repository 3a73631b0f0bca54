//! Keeps futures that seldom end out of the way of requests.

use futures::StreamExt;
use futures::stream::FuturesUnordered;

/// Polls a future only when it is woken itself. In a plain `select!` with a connection it would be polled for every
/// request.
pub(super) async fn when_woken(future: impl Future<Output = ()>) {
    FuturesUnordered::from_iter([future]).next().await;
}
