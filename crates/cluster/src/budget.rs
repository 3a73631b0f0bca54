//! The memory budget for the values of one call.

/// A memory budget for the values of one call, from their arrival until the response is sent.
pub trait ValueBudget: Send {
    /// Reserves a total of `bytes` for values. Returns false if the budget is exhausted.
    fn holds(&mut self, bytes: usize) -> bool;
}

/// A fixed limit of bytes.
impl ValueBudget for usize {
    fn holds(&mut self, bytes: usize) -> bool {
        bytes <= *self
    }
}
