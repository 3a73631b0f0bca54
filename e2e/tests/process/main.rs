//! The promises of the system, each tested by a scenario with real programs on loopback: `cargo xtask test process`.

mod alerts;
mod changes_stay;
mod connections;
mod cut_off;
mod dashboard;
mod dev;
mod drain;
mod frameworks;
mod garbage;
mod go_fleet;
mod herd;
mod joined;
mod joined_replicated;
mod joined_restarts;
mod loader_fails;
mod memory;
mod metrics;
mod outages;
mod own_loader;
mod owned;
mod postgres;
mod rails_and_laravel;
mod redis_clients;
mod removes_hold;
mod replicated;
mod upgrade;
