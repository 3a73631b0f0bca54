//! Invalid requests to a pod get the documented errors, and do not crash it.

use std::process::Command;

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec};
use groupcache_e2e::client_secret;
use groupcache_e2e::http;
use groupcache_e2e::loader::PodLoader;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::program;
use groupcache_e2e::settings;

/// Catches: a key whose length is not checked; an unknown group that is answered like a missing key; a panic on a
/// connection that crashes the process.
#[test]
fn invalid_requests_get_the_documented_errors_and_crash_no_node() {
    scenario("bad_input", |kubectl| -> Result<String> {
        let loader = PodLoader::deploy(kubectl)?;
        let spec =
            ClusterSpec { drain_seconds: 1, bound_seconds: 2, ..ClusterSpec::three_nodes(loader.target()) };
        let cluster = CacheCluster::create(kubectl, &spec)?;
        client_secret::use_token(kubectl)?;
        let before = cluster.pods()?;
        let pod = before[0].name.clone();
        let data = kubectl.forward(&pod)?;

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

        // kubectl ends a port-forward when the node resets one of its connections.
        let data = kubectl.forward(&pod)?;
        let response = http::send("GET", data.address, "/v1/groups/unicode/keys/U+1F980")?;
        ensure!(response.body == "CRAB", "after the invalid requests: {response:?}");
        let after = cluster.pods()?;
        ensure!(before == after, "pods changed: before {before:?}, after {after:?}");
        Ok("9 invalid requests got the documented errors".to_owned())
    });
}

fn grpc_get(address: &str, group: &str, key: &str) -> Result<program::ProgramOutput> {
    let mut command = Command::new(settings::path("GROUPCACHECTL")?);
    command.env(client_secret::TOKEN_KEY, client_secret::token().unwrap_or_default());
    program::run(command.args(["--address", address, "get", group, key]), None)
}
