//! Stale values outlast loaders behind nginx that go down, lose their route or reject the node's credentials.

use std::process::Command;

use anyhow::{Result, ensure};
use groupcache_e2e::loader::ProcessLoader;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{http, ports, program, settings, wait};
use serde_json::json;

use super::servers::Server;
use super::{LIMIT, path};

/// Each group has its own loader, which fails with this cause and message.
const GROUPS: [[&str; 3]; 4] = [
    ["down", "unavailable", "502 Bad Gateway"],
    ["expired", "credentials", "it rejects the node's credentials"],
    ["unrouted", "protocol", "404 Not Found"],
    ["web", "credentials", "it rejects the node's credentials"],
];

const NGINX: &str = "
daemon off; master_process off; pid FOLDER/pid; error_log stderr;
events {}
http {
    access_log off;
    client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi;
    uwsgi_temp_path uwsgi; scgi_temp_path scgi;
    server { listen GRPC http2; server_name down; location / { grpc_pass BACKEND; } }
    server { listen GRPC; server_name expired; if (-f FOLDER/broken) { return 401; } location / { grpc_pass BACKEND; } }
    server { listen GRPC; server_name unrouted; if (-f FOLDER/broken) { return 404; } location / { grpc_pass BACKEND; } }
    server { listen ADDRESS; if (-f FOLDER/broken) { return 401; } location / { return 200 $uri; } }
}
";

fn outages() -> Result<()> {
    let backend = ProcessLoader::start("existing-outages")?;
    let grpc = ports::free(1)?[0].to_string();
    let text = NGINX.replace("GRPC", &grpc).replace("BACKEND", &backend.address.to_string());
    let nginx = Server::nginx_with("existing-outages", &text)?;
    let groups = GROUPS.map(|[name, ..]| {
        json!({"name": name, "loaderName": name, "maxBytes": "16Mi", "ttlSeconds": 1, "staleIfErrorSeconds": 3600})
    });
    let loaders = GROUPS.map(|[name, ..]| {
        let (kind, source) = match name {
            "web" => ("http", json!({"url": format!("http://{}/{{key}}", nginx.address)})),
            _ => ("grpc", json!({"target": grpc, "authority": name})),
        };
        json!({"name": name, kind: source, "timeoutMilliseconds": 20_000})
    });
    let spec = json!({"resources": {"limits": {"memory": "512Mi"}}, "groups": groups, "loaders": loaders});
    let nodes = Nodes::start_with("existing-outages", 1, &spec)?;
    nodes.wait_serving()?;
    let values = |group: &str| -> Result<Vec<String>> {
        let value = |letter| {
            let response = http::send("GET", nodes.data()[0], &path(group, &format!("U+{letter:04X}")))?;
            ensure!(response.status == 200, "{group}: {response:?}");
            Ok(response.body)
        };
        (65..105).map(value).collect()
    };
    let before = GROUPS.map(|[group, ..]| values(group));

    nginx.write("broken", "")?;
    drop(backend);

    for ([group, cause, message], before) in GROUPS.into_iter().zip(before) {
        let metric = format!("groupcache_loader_failing{{group=\"{group}\",cause=\"{cause}\"}}");
        wait::until("the values to expire and their loads to fail", LIMIT, || {
            values(group)?;
            ensure!(nodes.nodes[0].metric(&metric)? == Some(1.0), "{metric} is not 1");
            Ok(())
        })?;
        ensure!(values(group)? == before?, "{group} has other values than before");
        let mut check = Command::new(settings::path("GROUPCACHECTL")?);
        let output = program::run(check.args(["--address", &nodes.addresses(), "check"]), None)?;
        let text = output.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        let finding = text.split("- group ").find(|finding| finding.starts_with(group));
        ensure!(
            !output.success && finding.is_some_and(|finding| finding.contains(message)),
            "{group}: {text}"
        );
    }
    Ok(())
}

/// Catches: an error page that is read as a gRPC message; stale values that a 401 drops; an outage that `check` misses.
#[test]
fn stale_values_outlast_an_outage_behind_nginx() {
    let scenario = Scenario::begin("existing_api_outages");
    outages().unwrap();
    scenario.end("40 of 40 stale values after 502, 401 and 404; check and the metrics name the cause");
}
