//! The API server rejects invalid CacheClusters, and its message names the field and the rule.
//!
//! The objects of `e2e/tests/chart/refusals.rs` are not repeated here.

use anyhow::{Result, ensure};
use groupcache_e2e::namespace::scenario;

/// An object that the API server must reject, with its violation and parts of the expected message.
struct InvalidObject {
    violation: &'static str,
    name: &'static str,
    spec: &'static str,
    message: &'static [&'static str],
}

const LOADER: &str = "{name: names, grpc: {target: \"names:9000\"}}";

const INVALID_OBJECTS: &[InvalidObject] = &[
    InvalidObject {
        violation: "an alias of two groups",
        name: "bad",
        spec: "groups: [{name: a, maxBytes: 8Mi, aliases: [g]}, {name: b, maxBytes: 8Mi, aliases: [g]}], loaders: [LOADER]",
        message: &["spec.groups", "names and aliases of groups must be unique"],
    },
    InvalidObject {
        violation: "a gRPC loader with an invalid port",
        name: "bad",
        spec: "groups: [], loaders: [{name: names, grpc: {target: \"names:65536\"}}]",
        message: &["spec.loaders[0].grpc.target", "must end with a port of 1 to 65535"],
    },
    InvalidObject {
        violation: "an HTTP loader with an invalid port",
        name: "bad",
        spec: "groups: [], loaders: [{name: names, http: {url: \"http://names:0/{key}\"}}]",
        message: &["spec.loaders[0].http.url", "must name a port of 1 to 65535"],
    },
    InvalidObject {
        violation: "TLS settings of a loader without TLS",
        name: "bad",
        spec: "groups: [], loaders: [{name: names, http: {url: \"http://names/{key}\"}, tls: {}}]",
        message: &[
            "spec.loaders[0].tls",
            "must be used with grpc, or with an http.url that begins with https://",
        ],
    },
    InvalidObject {
        violation: "a private key in a loader's CA bundle",
        name: "bad",
        spec: "groups: [], loaders: [{name: names, grpc: {target: \"names:9000\"}, tls: {caBundle: \"-----BEGIN CERTIFICATE-----, -----BEGIN PRIVATE KEY-----\"}}]",
        message: &["spec.loaders[0].tls.caBundle", "must not hold a private key"],
    },
    InvalidObject {
        violation: "a name that is too long for the names of its pods",
        name: "a-name-of-more-than-forty-characters-is-too-long",
        spec: "groups: [], loaders: []",
        message: &["metadata.name", "at most 40 characters"],
    },
    InvalidObject {
        violation: "a label with the operator's prefix",
        name: "bad",
        spec: "groups: [], loaders: [], podMetadata: {labels: {groupcache.dev/cluster: other}}",
        message: &["spec.podMetadata.labels", "must not begin with groupcache.dev/"],
    },
];

/// Catches: a validation rule that is missing in the CRD, or whose message does not name its field.
#[test]
fn invalid_objects_are_rejected_with_the_field_and_the_rule() {
    scenario("refused_objects", |kubectl| -> Result<String> {
        for object in INVALID_OBJECTS {
            let spec = object.spec.replace("LOADER", LOADER);
            let resources = "resources: {limits: {memory: 128Mi}}, ";
            let yaml = format!(
                "apiVersion: groupcache.dev/v1alpha1\nkind: CacheCluster\nmetadata: {{name: {}}}\n\
                 spec: {{{resources}{spec}}}\n",
                object.name
            );
            let message = kubectl.apply_rejected(&yaml)?;
            for part in object.message {
                ensure!(
                    message.contains(part),
                    "{}: the message does not contain {part:?}: {message}",
                    object.violation
                );
            }
        }
        Ok(format!(
            "{} of {} invalid objects rejected, each message names the field and the rule",
            INVALID_OBJECTS.len(),
            INVALID_OBJECTS.len()
        ))
    });
}
