//! URL templates of HTTP loaders, in which no key can change the host, the path prefix or the query of the template.
//!
//! `{key}` is percent-encoded entirely, and fills a path segment or a query value. `{+key}` (`reserved`) passes a path
//! and a query.

mod reserved;

use std::cmp::Reverse;

use http::Uri;
use http::uri::Authority;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use thiserror::Error;

use crate::address::is_forbidden_host;

/// All characters except those that RFC 3986 calls unreserved.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

const KEY: &str = "{key}";
const RESERVED_KEY: &str = "{+key}";
pub(crate) const GROUP: &str = "{group}";

/// The placeholder for a part of a URL that may be a secret.
const HIDDEN: &str = "[hidden]";

/// A shorter query value is hidden only after its name, because elsewhere it is likely an ordinary word.
const MIN_SECRET_BYTES: usize = 8;

/// A validated URL template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UrlTemplate {
    /// `http://host:port`.
    origin: String,
    /// Path and query, with the placeholders.
    target: String,
}

/// Why a URL is not a valid template.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "the URL {url:?} {reason}; write it like http://users/users/{{key}}, http://users/user?id={{key}} or http://users/api/{{+key}}"
)]
pub struct InvalidUrlTemplate {
    url: String,
    reason: &'static str,
}

/// Why a key cannot be put into the URL.
#[derive(Debug, Error)]
pub enum KeyUrlError {
    /// The key has a part `.` or `..`, which servers would resolve to another path.
    #[error(
        "the key {key:?} would lead to another path in {template}; put {{key}} into the query for keys like this, such as http://users/user?id={{key}}"
    )]
    Steps {
        /// The key as text.
        key: String,
        /// The template's path. Its query may contain secrets.
        template: String,
    },
    /// The key is not acceptable for `{+key}`.
    #[error("the key {key:?} cannot replace {{+key}} in the loader's URL: {reason}")]
    Refused {
        /// The key as text.
        key: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// The key is too long.
    #[error("the key does not fit into a URL: {0}")]
    TooLong(#[from] http::uri::InvalidUri),
}

impl UrlTemplate {
    /// Checks a template.
    ///
    /// # Errors
    /// If it is not http or https, has no host, or has a placeholder where a key could change the rest of the URL.
    pub fn parse(url: &str) -> Result<Self, InvalidUrlTemplate> {
        let invalid = |reason| InvalidUrlTemplate { url: url.to_owned(), reason };
        let rest = url
            .strip_prefix("http://")
            .or_else(|| url.strip_prefix("https://"))
            .ok_or(invalid("is neither http nor https"))?;
        if !url.bytes().all(|b| b.is_ascii_graphic()) {
            return Err(invalid("has a space, or a character that is not visible ASCII"));
        }
        let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
        let (authority, target) = rest.split_at(end);
        if authority.is_empty() || authority.contains(['{', '}', '@']) {
            return Err(invalid(
                "has no valid host: the host must be there, without {key} and without a user name",
            ));
        }
        if is_forbidden_host(authority) {
            return Err(invalid("has a link-local address, which loaders must not have"));
        }
        if target.contains('#') || !target.starts_with('/') {
            return Err(invalid("has no path, or has a fragment (#)"));
        }
        check_placeholders(target).map_err(invalid)?;
        let template =
            UrlTemplate { origin: url[..url.len() - target.len()].to_owned(), target: target.to_owned() };
        template.fill("g", b"k").or_else(|_| template.fill("g", b"/k")).map_err(|error| match error {
            KeyUrlError::Refused { .. } => invalid("has {+key} and a path with `//`, `.` or `..`"),
            _ => invalid("is not a URL"),
        })?;
        Ok(template)
    }

    /// True if the template has `{+key}`.
    #[must_use]
    pub fn has_reserved_key(&self) -> bool {
        self.target.contains(RESERVED_KEY)
    }

    /// Describes a part of the template that is valid, but probably not what was meant.
    #[must_use]
    pub fn likely_typo(&self) -> Option<&'static str> {
        let path = self.path();
        let typos = [
            (self.target.contains("${"), "has `$` before a placeholder, and the `$` is sent to the loader"),
            (path.contains("/:"), "has a path segment that begins with `:`, which is not a placeholder"),
            (
                path.to_ascii_lowercase().contains("%7b"),
                "has percent-encoded braces in its path, which are not a placeholder",
            ),
            (path.contains("//"), "has `//` in its path"),
            (
                path.split_once(RESERVED_KEY).is_some_and(|(before, _)| !before.ends_with('/')),
                "has no `/` before {+key}, so every key must begin with `/` or `?`",
            ),
        ];
        typos.into_iter().find_map(|(is_found, typo)| is_found.then_some(typo))
    }

    /// Hides the literal values of the template's query, such as an API key, in a text for callers: a URL, or a
    /// response that repeats one.
    #[must_use]
    pub fn redact(&self, mut text: String) -> String {
        let query = self.target.split_once('?').map_or("", |(_, query)| query);
        let mut pairs: Vec<&str> =
            query.split('&').filter(|pair| !pair.is_empty() && !pair.contains('{')).collect();
        // Longest first, because one may begin with another.
        pairs.sort_by_key(|pair| Reverse(pair.len()));
        for pair in pairs {
            let name = pair.find('=').map_or("", |at| &pair[..=at]);
            // In HTML, `&amp;` precedes a parameter.
            for before in ['?', '&', ';'] {
                text = text.replace(&format!("{before}{pair}"), &format!("{before}{name}{HIDDEN}"));
            }
            // A redirect to a login page carries the URL as a parameter, in any of several encodings.
            let value = &pair[name.len()..];
            if value.len() >= MIN_SECRET_BYTES {
                let encoded = percent_encode(value.as_bytes(), ENCODED).to_string();
                text = text.replace(value, HIDDEN).replace(&encoded, HIDDEN);
            }
        }
        text
    }

    /// The path and the query, with their placeholders. The query may contain secrets.
    #[must_use]
    pub fn path_and_query(&self) -> &str {
        &self.target
    }

    fn path(&self) -> &str {
        self.target.split('?').next().unwrap_or_default()
    }

    /// Host and port of an https URL; `None` for http.
    #[must_use]
    pub fn secured(&self) -> Option<&str> {
        self.origin.strip_prefix("https://")
    }

    /// Host and port to connect to.
    #[must_use]
    pub fn target(&self) -> String {
        let (host, port) = self.host_and_port();
        format!("{host}:{port}")
    }

    /// The value of the `host` header, without the port if it is the default port.
    #[must_use]
    pub fn host(&self) -> String {
        let (host, port) = self.host_and_port();
        if port == self.default_port() { host } else { format!("{host}:{port}") }
    }

    fn host_and_port(&self) -> (String, u16) {
        let authority = self.origin.parse::<Uri>().ok().and_then(|origin| origin.into_parts().authority);
        let host = authority.as_ref().map_or("", Authority::host).to_owned();
        (host, authority.and_then(|authority| authority.port_u16()).unwrap_or(self.default_port()))
    }

    fn default_port(&self) -> u16 {
        if self.secured().is_some() { 443 } else { 80 }
    }

    /// The URL for one key.
    ///
    /// # Errors
    /// If the key is too long for a URL, or would lead to another path or other parameters than the template's.
    pub fn of(&self, group: &str, key: &[u8]) -> Result<Uri, KeyUrlError> {
        let url = self.fill(group, key)?;
        if !self.has_reserved_key() && self.leaves_path(&url) {
            let key = key.escape_ascii().to_string();
            return Err(KeyUrlError::Steps { key, template: self.path().to_owned() });
        }
        Ok(url)
    }

    /// Whether a substituted segment contains `.` or `..`, encoded or not, which would allow path traversal (RFC 3986,
    /// 6.2.2). Encoded slashes count as separators, because common servers decode them first.
    fn leaves_path(&self, url: &Uri) -> bool {
        let segments = self.path().split('/').zip(url.path().split('/'));
        segments.filter(|(template, _)| template.contains('{')).any(|(_, segment)| {
            let decoded: Vec<u8> = percent_decode_str(segment).collect();
            decoded.split(|byte| matches!(byte, b'/' | b'\\')).any(|part| matches!(part, b"." | b".."))
        })
    }

    fn fill(&self, group: &str, key: &[u8]) -> Result<Uri, KeyUrlError> {
        // Braces are encoded, so neither the group nor the key can add a placeholder.
        let target = self.target.replace(GROUP, &encoded(group.as_bytes()));
        let target = match target.split_once(RESERVED_KEY) {
            Some((before, after)) => reserved::expand(before, key, after)
                .map_err(|reason| KeyUrlError::Refused { key: key.escape_ascii().to_string(), reason })?,
            None => target.replace(KEY, &encoded(key)),
        };
        Ok(format!("{}{target}", self.origin).parse()?)
    }
}

/// Checks the placeholders in the path and query of a template.
fn check_placeholders(target: &str) -> Result<(), &'static str> {
    let query = target.split_once('?').map_or("", |(_, query)| query);
    let mut names =
        query.split('&').filter(|pair| *pair != RESERVED_KEY).filter_map(|pair| pair.split('=').next());
    if names.any(|name| name.contains('{')) {
        return Err("has {key} or {group} in the name of a query parameter");
    }
    match (target.matches(KEY).count(), target.matches(RESERVED_KEY).count()) {
        (0, 0) => return Err("has no {key} or {+key}"),
        (_, 0) | (0, 1) => {}
        _ => return Err("has {+key} and a second placeholder for the key"),
    }
    let literal = [KEY, RESERVED_KEY, GROUP].iter().fold(target.to_owned(), |text, it| text.replace(it, "-"));
    if literal.contains(['{', '}']) {
        return Err("has braces other than {key}, {+key} and {group}");
    }
    Ok(())
}

fn encoded(bytes: &[u8]) -> String {
    percent_encode(bytes, ENCODED).to_string()
}

#[cfg(test)]
mod tests;
