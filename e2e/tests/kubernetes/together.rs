//! Scenarios that stay in their namespaces and mostly wait, so that several run at a time.

mod bad_input;
mod broken_spec;
mod certificates;
mod closed;
mod data_port;
mod deletion;
mod full_single_node;
mod live_configuration;
mod mass_not_ready;
mod operator_metrics;
mod own_loader;
mod peers_unreachable;
mod plugin;
mod ready;
mod refused_objects;
mod reverted;
mod secrets;
mod stuck_surge;
mod token_rotation;
mod upkeep;
