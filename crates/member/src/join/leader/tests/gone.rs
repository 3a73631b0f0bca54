//! Rings that have lost most of their voters for good.

use std::ops::Range;

use groupcache_proto::cluster::DeclareGoneRequest;

use super::*;
use crate::gone_members::DeclarationError;

/// Seven voters, of which four have crashed, with the only seed among them.
async fn without_quorum() -> Network {
    let mut network = Network::new(1, &[0]);
    (0..7).for_each(|port| network.start(port));
    network.is_ready().await;
    network.settles(6).await;
    (0..4).for_each(|port| network.kill(port));
    sleep(SECOND * 30).await;
    assert_eq!(network.missing_processes(6), 4);
    network
}

fn declare(network: &Network, gone: Range<u16>, dry_run: bool) -> Result<(), DeclarationError> {
    let names = gone.map(|port| format!("n{port:03}")).collect();
    let request = DeclareGoneRequest { names, dry_run, former_members: Vec::new() };
    (4..7).try_for_each(|port| network.leader(port).declare_gone(&request))
}

#[tokio::test(start_paused = true)]
async fn the_same_ring_continues_once_the_missing_members_are_declared_gone() {
    let network = without_quorum().await;
    let before = network.ring(6).unwrap();
    declare(&network, 0..4, false).unwrap();
    network.becomes_one_ring(4..7).await;
    network.settles(6).await;

    let after = network.ring(6).unwrap();
    assert_eq!(after.cluster_uid(), before.cluster_uid());
    assert_eq!(after.voters(), ["n004", "n005", "n006"]);
}

#[tokio::test(start_paused = true)]
async fn a_wrong_declaration_and_a_dry_run_change_nothing() {
    let network = without_quorum().await;
    let before = network.ring(6);
    assert_eq!(declare(&network, 0..5, false), Err(DeclarationError::Alive("n004".into())));
    assert_eq!(declare(&network, 0..2, false), Err(DeclarationError::OthersMissing("n002, n003".into())));
    assert_eq!(declare(&network, 9..10, false), Err(DeclarationError::NotAMember("n009".into())));
    assert_eq!(declare(&network, 0..4, true), Ok(()));
    sleep(SECOND * 120).await;
    assert_eq!(network.ring(6), before);
}

/// Catches: two leaders that each count the gone members toward their majority.
#[tokio::test(start_paused = true)]
async fn no_side_of_a_partition_among_the_others_continues_alone() {
    let mut network = without_quorum().await;
    let before = network.ring(6);
    declare(&network, 0..4, false).unwrap();
    network.cut_off(&[4]);
    sleep(SECOND * 120).await;
    assert_eq!(network.ring(6), before);
    assert_eq!(network.ring(4).unwrap().members().len(), 7);
    network.cut_off(&[]);
    network.becomes_one_ring(4..7).await;
}
