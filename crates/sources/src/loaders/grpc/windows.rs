//! Chooses the HTTP/2 flow-control window of a call.
//!
//! A response takes one round trip per window, but one that waits for memory occupies a whole window. h2
//! cannot enlarge the window of a single stream once its memory is reserved, as grpc-go does. So there are two sets of
//! connections, each opened on demand: a limited number of calls use large windows, and the others small ones.

use std::time::Duration;

use groupcache_memory::working_memory::Charge;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::loaders::budget::{GroupBudget, LARGE_WINDOW_BYTES};
use crate::loaders::connections::Connections;
use crate::loaders::dialer::Dialer;
use crate::loaders::resolver::Resolver;

const SMALL_WINDOW_BYTES: u32 = 64 << 10;

/// How long after a large response more of them are expected.
const LARGE_RESPONSE_MEMORY: Duration = Duration::from_secs(60);

/// How long a busy loader with small responses uses only small windows. That leaves the large ones to other groups, and
/// calls on one connection share system calls.
const BUSY_TIME: Duration = Duration::from_secs(1);

/// The connections to one loader, by the size of their windows.
#[derive(Debug)]
pub(super) struct Windows {
    large: Connections,
    small: Connections,
    traffic: Mutex<Traffic>,
}

#[derive(Clone, Copy, Debug)]
enum Traffic {
    Light,
    LargeResponses { until: Instant },
    ManySmallResponses { until: Instant },
}

impl Windows {
    /// `calls` is the maximum number of concurrent calls.
    pub(super) fn new(resolver: Resolver, dialer: Dialer, calls: usize) -> Self {
        Windows {
            large: Connections::new(resolver.clone(), dialer.clone(), calls, LARGE_WINDOW_BYTES),
            small: Connections::new(resolver, dialer, calls, SMALL_WINDOW_BYTES),
            traffic: Mutex::new(Traffic::Light),
        }
    }

    /// The connections for the next call, which holds the permit until it ends.
    pub(super) fn choose(&self, budget: &GroupBudget) -> (&Connections, Option<Charge>) {
        let mut traffic = self.traffic.lock();
        let permit = match *traffic {
            Traffic::LargeResponses { until } if Instant::now() < until => budget.try_large_window(),
            Traffic::ManySmallResponses { until } if Instant::now() < until => None,
            _ => {
                let permit = budget.try_large_window();
                *traffic = match permit {
                    Some(_) => Traffic::Light,
                    None => Traffic::ManySmallResponses { until: Instant::now() + BUSY_TIME },
                };
                permit
            }
        };
        (if permit.is_some() { &self.large } else { &self.small }, permit)
    }

    /// Records the announced size of a response.
    pub(super) fn note_response(&self, bytes: usize) {
        if bytes > SMALL_WINDOW_BYTES as usize {
            *self.traffic.lock() = Traffic::LargeResponses { until: Instant::now() + LARGE_RESPONSE_MEMORY };
        }
    }
}
