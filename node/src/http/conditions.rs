//! Conditional requests (RFC 9110, 13): a write is applied only if the current value meets the conditions.

use bytes::{BufMut, BytesMut};
use groupcache_cluster::operation::{Condition, ETag};
use http::header::{IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, HeaderName};

use crate::calls::CallError;

/// The conditions in these headers.
///
/// # Errors
/// If they have characters that no tag has.
pub(super) fn of(headers: &HeaderMap) -> Result<Vec<Condition>, CallError> {
    let if_match = condition(headers, &IF_MATCH, Condition::Present, Condition::OneOf)?;
    let if_none_match = condition(headers, &IF_NONE_MATCH, Condition::Missing, Condition::NoneOf)?;
    Ok(if_match.into_iter().chain(if_none_match).collect())
}

/// The condition of one header: `any` for `*`, or else `listed` with its tags.
fn condition(
    headers: &HeaderMap,
    name: &HeaderName,
    any: Condition,
    listed: fn(Vec<ETag>) -> Condition,
) -> Result<Option<Condition>, CallError> {
    let mut items = Vec::new();
    for value in headers.get_all(name) {
        let Ok(text) = value.to_str() else {
            return Err(CallError::Invalid(format!("invalid {name}: use the ETag of a GET, or *")));
        };
        items.extend(text.split(',').map(str::trim));
    }
    if items.is_empty() {
        return Ok(None);
    }
    if items.contains(&"*") {
        return Ok(Some(any));
    }
    // A tag of another server is valid, and no value here has it.
    let tags = items.iter().filter_map(|tag| tag.trim_start_matches("W/").parse().ok());
    Ok(Some(listed(tags.collect())))
}

/// True if the condition lists this tag or is `*`.
pub(super) fn names(condition: &str, tag: &[u8]) -> bool {
    let is_tag = |one: &str| one.trim().trim_start_matches("W/").as_bytes() == tag;
    condition.trim() == "*" || condition.split(',').any(is_tag)
}

/// Writes the `ETag` of a value.
pub(super) fn put_tag(text: &mut BytesMut, value: &[u8]) {
    text.put_u8(b'"');
    text.put_slice(&ETag::of(value).digits());
    text.put_u8(b'"');
}
