//! The `sizing` command: the hit ratio that each read-through group would have with less or more memory.

use std::collections::BTreeMap;
use std::io::{Write, stdout};

use groupcache_proto::inspect::sizing_service_client::SizingServiceClient;
use groupcache_proto::inspect::{GroupPrediction, PredictRequest, PredictResponse};
use groupcache_proto::inspection::hit_ratios;
use serde_json::{Value, json};

use crate::cli::fanout::Fanout;
use crate::cli::inspect::responses::NodeResponses;
use crate::cli::output::{Outcome, Output};
use crate::cli::screen::{Screen, size};

pub(super) async fn predictions(fanout: &Fanout<'_>) -> NodeResponses<PredictResponse> {
    let replies = fanout.ask(PredictRequest {}, async |channel, request| {
        SizingServiceClient::new(channel).predict(request).await
    });
    NodeResponses::new(replies.await, |answer| &answer.node)
}

pub(super) async fn sizing(fanout: &Fanout<'_>, output: Output) -> anyhow::Result<Outcome> {
    let (nodes, statuses) = tokio::join!(predictions(fanout), NodeResponses::statuses(fanout));
    let nodes = nodes.require_any()?;
    let groups = summed(&nodes.answers);
    if output == Output::Json {
        let groups: Value = groups.iter().map(as_json).collect();
        writeln!(stdout(), "{}", json!({ "groups": groups, "unanswered": nodes.failures_json() }))?;
        return Ok(nodes.outcome());
    }
    let mut screen = Screen::new();
    nodes.show_failures(&mut screen);
    statuses.show_unasked(&mut screen);
    if groups.is_empty() {
        screen.line("No read-through groups. For key-value groups, see BYTES and LIMIT in `status`.");
    } else {
        screen.heading("Recent hit ratio, and its prediction for other limits");
        let titles = ["GROUP", ">0.5X", ">NOW", ">2X", ">4X", ">BYTES", ">LIMIT", "BUDGET"];
        screen.table(titles, groups.iter().map(row));
    }
    screen.print()?;
    Ok(nodes.outcome())
}

/// Sums each group over the nodes, so that a node's weight is its number of Gets.
pub(super) fn summed(nodes: &[PredictResponse]) -> Vec<GroupPrediction> {
    let mut sums = BTreeMap::<&str, GroupPrediction>::new();
    for group in nodes.iter().flat_map(|node| &node.groups) {
        let Some(sum) = sums.get_mut(group.name.as_str()) else {
            sums.insert(&group.name, group.clone());
            continue;
        };
        sum.bytes += group.bytes;
        sum.max_bytes += group.max_bytes;
        sum.gets += group.gets;
        for (sum, loads) in sum.loads.iter_mut().zip(&group.loads) {
            *sum += loads;
        }
    }
    sums.into_values().collect()
}

fn row(group: &GroupPrediction) -> [String; 8] {
    let [half, now, double, quadruple] = match hit_ratios(group) {
        Some(ratios) => ratios.map(|ratio| format!("{:.1}%", ratio * 100.0)),
        None => ["-"; 4].map(str::to_owned),
    };
    let budget = if group.is_pooled { "pooled" } else { "fixed" };
    [
        group.name.clone(),
        half,
        now,
        double,
        quadruple,
        size(group.bytes),
        size(group.max_bytes),
        budget.to_owned(),
    ]
}

fn as_json(group: &GroupPrediction) -> Value {
    json!({
        "name": group.name,
        "pooled": group.is_pooled,
        "bytes": group.bytes,
        "max_bytes": group.max_bytes,
        "hit_ratios": hit_ratios(group).map(by_memory),
    })
}

fn by_memory([half, now, double, quadruple]: [f64; 4]) -> Value {
    json!({ "0.5x": half, "1x": now, "2x": double, "4x": quadruple })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(gets: f64, loads: [f64; 4]) -> PredictResponse {
        let group = GroupPrediction { name: "g".into(), gets, loads: loads.into(), ..Default::default() };
        PredictResponse { groups: vec![group], ..Default::default() }
    }

    #[test]
    fn nodes_are_weighted_by_their_gets() {
        let groups = summed(&[node(900.0, [300.0, 200.0, 100.0, 0.0]), node(100.0, [100.0; 4])]);
        assert_eq!(row(&groups[0])[1..5], ["60.0%", "70.0%", "80.0%", "90.0%"]);
        assert_eq!(row(&summed(&[node(0.0, [0.0; 4])])[0])[1..5], ["-"; 4]);
    }
}
