//! Builds a node's startup configuration from flags and files, in this order:
//!
//! 1. [`flags`]: the command line and the environment.
//! 2. `file_text`: reads a file in any encoding, and parses YAML or JSON.
//! 3. `cluster_object`: finds the `CacheCluster` in it.
//! 4. `schema`: validates it against the custom resource definition (CRD). `stray_fields`: typos that it would ignore.
//! 5. [`config_file`]: the contents of a `--config` file. [`members`]: the list of `--members`.
//! 6. [`config`]: the result. [`workers`]: the number of threads that suits it. [`data_ports`]: where it expects
//!    the data ports of the other nodes.

pub(crate) mod cluster_object;
pub mod config;
pub mod config_file;
pub mod data_ports;
pub(crate) mod file_text;
pub mod flags;
pub mod members;
mod schema;
mod stray_fields;
pub mod workers;
