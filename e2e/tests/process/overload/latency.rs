//! The overload with a round trip of 20 ms, where SYN cookies let more clients connect than fit into the backlog.
//!
//! Guarantee: P10.

use crate::overload::run;

#[test]
fn overloaded_nodes_keep_serving_distant_callers_and_recover() {
    // A caller makes at most 50 calls per second here. These are enough to use up the quota of a release build.
    run("overload_latency", &["-latency=20ms", "-millicores=50", "-callers=64"]);
}
