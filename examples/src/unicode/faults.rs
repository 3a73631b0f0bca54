//! Injects latency and errors into the loader, for testing a cache in front of it.

use std::time::Duration;

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

/// The longest delay in milliseconds: ten minutes, beyond any loader's timeout.
pub const MAX_DELAY_MS: u64 = 600_000;

/// The faults of the loader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Faults {
    /// The delay of every Load and LoadMany before it reads the table, in milliseconds.
    pub delay_ms: u64,
    /// True: every Load and LoadMany fails with UNAVAILABLE, after the delay.
    pub fail: bool,
}

/// The active faults. The service reads them, and the admin port sets them.
#[derive(Debug, Default)]
pub struct FaultSwitch(RwLock<Faults>);

impl FaultSwitch {
    /// Returns the active faults.
    #[must_use]
    pub fn get(&self) -> Faults {
        *self.0.read()
    }

    /// Sets the faults for loads that start from now on.
    ///
    /// # Errors
    /// If the delay is longer than [`MAX_DELAY_MS`]. Then nothing changes.
    pub fn set(&self, faults: Faults) -> Result<(), String> {
        if faults.delay_ms > MAX_DELAY_MS {
            return Err(format!("delay_ms is {}; it is at most {MAX_DELAY_MS}", faults.delay_ms));
        }
        *self.0.write() = faults;
        Ok(())
    }

    /// Waits and fails according to the faults.
    ///
    /// # Errors
    /// UNAVAILABLE while `fail` is on.
    pub async fn apply(&self) -> Result<(), tonic::Status> {
        let Faults { delay_ms, fail } = self.get();
        if delay_ms > 0 {
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        }
        if fail {
            return Err(tonic::Status::unavailable(
                "failing on purpose; PUT /faults {} on the admin port ends it",
            ));
        }
        Ok(())
    }
}
