//! URL templates of HTTP loaders, in which the key can only fill a path segment or a query value.
//!
//! The entire key is percent-encoded, so it cannot change the host, the path or another query parameter.

use http::Uri;
use http::uri::Authority;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use thiserror::Error;

use crate::address::is_forbidden_host;

/// All characters except those that RFC 3986 calls unreserved.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

const KEY: &str = "{key}";
const GROUP: &str = "{group}";

/// A validated URL template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UrlTemplate {
    /// `http://host:port`.
    origin: String,
    /// Path and query, with `{key}` and `{group}`.
    target: String,
}

/// Why a URL is not a valid template.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the URL {url:?} {reason}; write it like http://users/users/{{key}} or http://users/user?id={{key}}")]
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
        /// The template's path and query.
        template: String,
    },
    /// The key is too long.
    #[error("the key does not fit into a URL: {0}")]
    TooLong(#[from] http::uri::InvalidUri),
}

impl UrlTemplate {
    /// Checks a template.
    ///
    /// # Errors
    /// If it is not http or https, has no host, or has `{key}` anywhere but in the path or in a query value.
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
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        if target.contains('#') || !target.starts_with('/') {
            return Err(invalid("has no path, or has a fragment (#)"));
        }
        let has_name_placeholder =
            query.split('&').any(|pair| pair.split('=').next().is_some_and(|n| n.contains('{')));
        if has_name_placeholder {
            return Err(invalid("has {key} or {group} in the name of a query parameter"));
        }
        if !path.contains(KEY) && !query.contains(KEY) {
            return Err(invalid("has no {key}"));
        }
        if target.replace(KEY, "").replace(GROUP, "").contains(['{', '}']) {
            return Err(invalid("has braces other than {key} and {group}"));
        }
        let template =
            UrlTemplate { origin: url[..url.len() - target.len()].to_owned(), target: target.to_owned() };
        template.fill("g", b"k").map_err(|_| invalid("is not a URL"))?;
        Ok(template)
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
    /// If the key is too long for a URL, or would lead to another path than the template's.
    pub fn of(&self, group: &str, key: &[u8]) -> Result<Uri, KeyUrlError> {
        let url = self.fill(group, key)?;
        if self.leaves_path(&url) {
            let key = key.escape_ascii().to_string();
            return Err(KeyUrlError::Steps { key, template: self.target.clone() });
        }
        Ok(url)
    }

    /// Whether a substituted segment contains `.` or `..`, encoded or not, which would allow path traversal (RFC 3986,
    /// 6.2.2). Encoded slashes count as separators, because common servers decode them first.
    fn leaves_path(&self, url: &Uri) -> bool {
        let path = self.target.split('?').next().unwrap_or_default();
        let segments = path.split('/').zip(url.path().split('/'));
        segments.filter(|(template, _)| template.contains('{')).any(|(_, segment)| {
            let decoded: Vec<u8> = percent_decode_str(segment).collect();
            decoded.split(|byte| matches!(byte, b'/' | b'\\')).any(|part| matches!(part, b"." | b".."))
        })
    }

    fn fill(&self, group: &str, key: &[u8]) -> Result<Uri, http::uri::InvalidUri> {
        // In one pass, so that a `{group}` inside the key is not replaced.
        let mut url = self.origin.clone();
        let mut rest = self.target.as_str();
        while let Some(at) = rest.find('{') {
            url.push_str(&rest[..at]);
            if let Some(after) = rest[at..].strip_prefix(KEY) {
                url.push_str(&encoded(key));
                rest = after;
            } else {
                url.push_str(&encoded(group.as_bytes()));
                rest = rest[at..].strip_prefix(GROUP).unwrap_or_default();
            }
        }
        url.push_str(rest);
        url.parse()
    }
}

fn encoded(bytes: &[u8]) -> String {
    percent_encode(bytes, ENCODED).to_string()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_template_is_http_with_the_key_in_the_path_or_a_query_value() {
        for good in [
            "http://users/users/{key}",
            "https://users:8443/v2/{group}/{key}.json",
            "http://u/x?id={key}&g={group}",
            "http://[::1]:80/{key}",
        ] {
            assert!(UrlTemplate::parse(good).is_ok(), "{good}");
        }
        for bad in [
            "ftp://users/{key}",
            "users/{key}",
            "http:///{key}",
            "http://{key}/x",
            "http://users:{key}/x",
            "http://me@users/{key}",
            "http://users/all",
            "http://169.254.169.254/latest/{key}",
            "http://[fe80::1]:80/{key}",
            "http://[::ffff:169.254.169.254]/{key}",
            "http://users?{key}=1",
            "http://users/x?{key}=1",
            "http://users/x?{key}",
            "http://users/{key}#top",
            "http://users/{key}/{name}",
            "http://users/{key",
            "http://users/a b/{key}",
            "",
        ] {
            assert!(UrlTemplate::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn without_a_port_the_default_port_is_used() {
        for (url, target, host) in [
            ("http://users/{key}", "users:80", "users"),
            ("http://users:80/{key}", "users:80", "users"),
            ("http://users:443/{key}", "users:443", "users:443"),
            ("https://users/{key}", "users:443", "users"),
            ("https://[::1]:8443/{key}", "[::1]:8443", "[::1]:8443"),
            ("http://[::1]/{key}", "[::1]:80", "[::1]"),
        ] {
            let template = UrlTemplate::parse(url).unwrap();
            assert_eq!((template.target().as_str(), template.host().as_str()), (target, host), "{url}");
        }
    }

    #[test]
    fn keys_with_special_bytes_are_encoded() {
        let template = UrlTemplate::parse("http://users/users/{key}").unwrap();
        for (key, expected) in [
            (&b"a b"[..], "/users/a%20b"),
            (b"...", "/users/..."),
            (b".a/..b", "/users/.a%2F..b"),
            (b"a/b?c#d", "/users/a%2Fb%3Fc%23d"),
            (b"+", "/users/%2B"),
            (b"{group}", "/users/%7Bgroup%7D"),
            (b"\xFF\x00\r\n", "/users/%FF%00%0D%0A"),
        ] {
            assert_eq!(template.of("g", key).unwrap().path(), expected);
        }
    }

    #[test]
    fn a_key_that_would_lead_to_another_path_is_only_accepted_in_a_query() {
        let of = |template: &str, group: &str, key: &str| {
            let template = UrlTemplate::parse(template).unwrap();
            let url = template.of(group, key.as_bytes());
            url.map(|url| url.path_and_query().unwrap().to_string()).map_err(|error| error.to_string())
        };
        for key in [".", "..", "../admin", "a/../../admin", "a/.", "..\\admin"] {
            let error = of("http://users/users/{key}/profile", "g", key).unwrap_err();
            assert!(error.contains("in /users/{key}/profile;") && error.contains("?id={key}"), "{error}");
            of("http://users/{group}?id={key}", "g", key).unwrap();
        }
        assert_eq!(of("http://users/{key}.json", "g", "."), Ok("/..json".to_owned()));
        assert_eq!(of("http://users/users?id={key}", "g", ".."), Ok("/users?id=..".to_owned()));
        assert!(of("http://users/.{key}", "g", ".").is_err(), "the text beside the key counts");
        assert!(of("http://users/{group}/{key}", "..", "k").is_err(), "a group can have this name");
    }

    proptest! {
        #[test]
        fn no_key_leaves_its_segment(key in proptest::collection::vec(any::<u8>(), 1..200)) {
            let template = UrlTemplate::parse("http://users:81/a/{key}/b?x={key}").unwrap();
            let Ok(url) = template.of("g", &key) else {
                prop_assert!(key.contains(&b'.'));
                return Ok(());
            };
            prop_assert_eq!(url.authority().unwrap().as_str(), "users:81");
            let segments: Vec<_> = url.path().split('/').collect();
            prop_assert_eq!(segments.len(), 4);
            let decoded: Vec<u8> = percent_encoding::percent_decode_str(segments[2]).collect();
            prop_assert_eq!(&decoded, &key);
            let value: Vec<u8> = percent_encoding::percent_decode_str(&url.query().unwrap()[2..]).collect();
            prop_assert_eq!(&value, &key);
        }
    }
}
