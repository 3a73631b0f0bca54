//! The `describe` command, which prints the state of each node.

use std::io::{self, Write, stdout};

use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_proto::cluster::{DescribeRequest, DescribeResponse, MemberState};
use serde_json::{Value, json};

use crate::cli::args::SharedArgs;
use crate::cli::fanout::{Fanout, Reply};
use crate::cli::output::{Outcome, Output};
use crate::cli::screen::without_controls;

pub(crate) async fn describe(shared: &SharedArgs) -> anyhow::Result<Outcome> {
    let call = async |channel, request| ClusterServiceClient::new(channel).describe(request).await;
    let replies = Fanout::new(shared).await?.ask(DescribeRequest {}, call).await;
    let failed = replies.iter().any(|reply| reply.answer.is_err());
    let mut reports = Vec::new();
    for Reply { address, answer } in replies {
        match (shared.output, answer) {
            (Output::Text, Ok(answer)) => print_text(&address, &answer)?,
            (Output::Text, Err(error)) => {
                writeln!(stdout(), "{address}\tfailed: {}", without_controls(&error.message))?;
            }
            (Output::Json, Ok(answer)) => reports.push(as_json(&address, &answer)),
            (Output::Json, Err(error)) => reports.push(json!({ "address": address, "error": error.message })),
        }
    }
    if shared.output == Output::Json {
        writeln!(stdout(), "{}", json!({ "nodes": reports }))?;
    }
    Ok(if failed { Outcome::Failed } else { Outcome::Done })
}

fn state(answer: &DescribeResponse) -> &'static str {
    if answer.draining {
        return "Draining";
    }
    match MemberState::try_from(answer.state).unwrap_or(MemberState::Unspecified) {
        MemberState::Unspecified => "not a member",
        MemberState::Joining => "Joining",
        MemberState::Active => "Active",
        MemberState::Draining => "Draining",
    }
}

fn print_text(address: &str, answer: &DescribeResponse) -> io::Result<()> {
    let version = answer.version.unwrap_or_default();
    writeln!(
        stdout(),
        "{}\t{address}\t{}, {}\tversion {}.{}\tring {:016x}\tboot {:016x}\trelease {}",
        answer.node,
        state(answer),
        if answer.serves_copies { "holds a read lease" } else { "no read lease: loads every key" },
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
fn as_json(address: &str, answer: &DescribeResponse) -> Value {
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
