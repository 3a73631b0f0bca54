//! Deprecated aliases for names that this module had in earlier releases.
//!
//! The trait and the enum are re-exports, which cannot warn: a type alias cannot name a trait, or import variants.

use std::sync::Arc;

use bytes::Bytes;
use groupcache_store::value::Key;
use tokio::time::Instant;

#[deprecated(note = "renamed to `GetOrLock`")]
#[doc(hidden)]
pub use crate::group::GetOrLock as GetOrTurn;
#[deprecated(note = "renamed to `ValueBudget`")]
#[doc(hidden)]
pub use crate::group::ValueBudget as ValueRoom;
use crate::group::{FillError, FillLock, GetError, GetOrLock, Group};

#[deprecated(note = "renamed to `FillLock`")]
#[doc(hidden)]
pub type FillTurn = FillLock;

impl Group {
    #[deprecated(note = "renamed to `is_key_value`")]
    #[doc(hidden)]
    pub fn has_no_loader(&self) -> bool {
        self.is_key_value()
    }

    #[deprecated(note = "renamed to `get_or_lock`")]
    #[doc(hidden)]
    pub async fn get_or_turn(self: &Arc<Self>, key: Key, deadline: Instant) -> Result<GetOrLock, GetError> {
        self.get_or_lock(key, deadline).await
    }

    #[deprecated(note = "renamed to `extend_fill_lock`")]
    #[doc(hidden)]
    pub async fn extend_turn(
        self: &Arc<Self>,
        key: Key,
        token: Bytes,
        deadline: Instant,
    ) -> Result<(), FillError> {
        self.extend_fill_lock(key, token, deadline).await
    }
}
