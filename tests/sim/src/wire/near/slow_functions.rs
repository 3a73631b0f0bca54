//! Functions that outlast their loads, and whose results are offered later. Removes and faults come in between.

use std::collections::BTreeMap;
use std::sync::Arc;

use groupcache_client::client::{Client, Loaded, SourceView};
use parking_lot::Mutex;

use crate::plan::{GROUP, NearMutation};
use crate::shared::Shared;
use crate::wire::getter;

/// The running functions of one process. Each has read its key from the database.
#[derive(Default)]
pub(super) struct SlowFunctions(Mutex<BTreeMap<usize, (SourceView, Loaded)>>);

impl SlowFunctions {
    /// Starts the key's function, unless it is running.
    pub(super) fn start(&self, client: &Client, shared: &Shared, key: usize) {
        self.0.lock().entry(key).or_insert_with(|| (client.begin_view(), getter::load(shared, key)));
    }

    /// Ends the key's function, if it is running, and offers its result in the background.
    pub(super) fn finish(&self, client: Client, shared: Arc<Shared>, key: usize) {
        let Some((mut view, result)) = self.0.lock().remove(&key) else { return };
        if shared.plan.near.is_some_and(|near| near.mutation == Some(NearMutation::ViewBeginsLate)) {
            view = client.begin_view();
        }
        shared.checker.lock().stats.late_results += 1;
        tokio::spawn(async move {
            let offered = client.offer(GROUP, shared.keys[key].to_bytes(), result, &view).await;
            shared.checker.lock().stats.late_accepted += u64::from(offered == Ok(true));
        });
    }
}
