//! Writes that were dropped while an attempt was on its way. Later writes of their keys wait for its expiry (A4).

use std::collections::HashMap;

use ahash::RandomState;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::client::write_request::Keys;

/// The table is not searched for expired attempts while it is smaller.
const MIN_PRUNED: usize = 1024;

/// Ignores groups, because a group may have several names.
#[derive(Debug, Default)]
pub(super) struct AbandonedWrites {
    hasher: RandomState,
    expiries: Mutex<Expiries>,
}

#[derive(Debug, Default)]
struct Expiries {
    by_hash: HashMap<u64, Instant>,
    /// Of the last Flush.
    all_keys: Option<Instant>,
    latest: Option<Instant>,
    /// The size of `by_hash` after it was last pruned.
    pruned: usize,
}

impl AbandonedWrites {
    pub(super) fn add(&self, keys: Keys<'_>, expiry: Instant, now: Instant) {
        let mut expiries = self.expiries.lock();
        expiries.latest = expiries.latest.max(Some(expiry));
        let Keys::These(keys) = keys else {
            expiries.all_keys = expiries.all_keys.max(Some(expiry));
            return;
        };
        if expiries.by_hash.len() >= MIN_PRUNED.max(2 * expiries.pruned) {
            expiries.by_hash.retain(|_, expiry| *expiry > now);
            expiries.pruned = expiries.by_hash.len();
        }
        for key in keys {
            let latest = expiries.by_hash.entry(self.hasher.hash_one(key)).or_insert(expiry);
            *latest = expiry.max(*latest);
        }
    }

    /// When the last abandoned attempt for any of these keys expires; `None` if all have.
    pub(super) fn expiry(&self, keys: Keys<'_>, now: Instant) -> Option<Instant> {
        let mut expiries = self.expiries.lock();
        if expiries.latest? <= now {
            *expiries = Expiries::default();
            return None;
        }
        let Keys::These(keys) = keys else { return expiries.latest };
        let of_keys = keys.iter().filter_map(|key| expiries.by_hash.get(&self.hasher.hash_one(key)));
        of_keys.copied().chain(expiries.all_keys).filter(|expiry| *expiry > now).max()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;

    use super::*;

    const A: Keys<'_> = Keys::These(&A_KEYS);
    const B: Keys<'_> = Keys::These(&B_KEYS);
    static A_KEYS: [Bytes; 1] = [Bytes::from_static(b"a")];
    static B_KEYS: [Bytes; 1] = [Bytes::from_static(b"b")];

    #[test]
    fn a_write_waits_only_for_abandoned_writes_of_its_keys() {
        let now = Instant::now();
        let expiry = now + Duration::from_secs(1);
        for (abandoned, later, waits) in
            [(A, A, true), (A, B, false), (A, Keys::All, true), (Keys::All, B, true)]
        {
            let writes = AbandonedWrites::default();
            writes.add(abandoned, expiry, now);

            assert_eq!(writes.expiry(later, now).is_some(), waits, "{later:?} after {abandoned:?}");
            assert_eq!(writes.expiry(later, expiry), None);
        }
    }

    #[test]
    fn expired_attempts_are_forgotten_while_others_keep_coming() {
        let writes = AbandonedWrites::default();
        let start = Instant::now();
        for number in 0..100_000 {
            let now = start + Duration::from_millis(number);
            writes.add(Keys::These(&[number.to_string().into()]), now + Duration::from_secs(1), now);
        }

        assert!(writes.expiries.lock().by_hash.len() <= 2 * MIN_PRUNED);
    }
}
