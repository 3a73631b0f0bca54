//! Reads tags from the HTTP headers that CDNs use for them.

use http::{HeaderMap, HeaderName};

/// Each header, and the separators of its tags.
const HEADERS: [(HeaderName, &[u8]); 2] =
    [(HeaderName::from_static("surrogate-key"), b" \t"), (HeaderName::from_static("cache-tag"), b",")];

/// The tags in `Surrogate-Key` and `Cache-Tag`, without duplicates: sources often send both headers.
#[must_use]
pub fn tags(headers: &HeaderMap) -> Vec<&[u8]> {
    let mut tags = Vec::new();
    for (name, separators) in HEADERS {
        for list in headers.get_all(name) {
            let all = list.as_bytes().split(|byte| separators.contains(byte)).map(<[u8]>::trim_ascii);
            tags.extend(all.filter(|tag| !tag.is_empty()));
        }
    }
    tags.sort_unstable();
    tags.dedup();
    tags
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::loaders::freshness::tests::headers;

    #[test]
    fn each_header_has_its_own_separator_and_may_be_repeated() {
        let headers = headers("surrogate-key: a\tf  b,c\ncache-tag: a, d e,,\ncache-tag: f");
        assert_eq!(tags(&headers), ["a", "b,c", "d e", "f"].map(str::as_bytes));
    }
}
