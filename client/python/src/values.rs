//! Encoded values with their metadata, on their way to and from the cache. Times are in seconds.

use std::borrow::Cow;
use std::time::Duration;

use bytes::Bytes;
use groupcache_client::client::{self, ETag, Source};
use pyo3::prelude::*;

/// The package has checked the range.
pub(crate) fn duration(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds).unwrap_or_default()
}

/// The result of a getter, or the value of a Set.
#[pyclass(frozen, get_all, from_py_object)]
#[derive(Clone)]
pub(crate) struct Loaded {
    /// `None` if the key does not exist.
    pub(crate) data: Option<Vec<u8>>,
    pub(crate) ttl: Option<f64>,
    pub(crate) tags: Vec<String>,
    pub(crate) content_type: Option<String>,
    pub(crate) source_version: Option<u64>,
}

#[pymethods]
impl Loaded {
    #[new]
    #[pyo3(signature = (data, ttl = None, tags = Vec::new(), content_type = None, source_version = None))]
    fn new(
        data: Option<&[u8]>,
        ttl: Option<f64>,
        tags: Vec<String>,
        content_type: Option<String>,
        source_version: Option<u64>,
    ) -> Self {
        Loaded { data: data.map(<[u8]>::to_vec), ttl, tags, content_type, source_version }
    }
}

impl From<Loaded> for client::Loaded {
    fn from(result: Loaded) -> Self {
        let mut loaded = result.data.map_or_else(Self::not_found, Self::value);
        if let Some(ttl) = result.ttl {
            loaded = loaded.with_ttl(duration(ttl));
        }
        if let Some(version) = result.source_version {
            loaded = loaded.with_source_version(version);
        }
        loaded.with_tags(result.tags).with_content_type(result.content_type.unwrap_or_default())
    }
}

/// The answer for one key.
#[pyclass(frozen)]
pub(crate) struct Lookup {
    data: Option<Bytes>,
    #[pyo3(get)]
    source: Cow<'static, str>,
    #[pyo3(get)]
    age: f64,
    #[pyo3(get)]
    ttl: Option<f64>,
    #[pyo3(get)]
    content_type: Option<String>,
    #[pyo3(get)]
    source_version: Option<u64>,
}

#[pymethods]
impl Lookup {
    #[new]
    fn new(value: Loaded, source: String, age: f64, ttl: Option<f64>) -> Self {
        let Loaded { data, content_type, source_version, .. } = value;
        Lookup { data: data.map(Bytes::from), source: source.into(), age, ttl, content_type, source_version }
    }

    #[getter]
    fn data(&self) -> Option<&[u8]> {
        self.data.as_deref()
    }

    #[getter]
    fn etag(&self) -> String {
        ETag::of(self.data().unwrap_or_default()).to_string()
    }
}

impl From<client::Lookup> for Lookup {
    fn from(lookup: client::Lookup) -> Self {
        let answer = lookup.answer;
        let source = match answer.source {
            Source::Loader => "loader",
            Source::Peer => "peer",
            Source::Stale => "stale",
            Source::Main | Source::Hot | Source::Unspecified => "cache",
        };
        Lookup {
            data: answer.bytes,
            source: source.into(),
            age: answer.age.as_secs_f64(),
            ttl: answer.ttl.map(|ttl| ttl.as_secs_f64()),
            content_type: lookup.content_type,
            source_version: answer.source_version,
        }
    }
}
