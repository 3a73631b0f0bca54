//! The command describe: asks each node for its state.

use std::io::{self, Write, stdout};
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, bail};
use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_proto::cluster::{DescribeRequest, DescribeResponse, MemberState};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::cli::args::SharedArgs;
use crate::cli::output::{Outcome, Output};
use crate::config::Builder;
use crate::dial::dial;
use crate::resolve::{Dns, Resolve};
use crate::target::Target;

/// The default time limit for the answer of a node.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn describe(shared: &SharedArgs) -> anyhow::Result<Outcome> {
    let addresses = &shared.address;
    let targets = addresses.split(',').map(|address| address.trim().parse());
    let targets: Vec<Target> = targets.collect::<Result<_, _>>().context("--address")?;
    let builder = shared.builder()?.for_targets(&targets).context("--address")?;
    let mut nodes = Dns::new(targets).resolve().await?;
    nodes.sort_unstable();
    nodes.dedup();
    if nodes.is_empty() {
        bail!("{addresses} has no address");
    }
    let time_limit = shared.deadline.unwrap_or(DEFAULT_TIMEOUT);
    let mut failed = false;
    let mut reports = Vec::new();
    for node in nodes {
        let answer = match timeout(time_limit, ask(&builder, node)).await {
            Ok(answer) => answer,
            Err(_) => Err(anyhow::anyhow!("no answer within {time_limit:?}")),
        };
        failed |= answer.is_err();
        match (shared.output, answer) {
            (Output::Text, Ok(answer)) => print_text(node, &answer)?,
            (Output::Text, Err(error)) => writeln!(stdout(), "{node}\tfailed: {error:#}")?,
            (Output::Json, Ok(answer)) => reports.push(as_json(node, &answer)),
            (Output::Json, Err(error)) => {
                reports.push(json!({ "address": node, "error": format!("{error:#}") }));
            }
        }
    }
    if shared.output == Output::Json {
        writeln!(stdout(), "{}", json!({ "nodes": reports }))?;
    }
    Ok(if failed { Outcome::Failed } else { Outcome::Done })
}

async fn ask(builder: &Builder, node: SocketAddr) -> anyhow::Result<DescribeResponse> {
    let channel = dial(builder, node).await?;
    let answer = ClusterServiceClient::new(channel).describe(builder.authorized(DescribeRequest {})).await;
    answer
        .map(tonic::Response::into_inner)
        .map_err(|status| anyhow::anyhow!("{}: {}", status.code(), status.message()))
}

fn state(answer: &DescribeResponse) -> &'static str {
    let state = MemberState::try_from(answer.state).unwrap_or(MemberState::Unspecified);
    match (state, answer.draining) {
        (_, true) => "Draining",
        (MemberState::Unspecified, _) => "not a member",
        (MemberState::Joining, _) => "Joining",
        (MemberState::Active, _) => "Active",
        (MemberState::Draining, _) => "Draining",
    }
}

fn print_text(address: SocketAddr, answer: &DescribeResponse) -> io::Result<()> {
    let version = answer.version.unwrap_or_default();
    writeln!(
        stdout(),
        "{}\t{address}\t{}, {}\tversion {}.{}\tring {:016x}\tboot {:016x}\trelease {}",
        answer.node,
        state(answer),
        if answer.serves_copies { "serves copies" } else { "has no grants: loads every key" },
        version.epoch,
        version.sequence,
        answer.ring_hash,
        answer.boot,
        answer.build_version
    )?;
    for group in &answer.groups {
        writeln!(
            stdout(),
            "  {}\tmain {} entries, {} bytes\thot {} entries, {} bytes",
            group.name,
            group.main_entries,
            group.main_bytes,
            group.hot_entries,
            group.hot_bytes
        )?;
    }
    Ok(())
}

/// Hashes and boot ids are strings, because many languages lose the last bits of large JSON numbers.
fn as_json(address: SocketAddr, answer: &DescribeResponse) -> Value {
    let version = answer.version.unwrap_or_default();
    let groups = answer.groups.iter().map(|group| {
        json!({
            "name": group.name,
            "main_entries": group.main_entries, "main_bytes": group.main_bytes,
            "hot_entries": group.hot_entries, "hot_bytes": group.hot_bytes,
        })
    });
    json!({
        "node": answer.node,
        "address": address,
        "pod_uid": answer.pod_uid,
        "state": state(answer),
        "serves_copies": answer.serves_copies,
        "epoch": version.epoch,
        "sequence": version.sequence,
        "ring_hash": format!("{:016x}", answer.ring_hash),
        "boot": format!("{:016x}", answer.boot),
        "build_version": answer.build_version,
        "groups": groups.collect::<Vec<_>>(),
    })
}
