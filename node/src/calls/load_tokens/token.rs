//! The text of a load token.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use groupcache_cluster::caller::TokenId;

pub(super) struct Token {
    /// Random, so that it can neither be guessed nor be valid in another process.
    pub(super) id: TokenId,
    /// The name of the node that holds the attempt.
    pub(super) issuer: String,
}

impl Token {
    pub(super) fn random(issuer: &str) -> Self {
        Token { id: rand::random(), issuer: issuer.to_owned() }
    }

    pub(super) fn encode(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode([&self.id, self.issuer.as_bytes()].concat())
    }

    pub(super) fn decode(text: &[u8]) -> Option<Self> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        let (id, issuer) = bytes.split_first_chunk()?;
        Some(Token { id: *id, issuer: str::from_utf8(issuer).ok()?.to_owned() })
    }
}
