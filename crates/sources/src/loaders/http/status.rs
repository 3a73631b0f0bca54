//! Classifies the status of an HTTP response that has no result: an answer about the key, or a failure of the source.

use http::{StatusCode, Uri};

use crate::loaders::failure::{
    self, FAILED_PRECONDITION, Failure, INVALID_ARGUMENT, PERMISSION_DENIED, RESOURCE_EXHAUSTED, UNAVAILABLE,
    UNKNOWN,
};
use crate::loaders::verdict::Cause;

/// The failure for a response of the loader `name`. It has the closest gRPC code, and so the same verdict.
pub(super) fn failure(name: &str, status: StatusCode, reason: &str) -> Failure {
    let with_code = |code| failure::failure(name, code, reason);
    let mut failure = match status.as_u16() {
        401 | 407 => failure::rejected_credentials(name, reason),
        429 => with_code(RESOURCE_EXHAUSTED),
        502..=504 => with_code(UNAVAILABLE),
        // A 304 gets here only if the request was not conditional.
        304 | 421 => with_code(UNKNOWN).caused_by(Cause::Protocol),
        408 | 500.. => with_code(UNKNOWN),
        400 | 414 | 422 => with_code(INVALID_ARGUMENT),
        403 | 451 => with_code(PERMISSION_DENIED),
        _ => with_code(FAILED_PRECONDITION),
    };
    failure.status.http_status = Some(status.as_u16());
    failure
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
    use crate::loaders::verdict::Verdict;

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
        let about_key = [202, 204, 301, 302, 307, 400, 403, 405, 422, 451];
        for number in about_key.into_iter().chain([304, 401, 407, 408, 421, 429, 500, 501, 503, 599]) {
            let found = failure("api", StatusCode::from_u16(number).unwrap(), "");
            assert_eq!(found.status.http_status, Some(number));
            assert_eq!(found.verdict == Verdict::KeyRefused, about_key.contains(&number), "{number}");
            assert_eq!(found.verdict.cause().is_some(), !about_key.contains(&number), "{number}");
        }
    }
}
