//! The settings of a client, and the options of a group's calls.

use std::path::PathBuf;

use groupcache_client::client::Client;
use groupcache_client::config::Builder;
use groupcache_client::target::Target;
use groupcache_client::tls::{Tls, TlsError};
use groupcache_client::token::Token;
use pyo3::prelude::*;

use crate::failure::value_error;
use crate::values::duration;

/// Valid settings. They start no thread, so a server can create them before it forks.
#[pyclass(frozen)]
#[derive(Clone)]
pub(crate) struct Settings {
    pub(crate) address: String,
    #[pyo3(get)]
    write_timeout: f64,
    pub(crate) builder: Builder,
}

#[derive(FromPyObject)]
struct TlsSettings(Option<Vec<u8>>, Option<String>);

#[pymethods]
impl Settings {
    #[new]
    fn new(
        address: String,
        near_bytes: u64,
        read_timeout: f64,
        write_timeout: f64,
        tls: Option<TlsSettings>,
        token: Option<&str>,
        token_file: Option<PathBuf>,
    ) -> PyResult<Self> {
        let mut builder = Client::builder()
            .leased_near_cache(near_bytes)
            .deadline(duration(read_timeout))
            .change_deadline(duration(write_timeout));
        if let Some(tls) = tls {
            builder = builder.tls(build_tls(tls).map_err(value_error)?);
        }
        if let Some(token) = token {
            builder = builder.token(Token::new(token).map_err(value_error)?);
        } else if let Some(file) = token_file {
            builder = builder.token(Token::file(file).map_err(value_error)?);
        } else if let Some(token) = Token::from_environment().map_err(value_error)? {
            builder = builder.token(token);
        }
        let targets = Target::parse_list(&address).map_err(value_error)?;
        let builder = builder.for_targets(&targets).map_err(value_error)?;
        Ok(Settings { address, write_timeout, builder })
    }

    fn with_zone(&self, zone: &str) -> Self {
        Settings { builder: self.builder.clone().zone(zone), ..self.clone() }
    }

    fn with_repeats(&self, enabled: bool) -> Self {
        Settings { builder: self.builder.clone().repeat_failed_removals(enabled), ..self.clone() }
    }
}

fn build_tls(TlsSettings(authorities, server_name): TlsSettings) -> Result<Tls, TlsError> {
    let tls = match authorities {
        Some(pem) => Tls::authorities(&pem)?,
        None => Tls::system()?,
    };
    match server_name {
        Some(name) => tls.server_name(&name),
        None => Ok(tls),
    }
}

/// The group of a call, and what it changes in the client's settings.
#[pyclass(frozen, get_all)]
pub(crate) struct Options {
    pub(crate) group: String,
    pub(crate) timeout: Option<f64>,
    pub(crate) fallback: bool,
    /// `traceparent` and `tracestate`.
    pub(crate) trace: Option<(String, String)>,
}

#[pymethods]
impl Options {
    #[new]
    #[pyo3(signature = (group, timeout, fallback, trace = None))]
    fn new(group: String, timeout: Option<f64>, fallback: bool, trace: Option<(String, String)>) -> Self {
        Options { group, timeout, fallback, trace }
    }
}
