//! Runs the comparison of `cargo xtask bench` with the Rust drivers.

use std::process::Command;

use serde_json::Value;

/// Runs the shortest comparison, which fails if a Get misses or a value is wrong.
#[test]
fn every_system_under_test_has_results() {
    let mut bench = Command::new(env!("CARGO_BIN_EXE_bench"));
    bench.args(["compare", "--quick", "--rounds", "1", "--keys", "1000", "--output", "json"]);
    bench.args(["--only", "hit,memory,wire,large,shared,traces,owner,changes"]);
    let output = bench.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let workloads: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(workloads.len(), 17);
    for workload in &workloads {
        let systems = workload["contestants"].as_array().unwrap();
        assert!(systems.iter().all(|system| system["median"].is_number()), "{workload}");
    }
}
