//! Chooses the form of an ETag for If-None-Match.
//!
//! A server that compresses a response changes its ETag: Apache appends `-gzip`, and nginx makes it weak. The handler
//! behind that filter may then know only the original. But the suffix could as well be a part of the source's own tag,
//! and the tag without it that of another value. So the change is undone only after the source has shown that it does
//! not recognize such tags, by answering one with a full response that has the very same tag.

use http::header::ETAG;
use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;

/// The suffixes of Apache, Caddy, Jetty and others are one of these separators and a content coding.
const SEPARATORS: [&str; 4] = ["--", "-", ";", "+"];
const CODINGS: [&str; 5] = ["gzip", "br", "zstd", "deflate", "gunzip"];

/// After a 304, a form is kept for this many tags that are not recognized. Some URLs of a source may ignore conditions.
const TOLERATED_MISSES: u8 = 8;

/// What one loader has learned about its source, for each way in which a tag is changed.
#[derive(Debug, Default)]
pub(super) struct EtagForms {
    suffixed: Mutex<Choice>,
    weak: Mutex<Choice>,
}

#[derive(Debug, Default)]
struct Choice {
    sends_original: bool,
    misses_left: u8,
}

/// The If-None-Match of one request.
pub(super) struct Condition<'a> {
    issued: &'a str,
    /// Set if it is sent in place of the issued tag.
    original: Option<String>,
    choice: Option<&'a Mutex<Choice>>,
}

impl EtagForms {
    /// The condition for a value that came with this ETag.
    pub(super) fn condition<'a>(&'a self, issued: &'a str) -> Condition<'a> {
        let (choice, original) = if let Some(original) = without_suffix(issued) {
            (&self.suffixed, original)
        } else if let Some(strong) = issued.strip_prefix("W/") {
            (&self.weak, strong.to_owned())
        } else {
            return Condition { issued, original: None, choice: None };
        };
        let original = choice.lock().sends_original.then_some(original);
        Condition { issued, original, choice: Some(choice) }
    }
}

impl Condition<'_> {
    pub(super) fn etag(&self) -> &str {
        self.original.as_deref().unwrap_or(self.issued)
    }

    /// Learns from the response.
    pub(super) fn record(&self, status: StatusCode, headers: &HeaderMap) {
        let Some(mut choice) = self.choice.map(Mutex::lock) else { return };
        // A concurrent request has already changed the form.
        if choice.sends_original != self.original.is_some() {
            return;
        }
        if status == StatusCode::NOT_MODIFIED {
            choice.misses_left = TOLERATED_MISSES;
        } else if status.is_success() && headers.get(ETAG).is_some_and(|etag| etag == self.issued) {
            match choice.misses_left.checked_sub(1) {
                Some(left) => choice.misses_left = left,
                None => choice.sends_original = !choice.sends_original,
            }
        }
    }
}

/// True if two ETags differ only as compression changes them. A 304 is not compressed, so it often has the original.
pub(super) fn are_equivalent(one: &str, other: &str) -> bool {
    original(one) == original(other)
}

fn original(etag: &str) -> String {
    let strong = etag.strip_prefix("W/").unwrap_or(etag);
    without_suffix(strong).unwrap_or_else(|| strong.to_owned())
}

/// Old versions of Apache put the suffix after the closing quote.
fn without_suffix(etag: &str) -> Option<String> {
    let (text, quote) = etag.strip_suffix('"').map_or((etag, ""), |text| (text, "\""));
    let text = CODINGS.iter().find_map(|coding| text.strip_suffix(coding))?;
    let text = SEPARATORS.iter().find_map(|separator| text.strip_suffix(separator))?;
    Some(format!("{text}{quote}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::loaders::freshness::tests::headers;

    const ISSUED: &str = "\"1-gzip\"";
    const ORIGINAL: &str = "\"1\"";

    fn respond(condition: &Condition<'_>, status: StatusCode) {
        condition.record(status, &headers(&format!("etag: {}", condition.issued)));
    }

    #[test]
    fn a_form_that_has_worked_is_given_up_only_after_many_misses() {
        let forms = EtagForms::default();
        respond(&forms.condition(ISSUED), StatusCode::OK);
        respond(&forms.condition(ISSUED), StatusCode::NOT_MODIFIED);
        for _ in 0..=TOLERATED_MISSES {
            assert_eq!(forms.condition(ISSUED).etag(), ORIGINAL);
            respond(&forms.condition(ISSUED), StatusCode::OK);
        }
        assert_eq!(forms.condition(ISSUED).etag(), ISSUED);
    }

    #[test]
    fn concurrent_misses_change_the_form_once() {
        let forms = EtagForms::default();
        for condition in [forms.condition(ISSUED), forms.condition(ISSUED)] {
            respond(&condition, StatusCode::OK);
        }
        assert_eq!(forms.condition(ISSUED).etag(), ORIGINAL);
    }

    #[test]
    fn errors_and_other_kinds_of_tags_do_not_remove_a_suffix() {
        let forms = EtagForms::default();
        respond(&forms.condition(ISSUED), StatusCode::INTERNAL_SERVER_ERROR);
        for other in ["\"2\"", "W/\"2\"", "\"gzip\"", "\"cbr\""] {
            respond(&forms.condition(other), StatusCode::OK);
            assert_eq!(forms.condition(ISSUED).etag(), ISSUED, "{other}");
        }
    }
}
