//! Invalid requests get the documented errors, and random bytes at the ports do not crash a node.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec};
use groupcache_e2e::forward::PortForward;
use groupcache_e2e::http;
use groupcache_e2e::loader::PodLoader;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::program;
use groupcache_e2e::settings;

/// Random bytes, and invalid protocol prefixes.
const GARBAGE: [&[u8]; 5] = [
    b"\0\xff\0\xff\0\xff\0\xff",
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff",
    b"\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03",
    b"GET / HTTP/9.9\r\n\r\n",
    b"POST /groupcache.v1.CacheService/Get HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999999999999999\r\n\r\n",
];

/// Catches: a key whose length is not checked; an unknown group that is answered like a missing key; a panic on a
/// connection that crashes the process.
#[test]
fn invalid_requests_get_the_documented_errors_and_crash_no_node() {
    scenario("bad_input", |kubectl| -> Result<String> {
        let loader = PodLoader::deploy(kubectl)?;
        let cluster = CacheCluster::create(kubectl, &ClusterSpec::three_nodes(loader.target()))?;
        let before = cluster.pods()?;
        let pod = before[0].name.clone();
        let data = PortForward::open(kubectl, &pod, 8080)?;

        let long_key = "k".repeat(2048);
        for (target, status, expected) in [
            ("/v1/groups/unicode/keys/U+1F980", 200, "CRAB"),
            ("/v1/groups/unicode/keys/", 400, "key"),
            (&format!("/v1/groups/unicode/keys/{long_key}"), 400, "1024"),
            ("/v1/groups/none/keys/a", 400, "unknown-group"),
            ("/v1/groups/unicode/keys/none", 404, ""),
        ] {
            let response = http::send("GET", data.address, target)?;
            ensure!(
                response.status == status,
                "GET {target:.60}: {} instead of {status}: {}",
                response.status,
                response.body
            );
            ensure!(
                response.body.contains(expected),
                "GET {target:.60}: {:?} does not say {expected:?}",
                response.body
            );
        }
        let address = data.address.to_string();
        for (group, key, expected) in [
            ("unicode", "", "key"),
            ("unicode", long_key.as_str(), "1024"),
            ("none", "a", "none"),
            ("bad name", "a", "name"),
        ] {
            let output = grpc_get(&address, group, key)?;
            ensure!(!output.success, "get {group} {key:.20} was answered: {}", output.stdout);
            ensure!(
                output.stderr.contains(expected),
                "get {group} {key:.20}: {:?} does not say {expected:?}",
                output.stderr
            );
        }
        drop(data);

        for port in [8080, 8081, 9090] {
            for garbage in GARBAGE {
                // Each attempt needs a port-forward of its own: kubectl ends it when the node resets the connection.
                let forward = PortForward::open(kubectl, &pod, port)?;
                http::send_bytes(forward.address, garbage)
                    .with_context(|| format!("garbage at port {port}"))?;
            }
        }
        let data = PortForward::open(kubectl, &pod, 8080)?;
        let response = http::send("GET", data.address, "/v1/groups/unicode/keys/U+1F980")?;
        ensure!(response.body == "CRAB", "after the garbage: {response:?}");
        let after = cluster.pods()?;
        ensure!(before == after, "pods changed: before {before:?}, after {after:?}");
        Ok(format!(
            "9 invalid requests got the documented errors; {} invalid byte sequences at three ports did not crash the node",
            3 * GARBAGE.len()
        ))
    });
}

fn grpc_get(address: &str, group: &str, key: &str) -> Result<program::ProgramOutput> {
    let mut command = Command::new(settings::path("GROUPCACHECTL")?);
    program::run(command.args(["--address", address, "get", group, key]), None)
}
