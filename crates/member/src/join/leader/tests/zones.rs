//! Rings whose processes name their zones or machines.

use super::*;
use crate::join::leader::LocalStatus;

/// Catches: voters that are chosen by name, so that the first zone or machine has two of three.
#[tokio::test(start_paused = true)]
async fn a_ring_continues_after_the_loss_of_the_zone_or_machine_with_its_first_members() {
    let locations: [fn(String) -> LocalStatus; 2] = [
        |zone| LocalStatus { zone, ..LocalStatus::default() },
        |machine| LocalStatus { machine, ..LocalStatus::default() },
    ];
    for location in locations {
        let mut network = Network::new(1, &[0]);
        for (port, domain) in (0..).zip(["a", "a", "b", "c"]) {
            network.location = location(domain.to_owned());
            network.start(port);
            network.becomes_one_ring(0..=port).await;
            network.settles(port).await;
        }
        let ring = network.ring(3).unwrap();
        assert_eq!(ring.voters(), ["n000", "n002", "n003"]);

        network.kill(0);
        network.kill(1);
        network.becomes_one_ring(2..4).await;
        assert_eq!(network.ring(3).unwrap().cluster_uid(), ring.cluster_uid());
    }
}
