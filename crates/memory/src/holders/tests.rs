//! Clients that send at a fixed rate, on a paused clock.

use std::future::poll_fn;

use futures::future::join_all;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::*;
use crate::account::MemoryAccount;
use crate::budget::{GroupId, IfLate};
use crate::working_memory::Purpose;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const STEP: Duration = Duration::from_millis(50);
const LONG: Duration = Duration::from_secs(30);
const SHORT: Duration = Duration::from_secs(1);

/// As in a node with 128 MiB: values may take 10 MiB, and those of one size half of that.
fn account() -> MemoryAccount {
    let account = MemoryAccount::new(0);
    account.working.set_limit(17 * MIB);
    account
}

/// Starts a request. Its result is whether it was served.
fn send(account: &MemoryAccount, bytes: u64, bytes_per_second: u64, time: Duration) -> JoinHandle<bool> {
    let account = account.clone();
    tokio::spawn(async move {
        let reserved = account.requests.reserve_by(GroupId(0), bytes, Instant::now() + time, IfLate::Reject);
        let Ok(_reserved) = reserved.await else { return false };
        let hold = Hold::new(Held::Request, bytes);
        let step_bytes = bytes_per_second / 20;
        let mut sent = 0;
        while sent < bytes {
            if timeout(STEP, poll_fn(|cx| hold.poll_cut_off(account.working.holders(), cx))).await.is_ok() {
                return false;
            }
            if step_bytes > 0 {
                hold.advance(step_bytes as usize);
                sent += step_bytes;
            }
        }
        true
    })
}

async fn is_served(account: &MemoryAccount, bytes: u64, time: Duration) -> bool {
    send(account, bytes, 100 * MIB, time).await.unwrap()
}

async fn count_served(calls: Vec<JoinHandle<bool>>) -> usize {
    join_all(calls).await.into_iter().flatten().filter(|is_served| *is_served).count()
}

#[tokio::test(start_paused = true)]
async fn a_small_call_cuts_off_only_the_largest_slow_holder() {
    let account = account();
    let smaller = send(&account, 3 * MIB, 400 * KIB, LONG);
    let larger = send(&account, 8 * MIB, 400 * KIB, LONG);
    sleep(2 * GRACE).await;
    let _rest = account.loads.try_reserve(GroupId(1), account.working.free_for_values() as u64).unwrap();
    let began = Instant::now();
    assert!(is_served(&account, 20 * KIB, LONG).await);
    assert!(began.elapsed() < 2 * RECLAIM_DELAY);
    assert_eq!([smaller.await.unwrap(), larger.await.unwrap()], [true, false]);
}

/// Catches: a read that waits for memory which slow clients will not return, before it may queue and reclaim it.
#[tokio::test(start_paused = true)]
async fn a_read_does_not_wait_for_headroom_behind_slow_clients() {
    let account = account();
    let _calls = account.working.try_charge(Purpose::Call, 5 << 20).unwrap();
    let _slow = send(&account, 8 * MIB, 400 * KIB, LONG);
    // Time is what is tested: the client counts as slow only after its grace period.
    sleep(STEP).await;
    assert!(timeout(STEP, account.working.wait_for_headroom()).await.is_err());
    sleep(GRACE).await;
    assert!(timeout(STEP, account.working.wait_for_headroom()).await.is_ok());
}

/// Catches: slow clients that cut each other off, although all can finish in time.
#[tokio::test(start_paused = true)]
async fn slow_clients_take_turns() {
    let account = account();
    assert_eq!(count_served((0..8).map(|_| send(&account, MIB, 150 * KIB, LONG)).collect()).await, 8);
}

/// Catches: a call that is rejected because of a slow queue, or whose reclaimed memory goes to those before it.
#[tokio::test(start_paused = true)]
async fn an_urgent_call_passes_a_queue_of_slow_clients_at_the_cost_of_one() {
    let account = account();
    let slow = (0..12).map(|_| send(&account, MIB, 300 * KIB, LONG)).collect();
    sleep(2 * GRACE).await;
    assert!(is_served(&account, MIB, SHORT).await);
    assert_eq!(count_served(slow).await, 11);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_client_yields_to_any_call_but_only_if_one_waits() {
    let account = account();
    let stalled = send(&account, 12 * MIB, 0, LONG);
    sleep(LONG).await;
    assert!(!stalled.is_finished());
    let began = Instant::now();
    assert!(is_served(&account, 12 * MIB, LONG).await);
    assert!(began.elapsed() < GRACE);
    assert!(!stalled.await.unwrap());
}

/// Catches: overload that ends calls which make good progress, or a stalled one that is in nobody's way.
#[tokio::test(start_paused = true)]
async fn calls_that_wait_for_healthy_ones_cut_off_nobody() {
    let account = account();
    let stalled = send(&account, 8 * KIB, 0, LONG);
    sleep(LONG).await;
    assert_eq!(count_served((0..6).map(|_| send(&account, MIB, 2 * MIB, SHORT)).collect()).await, 6);
    assert!(!stalled.is_finished());
}

/// Catches: new clients that are refused because slow ones have the memory.
#[tokio::test(start_paused = true)]
async fn a_new_connection_takes_the_place_of_a_slow_client_but_not_of_a_healthy_one() {
    for (bytes_per_second, is_admitted) in [(2 * MIB, false), (100 * KIB, true)] {
        let account = account();
        let holder = send(&account, 8 * MIB, bytes_per_second, LONG);
        sleep(2 * GRACE).await;
        let mut connections = account.working.charge(Purpose::Client);
        connections.resize(8 << 20);
        assert_eq!(connections.grow_with_loan(8 << 10).await, is_admitted);
        assert_eq!(holder.await.unwrap(), !is_admitted);
    }
}

/// Catches: a node that was paused, and then blames clients whose bytes have arrived meanwhile.
#[tokio::test(start_paused = true)]
async fn a_holder_that_moves_after_it_was_asked_stays() {
    let holders = Holders::default();
    let hold = Hold::new(Held::Response, MIB);
    let is_cut_off = || hold.poll_cut_off(&holders, &mut Context::from_waker(Waker::noop())).is_ready();
    assert!(!is_cut_off());
    let demand = Demand { bytes: MIB, room: 0, since: Instant::now(), deadline: None };
    sleep(2 * GRACE).await;
    assert!(holders.reclaim(demand) && is_cut_off());
    hold.advance(1);
    assert!(!is_cut_off());
}
