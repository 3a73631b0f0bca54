//! Caches a result that was read before a node asked for it. See "Earlier views" in `docs/design/caller-loads.md`.

use std::time::Duration;

use bytes::Bytes;

use crate::client::Client;
use crate::client::read::Read;
use crate::error::GetError;
use crate::getter::{Getter, KeyResult, Loaded};
use crate::source_view::SourceView;

/// No node accepts an older view.
const MAX_VIEW_AGE: Duration = Duration::from_secs(60);

/// An offer may wait for other callers' loads that time out. With the default timeout, this many take a minute.
const MAX_READS: usize = 12;

impl Client {
    /// Call this *before* reading the source for an [`offer`](Client::offer).
    #[must_use]
    pub fn begin_view(&self) -> SourceView {
        self.inner.view_clock.begin_view()
    }

    /// Offers a result that was read earlier to a group with `loader: Caller`, such as that of a computation that
    /// outlasts the load timeout. It is cached if the key is missing, and its owner confirms that nothing has
    /// invalidated it since the view began, at most a minute ago. Unlike a Set, this cannot undo a removal.
    ///
    /// Returns true if the result was sent to the owner. If another caller is loading the key, the call waits for that
    /// load, and asks again if it fails. So it can take a minute.
    ///
    /// # Errors
    /// Same as [`Client::get_or_load`].
    pub async fn offer(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        result: Loaded,
        view: &SourceView,
    ) -> Result<bool, GetError> {
        let key = key.into();
        let getter = Getter::offering(result, view.clone(), self.depth());
        for _ in 0..MAX_READS {
            if view.age() > MAX_VIEW_AGE {
                break;
            }
            // Not shared with this client's other Gets, whose getter would then be asked instead.
            let answer = Read::new(self, group, Some(&getter)).get(&key).await;
            match (getter.result(&key), answer) {
                (Some(KeyResult::Declined), _) => break,
                (own, Ok(_)) => return Ok(own.is_some()),
                (None, Err(failed))
                    if failed.is_loader_failure || matches!(failed.error, GetError::DeadlineExceeded) => {}
                (_, Err(failed)) => return Err(failed.error),
            }
        }
        Ok(false)
    }
}
