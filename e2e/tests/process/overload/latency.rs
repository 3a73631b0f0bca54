//! The overload with a round trip of 20 ms, where SYN cookies let more clients connect than fit into the backlog.
//!
//! Guarantee: P10.

use crate::overload::run;

#[test]
fn overloaded_nodes_keep_serving_distant_callers_and_recover() {
    run("overload_latency", &["-latency=20ms"]);
}
