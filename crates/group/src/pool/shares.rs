//! Decides how much of the pool each group should have. Pure: the targets always add up to the pool.

use groupcache_cluster::prediction::{CURRENT, Curve, MEMORY_FACTORS};

/// A group needs this fraction of its share to be free, or it would evict before its next inserts cause a round.
const HEADROOM_SHARE: u64 = 32;

/// Less free memory is not worth a change of limits.
const MIN_MOVE_BYTES: u64 = 16 << 10;

/// A curve ends at four times the size, and a loop over more data looks like a scan. So twice the memory is assumed to
/// save at least this fraction of the loads, which is enough to take memory from a group that nobody reads.
const MIN_SAVING: f64 = 0.001;

/// One group's part of the pool, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Share {
    pub(super) target: u64,
    pub(super) minimum: u64,
    pub(super) used: u64,
    /// Since the last round.
    pub(super) inserted: u64,
    /// The recent Gets and loads. All groups' curves cover the same time.
    pub(super) demand: Curve,
}

impl Share {
    fn free(&self) -> u64 {
        self.target.saturating_sub(self.used)
    }

    fn headroom(&self) -> u64 {
        (self.inserted * 2).max(self.target / HEADROOM_SHARE)
    }

    fn above_minimum(&self) -> u64 {
        self.target.saturating_sub(self.minimum)
    }

    /// What it can give up without evicting.
    fn spare(&self) -> u64 {
        self.free().saturating_sub(self.headroom()).min(self.above_minimum())
    }

    /// The loads that a byte saves between the current size and another one of the curve.
    fn slope(&self, index: usize) -> f64 {
        let saved = self.demand.loads[CURRENT] - self.demand.loads[index];
        saved / (MEMORY_FACTORS[index] - 1.0) / self.target.max(1) as f64
    }

    /// The loads that another byte saves. The steepest slope counts, so that a group gets across a plateau.
    fn gain(&self) -> f64 {
        let least = MIN_SAVING * self.demand.loads[CURRENT] / self.target.max(1) as f64;
        (CURRENT + 1..MEMORY_FACTORS.len()).map(|index| self.slope(index)).fold(least, f64::max)
    }

    /// The loads that a byte less costs. It is at least the gain, so memory does not move back and forth.
    fn loss(&self) -> f64 {
        let least = 2.0 * MIN_SAVING * self.demand.gets / self.target.max(1) as f64;
        self.slope(CURRENT - 1).max(self.gain()).max(least)
    }
}

/// Sets the targets after a change of the groups or of the pool's size. Each group keeps what it uses, if that fits.
pub(super) fn fit(shares: &mut [&mut Share], pool: u64) {
    let minimums = shares.iter().map(|share| share.minimum).sum();
    for share in shares.iter_mut() {
        share.minimum = scale_down(share.minimum, minimums, pool);
    }
    let assigned = |shares: &[&mut Share]| shares.iter().map(|share| share.target).sum::<u64>();
    if assigned(shares) == pool && shares.iter().all(|share| share.target >= share.minimum) {
        return;
    }
    let wanted = |share: &Share| share.used.saturating_sub(share.minimum);
    let all_wanted = shares.iter().map(|share| wanted(share)).sum();
    for share in shares.iter_mut() {
        share.target = share.minimum + scale_down(wanted(share), all_wanted, pool.saturating_sub(minimums));
    }
    let mut left = pool - assigned(shares);
    for (others, share) in shares.iter_mut().enumerate().rev() {
        let part = left / (others as u64 + 1);
        share.target += part;
        left -= part;
    }
}

/// Reduces one part of a sum so that all parts fit into the limit.
pub(super) fn scale_down(part: u64, sum: u64, limit: u64) -> u64 {
    if sum <= limit { part } else { (u128::from(part) * u128::from(limit) / u128::from(sum)) as u64 }
}

/// Gives memory to the groups that are inserting: first what is free, then what saves fewer loads where it is.
pub(super) fn rebalance(shares: &mut [&mut Share]) {
    let mut receivers: Vec<usize> = (0..shares.len()).filter(|index| shares[*index].inserted > 0).collect();
    receivers.sort_by(|one, other| shares[*other].gain().total_cmp(&shares[*one].gain()));
    let mut donors: Vec<usize> = (0..shares.len()).collect();
    donors.sort_by(|one, other| shares[*one].loss().total_cmp(&shares[*other].loss()));
    for receiver in receivers {
        let needed = shares[receiver].used + shares[receiver].headroom();
        for offer in [free_memory, less_useful_memory] {
            for donor in &donors {
                let Ok([from, to]) = shares.get_disjoint_mut([*donor, receiver]) else { continue };
                let bytes = offer(from, to, needed.saturating_sub(to.target));
                from.target -= bytes;
                to.target += bytes;
            }
        }
    }
}

/// What the receiver is `missing`, or more to even out the free memory of the two.
fn free_memory(from: &Share, to: &Share, missing: u64) -> u64 {
    let even = from.spare().saturating_sub(to.free()) / 2;
    let bytes = even.max(missing).min(from.spare());
    if bytes < MIN_MOVE_BYTES { 0 } else { bytes }
}

fn less_useful_memory(from: &Share, to: &Share, missing: u64) -> u64 {
    // The donor evicts for this, so no more moves than the receiver is about to fill, or than the curves can justify.
    let step = missing.min(to.inserted * 2).min(from.target / 8);
    if to.gain() > from.loss() { step.min(from.above_minimum()) } else { 0 }
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn the_targets_add_up_to_the_pool_and_respect_the_minimums() {
        let mut random = SmallRng::seed_from_u64(1);
        for _ in 0..2_000 {
            let pool = random.random_range(0..64 << 20);
            let mut shares = vec![Share::default(); random.random_range(1..8)];
            for share in &mut shares {
                share.minimum = random.random_range(0..4 << 20);
                share.used = random.random_range(0..16 << 20);
                share.inserted = random.random_range(0..1 << 20);
                share.demand.loads = std::array::from_fn(|_| random.random_range(0.0..1e3));
            }
            let mut shares: Vec<&mut Share> = shares.iter_mut().collect();
            fit(&mut shares, pool);
            rebalance(&mut shares);
            assert_eq!(shares.iter().map(|share| share.target).sum::<u64>(), pool);
            assert!(shares.iter().all(|share| share.target >= share.minimum), "{shares:?}");
        }
    }
}
