//! A burst of nested getters that also exceeds the limits of a client.

use crate::clients::getters::{BURST, load_nested, run};

#[test]
fn twelve_thousand_getters_that_read_the_cache_do_not_deadlock() {
    run("clients_getters_nested_large", 20_000, |language, nodes| load_nested(language, nodes, BURST, BURST));
}
