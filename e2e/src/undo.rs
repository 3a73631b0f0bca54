//! Reverts an injected fault when the scenario ends.

use anyhow::Result;

/// Runs an action when it is dropped, even if the scenario fails, because later scenarios need a healthy cluster.
pub struct Undo<'a> {
    warning: String,
    action: Box<dyn Fn() -> Result<()> + 'a>,
}

impl<'a> Undo<'a> {
    /// Prepares the action. If it fails, `warning` says which fault remains.
    pub fn later(warning: impl Into<String>, action: impl Fn() -> Result<()> + 'a) -> Self {
        Self { warning: warning.into(), action: Box::new(action) }
    }
}

impl Drop for Undo<'_> {
    fn drop(&mut self) {
        if let Err(error) = (self.action)() {
            eprintln!("warning: {} ({error:#}); other scenarios need it", self.warning);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;

    #[test]
    fn the_action_also_runs_if_the_scenario_panics() {
        let undone = Cell::new(false);
        let scenario = AssertUnwindSafe(|| {
            let _undo = Undo::later("not undone", || {
                undone.set(true);
                Ok(())
            });
            panic!("the scenario failed");
        });

        assert!(catch_unwind(scenario).is_err() && undone.get());
    }
}
