//! Waits until the loader admits a load. The load's timeout starts afterwards.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_cluster::loader::{Admission, LoadError, LoadRequest, Loader};
use tokio::time::{Instant, timeout_at};

use crate::miss::{Miss, latest_deadline};

/// Waits for the admission of one call for these misses. The caller drops the future when the last Get has left.
pub(super) async fn admit(
    group: &Arc<str>,
    loader: &dyn Loader,
    misses: &[Miss],
    load_timeout: Duration,
) -> Result<Admission, LoadError> {
    for miss in misses {
        miss.flight.wait_for_predecessor().await;
    }
    let latest = || latest_deadline(misses);
    let deadline = latest().max(after(Instant::now(), load_timeout));
    let request = LoadRequest { group: group.clone(), key: misses[0].request.key.clone(), deadline };
    let waiters = || misses.iter().map(|miss| miss.flight.waiters()).max().unwrap_or_default();
    let admission = loader.admit_by_demand(&request, &latest, &waiters);
    let limit = misses.iter().try_fold(Instant::now(), |limit, miss| Some(limit.max(miss.wait_limit?)));
    let Some(limit) = limit else { return admission.await };
    timeout_at(limit, admission).await.unwrap_or_else(|_| {
        let message = format!("{}: the load was not admitted within {load_timeout:?}", loader.name());
        Err(LoadError::Overloaded { message: message.into(), retry_after: load_timeout })
    })
}
