//! Parses HTTP requests: group and key from the path, timeouts and versions from the headers.
//!
//! Everything after `/keys/` is the key, exactly as it was sent: `.`, `..`, `%2F` and `+` have no special meaning.

use std::borrow::Cow;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::operation::Condition;
pub use groupcache_ports::deadlines::TIMEOUT_HEADER;
use groupcache_ports::deadlines::{Timing, parse_number};
use groupcache_sources::loaders::tag_headers;
use groupcache_store::metadata::Metadata;
use groupcache_store::tags::check_tag;
use http::header::{CACHE_CONTROL, CONTENT_ENCODING, CONTENT_RANGE, CONTENT_TYPE, IF_MATCH};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Uri};
use percent_encoding::percent_decode_str;

use crate::calls::{CallError, metadata_with};
use crate::http::conditions;

/// The header with the TTL of a stored value in milliseconds. Without it the group's TTL applies.
pub const TTL_HEADER: &str = "groupcache-ttl-ms";

/// The header with the source's own version of a value that is stored or removed.
pub const SOURCE_VERSION_HEADER: &str = "groupcache-source-version";

/// A request for a key, a whole group, or tags or prefixes.
#[derive(Debug)]
pub struct KeyRequest {
    /// The name of the group. There may be no such group.
    pub group: String,
    /// What in the group it is for.
    pub target: Target,
    /// When it has arrived, and its timeout.
    pub timing: Timing,
}

/// The target of a request.
#[derive(Debug)]
pub enum Target {
    /// A key. The group's limits are not checked yet.
    Key(Bytes),
    /// The whole group.
    All,
    /// The entries with any of some tags or key prefixes. Their limits are not checked yet.
    Matching {
        /// The tags.
        tags: Vec<String>,
        /// The prefixes.
        prefixes: Vec<Bytes>,
    },
}

/// The headers of a PUT or DELETE.
pub(super) struct WriteOptions {
    pub(super) source_version: Option<u64>,
    pub(super) conditions: Vec<Condition>,
}

/// The headers of a PUT or POST that say how to store its value.
pub(super) struct PutOptions {
    pub(super) ttl: Option<Duration>,
    pub(super) metadata: Metadata,
    pub(super) write: WriteOptions,
}

/// The group and the key in a path.
pub(crate) struct KeyPath<'a> {
    /// The name of the group.
    pub(crate) group: Cow<'a, str>,
    /// What follows the group's name.
    pub(crate) collection: Collection,
    /// The key, tag or prefix; `None` if the path ends with the collection.
    pub(crate) key: Option<Cow<'a, [u8]>>,
}

/// The path segment after a group's name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Collection {
    Keys,
    /// Not `keys` without a key, because joining or cleaning a path drops the slash before an empty key.
    AllKeys,
    Tags,
    Prefixes,
}

/// Parses the path and the timeout of a request.
///
/// # Errors
/// If the path or the timeout is invalid; the error says how to write it.
pub fn parse<B>(request: &Request<B>) -> Result<KeyRequest, CallError> {
    let KeyPath { group, collection, key } = parse_path(request.uri())?;
    let target = match (collection, key.map(|key| Bytes::from(key.into_owned()))) {
        (Collection::Keys, Some(key)) => Target::Key(key),
        (Collection::Keys, None) => {
            return Err(invalid(
                "the path has no key: use /v1/groups/{group}/keys/{key}; to flush the group, use DELETE /v1/groups/{group}/all-keys",
            ));
        }
        (Collection::AllKeys, _) => {
            if !tag_headers::tags(request.headers()).is_empty() {
                return Err(invalid(
                    "a flush takes no tags: to remove by tag, use DELETE /v1/groups/{group}/tags",
                ));
            }
            Target::All
        }
        (Collection::Prefixes, prefix) => Target::Matching {
            tags: requested_tags(request, None)?,
            prefixes: vec![prefix.unwrap_or_default()],
        },
        (Collection::Tags, tag) => {
            let tags = requested_tags(request, tag.as_deref())?;
            if tags.is_empty() {
                return Err(invalid(
                    "name a tag as tags/{tag}, or several in the header Surrogate-Key or Cache-Tag",
                ));
            }
            Target::Matching { tags, prefixes: Vec::new() }
        }
    };
    let mut timing = Timing::of(request.extensions());
    timing.timeout = requested_timeout(request.headers())?.or(timing.timeout);
    Ok(KeyRequest { group: group.into_owned(), target, timing })
}

/// Parses group and key from the raw path.
pub(crate) fn parse_path(uri: &Uri) -> Result<KeyPath<'_>, CallError> {
    let rest = uri.path().strip_prefix("/v1/groups/").unwrap_or_default();
    let (group, rest) = rest.split_once('/').unwrap_or((rest, ""));
    let (collection, key) = match rest.strip_prefix("keys/") {
        Some(key) => (Collection::Keys, Some(key)),
        None => other_collection(rest)?,
    };
    if uri.query().is_some() {
        return Err(invalid("query parameters are not supported; encode a ? in a key as %3F"));
    }
    let group = percent_decoded(group)?;
    let key = key.map(percent_decoded).transpose()?;
    let group = match group {
        Cow::Borrowed(group) => str::from_utf8(group).map(Cow::Borrowed).ok(),
        Cow::Owned(group) => String::from_utf8(group).map(Cow::Owned).ok(),
    };
    Ok(KeyPath {
        group: group.ok_or_else(|| invalid("the group's name is not valid UTF-8"))?,
        collection,
        key,
    })
}

/// The tags to remove: those in the headers, and the one in the path.
fn requested_tags<B>(request: &Request<B>, in_path: Option<&[u8]>) -> Result<Vec<String>, CallError> {
    let tags = tag_headers::tags(request.headers()).into_iter().chain(in_path);
    tags.map(|tag| Ok(check_tag(tag)?.to_owned())).collect()
}

/// Parses the rest of a path that names no key.
#[cold]
fn other_collection(rest: &str) -> Result<(Collection, Option<&str>), CallError> {
    match rest.split_once('/').map_or((rest, None), |(collection, name)| (collection, Some(name))) {
        ("keys", key) => Ok((Collection::Keys, key)),
        ("all-keys", None) => Ok((Collection::AllKeys, None)),
        ("tags", tag) => Ok((Collection::Tags, tag)),
        ("prefixes", prefix) => Ok((Collection::Prefixes, prefix)),
        _ => Err(invalid(
            "invalid path: use /v1/groups/{group}/keys/{key}; to remove several keys, use tags/{tag}, prefixes/{prefix} or all-keys in place of keys/{key}",
        )),
    }
}

/// Decodes the percent-encoding of a part of a path. Most parts have none.
fn percent_decoded(part: &str) -> Result<Cow<'_, [u8]>, CallError> {
    if !part.as_bytes().contains(&b'%') {
        return Ok(Cow::Borrowed(part.as_bytes()));
    }
    let mut escapes = part.split('%').skip(1);
    if !escapes.all(|e| e.len() >= 2 && e.as_bytes()[..2].iter().all(u8::is_ascii_hexdigit)) {
        return Err(invalid("write a % in a key as %25"));
    }
    Ok(percent_decode_str(part).into())
}

/// The timeout that the caller requests, if any.
pub(crate) fn requested_timeout(headers: &HeaderMap) -> Result<Option<Duration>, CallError> {
    const TIMEOUT: HeaderName = HeaderName::from_static(TIMEOUT_HEADER);
    let millis = number(headers, &TIMEOUT, "an integer number of milliseconds, such as 250")?;
    Ok(millis.map(Duration::from_millis))
}

/// Whether the caller forbids a load (RFC 9111, 5.2.1.7).
pub(super) fn is_only_if_cached(headers: &HeaderMap) -> bool {
    let lists = headers.get_all(CACHE_CONTROL).into_iter();
    let mut directives = lists.flat_map(|list| list.as_bytes().split(|byte| *byte == b','));
    directives.any(|directive| directive.trim_ascii().eq_ignore_ascii_case(b"only-if-cached"))
}

/// Parses the headers of a PUT or DELETE.
pub(super) fn write_options(headers: &HeaderMap) -> Result<WriteOptions, CallError> {
    let name = HeaderName::from_static(SOURCE_VERSION_HEADER);
    let source_version = number(headers, &name, "an unsigned 64-bit integer")?;
    let conditions = conditions::of(headers)?;
    if !conditions.is_empty() && source_version.is_some() {
        // Conditions require a key-value group, and source versions a read-through group.
        return Err(CallError::Invalid(format!("use either {name} or conditions such as {IF_MATCH}")));
    }
    Ok(WriteOptions { source_version, conditions })
}

/// Parses the headers of a PUT or POST. Unsupported headers are rejected, not ignored.
pub(super) fn put_options(headers: &HeaderMap) -> Result<PutOptions, CallError> {
    if let Some(encoding) = headers.get(CONTENT_ENCODING)
        && !encoding.as_bytes().eq_ignore_ascii_case(b"identity")
    {
        return Err(CallError::Encoded(String::from_utf8_lossy(encoding.as_bytes()).into_owned()));
    }
    if headers.contains_key(CONTENT_RANGE) {
        return Err(invalid("the header content-range is not supported: values cannot be written in parts"));
    }
    let ttl = number(
        headers,
        &HeaderName::from_static(TTL_HEADER),
        "an integer number of milliseconds, such as 60000",
    )?;
    Ok(PutOptions {
        ttl: ttl.map(Duration::from_millis),
        metadata: metadata(headers)?,
        write: write_options(headers)?,
    })
}

/// The metadata of a value that is sent with these headers.
fn metadata(headers: &HeaderMap) -> Result<Metadata, CallError> {
    // curl and other clients send the first for any body, and a value without a type is served as the second.
    const NO_TYPES: [&str; 2] = ["application/x-www-form-urlencoded", "application/octet-stream"];
    let sent = headers.get(CONTENT_TYPE).map_or(&[][..], HeaderValue::as_bytes);
    let is_none = NO_TYPES.iter().any(|no_type| sent.eq_ignore_ascii_case(no_type.as_bytes()));
    let mut metadata = if is_none { Metadata::NONE } else { metadata_with(sent)? };
    metadata.set_tags(tag_headers::tags(headers))?;
    Ok(metadata)
}

pub(super) fn number(headers: &HeaderMap, name: &HeaderName, form: &str) -> Result<Option<u64>, CallError> {
    let Some(value) = headers.get(name) else { return Ok(None) };
    match parse_number(value) {
        Some(number) => Ok(Some(number)),
        None => Err(CallError::Invalid(format!("invalid {name} {value:?}: use {form}"))),
    }
}

fn invalid(message: &str) -> CallError {
    CallError::Invalid(message.to_owned())
}
