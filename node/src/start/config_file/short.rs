//! The short form of a node's configuration file, in which times and sizes have units: `"ttl": "5m"`.
//!
//! This form gets no new settings: a `CacheCluster` can express all of them.

use std::time::Duration;

use anyhow::{Context, bail};
use groupcache_member::memory::parse_bytes;
use groupcache_settings::Settings;
use groupcache_settings::group::Group;
use groupcache_settings::quantity::Quantity;
use groupcache_settings::seconds::Seconds;
use serde_json::{Map, Value, json};

use crate::start::schema;

/// A field's name in the short form, its path in a spec, and the form of its value.
type Field = (&'static str, &'static str, Form);

#[derive(Clone, Copy)]
enum Form {
    /// As in a spec.
    Same,
    /// A number, where 0 stands for the default.
    Number,
    /// A size such as `64Mi`.
    Bytes,
    /// A size where 0 stands for the default.
    Limit,
    /// A time such as `5m`.
    Seconds,
    /// A time such as `500ms`, in milliseconds in a spec.
    Milliseconds,
    /// A nested object with these fields.
    Fields(&'static [Field]),
    /// A list of objects with these fields.
    List(&'static [Field]),
}

const FILE: &[Field] = &[
    ("groups", "/groups", Form::List(GROUP)),
    ("loaders", "/loaders", Form::List(LOADER)),
    ("purgeTimeout", "/invalidation/purgeTimeoutMilliseconds", Form::Milliseconds),
    ("stalenessBound", "/invalidation/stalenessBoundSeconds", Form::Seconds),
    ("access", "/access", Form::Fields(&[("tokens", "/tokens", Form::List(TOKEN))])),
];

const GROUP: &[Field] = &[
    ("name", "/name", Form::Same),
    ("aliases", "/aliases", Form::Same),
    ("loader", "/loaderName", Form::Same),
    ("maxBytes", "/maxBytes", Form::Bytes),
    ("hotPercent", "/hotCachePercent", Form::Same),
    ("ttl", "/ttlSeconds", Form::Seconds),
    ("negativeTtl", "/negativeTtlSeconds", Form::Seconds),
    ("staleWhileRevalidate", "/staleWhileRevalidateSeconds", Form::Seconds),
    ("staleIfError", "/staleIfErrorSeconds", Form::Seconds),
    ("earlyRefreshPercent", "/earlyRefreshPercent", Form::Same),
    ("sourceLag", "/sourceLagSeconds", Form::Seconds),
    ("abandonedLoads", "/abandonedLoads", Form::Same),
    ("maxKeyBytes", "/maxKeyBytes", Form::Limit),
    ("maxValueBytes", "/maxValueBytes", Form::Limit),
];

const LOADER: &[Field] = &[
    ("name", "/name", Form::Same),
    (
        "grpc",
        "/grpc",
        Form::Fields(&[("target", "/target", Form::Same), ("authority", "/authority", Form::Same)]),
    ),
    ("http", "/http", Form::Fields(&[("url", "/url", Form::Same)])),
    (
        "tls",
        "/tls",
        Form::Fields(&[("caBundle", "/caBundle", Form::Same), ("serverName", "/serverName", Form::Same)]),
    ),
    ("timeout", "/timeoutMilliseconds", Form::Milliseconds),
    ("queueTimeout", "/concurrency/queueTimeoutMilliseconds", Form::Milliseconds),
    ("maxInFlight", "/concurrency/maxInFlightPerNode", Form::Number),
    ("maxQueued", "/concurrency/maxQueued", Form::Number),
    ("maxAttempts", "/retry/maxAttempts", Form::Number),
    ("circuitBreaker", "/circuitBreaker", Form::Fields(BREAKER)),
];

const BREAKER: &[Field] = &[
    ("failurePercent", "/failurePercent", Form::Number),
    ("windowSeconds", "/windowSeconds", Form::Number),
    ("openSeconds", "/openSeconds", Form::Number),
];

const TOKEN: &[Field] =
    &[("name", "/name", Form::Same), ("groups", "/groups", Form::Same), ("verbs", "/verbs", Form::Same)];

/// True for a file in the short form: its groups name a `loader`, and it has no field that only a `spec` has. In a
/// `spec`, `loader` can only be `None` or `Caller`, which are no valid names.
pub(super) fn is_short(document: &Value) -> bool {
    let Some(groups) = document["groups"].as_array() else { return false };
    let spec_fields = schema::spec_fields();
    let group_fields = &spec_fields["groups"]["items"]["properties"];
    document.get("kind").is_none()
        && document["loaders"].is_array()
        && !has_field_of_spec(document, FILE, spec_fields)
        && groups.iter().all(|group| names_loader(group) && !has_field_of_spec(group, GROUP, group_fields))
}

fn names_loader(group: &Value) -> bool {
    group.get("loader").is_some_and(|loader| loader != "None" && loader != "Caller")
}

/// Whether an object sets one of the `spec_fields` that is not among the `short_fields`.
fn has_field_of_spec(object: &Value, short_fields: &[Field], spec_fields: &Value) -> bool {
    object.as_object().into_iter().flatten().any(|(name, value)| {
        !value.is_null()
            && spec_fields.get(name).is_some()
            && !short_fields.iter().any(|(known, ..)| known == name)
    })
}

/// A schema with only the names of the fields.
pub(super) fn field_names() -> Value {
    names_of(FILE)
}

fn names_of(fields: &[Field]) -> Value {
    let mut properties = Map::new();
    for (name, _, form) in fields {
        let schema = match form {
            Form::Fields(inner) => names_of(inner),
            Form::List(inner) => json!({"items": names_of(inner)}),
            _ => json!({}),
        };
        properties.insert((*name).to_owned(), schema);
    }
    json!({"properties": properties})
}

/// Converts a document into settings.
///
/// # Errors
/// If it is not in the short form. The settings are checked when the snapshot is adopted.
pub(super) fn parse(document: &Value) -> anyhow::Result<Settings> {
    let mut spec = to_spec(document, FILE, "the file")?;
    if let Some(access) = spec.get_mut("access") {
        // A node takes its tokens from `--token-dir`, not from a Secret.
        access["secretName"] = json!("");
    }
    let mut settings: Settings = serde_json::from_value(spec)?;
    settings.groups.iter_mut().for_each(Group::keep_values_within_budget);
    Ok(settings)
}

/// Converts an object of the short form into that of a spec.
fn to_spec(document: &Value, fields: &[Field], place: &str) -> anyhow::Result<Value> {
    let document = document.as_object().with_context(|| format!("{place} must be an object of fields"))?;
    let mut spec = Value::Object(Map::new());
    for (name, value) in document.iter().filter(|(_, value)| !value.is_null()) {
        let Some((_, path, form)) = fields.iter().find(|(known, ..)| known == name) else {
            let known: Vec<&str> = fields.iter().map(|(name, ..)| *name).collect();
            bail!("{place} has the unknown field {name:?}; the known ones are {}", known.join(", "));
        };
        if let Some(value) = convert(value, *form, name).with_context(|| format!("{name} of {place}"))? {
            set(&mut spec, path, value);
        }
    }
    Ok(spec)
}

/// Converts a value into the form of a spec; `None`: the default.
fn convert(value: &Value, form: Form, name: &str) -> anyhow::Result<Option<Value>> {
    let text = || value.as_str().context("it must be a string with a unit");
    Ok(match form {
        Form::Same => Some(value.clone()),
        Form::Number => Some(value.clone()).filter(|value| *value != 0),
        Form::Bytes => Some(json!(parse_size(text()?)?)),
        Form::Limit => Some(parse_size(text()?)?).filter(|bytes| *bytes > 0).map(|bytes| json!(bytes)),
        Form::Seconds => parse_time(text()?)?.map(|time| json!(Seconds::from(time))),
        Form::Milliseconds => {
            parse_time(text()?)?.map(|time| json!(u64::try_from(time.as_millis()).unwrap_or(u64::MAX)))
        }
        Form::Fields(fields) => Some(to_spec(value, fields, name)?),
        Form::List(fields) => {
            let entries = value.as_array().context("it must be a list")?;
            let entry = |entry: &Value| {
                let name = entry["name"].as_str().unwrap_or("without a name");
                to_spec(entry, fields, &format!("the entry {name:?}"))
            };
            Some(entries.iter().map(entry).collect::<anyhow::Result<_>>()?)
        }
    })
}

/// Parses a size with the units of the flags, or as in a spec, which allows `1.5Gi`.
fn parse_size(text: &str) -> anyhow::Result<u64> {
    // In a quantity, `64m` is a fraction of a byte.
    let as_quantity = Quantity::from(text).whole().filter(|_| !text.ends_with('m'));
    Ok(parse_bytes(text).or_else(|error| as_quantity.ok_or(error))?)
}

/// Parses a duration; `None`: zero, which stands for the default.
fn parse_time(text: &str) -> anyhow::Result<Option<Duration>> {
    let time = humantime::parse_duration(text)
        .with_context(|| format!("{text:?} is not a duration; write for example 500ms, 30s or 5m"))?;
    Ok((time.as_millis() > 0).then_some(time))
}

/// Sets the value at a path such as `/concurrency/maxQueued`.
fn set(spec: &mut Value, path: &str, value: Value) {
    let place = path.split('/').skip(1).fold(spec, |place, name| &mut place[name]);
    *place = value;
}

#[cfg(test)]
mod tests {
    use groupcache_settings::loader::LoaderTls;

    use super::*;

    fn parse(text: &str) -> anyhow::Result<Settings> {
        super::parse(&serde_json::from_str(text).unwrap())
    }

    #[test]
    fn a_file_has_groups_and_loaders_with_units() {
        let read = parse(
            r#"{"groups": [{"name": "users", "loader": "users", "maxBytes": "64Mi", "ttl": "5m"}],
                "loaders": [{"name": "users", "http": {"url": "http://users/{key}"}, "timeout": "750ms", "maxQueued": 0}],
                "stalenessBound": "1500ms", "purgeTimeout": "1s"}"#,
        )
        .unwrap();
        let group = &read.groups[0];
        let loader = &read.loaders[0];
        assert_eq!((group.max_bytes.whole(), group.ttl_seconds), (Some(64 << 20), Some(300.into())));
        assert_eq!((loader.timeout_milliseconds, loader.concurrency.max_queued), (750, 4096));
        let invalidation = &read.invalidation;
        assert_eq!(
            (invalidation.staleness_bound_seconds.millis(), invalidation.purge_timeout_milliseconds),
            (1_500, 1_000)
        );
        assert_eq!(read.faults(), Vec::<String>::new());
    }

    #[test]
    fn a_file_may_set_the_freshness_of_values() {
        let read = parse(
            r#"{"groups": [{"name": "users", "loader": "users", "maxBytes": "64Mi", "ttl": "5m", "staleWhileRevalidate": "1m",
                "staleIfError": "1h", "earlyRefreshPercent": 10, "sourceLag": "2s", "abandonedLoads": "Cancel"}], "loaders": []}"#,
        )
        .unwrap();
        let group = &read.groups[0];
        let stale = (group.stale_while_revalidate_seconds, group.stale_if_error_seconds);
        assert_eq!(stale, (Some(60.into()), Some(3_600.into())));
        assert_eq!((group.early_refresh_percent, group.source_lag_seconds), (10, Some(2.into())));
        assert_eq!(group.abandoned_loads, groupcache_settings::group::AbandonedLoads::Cancel);
    }

    #[test]
    fn a_file_may_set_the_certificate_of_a_loader() {
        let loader = |tls: &str| {
            let text = format!(
                r#"{{"groups": [], "loaders": [{{"name": "users", "grpc": {{"target": "users:1"}}{tls}}}]}}"#
            );
            parse(&text).unwrap().loaders.remove(0).tls
        };
        assert_eq!(loader(""), None);
        assert_eq!(loader(r#", "tls": {}"#), Some(LoaderTls::default()));
        let tls = loader(r#", "tls": {"caBundle": "-----BEGIN", "serverName": "people"}"#).unwrap();
        assert_eq!(
            (tls.ca_bundle.as_deref(), tls.server_name.as_deref()),
            (Some("-----BEGIN"), Some("people"))
        );
    }

    #[test]
    fn the_largest_value_is_at_most_the_budget() {
        let read =
            parse(r#"{"groups": [{"name": "users", "loader": "users", "maxBytes": "64Ki"}], "loaders": []}"#)
                .unwrap();
        assert_eq!(read.groups[0].max_value_bytes.whole(), Some(64 << 10));
    }

    #[test]
    fn errors_are_reported_with_their_place() {
        for (text, expected) in [
            (r#"{"groups": [], "loaders": [], "typo": 1}"#, "the file has the unknown field \"typo\""),
            (
                r#"{"groups": [{"name": "users", "ttl": "5 moons"}], "loaders": []}"#,
                "groups of the file: ttl of the entry \"users\": \"5 moons\" is not a duration",
            ),
            (
                r#"{"groups": [{"name": "users", "maxBytes": 5}], "loaders": []}"#,
                "it must be a string with a unit",
            ),
        ] {
            let error = format!("{:#}", parse(text).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }
}
