//! Chooses the address for each load, and ejects addresses that fail, as Envoy's outlier detection does.
//!
//! A load goes to the address with the fewest loads in flight. With round robin, an address that hangs would get its
//! full share until the first timeout. An ejected address gets only probes, unless no other one is left.

use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::loaders::failure::Failure;
use crate::loaders::verdict::Cause;

/// The number of consecutive failures that eject an address. Fewer would often be chance.
const MAX_FAILURES: u32 = 5;

/// The delay before the first probe. It doubles with each probe, also across ejections in quick succession.
const MIN_PROBE_DELAY: Duration = Duration::from_secs(1);

/// The limit for that delay. An address that has worked for this long starts at the minimum again.
const MAX_PROBE_DELAY: Duration = Duration::from_secs(30);

/// The state of the connections to an address, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Connectivity {
    /// Ready, and cheaper than the others, because it has an idle connection.
    Idle,
    Ready,
    Connecting,
    /// The last attempt got no response, but a load may try again.
    Unresponsive,
    /// It cannot take this load.
    Down,
}

/// The addresses of one group's loader.
#[derive(Debug, Default)]
pub(crate) struct Balancer {
    /// Identifies the loader in the log.
    name: String,
    state: Mutex<AddressTable>,
}

#[derive(Debug, Default)]
struct AddressTable {
    /// In the order of the resolver.
    backends: Vec<Backend>,
    /// Where the next search starts, so that equally good addresses take turns.
    next: usize,
}

#[derive(Clone, Debug)]
struct Backend {
    address: SocketAddr,
    in_flight: u32,
    consecutive_failures: u32,
    probe_delay: Duration,
    status: BackendStatus,
}

#[derive(Clone, Copy, Debug)]
enum BackendStatus {
    Active { since: Instant },
    Ejected { probe_at: Instant },
}

/// The reasons against an address, from the most to the least important. The lowest rank gets the load.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_ejected: bool,
    connectivity: Connectivity,
    /// This load has just been sent there in vain.
    was_tried: bool,
    /// Its last load has failed, and another one is already finding out whether that was chance.
    is_suspect: bool,
    in_flight: u32,
    /// It has no idle connection, or its last load has failed.
    is_cold: bool,
}

/// The address of one load. The connection pool chooses it, and the guard reports the outcome, also after a timeout.
#[derive(Debug)]
pub(crate) struct Route<'a> {
    balancer: &'a Balancer,
    /// The only address that a probe may use.
    probed: Option<SocketAddr>,
    state: Mutex<RouteState>,
}

#[derive(Debug, Default)]
struct RouteState {
    /// It counts as a load in flight at its address.
    choice: Option<Choice>,
    /// The address of the previous attempt.
    tried: Option<SocketAddr>,
}

#[derive(Clone, Copy, Debug)]
struct Choice {
    address: SocketAddr,
    alternatives: Alternatives,
}

/// What else there was when an address was chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Alternatives {
    /// Another address could have taken the load.
    Available,
    /// It was the only active one.
    LastAddress,
    /// It was chosen although it is ejected.
    AllEjected,
}

impl Balancer {
    pub(crate) fn new(name: String) -> Self {
        Balancer { name, state: Mutex::default() }
    }

    /// The route of a load, which has no address yet.
    pub(crate) fn route(&self) -> Route<'_> {
        Route { balancer: self, probed: None, state: Mutex::default() }
    }

    /// The route of a probe.
    pub(crate) fn route_to(&self, address: SocketAddr) -> Route<'_> {
        Route { balancer: self, probed: Some(address), state: Mutex::default() }
    }

    /// The number of ejected addresses.
    pub(crate) fn ejected(&self) -> usize {
        self.state.lock().backends.iter().filter(|backend| backend.is_ejected()).count()
    }

    /// Returns an address that is due for a probe, and schedules its next one.
    pub(crate) fn take_due_probe(&self) -> Option<SocketAddr> {
        let mut table = self.state.lock();
        let backend = table.backends.iter_mut().find(|backend| match backend.status {
            BackendStatus::Ejected { probe_at } => backend.in_flight == 0 && probe_at <= Instant::now(),
            BackendStatus::Active { .. } => false,
        })?;
        backend.probe_delay = (backend.probe_delay * 2).min(MAX_PROBE_DELAY);
        backend.status = BackendStatus::Ejected { probe_at: Instant::now() + backend.probe_delay };
        Some(backend.address)
    }
}

impl AddressTable {
    /// Follows the resolver. Addresses that remain keep their state.
    fn update(&mut self, addresses: &[SocketAddr]) {
        if self.backends.iter().map(|backend| &backend.address).eq(addresses) {
            return;
        }
        let mut backends = Vec::with_capacity(addresses.len());
        for address in addresses {
            backends.push(match self.find(*address) {
                Some(known) => known.clone(),
                None => Backend::new(*address),
            });
        }
        self.backends = backends;
    }

    fn find(&mut self, address: SocketAddr) -> Option<&mut Backend> {
        self.backends.iter_mut().find(|backend| backend.address == address)
    }
}

impl Backend {
    fn new(address: SocketAddr) -> Self {
        let status = BackendStatus::Active { since: Instant::now() };
        Backend { address, in_flight: 0, consecutive_failures: 0, probe_delay: MIN_PROBE_DELAY, status }
    }

    fn is_ejected(&self) -> bool {
        matches!(self.status, BackendStatus::Ejected { .. })
    }

    fn rank(&self, connectivity: Connectivity, tried: Option<SocketAddr>) -> Rank {
        let has_failed = self.consecutive_failures > 0;
        Rank {
            is_ejected: self.is_ejected(),
            connectivity: connectivity.max(Connectivity::Ready),
            was_tried: tried == Some(self.address),
            is_suspect: has_failed && self.in_flight > 0,
            in_flight: self.in_flight,
            is_cold: has_failed || connectivity != Connectivity::Idle,
        }
    }

    /// Counts a failure, and returns true if that has ejected the address. One that asks for a pause is ejected at
    /// once, and for at least that long.
    fn record_failure(&mut self, pause: Option<Duration>) -> bool {
        let now = Instant::now();
        let earliest_probe = now + pause.unwrap_or_default();
        self.consecutive_failures = self.consecutive_failures.saturating_add(1);
        match self.status {
            BackendStatus::Ejected { probe_at } => {
                self.status = BackendStatus::Ejected { probe_at: probe_at.max(earliest_probe) };
                false
            }
            BackendStatus::Active { since }
                if pause.is_some() || self.consecutive_failures >= MAX_FAILURES =>
            {
                if now - since >= MAX_PROBE_DELAY {
                    self.probe_delay = MIN_PROBE_DELAY;
                }
                self.status = BackendStatus::Ejected { probe_at: earliest_probe.max(now + self.probe_delay) };
                true
            }
            BackendStatus::Active { .. } => false,
        }
    }
}

impl Route<'_> {
    /// Chooses one of the loader's `addresses` in place of any earlier choice, and returns its index. `connectivity`
    /// gets an index, too. `None`: all that the route may use are down.
    pub(crate) fn choose(
        &self,
        addresses: &[SocketAddr],
        connectivity: impl Fn(usize) -> Connectivity,
    ) -> Option<usize> {
        self.release();
        let is_usable = |index: &usize| {
            connectivity(*index) != Connectivity::Down
                && self.probed.is_none_or(|only| only == addresses[*index])
        };
        if addresses.len() == 1 {
            // The usual case, a Service's virtual address: there is nothing to balance or to eject.
            self.balancer.state.lock().backends.clear();
            return if is_usable(&0) { Some(0) } else { None };
        }
        let mut route = self.state.lock();
        let mut table = self.balancer.state.lock();
        table.update(addresses);
        let rotated = (0..addresses.len()).map(|offset| (table.next + offset) % addresses.len());
        let rank = |index: &usize| table.backends[*index].rank(connectivity(*index), route.tried);
        let chosen = rotated.filter(is_usable).min_by_key(rank)?;
        let is_alternative = |(index, backend): (usize, &Backend)| {
            index != chosen && !backend.is_ejected() && connectivity(index) <= Connectivity::Connecting
        };
        let alternatives = if table.backends[chosen].is_ejected() {
            Alternatives::AllEjected
        } else if table.backends.iter().enumerate().any(is_alternative) {
            Alternatives::Available
        } else {
            Alternatives::LastAddress
        };
        table.next = chosen + 1;
        table.backends[chosen].in_flight += 1;
        route.choice = Some(Choice { address: addresses[chosen], alternatives });
        Some(chosen)
    }

    pub(crate) fn is_probe(&self) -> bool {
        self.probed.is_some()
    }

    pub(crate) fn is_ejected(&self, address: SocketAddr) -> bool {
        self.balancer.state.lock().find(address).is_some_and(|backend| backend.is_ejected())
    }

    /// What else there was at the last choice. `None`: no address was chosen, or the loader has only one.
    pub(crate) fn alternatives(&self) -> Option<Alternatives> {
        self.state.lock().choice.map(|choice| choice.alternatives)
    }

    /// Records that the chosen address has returned a value or "not found".
    pub(crate) fn record_success(&self) {
        let Some(Choice { address, alternatives }) = self.state.lock().choice else { return };
        let mut table = self.balancer.state.lock();
        let Some(backend) = table.find(address) else { return };
        backend.consecutive_failures = 0;
        // A load that was sent before the ejection does not show that the address has recovered.
        if backend.is_ejected() && alternatives == Alternatives::AllEjected {
            backend.status = BackendStatus::Active { since: Instant::now() };
            drop(table);
            tracing::info!(loader = self.balancer.name, %address, "an address of the loader has recovered");
        }
    }

    /// Records that the chosen address has failed.
    pub(crate) fn record_failure(&self, failure: &Failure) {
        let Some(Choice { address, .. }) = self.state.lock().choice else { return };
        let is_ejected = match self.balancer.state.lock().find(address) {
            Some(backend) => backend.record_failure(failure.status.retry_after),
            None => false,
        };
        if is_ejected {
            // Not the message, which may contain the key.
            let cause = failure.verdict.cause().map(Cause::label);
            tracing::warn!(
                loader = self.balancer.name,
                %address,
                cause,
                "an address of the loader is ejected until a probe succeeds"
            );
        }
    }

    /// Makes the next choice prefer another address.
    pub(crate) fn prepare_retry(&self) {
        let tried = self.release();
        self.state.lock().tried = tried;
    }

    /// Gives up the chosen address, and returns it.
    pub(crate) fn release(&self) -> Option<SocketAddr> {
        let Choice { address, .. } = self.state.lock().choice.take()?;
        if let Some(backend) = self.balancer.state.lock().find(address) {
            // The count has started again if the address has left the table and returned.
            backend.in_flight = backend.in_flight.saturating_sub(1);
        }
        Some(address)
    }
}

impl Drop for Route<'_> {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests;
