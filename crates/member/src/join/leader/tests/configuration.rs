//! Changes of the configuration file in a rolling restart.

use std::time::Duration;

use groupcache_proto::cluster::Configuration;
use tokio::time::sleep;

use crate::join::leader::tests::network::Network;

fn file(fields: &str) -> Configuration {
    let settings =
        format!(r#"{{"groups": [{{"name": "locks", "loader": "None", "maxBytes": "8Mi", {fields}}}]}}"#);
    Configuration { settings, ..Configuration::default() }
}

/// Restarts all processes with this file, whether or not they become ready. Returns the settings in effect.
async fn restart_with(network: &mut Network, file: Configuration) -> String {
    network.configuration = Some(file);
    for port in 0..3 {
        network.leave(port).await;
        network.start(port);
        network.becomes_one_ring(0..3).await;
        sleep(Duration::from_secs(20)).await;
    }
    network.nodes[&0].membership.in_force().unwrap().configuration().settings.clone()
}

#[tokio::test(start_paused = true)]
async fn a_file_that_would_empty_a_key_value_group_is_refused_and_others_are_applied() {
    let mut network = Network::new(5, &[0, 1, 2]);
    let first = file(r#""copies": 1"#);
    network.configuration = Some(first.clone());
    (0..3).for_each(|port| network.start(port));
    network.is_ready().await;

    for (field, change) in [("copies", r#""copies": 2"#), ("mode", r#""mode": "Replicated""#)] {
        assert_eq!(restart_with(&mut network, file(change)).await, first.settings);
        let reason = network.nodes[&0].readiness.missing().remove(0).reason;
        assert!(reason.contains(&format!("groups[locks].{field} must not change")), "{reason}");
    }

    let harmless = file(r#""eviction": "Forbidden""#);
    assert_eq!(restart_with(&mut network, harmless.clone()).await, harmless.settings);
    network.is_ready().await;
}
