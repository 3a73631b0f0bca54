//! Caches the results of a getter that has outlasted its load. Python cannot cancel one, so it has them anyway.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use groupcache_client::client::{Client, Loaded, SourceView};
use tokio::time::timeout;

/// How long the caller waits, so that its next call is a hit. Offers take longer only behind another caller's load.
const MAX_WAIT: Duration = Duration::from_millis(250);

/// Offers each value. The offers continue after this has returned.
pub(crate) async fn offer(client: Client, group: String, results: Vec<(Bytes, Loaded)>, view: SourceView) {
    let offers = tokio::spawn(async move {
        // The caller is warned of the load that has failed, so a failed offer adds nothing.
        join_all(results.into_iter().map(|(key, result)| client.offer(&group, key, result, &view))).await;
    });
    timeout(MAX_WAIT, offers).await.ok();
}
