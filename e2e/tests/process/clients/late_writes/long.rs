//! The check for late writes for ten minutes, also with stalls that clients must detect and with failing nodes.
//!
//! Guarantees: P3, P9.

use std::time::Duration;

use groupcache_e2e::contract::LATE_WRITES;
use groupcache_e2e::fault::Fault;

use crate::clients::late_writes::{BASIC, Disruption, run};

/// Longer than a lease, and than clients take to give a connection up.
const LONG: Duration = Duration::from_secs(6);

#[test]
fn no_write_undoes_a_later_one_for_ten_minutes() {
    let mut disruptions = vec![
        Disruption::Stall(LONG),
        Disruption::Node(Fault::Pause(LONG)),
        Disruption::Stall(Duration::from_millis(1500)),
        Disruption::Node(Fault::Kill(Duration::ZERO)),
        Disruption::Node(Fault::Cut(LONG)),
        Disruption::Node(Fault::Stop(Duration::ZERO)),
        Disruption::Node(Fault::Pause(Duration::from_millis(1500))),
    ];
    disruptions.extend(BASIC);
    run("clients_late_writes_long", LATE_WRITES.supported(), disruptions, Duration::from_secs(600));
}
