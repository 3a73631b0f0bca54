//! The near caches of a hundred processes keep the same keys from a small node.

use groupcache_e2e::contract::FLEET;

use crate::clients::fleet::share_keys;

#[test]
fn a_hundred_processes_keep_the_same_keys_from_a_small_node() {
    // Without Java, because 25 JVMs would need gigabytes.
    share_keys("clients_fleet_hundred", 100, &FLEET.in_ci()).unwrap();
}
