//! Getters and near caches work behind Traefik, which ends every request after a minute.
//!
//! Guarantee: P13.

use std::fs;
use std::net::TcpStream;
use std::process::Command;

use groupcache_e2e::child_process::ChildProcess;
use groupcache_e2e::contract::PROXIES;
use groupcache_e2e::driver::ANSWER_LIMIT;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{ports, settings, wait};
use serde_json::{Value, json};

use crate::clients::proxies::{run_through, start_nodes};

const NAME: &str = "clients_proxies_traefik";

#[test]
fn streams_that_traefik_cuts_cost_no_read_and_delay_no_remove() {
    let scenario = Scenario::begin(NAME);
    let nodes = start_nodes(NAME, 2).unwrap();
    let servers: Vec<Value> =
        nodes.data().iter().map(|node| json!({"url": format!("h2c://{node}")})).collect();
    let routes = json!({"http": {
        "routers": {"cache": {"rule": "PathPrefix(`/`)", "service": "cache"}},
        "services": {"cache": {"loadBalancer": {"servers": servers}}},
    }});
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("routes.yaml"), routes.to_string()).unwrap();
    let address = ports::free(1).unwrap()[0];
    let mut command = Command::new(settings::path("TRAEFIK").unwrap());
    command.current_dir(&folder).arg(format!("--entryPoints.web.address={address}"));
    command.args(["--providers.file.filename=routes.yaml", "--accessLog=true"]);
    command.args(["--global.checkNewVersion=false", "--global.sendAnonymousUsage=false"]);
    // It then logs only the streams that have lasted.
    command.arg("--accessLog.filters.minDuration=30s");
    let traefik = ChildProcess::start(NAME, &mut command).unwrap();
    wait::until("Traefik to listen", ANSWER_LIMIT, || Ok(TcpStream::connect(address)?)).unwrap();

    let ended_streams = || traefik.log_text().matches("POST /groupcache.v1.SessionService").count();
    scenario.end(&run_through(NAME, &PROXIES.supported(), &nodes, address, 1, ended_streams).unwrap());
}
