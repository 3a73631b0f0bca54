//! The client libraries and the examples in other languages, with real nodes: `cargo xtask test clients`.

mod built_examples;
mod checkstyle;
mod examples;
mod go;
mod hung_node;
mod java;
mod lints;
mod load_tokens;
mod node_js;
mod python;
mod single_node;
