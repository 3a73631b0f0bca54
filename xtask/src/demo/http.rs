//! The demo's HTTP requests to servers on this machine.

use anyhow::{Context, Result, ensure};
use minreq::{Method, Request};

/// An upper bound for any request in the demo.
const TIMEOUT_SECONDS: u64 = 15;

/// Sends a request and returns the body of the response.
///
/// # Errors
/// When the server does not respond, or answers with a status other than 2xx.
pub(crate) fn send(method: Method, address: &str, path: &str, body: &str) -> Result<String> {
    send_changed(method, address, path, |request| request.with_body(body))
}

/// Like [`send`], with a token and without a body.
///
/// # Errors
/// As [`send`].
pub(crate) fn send_with_token(method: Method, address: &str, path: &str, token: &str) -> Result<String> {
    send_changed(method, address, path, |request| {
        request.with_header("Authorization", format!("Bearer {token}"))
    })
}

fn send_changed(
    method: Method,
    address: &str,
    path: &str,
    change: impl FnOnce(Request) -> Request,
) -> Result<String> {
    let url = format!("http://{address}{path}");
    let description = format!("{method} {url}");
    let request = Request::new(method, url).with_header("Connection", "close").with_timeout(TIMEOUT_SECONDS);
    let response = change(request).send().with_context(|| description.clone())?;
    let status = response.status_code;
    let text = String::from_utf8_lossy(response.as_bytes());
    ensure!((200..300).contains(&status), "{description}: status {status}: {text}");
    Ok(text.into_owned())
}
