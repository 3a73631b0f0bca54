//! The credentials that this node presents to a loader: headers, a token and a client certificate, reloaded from
//! Secrets.

use std::cmp::Reverse;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use groupcache_cluster::trace;
use groupcache_settings::credentials::{Credentials as Settings, SecretKey, value_fault};
use groupcache_tls::credentials::{CHAIN_FILE, CertifiedChain, KEY_FILE};
use groupcache_tls::validity::ChainValidity;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;
use rustls::client::ResolvesClientCert;

use crate::secrets::Secrets;

/// The prefix of a bearer token.
const BEARER: &[u8] = b"Bearer ";

/// The placeholder for a redacted secret.
const HIDDEN: &str = "[hidden]";

/// What this node presents to one loader.
#[derive(Clone, Debug)]
pub(crate) struct Credentials {
    settings: Settings,
    secrets: Secrets,
}

impl Credentials {
    pub(crate) fn new(settings: Settings, secrets: Secrets) -> Self {
        Credentials { settings, secrets }
    }

    /// Returns the headers for the next request, including the trace context.
    ///
    /// # Errors
    /// Fails if a Secret is missing or is not a valid header value.
    pub(crate) fn headers(&self) -> Result<HeaderMap, String> {
        let mut headers = HeaderMap::new();
        for header in &self.settings.headers {
            let name = HeaderName::from_bytes(header.name.as_bytes()).map_err(|error| error.to_string())?;
            let value = match (&header.value, &header.value_from) {
                (None, Some(from)) => self.secret(from, b"")?,
                (value, _) => HeaderValue::from_str(value.as_deref().unwrap_or_default())
                    .map_err(|error| error.to_string())?,
            };
            headers.insert(name, value);
        }
        if let Some(token) = &self.settings.bearer_token {
            headers.insert(AUTHORIZATION, self.secret(token, BEARER)?);
        }
        let trace::Headers { parent, state } = trace::Headers::current();
        for (name, value) in [(trace::PARENT, parent), (trace::STATE, state)] {
            if let Some(value) = HeaderValue::try_from(value).ok().filter(|value| !value.is_empty()) {
                headers.insert(name, value);
            }
        }
        Ok(headers)
    }

    fn secret(&self, from: &SecretKey, prefix: &[u8]) -> Result<HeaderValue, String> {
        let value = self.secrets.get(&from.secret_name, &from.key)?;
        let invalid = |why| format!("the {} of the Secret {} {why}", from.key, from.secret_name);
        if let Some(why) = value_fault(&value) {
            return Err(invalid(why));
        }
        let value = HeaderValue::from_bytes(&[prefix, &value[..]].concat());
        let mut value = value.map_err(|error| invalid(error.to_string()))?;
        value.set_sensitive(true);
        Ok(value)
    }

    /// The client certificate, if one is configured.
    pub(crate) fn certificate(&self) -> Option<ClientCertificate> {
        let settings = self.settings.client_certificate.as_ref()?;
        let secrets = self.secrets.clone();
        let secret = settings.secret_name.clone();
        Some(ClientCertificate { secrets, secret, rotation: Arc::default() })
    }
}

/// Redacts the secrets in `sent` from a loader's message. The loader may echo them, and the message reaches callers and
/// the status.
pub(crate) fn redact_secrets(text: String, sent: &HeaderMap) -> String {
    let secrets = sent.values().filter(|value| value.is_sensitive());
    let secrets = secrets.map(|value| value.as_bytes().strip_prefix(BEARER).unwrap_or(value.as_bytes()));
    let mut secrets: Vec<&str> = secrets.filter_map(|secret| str::from_utf8(secret).ok()).collect();
    // Longest first, because one secret may contain another.
    secrets.sort_by_key(|secret| Reverse(secret.len()));
    secrets.into_iter().fold(text, |text, secret| text.replace(secret, HIDDEN))
}

/// The certificate for connections to one loader. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct ClientCertificate {
    secrets: Secrets,
    secret: String,
    rotation: Arc<Mutex<Rotation>>,
}

#[derive(Debug, Default)]
struct Rotation {
    in_use: Option<Arc<Identity>>,
    /// A newer certificate that is not valid now. It is kept so that each load need not parse it again.
    waiting: Option<Arc<Identity>>,
}

/// A certificate with its key.
pub(crate) struct Identity {
    files: [Bytes; 2],
    pub(crate) validity: ChainValidity,
    pub(crate) key: Arc<dyn ResolvesClientCert>,
}

impl ClientCertificate {
    /// Returns the certificate for new connections. The previous one stays in use while the files are missing or
    /// mismatched, as during a rotation, or the new chain is not valid.
    ///
    /// # Errors
    /// Fails if there has never been a valid certificate.
    pub(crate) fn current(&self) -> Result<Arc<Identity>, String> {
        let [chain, key] = [CHAIN_FILE, KEY_FILE].map(|file| self.secrets.get(&self.secret, file));
        let files = chain.and_then(|chain| Ok([chain, key?]));
        let Rotation { in_use, waiting } = &mut *self.rotation.lock();
        if let (Ok(files), Some(identity)) = (&files, &*in_use)
            && identity.files == *files
        {
            return Ok(Arc::clone(identity));
        }
        let known = waiting.take().filter(|waiting| files.as_ref() == Ok(&waiting.files));
        let is_known = known.is_some();
        match (known.map_or_else(|| self.parse(files?).map(Arc::new), Ok), &*in_use) {
            (Ok(new), former) => {
                if let Some(former) = former
                    && let Err(error) = new.validity.check_replaces(&former.validity)
                {
                    if !is_known {
                        tracing::warn!(secret = self.secret, %error, "the old client certificate stays in use");
                    }
                    *waiting = Some(new);
                    return Ok(Arc::clone(former));
                }
                Ok(Arc::clone(in_use.insert(new)))
            }
            (Err(_), Some(former)) => Ok(Arc::clone(former)),
            (Err(invalid), None) => Err(invalid),
        }
    }

    fn parse(&self, files: [Bytes; 2]) -> Result<Identity, String> {
        let chain = CertifiedChain::from_pem(&files[0], &files[1])
            .map_err(|error| format!("the Secret {} has no usable certificate: {error}", self.secret))?;
        Ok(Identity { files, key: chain.resolver(), validity: chain.validity })
    }
}

/// Whether two connections present the same certificate, or both none.
pub(crate) fn is_same(one: Option<&Arc<Identity>>, other: Option<&Arc<Identity>>) -> bool {
    one.map(Arc::as_ptr) == other.map(Arc::as_ptr)
}

// Not derived: it must not show the key.
impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_secrets_in_a_text_are_hidden_also_if_one_is_a_part_of_another() {
        let mut sent = HeaderMap::new();
        for (name, value) in [("x-short", "key"), ("authorization", "Bearer key-and-more"), ("team", "shop")]
        {
            let mut value = HeaderValue::from_static(value);
            value.set_sensitive(name != "team");
            sent.insert(name, value);
        }
        let text = "the shop has neither key nor key-and-more".to_owned();
        assert_eq!(redact_secrets(text, &sent), "the shop has neither [hidden] nor [hidden]");
    }
}
