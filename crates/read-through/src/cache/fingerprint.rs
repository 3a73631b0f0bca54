//! What the audit keeps of a value, to compare it with another load of its key.

use ahash::RandomState;
use groupcache_store::metadata::Item;

use crate::cache::fingerprint::json::hash_tree;

mod json;

/// The content type of a cached function in Python continues with its variant, a dot, and a random part.
const PYTHON_FUNCTION: &str = "application/octet-stream;py=";

/// In Java's serialization, the next two bytes refer to an earlier object by its position.
const JAVA_REFERENCE: [u8; 3] = [0x71, 0x00, 0x7E];

/// The fingerprint of a value, or of "no such key".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fingerprint {
    NotFound,
    Value {
        /// The hash of the content type. Versions and variants of a cached function share a key, but not this.
        variant: u64,
        /// See [`hash_content`].
        content: u64,
    },
}

impl Fingerprint {
    pub(crate) fn of(item: &Item, hasher: &RandomState) -> Self {
        let Some(value) = item.value() else { return Fingerprint::NotFound };
        let variant = variant_of(item.metadata.content_type().unwrap_or_default());
        Fingerprint::Value { variant: hasher.hash_one(variant), content: hash_content(value, hasher) }
    }

    /// False if the values may differ although the source has not changed.
    pub(crate) fn is_comparable_with(self, other: Fingerprint) -> bool {
        match (self, other) {
            (Fingerprint::Value { variant, .. }, Fingerprint::Value { variant: other, .. }) => {
                variant == other
            }
            _ => true,
        }
    }
}

/// A hash that ignores the order of a value's parts, because each process may serialize the elements of a set or a map
/// in its own. JSON is recognized by its syntax, and may follow a header, as in the entries of Python and Spring.
fn hash_content(value: &[u8], hasher: &RandomState) -> u64 {
    let start = value.iter().position(|byte| b"{[\"".contains(byte)).unwrap_or(value.len());
    let (header, json) = value.split_at(start);
    match hash_tree(json, hasher) {
        Some(tree) => hasher.hash_one((hash_in_any_order(header, hasher), tree)),
        None => hash_in_any_order(value, hasher),
    }
}

/// In an unknown format, the parts are single bytes, except for numbers and times: 12:00:14 must differ from 12:01:04.
fn hash_in_any_order(value: &[u8], hasher: &RandomState) -> u64 {
    let mut counts = [0u32; 256];
    let mut numbers = 0u64;
    let mut rest = value;
    while let Some(first) = rest.first() {
        let length = if rest.starts_with(&JAVA_REFERENCE) {
            JAVA_REFERENCE.len() + 2
        } else if first.is_ascii_digit() {
            let length =
                rest.iter().take_while(|byte| byte.is_ascii_digit() || b":.-".contains(byte)).count();
            numbers = numbers.wrapping_add(hasher.hash_one(&rest[..length]));
            length
        } else {
            1
        };
        counts[usize::from(*first)] += 1;
        rest = rest.get(length..).unwrap_or_default();
    }
    hasher.hash_one((counts, numbers))
}

fn variant_of(content_type: &str) -> &str {
    match content_type.rsplit_once('.') {
        Some((variant, _)) if content_type.starts_with(PYTHON_FUNCTION) => variant,
        _ => content_type,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn are_same(one: &[u8], other: &[u8]) -> bool {
        let hasher = RandomState::new();
        hash_content(one, &hasher) == hash_content(other, &hasher)
    }

    #[test]
    fn the_order_of_elements_does_not_count() {
        assert!(are_same(br#"{"a":12,"b":["x","y"]}"#, br#"{"b":["y","x"],"a":12}"#));
        assert!(are_same(b"t\0\x01aq\0~\0\x31t\0\x01b", b"t\0\x01bt\0\x01aq\0~\0\x07"));
    }

    #[test]
    fn json_may_be_reordered_at_any_depth() {
        assert!(are_same(
            br#"[{"a":[[1,2],[]],"b":{"c":null,"d":"\"]"}},true,-1.5e+3]"#,
            br#"[-1.5e+3, true, {"b": {"d": "\"]", "c": null}, "a": [[], [2, 1]]}] "#,
        ));
    }

    #[test]
    fn json_with_the_same_bytes_in_other_places_is_a_change() {
        for (old, new) in [
            (r#"{"in_stock":1,"reserved":0}"#, r#"{"in_stock":0,"reserved":1}"#),
            (r#"{"paid":true,"sent":false}"#, r#"{"paid":false,"sent":true}"#),
            (r#"[{"id":1,"role":"a"},{"id":2,"role":"b"}]"#, r#"[{"id":1,"role":"b"},{"id":2,"role":"a"}]"#),
            (r#"{"in":["ann","bob"],"out":["cy"]}"#, r#"{"in":["ann"],"out":["bob","cy"]}"#),
            (r#"{"a":"b"}"#, r#"{"b":"a"}"#),
            (r#"{"a":{"b":[]}}"#, r#"{"a":[{"b":{}}]}"#),
            (r#"["1",2]"#, r#"[1,"2"]"#),
            ("[[1,2],[3,4]]", "[[1,3],[2,4]]"),
            ("[[1],2]", "[1,[2]]"),
            ("[1,1,2]", "[1,2,2]"),
            (r#""untied""#, r#""united""#),
        ] {
            for header in [&b""[..], b"\n", b"\xff", b"P\0\0\0\x04shopJ"] {
                let old = [header, old.as_bytes()].concat();
                let changed = [header, new.as_bytes()].concat();
                assert!(!are_same(&old, &changed), "{new}");
            }
        }
        assert!(!are_same(b"a[1]", b"b[1]"));
    }

    #[test]
    fn what_is_not_json_or_too_deep_is_compared_by_its_bytes() {
        let open = "[".repeat(100_000);
        let close = "]".repeat(100_000);
        for (before, after) in
            [("[", ""), ("[", "]]"), ("[", ",]"), ("{", "}"), ("[", "\"\\"), (&open, &close)]
        {
            let value = |word| format!("{before}\"{word}\"{after}").into_bytes();
            assert!(are_same(&value("untied"), &value("united")), "{after:.9}");
            assert!(!are_same(&value("untied"), &value("unified")), "{after:.9}");
        }
    }

    #[test]
    fn the_order_of_digits_and_each_byte_count() {
        assert!(!are_same(b"12:00:14", b"12:01:04"));
        assert!(!are_same(b"12:01:04", b"12:04:01"));
        assert!(!are_same(br#"{"price":19}"#, br#"{"price":91}"#));
        assert!(!are_same(b"true", b"tree"));
        assert!(!are_same(b"", b"q\0~"));
    }
}
