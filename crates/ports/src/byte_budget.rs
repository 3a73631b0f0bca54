//! A budget for the bytes of requests and responses in flight.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The unit of [`ByteBudget`]. A semaphore has too few permits to count single bytes.
const UNIT_BYTES: u64 = 1024;

/// A memory budget for client requests and responses. Loads have their own, in `groupcache-sources`. Cheap to clone;
/// clones share it.
#[derive(Clone, Debug)]
pub struct ByteBudget {
    units: Arc<Semaphore>,
    total: u32,
}

/// A reservation from a budget, released when dropped.
#[derive(Debug, Default)]
pub struct Reserved {
    permit: Option<OwnedSemaphorePermit>,
}

impl Reserved {
    /// Whether it holds no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.permit.is_none()
    }
}

impl ByteBudget {
    /// Creates a budget.
    #[must_use]
    pub fn new(bytes: u64) -> Self {
        let total = u32::try_from(bytes / UNIT_BYTES).unwrap_or(u32::MAX).clamp(1, MAX_UNITS);
        ByteBudget { units: Arc::new(Semaphore::new(total as usize)), total }
    }

    /// Reserves `bytes`, waiting until they are available. The amount is capped at the whole budget.
    pub async fn reserve(&self, bytes: u64) -> Reserved {
        // `acquire` fails only if the semaphore is closed, which never happens.
        Reserved { permit: Arc::clone(&self.units).acquire_many_owned(self.units_of(bytes)).await.ok() }
    }

    /// Grows `reserved` to `bytes` if the difference is available now; otherwise leaves it unchanged and returns false.
    /// The amount is capped at the whole budget.
    #[must_use]
    pub fn grow(&self, reserved: &mut Reserved, bytes: u64) -> bool {
        let held = reserved.permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let more = self.units_of(bytes).saturating_sub(u32::try_from(held).unwrap_or(u32::MAX));
        if more == 0 {
            return true;
        }
        let Ok(permit) = Arc::clone(&self.units).try_acquire_many_owned(more) else { return false };
        match &mut reserved.permit {
            Some(held) => held.merge(permit),
            none => *none = Some(permit),
        }
        true
    }

    fn units_of(&self, bytes: u64) -> u32 {
        u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX).min(self.total)
    }

    /// The number of bytes currently reserved.
    #[must_use]
    pub fn taken(&self) -> u64 {
        u64::from(self.total) * UNIT_BYTES - self.free()
    }

    /// The number of free bytes.
    pub(crate) fn free(&self) -> u64 {
        self.units.available_permits() as u64 * UNIT_BYTES
    }
}

/// Maximum size of a budget: a semaphore can count this far, and it is far above any container's memory.
const MAX_UNITS: u32 = 1 << 28;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_reservation_waits_until_enough_bytes_are_free() {
        let budget = ByteBudget::new(1 << 20);
        let first = budget.reserve(1 << 20).await;
        assert_eq!(budget.taken(), 1 << 20);
        let second = tokio::time::timeout(std::time::Duration::from_secs(1), budget.reserve(1)).await;
        assert!(second.is_err());
        drop(first);
        // A reservation larger than the budget takes all of it; otherwise it would wait forever.
        let _all = budget.reserve(64 << 20).await;
        assert_eq!(budget.taken(), 1 << 20);
    }

    #[test]
    fn a_reservation_grows_only_while_enough_bytes_are_free() {
        let budget = ByteBudget::new(1 << 20);
        let mut first = Reserved::default();
        let mut second = Reserved::default();
        assert!(budget.grow(&mut first, 256 << 10) && budget.grow(&mut first, 512 << 10));
        assert!(budget.grow(&mut first, 1), "it is already that large");
        assert!(budget.grow(&mut second, 512 << 10));
        assert!(!budget.grow(&mut first, 1 << 20));
        assert_eq!(budget.taken(), 1 << 20);
        drop(second);
        assert!(budget.grow(&mut first, 64 << 20), "more than the budget counts as the whole budget");
        drop(first);
        assert_eq!(budget.taken(), 0);
    }
}
