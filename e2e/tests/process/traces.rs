//! An OpenTelemetry trace goes from a caller through node, owner and loader, and no call waits for the collector.

mod from_go;

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::collector::{Collector, names};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{http, program, settings, wait};
use serde_json::{Value, json};

/// The span of the caller, in every trace.
const CALLER: &str = "00f067aa0ba902b7";

const LIMIT: Duration = Duration::from_secs(60);

/// The spans of a Get whose key another node loads.
const THROUGH_OWNER: [&str; 6] =
    ["fetch", "groupcache.cluster/fetch", "groupcache.cluster/fetch", "load", "loader source", "query"];

/// Nodes with the group `counters`, which send their spans with these flags.
fn start(name: &str, count: usize, mut loader: Value, flags: &[&str]) -> Result<Nodes> {
    loader["name"] = json!("source");
    loader["timeout"] = json!("25s");
    let configuration = json!({
        "groups": [{"name": "counters", "loader": "source", "maxBytes": "16Mi"}],
        "loaders": [loader], "stalenessBound": "2s", "purgeTimeout": "1s",
    });
    let nodes =
        Nodes::start_as(&[flags, &["--memory-limit", "512Mi"]].concat(), name, count, &configuration)?;
    nodes.wait_serving()?;
    Ok(nodes)
}

fn over_http(loader: &Collector) -> Value {
    json!({"http": {"url": format!("http://{}/{{key}}", loader.http)}})
}

fn trace_id(number: u32) -> String {
    format!("{number:032x}")
}

/// Begins a call within the trace of this number. `flags`: 01 if it is sampled.
fn begin(method: &str, node: SocketAddr, key: &str, number: u32, flags: &str) -> Result<http::Call> {
    let headers = format!("TraceParent: 00-{}-{CALLER}-{flags}\r\ntracestate: shop=1\r\n", trace_id(number));
    http::Call::begin(method, node, &format!("/v1/groups/counters/keys/{key}"), &headers)
}

fn call(method: &str, node: SocketAddr, key: &str, number: u32) -> Result<http::Response> {
    begin(method, node, key, number, "01")?.finish()
}

/// What `groupcachectl explain` says of a key.
fn explain(nodes: &Nodes, key: &str) -> Result<Value> {
    let mut command = Command::new(settings::path("GROUPCACHECTL")?);
    command.args(["--address", &nodes.addresses(), "--output", "json", "explain", "counters", key]);
    Ok(serde_json::from_str(&program::output(&mut command, None)?)?)
}

/// The data ports of the key's owner, and of another node.
fn owner_and_other(nodes: &Nodes, key: &str) -> Result<[SocketAddr; 2]> {
    let explained = explain(nodes, key)?;
    let owner = nodes.nodes.iter().position(|node| explained["owners"][0] == node.name);
    let owner = owner.ok_or_else(|| anyhow::anyhow!("no owner in {explained}"))?;
    let ports = nodes.data();
    Ok([ports[owner], ports[(owner + 1) % ports.len()]])
}

/// Catches: a task, a call between nodes or a request to a loader that loses the trace.
#[test]
fn a_trace_goes_through_node_owner_and_loader() {
    let scenario = Scenario::begin("traces");
    let collector = Collector::start("traces", &[]).unwrap();
    let mut loader = over_http(&collector);
    loader["maxAttempts"] = json!(2);
    let nodes =
        start("traces", 3, loader, &["--otlp-endpoint", &format!("http://{}/", collector.http)]).unwrap();
    let [owner, other] = owner_and_other(&nodes, "secret-key").unwrap();

    let unsampled = begin("GET", other, "unsampled", 1, "00").unwrap().finish().unwrap();
    let loaded = call("GET", other, "secret-key", 2).unwrap();
    assert_eq!(call("GET", owner, "secret-key", 3).unwrap(), loaded);
    // HTTP/1.1 has a fast path for hits.
    let plain = format!(
        "GET /v1/groups/counters/keys/secret-key HTTP/1.1\r\nhost: a\r\ntraceparent: 00-{}-{CALLER}-03\r\n\r\n",
        trace_id(4)
    );
    assert!(http::send_bytes(owner, plain.as_bytes()).unwrap().ends_with(loaded.body.as_bytes()));
    assert_eq!(call("DELETE", other, "secret-key", 5).unwrap().status, 204);
    assert!(call("GET", other, "fail", 6).unwrap().status >= 500);

    let path = collector.path_to(&trace_id(2), CALLER, "query").unwrap();
    assert_eq!(names(&path), [&["GET"], &THROUGH_OWNER[..]].concat());
    let node_of = |step: usize| &path[step]["attributes"]["service.instance.id"];
    assert!(node_of(0) == node_of(2) && node_of(2) != node_of(3) && node_of(3) == node_of(5), "{path:#?}");
    assert_eq!(&path[2]["attributes"]["groupcache.peer"], node_of(3));
    assert_eq!(
        (&path[0]["attributes"]["groupcache.source"], &path[6]["state"]),
        (&json!("peer"), &json!("shop=1"))
    );
    for hit in [3, 4] {
        let span = collector.path_to(&trace_id(hit), CALLER, "GET").unwrap().remove(0);
        assert_eq!(span["attributes"]["groupcache.source"], "main");
        assert_eq!(span["attributes"]["service.name"], "groupcache");
    }
    let of_trace = |spans: &[Value], number, name: &str| -> Vec<Value> {
        spans
            .iter()
            .filter(|span| span["trace"] == trace_id(number) && span["name"] == name)
            .cloned()
            .collect()
    };
    let attempts = collector.wait_for("both ends of two purges, and two attempts", |spans| {
        let purges = of_trace(spans, 5, "groupcache.cluster/purge");
        let attempts = of_trace(spans, 6, "loader source");
        ensure!(purges.len() >= 4 && attempts.len() == 2, "{} purges, {attempts:?}", purges.len());
        Ok(attempts)
    });
    for (attempt, span) in (1..).zip(attempts.unwrap()) {
        assert_eq!(span["attributes"]["groupcache.attempt"], attempt);
        assert_eq!(span["error"], "UNAVAILABLE", "{span}");
    }
    assert_eq!(
        unsampled.body,
        format!("00-{}-{CALLER}-00", trace_id(1)),
        "the loader learns of the decision"
    );
    let spans = collector.spans();
    assert!(
        spans.iter().all(|span| span["trace"] != trace_id(1) && !span.to_string().contains("secret-key"))
    );
    assert_eq!((of_trace(&spans, 3, "GET").len(), of_trace(&spans, 4, "GET").len()), (1, 1));
    scenario.end(&format!("a Get has its spans in order: {}", names(&path).join(" > ")));
}

/// Catches: a span for each Get that waits, or waiting Gets that do not show what they waited for.
#[test]
fn a_thousand_gets_link_to_the_one_span_of_their_load() {
    const CALLERS: u32 = 1_000;
    let scenario = Scenario::begin("traces_herd");
    let collector = Collector::start("traces_herd", &[]).unwrap();
    let mut loader = over_http(&collector);
    (loader["maxInFlight"], loader["queueTimeout"]) = (json!(1), json!("20s"));
    let flags = ["--otlp-endpoint", &format!("http://{}", collector.grpc), "--otlp-protocol", "grpc"];
    let nodes = start("traces_herd", 1, loader, &flags).unwrap();
    let get = |key, number| begin("GET", nodes.data()[0], key, number, "01").unwrap();
    let wait_for_gets = |key, count: u32| {
        let check = || {
            let explained = explain(&nodes, key)?;
            ensure!(explained["nodes"][0]["waiting"] == count, "{explained}");
            Ok(())
        };
        wait::until("the Gets to wait", LIMIT, check).unwrap();
    };

    let mut calls: Vec<_> = (1..=CALLERS).map(|number| get("held", number)).collect();
    wait_for_gets("held", CALLERS);
    calls.push(get("queued", CALLERS + 1));
    wait_for_gets("queued", 1);
    http::send("GET", collector.http, "/release").unwrap();
    calls.into_iter().for_each(|call| assert_eq!(call.finish().unwrap().status, 200));

    let queued = collector.path_to(&trace_id(CALLERS + 1), CALLER, "queue").unwrap();
    assert_eq!(names(&queued), ["GET", "load", "queue"]);
    let linked = collector.wait_for("all Gets", |spans| {
        let herd = |name| {
            spans.iter().filter(move |span| span["name"] == name && span["trace"] != trace_id(CALLERS + 1))
        };
        let loads: Vec<_> = herd("load").collect();
        ensure!(herd("GET").count() == CALLERS as usize && loads.len() == 1, "{} loads", loads.len());
        Ok(herd("GET").filter(|get| get["links"] == json!([loads[0]["id"]])).count())
    });
    assert_eq!(linked.unwrap(), CALLERS as usize - 1, "the first Get is the parent of the load");
    scenario.end("1,000 Gets wait for one span, and 999 link to it");
}

/// Catches: a node that waits for its collector, or does not start because of it; spans that are lost at the end.
#[test]
fn calls_succeed_whatever_the_collector_does() {
    let scenario = Scenario::begin("traces_collector");
    let loader = Collector::start("traces_loader", &[]).unwrap();
    let run = |name: &str, flags: &[&str], logged: &str| {
        let mut nodes = start(&format!("traces_{name}"), 1, over_http(&loader), flags).unwrap();
        // More spans than a batch has, so that the export begins.
        let answers: Vec<_> =
            (1..=600).map(|number| call("GET", nodes.data()[0], "a", number).unwrap()).collect();
        assert!(answers.iter().all(|response| response.status == 200));
        let process = nodes.nodes[0].process().unwrap();
        let is_logged =
            || process.log_text().contains(logged).then_some(()).ok_or_else(|| anyhow::anyhow!("not yet"));
        wait::until(logged, LIMIT, is_logged).unwrap();
        nodes.stop(0).unwrap();
        answers[0].body.clone()
    };
    let unchanged = format!("00-{}-{CALLER}-01", trace_id(1));
    assert_eq!(
        run("off", &["--otlp-endpoint", ""], "serving"),
        unchanged,
        "without a collector it is passed on"
    );
    assert_eq!(run("invalid", &["--otlp-endpoint", "collector:4317"], "must be a URL such as"), unchanged);
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", frozen.local_addr().unwrap());
    run("frozen", &["--otlp-endpoint", &url], "failed to export spans");

    let folder = tempfile::tempdir().unwrap();
    let certificate = folder.path().join("tls.crt");
    let key = folder.path().join("tls.key");
    let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    fs::write(&certificate, issued.cert.pem()).unwrap();
    fs::write(&key, issued.signing_key.serialize_pem()).unwrap();
    let secured = Collector::start("traces_tls", &[&certificate, &key]).unwrap();
    let url = |address| format!("https://{address}");
    run("untrusted", &["--otlp-endpoint", &url(secured.http)], "UnknownIssuer");
    assert_eq!(secured.spans(), [] as [Value; 0]);
    for (runs, (protocol, address)) in (1..).zip([("http/protobuf", secured.http), ("grpc", secured.grpc)]) {
        let ca = certificate.to_str().unwrap();
        let flags = ["--otlp-endpoint", &url(address), "--otlp-protocol", protocol, "--otlp-ca-file", ca];
        run(&format!("tls{runs}"), &flags, "sending traces");
        let all_gets = |spans: &[Value]| {
            let gets = names(spans).into_iter().filter(|name| *name == "GET").count();
            ensure!(gets == 600 * runs, "{gets}");
            Ok(())
        };
        secured.wait_for("the spans that were queued when the node stopped", all_gets).unwrap();
    }
    scenario.end("no call fails with a collector that is frozen, not trusted or misspelled; TLS works over both protocols");
}
