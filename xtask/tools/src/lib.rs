//! What xtask and the system tests share: installers of third-party programs, calls of cargo, and earlier releases.

pub mod apt;
pub mod cached_build;
pub mod cargo;
pub mod conda;
pub mod distribution;
pub mod go;
pub mod go_bench;
pub mod go_fleet;
pub mod grpc_examples;
pub mod host;
pub mod interrupt;
pub mod languages;
pub mod llvm;
pub mod network_policies;
pub mod pgbouncer;
pub mod previous_release;
pub mod programs;
pub mod progress;
pub mod python;
pub mod run;
pub mod rust;
