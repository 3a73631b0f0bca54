//! A burst of 12,000 nested getters, which also exceeds the limits of a client, does not deadlock.

use groupcache_e2e::contract::GETTERS;

use crate::clients::getters::{BURST, load_nested, run};

#[test]
fn twelve_thousand_getters_that_read_the_cache_do_not_deadlock() {
    run(&GETTERS.supported(), "clients_getters_nested_large", 20_000, |language, nodes| {
        load_nested(language, nodes, BURST, BURST)
    });
}
