//! The `go_fleet` scenario with 100,000 Gets for each library, and with rolling restarts.

use groupcache_e2e::go_fleet::{GoFleet, Library};
use groupcache_e2e::scenario::{Scenario, format_count};

use crate::go_fleet::{check_removes, check_restarts, check_single_loads, keys};

/// Through six members: 100,002 Gets.
const KEYS: usize = 16_667;

#[test]
fn a_hundred_thousand_gets_load_each_key_once() {
    let scenario = Scenario::begin("go_fleet::many");
    let mut gets = 0;
    let mut removes = 0;
    for (library, subnet) in [(Library::Golang, 84), (Library::Mailgun, 85)] {
        let mut fleet = GoFleet::start("go_fleet_many", library, subnet).unwrap();
        gets += check_single_loads(&mut fleet, &keys("calm", KEYS)).unwrap();
        if library == Library::Mailgun {
            removes += check_removes(&mut fleet, &keys("changed", 1_000)).unwrap();
        }
        gets += check_restarts(&mut fleet, 500).unwrap();
        gets += check_single_loads(&mut fleet, &keys("after", 1_000)).unwrap();
    }
    scenario.end(&format!(
        "{} Gets, {} Removes, two rolling restarts: 0 errors, 0 wrong values, 1 load a key while the ring was stable",
        format_count(gets),
        format_count(removes)
    ));
}
