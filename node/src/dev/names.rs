//! A demo source that serves the names of Unicode characters over HTTP.
//!
//! | request | response |
//! |---|---|
//! | `GET /names/U+1F980` | the name, or 404; counts as a load |
//! | `PUT /names/U+1F980`, body: a name | changes the name |
//! | `GET /loads`, `GET /loads?key=U+1F980` | `{"loads": N}`: the number of requests for names |

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use axum::extract::{DefaultBodyLimit, Path, RawQuery, Request, State};
use axum::http::StatusCode;
use axum::middleware::map_request;
use axum::routing::get;
use axum::{Json, Router};
use groupcache_process::host_names::{HostNames, host_of};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tokio::net::TcpListener;

/// Maximum length of a changed name.
const MAX_NAME_BYTES: usize = 1024;

/// Maximum number of changed names, which are kept in memory.
const MAX_CHANGED: usize = 10_000;

#[derive(Debug, Default)]
struct Names {
    changed: HashMap<String, String>,
    /// The number of all requests.
    loads: u64,
    /// The number of requests for each existing character.
    loads_of: HashMap<String, u64>,
}

type Shared = Arc<Mutex<Names>>;

/// Serves names on this port of the loopback address until the process ends. If the port is in use and `or_another` is
/// true, it uses any free one.
///
/// # Errors
/// If no port can be bound.
pub(super) async fn serve(port: u16, or_another: bool) -> anyhow::Result<SocketAddr> {
    let listener = match TcpListener::bind(("127.0.0.1", port)).await {
        Err(_) if or_another => TcpListener::bind(("127.0.0.1", 0)).await,
        bound => bound,
    };
    let listener = listener.with_context(|| format!("the source cannot listen on 127.0.0.1:{port}"))?;
    let address = listener.local_addr()?;
    let router = Router::new()
        .route("/names/{key}", get(name).put(rename))
        .route("/loads", get(loads))
        .layer(DefaultBodyLimit::max(MAX_NAME_BYTES))
        .layer(map_request(check_host))
        .with_state(Shared::default());
    tokio::spawn(async move { axum::serve(listener, router).await });
    Ok(address)
}

/// Keeps out a web page that has pointed its own name at this machine.
async fn check_host(request: Request) -> Result<Request, (StatusCode, &'static str)> {
    if HostNames::default().accepts(host_of(&request)) {
        Ok(request)
    } else {
        Err((StatusCode::FORBIDDEN, "this source does not serve that host; use localhost or 127.0.0.1\n"))
    }
}

async fn name(State(names): State<Shared>, Path(key): Path<String>) -> Result<String, StatusCode> {
    let mut names = names.lock();
    names.loads += 1;
    let official = official(&key).ok_or(StatusCode::NOT_FOUND)?;
    *names.loads_of.entry(key.clone()).or_default() += 1;
    Ok(names.changed.get(&key).cloned().unwrap_or(official))
}

async fn rename(
    State(names): State<Shared>,
    Path(key): Path<String>,
    name: String,
) -> Result<String, (StatusCode, &'static str)> {
    if official(&key).is_none() {
        return Err((StatusCode::NOT_FOUND, "no character has this key; write for example U+1F980\n"));
    }
    let mut names = names.lock();
    if names.changed.len() >= MAX_CHANGED && !names.changed.contains_key(&key) {
        return Err((StatusCode::INSUFFICIENT_STORAGE, "too many names were changed\n"));
    }
    names.changed.insert(key, name.trim_end().to_owned());
    Ok(name)
}

async fn loads(State(names): State<Shared>, RawQuery(query): RawQuery) -> Json<Value> {
    let names = names.lock();
    // The plus sign is not decoded to a space, so that `U+1F980` needs no encoding.
    let key = query.as_deref().and_then(|query| query.strip_prefix("key="));
    let key = key.map(|key| percent_decode_str(key).decode_utf8_lossy());
    let loads = match key {
        Some(key) => names.loads_of.get(&*key).copied().unwrap_or_default(),
        None => names.loads,
    };
    Json(json!({ "loads": loads }))
}

/// The name in the Unicode standard. Each character has exactly one key: `U+` and 4 to 6 upper-case hexadecimal digits.
fn official(key: &str) -> Option<String> {
    let code = u32::from_str_radix(key.strip_prefix("U+")?, 16).ok()?;
    let is_canonical = format!("U+{code:04X}") == key;
    char::from_u32(code).filter(|_| is_canonical).and_then(unicode_names2::name).map(|name| name.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_character_has_exactly_one_key() {
        assert_eq!(official("U+1F980").as_deref(), Some("CRAB"));
        for none in ["U+1f980", "U+01F980", "1F980", "U+", "U+D800", "U+110000"] {
            assert_eq!(official(none), None, "{none}");
        }
    }
}
