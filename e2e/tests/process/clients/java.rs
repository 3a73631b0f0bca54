//! The scenarios of CI that leave out the Java client, because its many JVMs would take too long to start.
//!
//! Guarantees: P4, P13.

use groupcache_e2e::driver::Language;

use crate::clients::{self, fleet, frozen, getters, proxies};

const JAVA: &[Language] = &[Language::Java];

#[test]
fn a_thousand_callers_in_ten_processes_run_one_getter() {
    clients::run(JAVA).unwrap();
}

#[test]
fn a_frozen_client_delays_only_its_own_keys_and_only_once() {
    frozen::run(JAVA).unwrap();
}

#[test]
fn a_dead_process_delays_only_the_removes_of_its_copies_and_briefly() {
    fleet::kill_holders(JAVA).unwrap();
}

#[test]
fn four_processes_keep_the_same_keys_from_a_small_node() {
    fleet::share_keys("clients_fleet_java", 4, JAVA).unwrap();
}

#[test]
fn a_burst_of_getters_that_read_the_cache_does_not_deadlock() {
    getters::nest(JAVA);
}

#[test]
fn the_waiters_of_one_key_do_not_block_another() {
    getters::pass_waiters(JAVA);
}

#[test]
fn keeps_the_result_of_an_impatient_caller() {
    getters::outlast_the_caller(JAVA);
}

#[test]
fn a_build_whose_getter_hangs_is_passed_over() {
    getters::pass_a_bad_build(JAVA);
}

#[test]
fn a_build_loads_a_value_that_it_cannot_decode() {
    getters::change_the_type(JAVA);
}

#[test]
fn an_outage_runs_one_getter_per_key_at_a_time() {
    getters::fall_back(JAVA);
}

#[test]
fn streams_that_nginx_cuts_cost_no_read_and_delay_no_remove() {
    proxies::cut_streams(JAVA).unwrap();
}

#[test]
fn nginx_hides_neither_its_limit_nor_a_hung_node() {
    proxies::exceed_limits(JAVA).unwrap();
}
