//! A new operator cannot start, and then no operator runs for a minute, under load. Gets and Removes continue.
//!
//! Guarantee: P8.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::fixture::Fixture;
use groupcache_e2e::http;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::operator::Operator;
use groupcache_e2e::scenario::{format_count, format_time};
use groupcache_e2e::wait;
use groupcache_e2e::wrong_flag;

/// How long no operator runs. This is what the scenario tests.
const DURATION: Duration = Duration::from_secs(60);
const LIMIT: Duration = Duration::from_secs(180);

/// Catches: a node that needs the operator to serve; a replaced pod that waits for the operator before it is ready;
/// peers that keep calling the address of the old pod; a Remove that fails because of a new pod that is no member yet;
/// a chart that stops an operator before the next one is ready.
#[test]
fn no_get_fails_while_operators_cannot_start_or_are_down() {
    scenario("operator_down", |kubectl| -> Result<String> {
        let mut fixture = Fixture::begin(kubectl, |_| {})?;
        let applied = apply_during_broken_rollout(&mut fixture)?;
        let cluster = &fixture.cluster;
        let old = cluster.pods()?.swap_remove(1);

        let operator = Operator::stop_all()?;
        ensure!(
            operator.replicas() > 1,
            "{} operator was stopped; the scenario needs several",
            operator.replicas()
        );
        let started = Instant::now();
        kubectl.run(&["delete", "pod", &old.name, "--wait=false"])?;
        let new = cluster.wait_replaced(&old)?;
        let replaced = started.elapsed();
        check_get(kubectl, &new.name)?;
        let removes = fixture.removes()?;
        thread::sleep(DURATION.saturating_sub(started.elapsed()));
        let removes = fixture.removes()? - removes;
        ensure!(removes > 0, "no Remove succeeded once the pod was replaced");
        let replicas = operator.replicas();
        drop(operator);
        let started = Instant::now();
        cluster.wait_converged(3)?;
        let back = started.elapsed();

        Ok(format!(
            "an operator with a wrong flag replaced no running one, and a change took {} meanwhile; 60 s without any of {replicas} operators: a pod deleted meanwhile \
             served again after {}, and {} Removes succeeded from then on; converged {} after they were back; {}",
            format_time(applied),
            format_time(replaced),
            format_count(removes),
            format_time(back),
            fixture.end("while no operator was running")?
        ))
    });
}

/// Rolls out operators with a wrong flag while the old ones continue; returns how long a change of the cluster took
/// meanwhile.
fn apply_during_broken_rollout(fixture: &mut Fixture<'_>) -> Result<Duration> {
    let _wrong_flag = wrong_flag::begin()?;
    fixture.spec.groups = vec![("unicode", 1800)];
    let started = Instant::now();
    fixture.apply()?;
    fixture.cluster.wait_converged(3)?;
    fixture.cluster.wait_condition("ConfigurationApplied", "True", "Applied")?;
    Ok(started.elapsed())
}

/// Sends a Get to the new pod itself, not to its Service.
fn check_get(kubectl: &Kubectl, pod: &str) -> Result<()> {
    wait::until(&format!("an answer of {pod}"), LIMIT, || {
        let forward = kubectl.forward(pod)?;
        let response = http::send("GET", forward.address, "/v1/groups/unicode/keys/key-1")?;
        ensure!(response.body == "0", "it answered {response:?}");
        Ok(())
    })
}
