//! Scenarios that run one at a time, because they stop the operator or a host, or need the CPUs for measurements.

mod api_server_down;
mod direct_writes;
mod full_cache;
mod go_application;
mod heals;
mod herd;
mod kubelet_killed;
mod late_admission;
mod ledger_lost;
mod linearizable;
mod long_pauses;
mod machine_lost;
mod network_policies;
mod node_killed;
mod operator_down;
mod operator_killed;
mod resized;
mod rolling_restart;
mod rolling_writes;
mod scale;
mod two_leaders;
mod upgraded;
mod wrong_image;
mod zones;
