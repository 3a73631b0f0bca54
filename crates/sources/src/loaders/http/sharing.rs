//! Finds the responses that are meant for one caller (RFC 9111, 4), unless the settings share them all.

use std::sync::OnceLock;

use groupcache_settings::loader::Sharing;
use http::header::{EXPIRES, SET_COOKIE, VARY};
use http::{HeaderMap, HeaderValue, StatusCode};

use crate::loaders::freshness::{arguments, directive_headers, elements};

/// The directives that forbid a shared cache to give a response to another caller.
const PRIVATE_DIRECTIVES: [&str; 2] = ["private", "no-store"];

/// Which responses of one loader are shared.
#[derive(Debug)]
pub(super) struct SharingRules {
    /// `None` if the settings say nothing about it.
    setting: Option<Sharing>,
    /// The header of the first value that was private.
    first_private: OnceLock<String>,
}

impl SharingRules {
    pub(super) fn new(setting: Option<Sharing>) -> Self {
        SharingRules { setting, first_private: OnceLock::new() }
    }

    /// Removes from a response what the settings say to ignore.
    pub(super) fn remove_ignored(&self, headers: &mut HeaderMap) {
        if self.setting != Some(Sharing::Always) {
            return;
        }
        headers.remove(SET_COOKIE);
        headers.remove(VARY);
        for header in directive_headers() {
            let others = elements(headers, &header).filter(|directive| !is_private_directive(directive));
            let others: Vec<HeaderValue> = others.filter_map(|directive| directive.parse().ok()).collect();
            headers.remove(&header);
            for directive in others {
                headers.append(&header, directive);
            }
        }
    }

    /// True if a value is for one caller. The reason is kept for [`SharingRules::finding`].
    pub(super) fn is_private_value(&self, status: StatusCode, headers: &HeaderMap) -> bool {
        let Some(header) = private_header(status, headers) else { return false };
        self.first_private.get_or_init(|| header);
        true
    }

    /// Names a header that keeps values from being cached, unless the settings state that this is intended.
    pub(super) fn finding(&self) -> Option<String> {
        let header = self.first_private.get().filter(|_| self.setting.is_none())?;
        Some(format!(
            "the loader sends {header}, so each caller loads such a value itself: if all callers may have it, change that header or set http.sharing to Always; otherwise set that to ByHeaders"
        ))
    }
}

/// Describes the header that reserves a response for one caller, if it has one.
pub(super) fn private_header(status: StatusCode, headers: &HeaderMap) -> Option<String> {
    for header in directive_headers() {
        for directive in PRIVATE_DIRECTIVES {
            // With an argument, `private` applies only to the headers that it names.
            if arguments(headers, &header, directive).any(str::is_empty) {
                return Some(format!("{header}: {directive}"));
            }
        }
    }
    // A 304 confirms a value that callers share already.
    let starts_session =
        headers.contains_key(SET_COOKIE) && status != StatusCode::NOT_MODIFIED && !states_lifetime(headers);
    starts_session.then(|| format!("{SET_COOKIE} without a lifetime in cache-control or {EXPIRES}"))
}

fn states_lifetime(headers: &HeaderMap) -> bool {
    headers.contains_key(EXPIRES)
        || directive_headers().any(|header| {
            arguments(headers, &header, "max-age").chain(arguments(headers, &header, "s-maxage")).count() > 0
        })
}

fn is_private_directive(directive: &str) -> bool {
    let name = directive.split_once(';').map_or(directive, |(name, _)| name.trim_end());
    PRIVATE_DIRECTIVES.iter().any(|private| name.eq_ignore_ascii_case(private))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::loaders::freshness::{self, tests::headers};

    #[test]
    fn a_response_is_private_if_it_says_so_or_sets_a_cookie_without_a_lifetime() {
        for (text, expected) in [
            ("cache-control: Private, max-age=60", Some("cache-control: private")),
            ("cache-control: no-cache, no-store", Some("cache-control: no-store")),
            ("cache-control: max-age=60\ncdn-cache-control: no-store", Some("cdn-cache-control: no-store")),
            ("set-cookie: a=1", Some("set-cookie without a lifetime in cache-control or expires")),
            (
                "set-cookie: a=1\ncache-control: no-cache",
                Some("set-cookie without a lifetime in cache-control or expires"),
            ),
            ("set-cookie: a=1\ncache-control: max-age=0", None),
            ("set-cookie: a=1\ncache-control: private=\"set-cookie\", s-maxage=60", None),
            ("set-cookie: a=1\nsurrogate-control: max-age=60", None),
            ("set-cookie: a=1\nexpires: Sun, 20 Dec 2026 01:01:30 GMT", None),
            ("cache-control: no-cache", None),
            ("cache-control: max-age=0", None),
            ("content-type: text/plain", None),
        ] {
            assert_eq!(private_header(StatusCode::OK, &headers(text)).as_deref(), expected, "{text}");
        }
        assert_eq!(private_header(StatusCode::NOT_MODIFIED, &headers("set-cookie: a=1")), None);
    }

    #[test]
    fn sharing_always_keeps_the_other_directives() {
        let rules = SharingRules::new(Some(Sharing::Always));
        for (text, seconds) in [
            ("cache-control: private, max-age=60", Some(60)),
            ("cache-control: No-Store\nsurrogate-control: no-store;edge\nvary: *", None),
            ("cache-control: no-store, no-cache", Some(0)),
            ("set-cookie: a=1", None),
        ] {
            let mut headers = headers(text);
            rules.remove_ignored(&mut headers);
            assert!(!rules.is_private_value(StatusCode::OK, &headers), "{text}");
            assert_eq!(freshness::ttl(&headers, None), seconds.map(Duration::from_secs), "{text}");
        }
    }

    #[test]
    fn a_private_value_is_reported_unless_the_settings_expect_it() {
        for setting in [None, Some(Sharing::ByHeaders)] {
            let rules = SharingRules::new(setting);
            let mut headers = headers("cache-control: private");
            rules.remove_ignored(&mut headers);
            assert_eq!(rules.finding(), None);
            assert!(rules.is_private_value(StatusCode::OK, &headers));
            assert_eq!(rules.finding().is_some(), setting.is_none());
        }
    }
}
