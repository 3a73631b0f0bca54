//! Finds the token in the `Authorization` header of a request.

use std::borrow::Cow;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::HeaderMap;
use http::header::AUTHORIZATION;

/// The `Authorization` headers of a request.
#[derive(Clone, Copy)]
pub enum Authorization<'a> {
    /// There is none.
    Absent,
    /// The value of the only one.
    One(&'a [u8]),
    /// It is ambiguous which one counts.
    Several,
}

impl<'a> Authorization<'a> {
    pub(crate) fn of(headers: &'a HeaderMap) -> Self {
        let mut values = headers.get_all(AUTHORIZATION).iter();
        match (values.next(), values.next()) {
            (None, _) => Authorization::Absent,
            (Some(value), None) => Authorization::One(value.as_bytes()),
            (Some(_), Some(_)) => Authorization::Several,
        }
    }

    /// The bearer token, or the password of Basic authentication with any user. The case of the scheme does not matter
    /// (RFC 9110, 11.1).
    pub(super) fn token(self) -> Option<Cow<'a, [u8]>> {
        let Authorization::One(value) = self else { return None };
        // What every client library sends.
        if let [b'B', b'e', b'a', b'r', b'e', b'r', b' ', token @ ..] = value {
            return Some(Cow::Borrowed(token.trim_ascii_start()));
        }
        let (scheme, credentials) = value.split_at(value.iter().position(|byte| *byte == b' ')?);
        let credentials = credentials.trim_ascii_start();
        if scheme.eq_ignore_ascii_case(b"bearer") {
            return Some(Cow::Borrowed(credentials));
        }
        if !scheme.eq_ignore_ascii_case(b"basic") {
            return None;
        }
        let mut user_and_password = BASE64_STANDARD.decode(credentials).ok()?;
        let colon = user_and_password.iter().position(|byte| *byte == b':')?;
        Some(Cow::Owned(user_and_password.split_off(colon + 1)))
    }
}
