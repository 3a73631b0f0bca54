//! The project's container images. Only [`docker`] needs Docker to build them.

pub mod archive;
pub mod build;
pub mod command;
pub mod docker;
pub mod go_application;
pub(crate) mod libraries;
pub mod optimize;
pub mod push;
pub mod python;
