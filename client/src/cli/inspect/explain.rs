//! The `explain` command: a key's owners, cached copies and last load, or why it is not cached.

use std::io::{Write, stdout};
use std::time::Duration;

use bytes::Bytes;
use groupcache_proto::inspect::{ExplainRequest, ExplainResponse, LastLoad, LastRequest, NotCached};
use groupcache_proto::inspection::printable;
use serde_json::{Value, json};
use tonic::codegen::http::StatusCode;

use crate::cli::fanout::Fanout;
use crate::cli::inspect::responses::{NodeResponses, service};
use crate::cli::output::{Outcome, Output, bytes_field};
use crate::cli::screen::{Screen, millis, size, time};

/// The combined view of a key across all nodes.
struct Summary<'a> {
    owners: &'a [String],
    /// `None` if a node has a fresh copy.
    not_cached: Option<NotCached>,
    /// The most recent load, and the node that performed it.
    last_load: Option<(&'a str, &'a LastLoad)>,
}

impl<'a> Summary<'a> {
    fn of(nodes: &'a [ExplainResponse]) -> Self {
        let owners =
            nodes.iter().map(|node| &node.owners[..]).find(|owners| !owners.is_empty()).unwrap_or_default();
        let loads = nodes.iter().filter_map(|node| Some((&*node.node, node.last_load.as_ref()?)));
        let last_load = loads.min_by_key(|(_, load)| load.age_ms);
        // Prefer the owner's reason. While the owner is down, another node loads the key.
        let named = |name: &str| nodes.iter().find(|node| node.node == name);
        let best_informed = owners.first().and_then(|owner| named(owner)).or_else(|| named(last_load?.0));
        let not_cached = match (best_informed, owners.first()) {
            _ if nodes.iter().any(|node| node.not_cached.is_none()) => None,
            (Some(best_informed), _) => best_informed.not_cached.clone(),
            (None, Some(owner)) => Some(NotCached {
                code: "owner_unknown".to_owned(),
                message: format!(
                    "not at the nodes that answered; its owner {owner} is not among them (--address)"
                ),
            }),
            (None, None) => nodes.first().and_then(|node| node.not_cached.clone()),
        };
        Summary { owners, not_cached, last_load }
    }
}

pub(super) async fn explain(
    fanout: &Fanout<'_>,
    group: &str,
    key: &[u8],
    output: Output,
) -> anyhow::Result<Outcome> {
    let request = ExplainRequest { group: group.to_owned(), key: Bytes::copy_from_slice(key) };
    let replies = fanout.ask(request, async |channel, request| service(channel).explain(request).await);
    let nodes = NodeResponses::new(replies.await, |answer| &answer.node).require_any()?;
    let Summary { owners, not_cached, last_load } = Summary::of(&nodes.answers);
    if output == Output::Json {
        let (field, text) = bytes_field("key", key);
        let report = json!({
            "group": group,
            field: text,
            "owners": owners,
            "cached": not_cached.is_none(),
            "reason": not_cached.as_ref().map(reason_json),
            "nodes": nodes.answers.iter().map(node_json).collect::<Value>(),
            "unanswered": nodes.failures_json(),
        });
        writeln!(stdout(), "{report}")?;
        return Ok(nodes.outcome());
    }
    let mut screen = Screen::new();
    nodes.show_failures(&mut screen);
    screen.item("Key:        ", &format!("{} in group {group}", printable(key)));
    screen.item("Cached:     ", &describe_state(not_cached.as_ref(), &nodes.answers));
    if let Some(tags) = nodes.answers.iter().find_map(describe_tags) {
        screen.item("Tags:       ", &tags);
    }
    screen.item("Owner:      ", &if owners.is_empty() { "none".to_owned() } else { owners.join(", then ") });
    screen.item("Last load:  ", &last_load.map_or("none recorded".to_owned(), describe_load));
    let loading_node = nodes.answers.iter().find(|node| last_load.is_some_and(|(name, _)| name == node.node));
    if let Some(request) = loading_node.and_then(|node| node.last_request.as_ref()) {
        screen.item("Request:    ", &format!("GET {}", request.url));
        screen.item("Response:   ", &describe_response(request));
    }
    screen.space();
    screen.table(["NODE", "COPY", ">AGE", ">TTL", ">WAITING", ">SIZE"], nodes.answers.iter().map(node_row));
    screen.print()?;
    Ok(nodes.outcome())
}

fn describe_state(not_cached: Option<&NotCached>, nodes: &[ExplainResponse]) -> String {
    let has_value = |node: &ExplainResponse, is_stale: bool| {
        node.copy.is_some_and(|copy| copy.value_bytes.is_some() && (copy.ttl_ms == Some(0)) == is_stale)
    };
    let has_no_such_key = |node: &ExplainResponse| node.copy.is_some_and(|copy| copy.value_bytes.is_none());
    match not_cached {
        None if nodes.iter().any(has_no_such_key) && !nodes.iter().any(|node| has_value(node, false)) => {
            "yes, as \"no such key\"".to_owned()
        }
        None => "yes".to_owned(),
        Some(reason) if nodes.iter().any(|node| has_value(node, true)) => {
            format!("only a stale value (returned where the stale settings allow): {}", reason.message)
        }
        Some(reason) => format!("no: {}", reason.message),
    }
}

fn describe_tags(node: &ExplainResponse) -> Option<String> {
    if node.tags_unknown {
        return Some("unknown, so removing any tag removes it".to_owned());
    }
    let tags: Vec<String> = node.tags.iter().map(|tag| printable(tag.as_bytes())).collect();
    (!tags.is_empty()).then(|| tags.join(", "))
}

fn describe_load((node, load): (&str, &LastLoad)) -> String {
    let took = load
        .micros
        .map_or("not sent".to_owned(), |micros| format!("took {}", time(Duration::from_micros(micros))));
    let result = match (&load.failure, load.value_bytes) {
        (Some(failure), _) => failure.clone(),
        (None, Some(bytes)) => format!("a value of {}", size(bytes)),
        (None, None) => "no such key".to_owned(),
    };
    format!("{} ago at {node}, {took}: {result}", millis(load.age_ms))
}

fn describe_response(request: &LastRequest) -> String {
    let status = request.status.and_then(|status| StatusCode::from_u16(status.try_into().ok()?).ok());
    let Some(status) = status else { return "none".to_owned() };
    format!("{} {}", status.as_str(), status.canonical_reason().unwrap_or_default())
}

fn node_row(node: &ExplainResponse) -> [String; 6] {
    let [kind, age, ttl, bytes] = node.copy.map_or_else(
        || ["none", "-", "-", "-"].map(str::to_owned),
        |copy| {
            let ttl = copy
                .ttl_ms
                .map_or("never".to_owned(), |ttl| if ttl == 0 { "stale".to_owned() } else { millis(ttl) });
            let kind = if copy.is_hot { "hot" } else { "main" };
            [
                kind.to_owned(),
                millis(copy.age_ms),
                ttl,
                copy.value_bytes.map_or("no such key".to_owned(), size),
            ]
        },
    );
    [node.node.clone(), kind, age, ttl, node.waiting.to_string(), bytes]
}

fn reason_json(reason: &NotCached) -> Value {
    json!({ "code": reason.code, "message": reason.message })
}

fn node_json(node: &ExplainResponse) -> Value {
    let copy = node.copy.map(|copy| {
        let cache = if copy.is_hot { "hot" } else { "main" };
        json!({
            "cache": cache,
            "value_bytes": copy.value_bytes,
            "age_ms": copy.age_ms,
            "ttl_ms": copy.ttl_ms,
            "tags": (!node.tags_unknown).then_some(&node.tags),
        })
    });
    let last_load = node.last_load.as_ref().map(|load| {
        let took_ms = load.micros.map(|micros| micros as f64 / 1000.0);
        json!({ "age_ms": load.age_ms, "took_ms": took_ms, "value_bytes": load.value_bytes, "failure": load.failure })
    });
    json!({
        "node": node.node,
        "copy": copy,
        "last_load": last_load,
        "last_request": node.last_request.as_ref().map(|request| json!({ "url": request.url, "status": request.status })),
        "waiting": node.waiting,
        "reason": node.not_cached.as_ref().map(reason_json),
    })
}

#[cfg(test)]
mod tests {
    use groupcache_proto::inspect::CachedCopy;

    use super::*;

    #[test]
    fn the_summary_tells_a_value_from_a_stale_one_and_from_no_such_key() {
        let failed = NotCached { code: "load_failed".to_owned(), message: "it failed".to_owned() };
        let describe = |reason, value_bytes, ttl_ms| {
            let copy = Some(CachedCopy { value_bytes, ttl_ms: Some(ttl_ms), ..CachedCopy::default() });
            describe_state(reason, &[ExplainResponse { copy, ..ExplainResponse::default() }])
        };
        assert_eq!(describe(None, Some(1), 5), "yes");
        assert_eq!(describe(None, None, 5), "yes, as \"no such key\"");
        assert!(describe(Some(&failed), Some(1), 0).starts_with("only a stale value"));
        assert_eq!(describe(Some(&failed), None, 0), "no: it failed");
    }
}
