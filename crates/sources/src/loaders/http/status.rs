//! Classifies the status of an HTTP response that has no result: an answer about the key, or a failure of the source.

use http::{StatusCode, Uri};

use crate::loaders::breaker::Verdict;
use crate::loaders::failure::{
    self, FAILED_PRECONDITION, Failure, INVALID_ARGUMENT, PERMISSION_DENIED, RESOURCE_EXHAUSTED, UNAVAILABLE,
    UNKNOWN,
};

/// The failure for a response of the loader `name`.
pub(super) fn failure(name: &str, status: StatusCode, reason: String) -> Failure {
    let mut failure = match code_of_failure(status) {
        Some(code) => failure::failure(name, code, reason).with_verdict(Verdict::Failed),
        None => {
            failure::failure(name, code_of_answer(status), reason).with_verdict(Verdict::Rejected).about_key()
        }
    };
    failure.status.http_status = Some(status.as_u16());
    failure
}

/// The closest gRPC code, if the status means that the source is failing or overloaded.
fn code_of_failure(status: StatusCode) -> Option<i32> {
    match status.as_u16() {
        // Not UNAVAILABLE, which would cause retries.
        429 => Some(RESOURCE_EXHAUSTED),
        502..=504 => Some(UNAVAILABLE),
        // A 304 gets here only if the request was not conditional.
        304 | 408 | 500.. => Some(UNKNOWN),
        _ => None,
    }
}

/// The closest gRPC code for an answer about the key.
fn code_of_answer(status: StatusCode) -> i32 {
    match status.as_u16() {
        400 | 414 | 422 => INVALID_ARGUMENT,
        // Not UNAUTHENTICATED: the credentials in question are the node's, not the caller's.
        401 | 403 | 451 => PERMISSION_DENIED,
        _ => FAILED_PRECONDITION,
    }
}

/// Resolves a Location against the URL of its request, which callers do not know. Dot segments are left to them.
pub(super) fn absolute(location: &str, url: &Uri) -> String {
    let scheme = url.scheme_str().unwrap_or_default();
    let path = url.path();
    let origin = format!("{scheme}://{}", url.authority().map_or("", |authority| authority.as_str()));
    match location.char_indices().find(|(_, it)| ":/?#".contains(*it)) {
        Some((_, ':')) => location.to_owned(),
        Some((0, '/')) if location.starts_with("//") => format!("{scheme}:{location}"),
        Some((0, '/')) => format!("{origin}{location}"),
        Some((0, _)) => format!("{origin}{path}{location}"),
        _ => format!("{origin}{}/{location}", path.rsplit_once('/').unwrap_or_default().0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_made_absolute() {
        for (location, expected) in [
            ("https://other/x", "https://other/x"),
            ("//other/x", "http://other/x"),
            ("/x:y", "http://api:81/x:y"),
            ("?page=2", "http://api:81/a/b?page=2"),
            ("c/d", "http://api:81/a/c/d"),
            ("c", "http://api:81/a/c"),
        ] {
            assert_eq!(absolute(location, &Uri::from_static("http://api:81/a/b?q=1")), expected);
        }
    }

    #[test]
    fn only_failures_of_the_source_allow_stale_values_and_count_for_the_breaker() {
        let about_key = [202, 204, 301, 302, 307, 400, 401, 403, 405, 422, 451];
        for number in about_key.into_iter().chain([304, 408, 429, 500, 501, 503, 599]) {
            let found = failure("api", StatusCode::from_u16(number).unwrap(), String::new());
            assert_eq!(found.status.http_status, Some(number));
            assert_eq!(found.status.is_about_key, about_key.contains(&number), "{number}");
            assert_eq!(found.verdict == Verdict::Failed, !about_key.contains(&number), "{number}");
        }
    }
}
