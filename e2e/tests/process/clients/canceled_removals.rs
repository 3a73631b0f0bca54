//! A removal takes effect although its caller was canceled before it, as a handler is whose user has left.
//!
//! It does so without a further call, and also if the process closes its client and exits at once.
//!
//! Guarantee: P19.

use anyhow::{Context, Result, ensure};
use groupcache_e2e::contract::{CANCELED_REMOVALS, Language};
use groupcache_e2e::driver::{self, ANSWER_LIMIT, Driver, GROUP};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{http, wait};

use crate::clients::{configuration, for_each_at_once};

const NAME: &str = "clients_canceled_removals";

/// No value expires, so only a removal ends one.
fn is_cached(nodes: &Nodes, language: Language, key: &str) -> Result<bool> {
    let key = language.stored_key(key).replace('"', "%22");
    let response = http::send("GET", nodes.data()[0], &format!("/v1/groups/{GROUP}/keys/{key}"))?;
    ensure!(matches!(response.status, 200 | 404), "{response:?}");
    Ok(response.status == 200)
}

fn check(language: Language, nodes: &Nodes) -> Result<String> {
    let source = driver::source(|_| "=old".to_owned());
    let driver = Driver::start(NAME, language, &nodes.addresses(), 0, source)?;
    // The first Remove in a new cluster waits for the leases that earlier processes might have granted.
    driver.run("remove unused")?;
    for exits in [false, true] {
        let key = format!("{language:?}-{exits}");
        wait::until("a cached value", ANSWER_LIMIT, || {
            driver.run(&format!("get {key}"))?;
            ensure!(is_cached(nodes, language, &key)?, "it is not cached");
            Ok(())
        })?;
        driver.run(&format!("remove-canceled {key}"))?;
        if exits {
            driver.stop()?;
        }
        let removed = wait::until("the removal", ANSWER_LIMIT, || {
            ensure!(!is_cached(nodes, language, &key)?, "the old value is still cached");
            Ok(())
        });
        removed.context(if exits { "before an exit" } else { "in a running process" })?;
    }
    Ok("0 of 2 old values".to_owned())
}

/// Catches: a client that checks for cancellation first, and then neither sends the removal nor repeats it.
#[test]
fn a_removal_takes_effect_although_its_caller_was_already_canceled() {
    let scenario = Scenario::begin(NAME);
    let nodes = Nodes::start_with(NAME, 1, &configuration(2)).unwrap();
    nodes.wait_serving().unwrap();
    let summary = for_each_at_once(&CANCELED_REMOVALS.selected(), |language| check(language, &nodes));
    scenario.end(&summary.unwrap());
}
