//! Every ordinary workload with each memory limit, kind of budget and content of the cache, and at ten times its size.
//!
//! At that size calls may be refused, but no node is killed or loses its read lease, the operator is told, and the
//! ordinary size is served again within seconds.
//!
//! Guarantees: P6, P10.

use anyhow::Result;
use groupcache_e2e::contract::ORDINARY_WORK;

use super::cluster::{Budgets, Content, Setup};
use super::table::{self, ROWS, Row};
use super::{checks, run};

fn run_empty_and_full(name: &'static str, setup: Setup, rows: &[Row]) -> Result<()> {
    run(name, setup, checks::ordinary, &[(Content::Empty, rows), (Content::Full, rows)])
}

/// Runs the rows with each limit and kind of budget.
fn run_with_each_setup(name: &'static str, nodes: usize, rows: &[Row]) {
    let mut failures = Vec::new();
    for limit_mib in [128, 256] {
        for budgets in [Budgets::Pooled, Budgets::Fixed] {
            let setup = Setup { nodes, ..Setup::new(limit_mib, budgets) };
            if let Err(error) = run_empty_and_full(name, setup, rows) {
                failures.push(format!("{error:#}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn library_rows() -> Vec<Row> {
    ORDINARY_WORK.selected().into_iter().flat_map(table::library_rows).collect()
}

#[test]
fn pooled_groups_in_128_mib_serve_every_workload() {
    run_empty_and_full("ordinary_pooled_128", Setup::new(128, Budgets::Pooled), ROWS).unwrap();
}

#[test]
fn fixed_budgets_in_128_mib_serve_every_workload() {
    run_empty_and_full("ordinary_fixed_128", Setup::new(128, Budgets::Fixed), ROWS).unwrap();
}

#[test]
fn pooled_groups_in_256_mib_serve_every_workload() {
    run_empty_and_full("ordinary_pooled_256", Setup::new(256, Budgets::Pooled), ROWS).unwrap();
}

#[test]
fn fixed_budgets_in_256_mib_serve_every_workload() {
    run_empty_and_full("ordinary_fixed_256", Setup::new(256, Budgets::Fixed), ROWS).unwrap();
}

/// TLS adds to each connection, so this has the setup with the least memory for them.
#[test]
fn every_workload_is_served_over_tls() {
    let setup = Setup { has_tls: true, ..Setup::new(128, Budgets::Fixed) };
    run("ordinary_tls", setup, checks::ordinary, &[(Content::Full, ROWS)]).unwrap();
}

#[test]
fn one_of_six_nodes_serves_the_large_values_of_its_peers() {
    run_with_each_setup("ordinary_peers", 6, table::VALUES_OF_PEERS);
}

#[test]
fn every_client_library_gets_through_a_cold_start_and_large_sets() {
    run_with_each_setup("ordinary_libraries", 3, &library_rows());
}

#[test]
fn nodes_survive_ten_times_each_workload() {
    let rows = [ROWS, &library_rows()].concat();
    run("ordinary_tenfold", Setup::new(128, Budgets::Pooled), checks::tenfold, &[(Content::Full, &rows)])
        .unwrap();
}

#[test]
fn one_of_six_nodes_survives_ten_times_the_reads_of_large_values() {
    let setup = Setup { nodes: 6, ..Setup::new(128, Budgets::Pooled) };
    run("ordinary_tenfold_peers", setup, checks::tenfold, &[(Content::Full, table::VALUES_OF_PEERS)])
        .unwrap();
}
