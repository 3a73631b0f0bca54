//! The Helm chart, the CRD and the examples, validated by Helm and by real API servers: `cargo xtask test chart`.

mod access_check;
mod api_servers;
mod empty_objects;
mod examples;
mod files;
mod helm;
mod pods;
mod refusals;
mod stored_groups;
mod templates;
mod values;
