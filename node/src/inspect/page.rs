//! The status page at `/` of the admin port, and the state it shows.
//!
//! The admin port requires no token and is often open to more callers than the data port. Keys, and messages that may
//! contain keys, are therefore sent only with a token that may read their group.

use std::collections::{HashSet, VecDeque};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::extract::State;
use axum::response::{Html, IntoResponse};
use axum::routing::get;
use axum::{Json, Router};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use groupcache_group::group::Group;
use groupcache_process::host_names::HostNames;
use groupcache_proto::inspect::{GroupPrediction, GroupStatus, HotKey};
use groupcache_proto::inspection::{hit_ratios, percentile, printable};
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_SECURITY_POLICY, HOST};
use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::task::JoinSet;

use crate::inspect::{Inspector, hot_keys, millis};

const STYLE: &str = include_str!("page/page.css");
const SCRIPT: &str = include_str!("page/page.js");

static HTML: LazyLock<String> = LazyLock::new(|| {
    let html = include_str!("page/page.html").replace("<style></style>", &format!("<style>{STYLE}</style>"));
    html.replace("<script></script>", &format!("<script>{SCRIPT}</script>"))
});

/// Allows the page's own style and script, and nothing else: even a key that became markup could not run.
static POLICY: LazyLock<String> = LazyLock::new(|| {
    let [style, script] = [STYLE, SCRIPT].map(|text| BASE64_STANDARD.encode(Sha256::digest(text)));
    format!(
        "default-src 'none'; style-src 'sha256-{style}'; script-src 'sha256-{script}'; connect-src 'self'; \
         img-src data:; form-action 'none'; frame-ancestors 'none'"
    )
});

/// The number of samples in the page's charts and the interval between them, covering five minutes.
const READINGS: usize = 61;
const READING_INTERVAL: Duration = Duration::from_secs(5);

/// The page of one node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Page {
    inspector: Inspector,
    /// Requests for one of these hosts see keys without a token.
    shows_keys_at: Option<HostNames>,
    /// The node's uptime in milliseconds, and the Gets, loads and failed loads of all groups until then.
    readings: Arc<Mutex<VecDeque<[u64; 4]>>>,
}

impl Page {
    /// Starts the readings for the charts, and returns the routes.
    pub(crate) fn start(
        inspector: Inspector,
        shows_keys_at: Option<HostNames>,
        background: &mut JoinSet<()>,
    ) -> Router {
        let page = Page { inspector, shows_keys_at, readings: Arc::default() };
        background.spawn(page.clone().keep_readings());
        let html = async || ([(CONTENT_SECURITY_POLICY, &**POLICY)], Html(&**HTML));
        Router::new().route("/", get(html)).route("/debug/state", get(state)).with_state(page)
    }

    async fn keep_readings(self) {
        loop {
            let reading = self.reading();
            {
                let mut readings = self.readings.lock();
                readings.push_front(reading);
                readings.truncate(READINGS);
            }
            tokio::time::sleep(READING_INTERVAL).await;
        }
    }

    fn reading(&self) -> [u64; 4] {
        let add = |[uptime, gets, loads, failures]: [u64; 4], group: &Arc<Group>| {
            let stats = group.stats();
            let failed = stats.load_failures;
            [uptime, gets + stats.reads, loads + stats.loads + failed, failures + failed + stats.loads_shed]
        };
        self.inspector
            .calls
            .groups()
            .all()
            .iter()
            .fold([millis(self.inspector.started.elapsed()), 0, 0, 0], add)
    }

    /// The groups whose keys a caller may see. The error says whether a token would help, and has a message for the
    /// caller.
    fn groups_with_keys(&self, headers: &HeaderMap) -> Result<Vec<Arc<Group>>, (bool, String)> {
        let access = self.inspector.calls.access();
        let host = headers.get(HOST).map(HeaderValue::as_bytes);
        if self.shows_keys_at.as_ref().is_some_and(|names| names.accepts(host)) {
            return Ok(self.inspector.calls.groups().all());
        }
        if access.is_open() {
            let advice =
                "This cluster requires no token, so this page shows no keys. `groupcachectl hot` shows them.";
            return Err((false, advice.to_owned()));
        }
        if !headers.contains_key(AUTHORIZATION) {
            return Err((true, "Keys are shown for a token that may read their group.".to_owned()));
        }
        match access.identify(headers) {
            Ok(caller) => Some(self.inspector.calls.of(caller).readable_groups())
                .filter(|groups| !groups.is_empty())
                .ok_or_else(|| (true, "This token may read no group.".to_owned())),
            Err(denied) => Err((true, format!("Rejected: {denied}."))),
        }
    }
}

async fn state(State(page): State<Page>, headers: HeaderMap) -> impl IntoResponse {
    let all = page.inspector.calls.groups().all();
    let status = page.inspector.node_status(&all);
    let (with_keys, locked) = match page.groups_with_keys(&headers) {
        Ok(groups) => (groups, None),
        Err((wants_token, text)) => (Vec::new(), Some(json!({ "wants_token": wants_token, "text": text }))),
    };
    let readable: HashSet<Arc<str>> =
        with_keys.iter().map(|group| Arc::clone(&group.settings().name)).collect();
    let groups = status.groups.iter().map(|group| group_json(group, readable.contains(&*group.name)));
    let members = status.members.iter().map(|member| json!({ "name": member.name, "state": member.state }));
    let state = json!({
        "node": status.node,
        "release": status.release,
        "uptime_ms": status.uptime_ms,
        "not_ready": status.not_ready,
        "version": status.version,
        "members": members.collect::<Value>(),
        "serves_copies": status.serves_copies,
        "memory_bytes": status.memory_bytes,
        "memory_limit_bytes": status.memory_limit_bytes,
        "groups": groups.collect::<Value>(),
        "curves": page.inspector.predictions(&all).iter().filter_map(curve_json).collect::<Value>(),
        "readings": page.readings.lock().iter().rev().collect::<Vec<_>>(),
        "locked": locked,
        "hot_keys": hot_keys(&with_keys).iter().map(key_json).collect::<Value>(),
    });
    ([(CACHE_CONTROL, "no-store")], Json(state))
}

fn group_json(group: &GroupStatus, is_readable: bool) -> Value {
    let loader = group.loader.as_ref().map(|loader| {
        let load_ms =
            |percent| percentile(&loader.recent_loads, percent).map(|time| time.as_secs_f64() * 1000.0);
        json!({
            "name": loader.name,
            "fails": loader.failure.is_some(),
            "failure": loader.failure.as_ref().filter(|_| is_readable),
            "p50_ms": load_ms(50),
            "p99_ms": load_ms(99),
            "timeout_ms": loader.timeout_ms,
        })
    });
    let failed_remove = group.last_failed_remove.as_ref().map(|failed| {
        let key = failed.key.as_ref().filter(|_| is_readable).map(|key| printable(key));
        json!({ "age_ms": failed.age_ms, "key": key, "reason": is_readable.then_some(&failed.reason) })
    });
    let feeds = group.feeds.iter().filter(|feed| !feed.whole).map(|feed| {
        let reason = Some(feed.findings.join("; ")).filter(|reason| is_readable && !reason.is_empty());
        json!({ "database": feed.database, "reason": reason })
    });
    json!({
        "name": group.name,
        "gets": group.gets,
        "hits": group.hits,
        "loads": group.loads,
        "entries": group.entries,
        "bytes": group.bytes,
        "max_bytes": group.max_bytes,
        "loader": loader,
        "late_feeds": feeds.collect::<Value>(),
        "failed_remove": failed_remove,
    })
}

fn curve_json(group: &GroupPrediction) -> Option<Value> {
    Some(json!({
        "name": group.name,
        "pooled": group.is_pooled,
        "max_bytes": group.max_bytes,
        "hit_ratios": hit_ratios(group)?,
    }))
}

fn key_json(key: &HotKey) -> Value {
    let HotKey { group, gets, loads, waits, owner, value_bytes, .. } = key;
    let text = printable(&key.key) + if key.is_cut { "…" } else { "" };
    json!({ "key": text, "group": group, "gets": gets, "loads": loads, "waits": waits, "owner": owner, "bytes": value_bytes })
}
