//! Rings that lose another member soon after one has returned.

use std::time::Duration;

use groupcache_ring::State;
use tokio::time::sleep;

use crate::join::leader::tests::SECOND;
use crate::join::leader::tests::network::Network;

/// A ring of three that is ready.
async fn ring_of_three(seed: u64) -> Network {
    let mut network = Network::new(seed, &[0, 1, 2]);
    (0..3).for_each(|port| network.start(port));
    network.is_ready().await;
    network
}

/// Every pair of two different members of three.
fn pairs() -> impl Iterator<Item = (u16, u16)> {
    (0..3).flat_map(|one| [(one, (one + 1) % 3), (one, (one + 2) % 3)])
}

/// Catches: a process that is ready while its ring depends on a single other one, which a rolling restart stops next.
#[tokio::test(start_paused = true)]
async fn a_ring_that_is_ready_can_lose_any_member_after_any_restart() {
    // Of five processes, two are lost one after the other.
    for (count, losses, away) in [(3, 1, 1), (3, 1, 9), (5, 2, 1)] {
        for (restarted, lost) in (0..count).flat_map(|one| (0..count).map(move |other| (one, other))) {
            let mut network = Network::new(u64::from(restarted * count + lost), &[0, 1, 2]);
            (0..count).for_each(|port| network.start(port));
            network.is_ready().await;
            network.kill(restarted);
            sleep(SECOND * away).await;
            network.start(restarted);
            network.is_ready().await;
            for loss in 0..losses {
                network.kill((lost + loss) % count);
                sleep(SECOND * 2 * u32::from(loss + 1 < losses)).await;
            }
            let left: Vec<u16> = network.nodes.keys().copied().collect();
            let took = network.becomes_one_ring(left).await;
            assert!(took <= SECOND * 10, "{restarted} restarted, {lost} was lost: {took:?}");
        }
    }
}

/// Catches: a ring that depends on its only voter until a membership has settled; a new leader that does not know which
/// membership the previous one had.
#[tokio::test(start_paused = true)]
async fn a_ring_continues_if_another_member_dies_three_seconds_after_a_restart() {
    for away in [1, 9, 20] {
        for (restarted, lost) in pairs() {
            let mut network = ring_of_three(u64::from(restarted * 3 + lost)).await;
            network.kill(restarted);
            sleep(SECOND * away).await;
            network.start(restarted);
            sleep(SECOND * 3).await;
            assert!(!network.nodes[&restarted].readiness.is_ready());
            network.kill(lost);
            let took = network.becomes_one_ring([restarted, 3 - restarted - lost]).await;
            assert!(took <= SECOND * 15, "{restarted} was away for {away} s, {lost} was lost: {took:?}");
        }
    }
}

/// Catches: a process that stays ready after the ring has moved on without it, so that the next one is stopped too
/// soon.
#[tokio::test(start_paused = true)]
async fn a_member_that_was_cut_off_is_ready_when_the_ring_can_lose_another_one() {
    for (returned, lost) in pairs() {
        let mut network = ring_of_three(u64::from(returned * 3 + lost)).await;
        network.cut_off(&[returned]);
        network.becomes_one_ring([lost, 3 - returned - lost]).await;
        assert!(network.nodes[&returned].readiness.is_ready(), "its callers still need it");
        network.cut_off(&[]);
        while network.nodes[&returned].readiness.is_ready() {
            assert!(!network.is_one_ring(0..3), "it has joined again, and was ready all the time");
            sleep(Duration::from_millis(50)).await;
        }
        network.is_ready().await;
        network.kill(lost);
        let took = network.becomes_one_ring([returned, 3 - returned - lost]).await;
        assert!(took <= SECOND * 10, "{returned} returned, {lost} was lost: {took:?}");
    }
}

/// Restarts all processes but one. Returns whether that one keeps its entries in the first membership of the new ring.
async fn keeps_entries(network: &mut Network, survivor: u16, meanwhile: impl AsyncFn(&mut Network)) -> bool {
    let former = network.ring(survivor).unwrap();
    let others = [1, 2 - survivor];
    others.into_iter().for_each(|port| network.kill(port));
    network.cut_off(&[]);
    others.into_iter().for_each(|port| network.start(port));
    meanwhile(network).await;
    while network.ring(survivor).unwrap().cluster_uid() == former.cluster_uid() {
        sleep(Duration::from_millis(1)).await;
    }
    let first = network.ring(survivor).unwrap();
    network.becomes_one_ring(0..3).await;
    first.member(&network.nodes[&survivor].process.name).is_some_and(|member| member.state == State::Active)
}

/// Catches: a ring that is bootstrapped without the process that holds the last remaining entries.
#[tokio::test(start_paused = true)]
async fn a_survivor_keeps_its_entries_in_a_new_ring_also_if_it_answers_late() {
    assert!(keeps_entries(&mut ring_of_three(16).await, 0, async |_| ()).await);
    let stall = async |network: &mut Network| {
        network.stall(Some(2));
        sleep(SECOND * 8).await;
        network.stall(None);
    };
    assert!(keeps_entries(&mut ring_of_three(16).await, 2, stall).await);
}

/// Catches: a survivor that brings back the values that were removed while it was partitioned.
#[tokio::test(start_paused = true)]
async fn a_survivor_that_the_previous_ring_had_left_behind_drops_its_entries() {
    for survivor in [0, 2] {
        let mut network = ring_of_three(17).await;
        network.cut_off(&[survivor]);
        network.becomes_one_ring([1, 2 - survivor]).await;
        assert!(!keeps_entries(&mut network, survivor, async |_| ()).await, "{survivor}");
    }
}
