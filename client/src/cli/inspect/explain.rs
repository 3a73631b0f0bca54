//! The `explain` command: a key's owners, cached copies and last load, or why it is not cached.

use std::io::{Write, stdout};
use std::time::Duration;

use bytes::Bytes;
use groupcache_proto::inspect::{ExplainRequest, ExplainResponse, LastLoad, LastRequest, NotCached};
use groupcache_proto::inspection::printable;
use serde_json::{Value, json};
use tonic::codegen::http::StatusCode;

use crate::cli::fanout::Fanout;
use crate::cli::inspect::audit;
use crate::cli::inspect::responses::{NodeResponses, service};
use crate::cli::output::{Outcome, Output, bytes_field};
use crate::cli::screen::{Screen, millis, size, time};

/// The reasons of an owner that has no record of a key. They are also given for a key that is misspelled.
const UNKNOWN_KEY_CODES: [&str; 3] = ["not_loaded", "not_set", "no_getter"];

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
        let not_cached = why_not_cached(nodes, owners.first(), last_load.map(|(node, _)| node));
        Summary { owners, not_cached, last_load }
    }
}

/// The reason of the node that knows the key best; `None` if a node has a fresh copy.
fn why_not_cached(
    nodes: &[ExplainResponse],
    owner: Option<&String>,
    loader: Option<&str>,
) -> Option<NotCached> {
    if nodes.iter().any(|node| node.not_cached.is_none()) {
        return None;
    }
    // While the owner is down, another node loads the key.
    for name in owner.map(String::as_str).into_iter().chain(loader) {
        if let Some(node) = nodes.iter().find(|node| node.node == name) {
            return node.not_cached.clone();
        }
    }
    let Some(owner) = owner else { return nodes.first()?.not_cached.clone() };
    Some(NotCached {
        code: "owner_unknown".to_owned(),
        message: format!("not at the nodes that answered; its owner {owner} is not among them (--address)"),
    })
}

pub(super) async fn ask(fanout: &Fanout<'_>, group: &str, key: Bytes) -> NodeResponses<ExplainResponse> {
    let request = ExplainRequest { group: group.to_owned(), key };
    let replies = fanout.ask(request, async |channel, request| service(channel).explain(request).await);
    NodeResponses::new(replies.await, |answer| &answer.node)
}

/// Where to look if a key is not found.
pub(crate) fn keys_hint(group: &str) -> String {
    format!(
        "a library may add a prefix to its keys, or encode them; `keys {group}` lists the cached ones, and one that it shows with a backslash needs --escaped"
    )
}

pub(super) async fn explain(
    fanout: &Fanout<'_>,
    group: &str,
    key: &[u8],
    output: Output,
) -> anyhow::Result<Outcome> {
    let nodes = ask(fanout, group, Bytes::copy_from_slice(key)).await.require_any()?;
    let Summary { owners, not_cached, last_load } = Summary::of(&nodes.answers);
    let replicas = nodes.answers.iter().map(|node| &node.replicas[..]).find(|names| !names.is_empty());
    if output == Output::Json {
        let (field, text) = bytes_field("key", key);
        let report = json!({
            "group": group,
            field: text,
            "owners": owners,
            "replicas": replicas.unwrap_or_default(),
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
    match &not_cached {
        Some(reason) if UNKNOWN_KEY_CODES.contains(&&*reason.code) && last_load.is_none() => {
            screen.item("Cached:     ", "no: no node knows this key");
            screen.item("Hint:       ", &keys_hint(group));
            screen.item("Otherwise:  ", &reason.message);
        }
        reason => screen.item("Cached:     ", &describe_state(reason.as_ref(), &nodes.answers)),
    }
    if let Some(tags) = nodes.answers.iter().find_map(describe_tags) {
        screen.item("Tags:       ", &tags);
    }
    screen.item("Owner:      ", &if owners.is_empty() { "none".to_owned() } else { owners.join(", then ") });
    if let Some(replicas) = replicas {
        screen.item("Replicas:   ", &replicas.join(", "));
    }
    screen.item("Last load:  ", &last_load.map_or("none recorded".to_owned(), describe_load));
    let loading_node = nodes.answers.iter().find(|node| last_load.is_some_and(|(name, _)| name == node.node));
    if let Some(request) = loading_node.and_then(|node| node.last_request.as_ref()) {
        screen.item("Request:    ", &format!("GET {}", request.url));
        screen.item("Response:   ", &describe_response(request));
    }
    if let Some(audit) = owners.first().and_then(|owner| audit::describe_key(&nodes.answers, owner)) {
        screen.item("Audit:      ", &audit);
    }
    screen.space();
    screen.table(["NODE", "COPY", ">AGE", ">TTL", ">WAITING", ">SIZE"], nodes.answers.iter().map(node_row));
    screen.print()?;
    Ok(nodes.outcome())
}

fn describe_state(not_cached: Option<&NotCached>, nodes: &[ExplainResponse]) -> String {
    let mut has_fresh_value = false;
    let mut has_stale_value = false;
    let mut has_no_such_key = false;
    for copy in nodes.iter().filter_map(|node| node.copy) {
        if copy.value_bytes.is_none() {
            has_no_such_key = true;
        } else if copy.ttl_ms == Some(0) {
            has_stale_value = true;
        } else {
            has_fresh_value = true;
        }
    }
    match not_cached {
        None if has_no_such_key && !has_fresh_value => "yes, as \"no such key\"".to_owned(),
        None => "yes".to_owned(),
        Some(reason) if has_stale_value => {
            format!("only a stale value (returned where the stale settings allow): {}", reason.message)
        }
        Some(reason) => format!("no: {}", reason.message),
    }
}

fn describe_tags(node: &ExplainResponse) -> Option<String> {
    if node.tags_unknown {
        return Some("unknown, so removing any tag removes it".to_owned());
    }
    if node.tags.is_empty() {
        return None;
    }
    let tags: Vec<String> = node.tags.iter().map(|tag| printable(tag.as_bytes())).collect();
    Some(tags.join(", "))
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
    let name = node.node.clone();
    let waiting = node.waiting.to_string();
    let Some(copy) = node.copy else {
        return [name, "none".to_owned(), "-".to_owned(), "-".to_owned(), waiting, "-".to_owned()];
    };
    let kind = if copy.is_hot { "hot" } else { "main" };
    let ttl = match copy.ttl_ms {
        None => "never".to_owned(),
        Some(0) => "stale".to_owned(),
        Some(ttl) => millis(ttl),
    };
    let bytes = copy.value_bytes.map_or("no such key".to_owned(), size);
    [name, kind.to_owned(), millis(copy.age_ms), ttl, waiting, bytes]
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
        "missed_remove_age_ms": node.missed_remove_age_ms,
        "next_audit_ms": node.next_audit_ms,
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
