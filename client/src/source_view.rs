//! The moment at which a read of the data source began.

use std::fmt;
use std::time::Duration;

use crate::clock::Clock;

/// The start of a view of the data source, such as a transaction or a slow computation. What is read in it may be as
/// old as the view. [`Client::begin_view`](crate::client::Client::begin_view) creates one.
#[derive(Clone, Debug)]
pub struct SourceView {
    clock: ViewClock,
    began: Duration,
}

impl SourceView {
    pub(crate) fn age(&self) -> Duration {
        (self.clock.0)().saturating_sub(self.began)
    }
}

/// The clock for leases, because a view also ages while its host is suspended.
#[derive(Clone)]
pub(crate) struct ViewClock(pub(crate) Clock);

impl ViewClock {
    pub(crate) fn begin_view(&self) -> SourceView {
        SourceView { clock: self.clone(), began: (self.0)() }
    }
}

impl fmt::Debug for ViewClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ViewClock").finish_non_exhaustive()
    }
}
