//! Readiness as a set of named conditions that components update. The process is ready when all of them hold.

use std::collections::BTreeMap;

use tokio::sync::watch;

type Conditions = BTreeMap<&'static str, ConditionState>;

/// The state of one condition.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ConditionState {
    /// It holds, possibly with a remark about a problem.
    Met(Option<String>),
    /// It does not hold, for this reason.
    Unmet(String),
}

/// Whether the process is ready, and the reasons if it is not. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Readiness {
    conditions: watch::Sender<Conditions>,
}

/// A readiness condition, updated by the component that owns it. Dropping it marks the condition as unmet.
#[derive(Debug)]
pub struct Condition {
    name: &'static str,
    conditions: watch::Sender<Conditions>,
}

/// A stream of the unmet conditions after each change. A slow reader sees only the latest state.
#[derive(Debug)]
pub struct Changes {
    changes: watch::Receiver<Conditions>,
}

/// A condition that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    /// The condition's name.
    pub name: &'static str,
    /// The reason.
    pub reason: String,
}

impl Readiness {
    /// Ready until a condition is added that does not hold.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a condition that does not hold yet because of `reason`. If a name is used twice, the newest condition
    /// counts.
    #[must_use]
    pub fn condition(&self, name: &'static str, reason: impl Into<String>) -> Condition {
        let condition = Condition { name, conditions: self.conditions.clone() };
        condition.unmet(reason);
        condition
    }

    /// The missing conditions; empty when the process is ready.
    #[must_use]
    pub fn missing(&self) -> Vec<Missing> {
        missing(&self.conditions.borrow())
    }

    /// Problems reported by conditions that still hold, by condition name.
    #[must_use]
    pub fn remarks(&self) -> Vec<(&'static str, String)> {
        let mut remarks = Vec::new();
        for (name, state) in self.conditions.borrow().iter() {
            if let ConditionState::Met(Some(remark)) = state {
                remarks.push((*name, remark.clone()));
            }
        }
        remarks
    }

    /// Whether no condition is missing.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.missing().is_empty()
    }

    /// Watches the unmet conditions, starting with the current ones.
    #[must_use]
    pub fn follow(&self) -> Changes {
        let mut changes = self.conditions.subscribe();
        changes.mark_changed();
        Changes { changes }
    }

    /// Waits until no condition is missing.
    pub async fn ready(&self) {
        // `self` has the sender, so the channel cannot close during the wait.
        let _ = self.conditions.subscribe().wait_for(|conditions| missing(conditions).is_empty()).await;
    }
}

impl Changes {
    /// The missing conditions after the next change; `None` when they cannot change any more.
    pub async fn next(&mut self) -> Option<Vec<Missing>> {
        self.changes.changed().await.ok()?;
        Some(missing(&self.changes.borrow_and_update()))
    }
}

impl Condition {
    /// The condition holds now.
    pub fn met(&self) {
        self.met_despite(None);
    }

    /// Marks the condition as met, optionally with a problem that users should know about.
    pub fn met_despite(&self, problem: Option<String>) {
        self.set(&ConditionState::Met(problem));
    }

    /// The condition does not hold, because of `reason`.
    pub fn unmet(&self, reason: impl Into<String>) {
        self.set(&ConditionState::Unmet(reason.into()));
    }

    fn set(&self, state: &ConditionState) {
        self.conditions.send_if_modified(|conditions| {
            conditions.insert(self.name, state.clone()).is_none_or(|previous| previous != *state)
        });
    }
}

impl Drop for Condition {
    fn drop(&mut self) {
        self.unmet("the component that reports this condition has stopped");
    }
}

fn missing(conditions: &Conditions) -> Vec<Missing> {
    conditions
        .iter()
        .filter_map(|(name, state)| match state {
            ConditionState::Met(_) => None,
            ConditionState::Unmet(reason) => Some(Missing { name, reason: reason.clone() }),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn ready_means_that_every_condition_holds() {
        let readiness = Readiness::new();
        assert!(readiness.is_ready());
        let snapshot = readiness.condition("snapshot", "none applied yet");
        let serving = readiness.condition("serving", "starting");
        serving.met();
        assert_eq!(
            readiness.missing(),
            vec![Missing { name: "snapshot", reason: "none applied yet".to_owned() }]
        );
        snapshot.met();
        readiness.ready().await;
        assert!(readiness.is_ready());
    }

    #[test]
    fn a_dropped_condition_does_not_hold() {
        let readiness = Readiness::new();
        let condition = readiness.condition("lease", "");
        condition.met();
        drop(condition);
        assert_eq!(readiness.missing()[0].name, "lease");
    }
}
