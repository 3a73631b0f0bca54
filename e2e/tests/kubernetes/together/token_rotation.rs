//! The generated token is rotated under load without a failed call, and then revoked.
//!
//! Guarantee: P20.

use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::NAME;
use groupcache_e2e::client_secret::{self, TOKEN_KEY};
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::wait;
use serde_json::{Value, json};

use crate::together::closed::Nodes;

/// A Secret reaches its pods after up to two syncs of the kubelet, and nodes read their files every few seconds.
const LIMIT: Duration = Duration::from_secs(240);
const SECOND_KEY: &str = "GROUPCACHE_SECOND_TOKEN";
const NEW_TOKEN: &str = "theTokenOfTomorrow0123456789";

/// Catches: an operator that overwrites a token of the user, or leaves the old one in the Redis URL; a node that keeps
/// a token that is gone from the Secret.
#[test]
fn the_token_is_rotated_without_a_failed_call_and_can_be_revoked() {
    scenario("token_rotation", |kubectl| -> Result<String> {
        let nodes = Nodes::create(kubectl)?;
        let before = nodes.cluster.pods()?;
        let old_token = client_secret::read(kubectl, TOKEN_KEY)?;
        let old_load = nodes.start_load("old-callers")?;

        patch_secret(kubectl, &json!({"stringData": {SECOND_KEY: NEW_TOKEN}}))?;
        nodes.wait_status(Some(NEW_TOKEN), 200, LIMIT)?;

        patch_secret(kubectl, &json!({"stringData": {TOKEN_KEY: NEW_TOKEN, SECOND_KEY: old_token}}))?;
        reconcile(kubectl, "rotated")?;
        wait::until("the new token in the Redis URL", LIMIT, || nodes.check_redis_url(NEW_TOKEN))?;
        let new_load = nodes.start_load("new-callers")?;
        let old_report = old_load.stop()?;
        old_report.ensure_no_errors("with the old token")?;

        patch_secret(kubectl, &json!({"data": {SECOND_KEY: null}}))?;
        nodes.wait_status(Some(&old_token), 401, LIMIT)?;
        let new_report = new_load.stop()?;
        new_report.ensure_no_errors("with the new token")?;

        kubectl.run(&["delete", "secret", client_secret::NAME])?;
        reconcile(kubectl, "revoked")?;
        let generated = wait::until("another generated token", LIMIT, || {
            let token = client_secret::read(kubectl, TOKEN_KEY)?;
            ensure!(!token.is_empty() && token != old_token, "there is none");
            Ok(token)
        })?;
        nodes.wait_status(Some(&generated), 200, LIMIT)?;
        nodes.wait_status(Some(NEW_TOKEN), 401, Duration::ZERO)?;

        let after = nodes.cluster.pods()?;
        ensure!(before == after, "pods changed with their token: before {before:?}, after {after:?}");
        Ok(format!("old token: {}; new token: {}", old_report.summary(), new_report.summary()))
    });
}

fn patch_secret(kubectl: &Kubectl, patch: &Value) -> Result<()> {
    kubectl
        .run(&["patch", "secret", client_secret::NAME, "--type=merge", "--patch", &patch.to_string()])
        .map(drop)
}

/// The operator does not watch Secrets.
fn reconcile(kubectl: &Kubectl, annotation: &str) -> Result<()> {
    kubectl.run(&["annotate", "cc", NAME, &format!("{annotation}=now")]).map(drop)
}
