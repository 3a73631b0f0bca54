//! Describes the client's errors to the package, which has an exception for each kind.

use std::fmt::Display;

use groupcache_client::client::UpdateError;
use groupcache_client::error::{ConnectError, GetError, LookupError, RemoveError};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use tonic::Code;

pub(crate) fn value_error(error: impl Display) -> PyErr {
    PyValueError::new_err(error.to_string())
}

/// The failure of a call, or of one of its keys.
#[pyclass(frozen, get_all)]
#[derive(Default)]
pub(crate) struct Failure {
    kind: String,
    message: String,
    retry_after: Option<f64>,
    is_about_key: bool,
    http_status: Option<u16>,
    location: Option<String>,
    /// What the client has logged since the last call ended.
    pub(crate) warnings: Vec<String>,
}

#[pymethods]
impl Failure {
    #[new]
    pub(crate) fn new(kind: &str, message: String) -> Self {
        Failure { kind: kind.to_owned(), message, ..Failure::default() }
    }
}

impl From<ConnectError> for Failure {
    fn from(error: ConnectError) -> Self {
        Failure::new("unavailable", error.to_string())
    }
}

impl From<GetError> for Failure {
    fn from(error: GetError) -> Self {
        Failure::new(error.kind(), error.to_string())
    }
}

impl From<LookupError> for Failure {
    fn from(failed: LookupError) -> Self {
        let failure = match failed.error {
            GetError::Failed { message, .. } if failed.is_loader_failure => Failure::new("loader", message),
            error => error.into(),
        };
        Failure {
            retry_after: failed.retry_after.map(|delay| delay.as_secs_f64()),
            is_about_key: failed.is_about_key,
            http_status: failed.http_status,
            location: failed.location.map(String::from),
            ..failure
        }
    }
}

impl From<RemoveError> for Failure {
    fn from(error: RemoveError) -> Self {
        let kind = match &error {
            RemoveError::Partial(_) => "partial",
            RemoveError::Call(cause @ GetError::DeadlineExceeded) => cause.kind(),
            _ if error.is_group_full() => "group_full",
            RemoveError::Call(GetError::Failed { code: Code::FailedPrecondition, .. }) => "outdated",
            _ if error.is_outcome_unknown() => "outcome_unknown",
            RemoveError::Call(cause) => cause.kind(),
        };
        Failure::new(kind, error.to_string())
    }
}

impl From<UpdateError> for Failure {
    fn from(error: UpdateError) -> Self {
        let kind = match &error {
            UpdateError::Unclear(_) => "outcome_unknown",
            UpdateError::NotANumber(_) => "not_a_number",
            _ if error.is_group_full() => "group_full",
            UpdateError::Refused(cause) => cause.kind(),
        };
        Failure::new(kind, error.to_string())
    }
}
