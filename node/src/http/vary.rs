//! Refuses a GET with a header for which the source might have given another answer, because the source never sees it.

use groupcache_cluster::answer::Answer;
use groupcache_sources::loaders::vary::depends_on;
use http::HeaderMap;

use crate::access::Access;
use crate::access::authorization::Authorization;
use crate::calls::CallError;

/// Checks the names and values of a request's headers against the `Vary` of its answer.
#[inline]
pub(crate) fn check<'a>(
    access: &Access,
    answer: &Answer,
    headers: impl Iterator<Item = (&'a str, &'a [u8])>,
) -> Result<(), CallError> {
    if answer.metadata.vary().is_none() {
        return Ok(());
    }
    for (name, value) in headers {
        if depends_on(&answer.metadata, name, value) && !is_own_token(access, name, value) {
            return Err(refusal(name));
        }
    }
    Ok(())
}

/// The headers in the form that [`check`] takes.
pub(crate) fn names_and_values(headers: &HeaderMap) -> impl Iterator<Item = (&str, &[u8])> {
    headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes()))
}

fn is_own_token(access: &Access, name: &str, value: &[u8]) -> bool {
    name.eq_ignore_ascii_case("authorization") && access.is_valid_token(Authorization::One(value))
}

#[cold]
fn refusal(name: &str) -> CallError {
    CallError::Invalid(format!(
        "the source's response varies with the header {}, which the cache does not forward: leave it out and put what it selects into the key, or set the loader's http.sharing to Always if all callers may have the same response",
        name.to_ascii_lowercase()
    ))
}
