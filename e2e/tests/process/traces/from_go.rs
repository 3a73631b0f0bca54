//! One trace from a client in Go through two nodes into a loader in Python, each with OpenTelemetry's own libraries.
//!
//! The client calls over HTTP and over gRPC.

use groupcache_e2e::collector::{Collector, names};
use groupcache_e2e::languages::{Language, Protocol};
use groupcache_e2e::program;
use groupcache_e2e::scenario::Scenario;
use serde_json::json;

use super::{THROUGH_OWNER, owner_and_other, start};

/// Catches: headers or spans that the libraries of other languages do not understand.
#[test]
fn a_trace_from_go_to_python_is_complete_and_in_order() {
    let scenario = Scenario::begin("traces_from_go");
    let collector = Collector::start("traces_from_go", &[]).unwrap();
    let url = format!("http://{}", collector.http);
    let loader = json!({"grpc": {"target": collector.grpc.to_string()}});
    let nodes = start("traces_from_go", 3, loader, &["--otlp-endpoint", &url]).unwrap();

    for (protocol, name) in [(Protocol::Http, "GET"), (Protocol::Grpc, "groupcache.v1.CacheService/Get")] {
        let key = format!("{protocol:?}");
        let get = |node: std::net::SocketAddr| {
            let mut client = Language::Go.local_command("trace", protocol, &node.to_string()).unwrap();
            let trace =
                program::output(client.env("KEY", &key).env("OTEL_EXPORTER_OTLP_ENDPOINT", &url), None);
            trace.unwrap().trim().to_owned()
        };
        let [owner, other] = owner_and_other(&nodes, &key).unwrap();
        let miss = get(other);
        let hit = get(owner);

        let path = collector.path_to(&miss, "", "query").unwrap();
        assert_eq!(names(&path)[0], "checkout");
        assert_eq!(names(&path)[2..], [&[name], &THROUGH_OWNER[..]].concat());
        let is_of_node = |span: &&serde_json::Value| {
            span["trace"] == hit && span["name"] == name && span["attributes"]["groupcache.source"] == "main"
        };
        let found =
            |spans: &[_]| spans.iter().find(is_of_node).cloned().ok_or_else(|| anyhow::anyhow!("not yet"));
        collector.wait_for("the span of a hit", found).unwrap();
    }
    scenario.end("over HTTP and gRPC a trace has 9 spans in order, from Go through two nodes into Python");
}
