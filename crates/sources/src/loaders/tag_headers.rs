//! Reads tags from the HTTP headers that CDNs and frameworks use for them.

use std::sync::OnceLock;

use groupcache_store::metadata::Metadata;
use groupcache_store::tags::MAX_TAG_BYTES;
use http::{HeaderMap, HeaderName};

static SURROGATE_KEY: HeaderName = HeaderName::from_static("surrogate-key");
static CACHE_TAG: HeaderName = HeaderName::from_static("cache-tag");

/// The tag headers of common frameworks. They are read only on request, because their tags take memory, and too many
/// keep a value from being cached.
static KNOWN: [HeaderName; 5] = [
    HeaderName::from_static("cache-tags"),
    HeaderName::from_static("x-cache-tags"),
    HeaderName::from_static("x-magento-tags"),
    HeaderName::from_static("x-drupal-cache-tags"),
    HeaderName::from_static("xkey"),
];

const SPACES: &[u8] = b" \t";
const COMMAS: &[u8] = b",";
const SPACES_AND_COMMAS: &[u8] = b" \t,";

/// The tags in `Surrogate-Key` and `Cache-Tag`, without duplicates: sources often send both headers.
#[must_use]
pub fn tags(headers: &HeaderMap) -> Vec<&[u8]> {
    sorted_tags(headers, &[])
}

fn sorted_tags<'a>(headers: &'a HeaderMap, additional: &'a [HeaderName]) -> Vec<&'a [u8]> {
    let mut tags: Vec<&[u8]> = split(headers, &CACHE_TAG, COMMAS).collect();
    for name in additional.iter().chain([&SURROGATE_KEY]) {
        tags.extend(split(headers, name, SPACES_AND_COMMAS));
    }
    // To CDNs, a comma is part of a surrogate key. A longer text cannot be named in a removal.
    let unsplit = split(headers, &SURROGATE_KEY, SPACES);
    tags.extend(unsplit.filter(|tag| tag.contains(&b',') && tag.len() <= MAX_TAG_BYTES));
    tags.sort_unstable();
    tags.dedup();
    tags
}

fn split<'a>(
    headers: &'a HeaderMap,
    name: &'a HeaderName,
    separators: &'a [u8],
) -> impl Iterator<Item = &'a [u8]> {
    let lines = headers.get_all(name).into_iter();
    let parts = lines.flat_map(move |line| line.as_bytes().split(move |byte| separators.contains(byte)));
    parts.map(<[u8]>::trim_ascii).filter(|tag| !tag.is_empty())
}

/// The tag headers of one loader.
#[derive(Debug, Default)]
pub(crate) struct TagHeaders {
    /// `None` if the settings say nothing about them.
    additional: Option<Vec<HeaderName>>,
    /// The first known header whose tags were lost.
    ignored: OnceLock<&'static HeaderName>,
}

impl TagHeaders {
    /// `additional` are the validated names in the loader's settings.
    pub(crate) fn new(additional: Option<&[String]>) -> Self {
        let additional = additional.map(|names| names.iter().filter_map(|name| name.parse().ok()).collect());
        TagHeaders { additional, ignored: OnceLock::new() }
    }

    /// Replaces the tags in `metadata` with those of a response.
    pub(crate) fn read(&self, headers: &HeaderMap, metadata: &mut Metadata) {
        let tags = sorted_tags(headers, self.additional.as_deref().unwrap_or_default());
        let is_intended = self
            .additional
            .as_ref()
            .is_some_and(|names| names.is_empty() || names.iter().any(|name| headers.contains_key(name)));
        let has_other_tags = |name: &&HeaderName| {
            split(headers, name, SPACES_AND_COMMAS).any(|tag| tags.binary_search(&tag).is_err())
        };
        if !is_intended && let Some(name) = KNOWN.iter().find(has_other_tags) {
            self.ignored.get_or_init(|| name);
        }
        metadata.set_source_tags(tags);
    }

    /// Names a header whose tags cannot be removed.
    pub(crate) fn finding(&self) -> Option<String> {
        let name = self.ignored.get()?;
        Some(format!(
            "the tags in the loader's header {name} are ignored, so removing them has no effect: add it to http.tagHeaders, or set that to [] if this is intended"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::loaders::freshness::tests::headers;

    #[test]
    fn each_header_has_its_own_separators_and_may_be_repeated() {
        let headers = headers("surrogate-key: a\tf  b,c\ncache-tag: a, d e,,\ncache-tag: f");
        assert_eq!(tags(&headers), ["a", "b", "b,c", "c", "d e", "f"].map(str::as_bytes));
    }

    #[test]
    fn a_long_list_without_spaces_is_not_a_tag_itself() {
        let headers = headers(&format!("surrogate-key: {}", "a,b,".repeat(100)));
        assert_eq!(tags(&headers), [b"a", b"b"]);
    }

    #[test]
    fn a_known_header_is_read_if_it_is_named_and_reported_if_its_tags_are_lost() {
        for (setting, response, expected, is_reported) in [
            (None, "xkey: a b", "", true),
            (None, "xkey: a b\nsurrogate-key: a", "a", true),
            (None, "xkey: a b\ncache-tag: a,b", "a|b", false),
            (Some("XKey"), "xkey: a b,c, d", "a|b|c|d", false),
            (Some("X-Key"), "xkey: a", "", true),
            (Some("own"), "xkey: a\nown: b\ncache-tag: c", "b|c", false),
            (Some(""), "xkey: a", "", false),
        ] {
            let names: Option<Vec<String>> =
                setting.map(|names| names.split_whitespace().map(Into::into).collect());
            let reader = TagHeaders::new(names.as_deref());
            let mut metadata = Metadata::default();
            reader.read(&headers(response), &mut metadata);
            assert_eq!(metadata.tags().collect::<Vec<_>>().join("|"), expected, "{setting:?} {response}");
            assert_eq!(reader.finding().is_some(), is_reported, "{setting:?} {response}");
        }
    }
}
