//! How many loads a read-through group would make with less or more memory.

/// The multiples of a group's memory budget for which a [`Curve`] has loads.
pub const MEMORY_FACTORS: [f64; 4] = [0.5, 1.0, 2.0, 4.0];

/// The index of the current budget in [`MEMORY_FACTORS`].
pub const CURRENT: usize = 1;

/// The miss ratio curves of a group on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Prediction {
    /// Since the group was created. The numbers never decrease.
    pub total: Curve,
    /// The weight of each Get and load halves every five minutes.
    pub recent: Curve,
}

/// The loads that some Gets cause, by memory budget.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Curve {
    /// The Gets of clients and peers, without those that count at another node.
    pub gets: f64,
    /// The loads for each of the [`MEMORY_FACTORS`]. Those at [`CURRENT`] are counted, and the others predicted. A Get
    /// that ends without an answer counts as a load.
    pub loads: [f64; MEMORY_FACTORS.len()],
}

impl Curve {
    /// One minus the loads per Get, for each of the [`MEMORY_FACTORS`]; `None` without Gets.
    #[must_use]
    pub fn hit_ratios(&self) -> Option<[f64; MEMORY_FACTORS.len()]> {
        (self.gets > 0.0).then(|| self.loads.map(|loads| (1.0 - loads / self.gets).max(0.0)))
    }

    /// The part of a total that came after an earlier one.
    #[must_use]
    pub fn since(&self, earlier: &Curve) -> Curve {
        Curve {
            gets: self.gets - earlier.gets,
            loads: std::array::from_fn(|at| self.loads[at] - earlier.loads[at]),
        }
    }

    /// Updates an exponentially weighted sum: ages it by `half_lives`, and adds what is `new`.
    pub fn decay_and_add(&mut self, half_lives: f64, new: &Curve) {
        let weight = (-half_lives).exp2();
        self.gets = self.gets * weight + new.gets;
        self.loads = std::array::from_fn(|at| self.loads[at] * weight + new.loads[at]);
    }
}
