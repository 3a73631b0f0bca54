//! The identity of a process in the gossip.

use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use foca::Identity;
use serde::{Deserialize, Serialize};

/// Seconds by which the first renewal raises an identity's order. The step doubles with each renewal.
const FIRST_STEP: u64 = 60;

/// Maximum number of doublings, after which the step is about a month.
const MAX_DOUBLINGS: u8 = 15;

/// A process, with its name, its address and a unique number.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Process {
    /// The name that the user has configured.
    pub name: String,
    /// The address for datagrams and for connections.
    pub address: SocketAddr,
    /// A random number; 0 stands for any process at the address.
    pub id: u64,
    /// Breaks ties between two processes at one address: the higher order wins. It starts as the start time in seconds,
    /// and increases when others declare the process down.
    order: u64,
    renewals: u8,
}

impl Process {
    /// A process that starts now.
    #[must_use]
    pub fn new(name: &str, address: SocketAddr) -> Self {
        let order = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        Process { name: name.to_owned(), address, id: rand::random::<u64>().max(1), order, renewals: 0 }
    }

    /// A wildcard for any process at this address.
    #[must_use]
    pub fn at(address: SocketAddr) -> Self {
        Process { name: String::new(), address, id: 0, order: 0, renewals: 0 }
    }

    /// The id as a string. It plays the role of a pod's uid on Kubernetes.
    #[must_use]
    pub fn uid(&self) -> String {
        format!("{:016x}", self.id)
    }
}

impl Identity for Process {
    type Addr = SocketAddr;

    /// The identity with which a process rejoins after being declared down. The step grows, because the clock of the
    /// previous process at this address may have been far ahead.
    fn renew(&self) -> Option<Self> {
        let order = self.order.saturating_add(FIRST_STEP << self.renewals.min(MAX_DOUBLINGS));
        Some(Process { order, renewals: self.renewals.saturating_add(1), ..self.clone() })
    }

    fn addr(&self) -> SocketAddr {
        self.address
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        (self.order, self.id) > (adversary.order, adversary.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_whose_clock_is_hours_behind_soon_replaces_the_previous_one() {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let before = Process::new("a", address);
        let mut now = Process { order: before.order - 5 * 3600, ..Process::new("a", address) };
        let tries = std::iter::from_fn(|| {
            let renewed = now.renew()?;
            assert!(renewed.win_addr_conflict(&now) && renewed.id == now.id);
            now = renewed;
            (!now.win_addr_conflict(&before)).then_some(())
        });
        assert!(tries.count() < 10);
    }
}
