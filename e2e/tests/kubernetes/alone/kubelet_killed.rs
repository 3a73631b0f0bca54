//! A kubelet is killed for a minute, and one of its pods is deleted meanwhile. No Get fails.
//!
//! Guarantee: P1.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use groupcache_e2e::cachecluster::{NAME, condition_holds};
use groupcache_e2e::fixture::Fixture;
use groupcache_e2e::killed::KilledProgram;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::scenario::format_time;
use serde_json::Value;

/// How long the kubelet does not run. This is what the scenario tests. After some seconds Kubernetes marks the host as
/// lost and its pods as not ready.
const DURATION: Duration = Duration::from_secs(60);
const LIMIT: Duration = Duration::from_secs(120);

/// Catches: a client or an operator that abandons nodes on a host that only looks lost; a ring that waits for the end
/// of a deleted pod; a replaced pod that cannot join.
#[test]
fn no_get_fails_while_a_kubelet_is_down_for_a_minute() {
    scenario("kubelet_killed", |kubectl| -> Result<String> {
        let fixture = Fixture::begin(kubectl, |_| {})?;
        let cluster = &fixture.cluster;
        let (_, many) = cluster.emptiest_and_fullest_host()?;
        let old = cluster.pods()?.into_iter().find(|pod| pod.host == many).context("a node there")?;

        let killed = KilledProgram::kubelet(&many)?;
        let started = Instant::now();
        kubectl.run(&["delete", "pod", &old.name, "--wait=false"])?;
        let two_owners = |cc: &Value| {
            cc["status"]["membership"]["active"] == 2 && cc["status"]["membership"]["draining"] != 0
        };
        kubectl.wait(("cc", NAME), "two nodes that own keys", LIMIT, two_owners, |cc| {
            cc["status"].to_string()
        })?;
        let ring_changed = started.elapsed();
        let lost = |host: &Value| !condition_holds(host, "Ready");
        kubectl
            .wait(("node", &many), "not ready", LIMIT, lost, |it| it["status"]["conditions"].to_string())?;
        let marked_lost = started.elapsed();
        thread::sleep(DURATION.saturating_sub(started.elapsed()));
        let started = Instant::now();
        killed.start_again()?;
        cluster.wait_replaced(&old)?;
        cluster.wait_converged(3)?;
        let recovered = started.elapsed();

        Ok(format!(
            "a kubelet killed, and down for 60 s: the ring left a deleted pod out after {}, Kubernetes marked the host as lost after {}; \
             replaced and converged {} after the kubelet was started again; {}",
            format_time(ring_changed),
            format_time(marked_lost),
            format_time(recovered),
            fixture.end("while a kubelet was down")?
        ))
    });
}
