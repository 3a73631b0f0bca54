//! Reads write requests from the API server's audit log: resource, name and status code.

use std::fs;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::settings;

/// One write of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The kind in the plural, such as `configmaps`, or with a subresource, such as `cacheclusters/status`.
    pub resource: String,
    /// The name of the object; empty for a request about several, or for one that had no name yet.
    pub name: String,
    /// The status code of the response.
    pub code: u64,
}

/// Returns the writes from an address after a timestamp (UTC, in the audit log's format), in order, except Lease
/// updates.
///
/// # Errors
/// When the audit log does not exist.
pub fn writes_since(address: &str, timestamp: &str) -> Result<Vec<Write>> {
    let path = settings::path("CLUSTER_LOGS")?.join("audit.log");
    let text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
    let events = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let writes = events.filter(|event| {
        let from = event["sourceIPs"].as_array().into_iter().flatten().any(|ip| ip == address);
        let later = event["requestReceivedTimestamp"].as_str().is_some_and(|at| at > timestamp);
        from && later && event["stage"] == "ResponseComplete"
    });
    Ok(writes.filter_map(|event| write(&event)).collect())
}

fn write(event: &Value) -> Option<Write> {
    let verb = event["verb"].as_str()?;
    if !["create", "update", "patch", "delete"].contains(&verb) {
        return None;
    }
    let text = |pointer: &str| event.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let resource = text("/objectRef/resource");
    let part = text("/objectRef/subresource");
    if resource == "leases" {
        return None;
    }
    let resource = if part.is_empty() { resource.to_owned() } else { format!("{resource}/{part}") };
    let code = event.pointer("/responseStatus/code")?.as_u64()?;
    Some(Write { resource, name: text("/objectRef/name").to_owned(), code })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn reads_and_writes_of_the_lease_are_left_out() {
        let event = |verb: &str, resource: &str| json!({"verb": verb, "objectRef": {"resource": resource, "name": "a"}, "responseStatus": {"code": 409}});

        let update = write(&event("update", "configmaps")).unwrap();
        assert_eq!((update.resource.as_str(), update.name.as_str(), update.code), ("configmaps", "a", 409));
        assert_eq!(write(&event("get", "configmaps")), None);
        assert_eq!(write(&event("update", "leases")), None);
    }
}
