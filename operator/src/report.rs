//! Reports to users through the status, events and metrics.

pub mod conditions;
pub mod cpu_request;
pub mod events;
pub mod metrics;
pub mod security;
pub mod status;
