//! Syncing a replicated group takes little memory at the source node, however long the keys are.
//!
//! This test has its own binary because it measures the memory of the process.
#![allow(clippy::unwrap_used, reason = "a test should stop at the first unexpected result")]

use std::sync::Arc;
use std::time::Duration;

use groupcache_group::clock::Clock;
use groupcache_group::group::{Mode, Settings};
use groupcache_group::groups::Groups;
use groupcache_group::leases::{Leases, heartbeats};
use groupcache_group::loader::NoLoader;
use groupcache_group::peer::{Ask, Call, NoPeers};
use groupcache_group::replica::{ReplicaAnswer, ReplicaQuestion};
use groupcache_group::value::Key;
use groupcache_group::view::View;
use groupcache_ring::Version;
use tokio::time::{Instant, sleep};

const KEYS: usize = 8_000;
const KEY_BYTES: usize = 8 << 10;

/// The memory of this process, in bytes.
fn resident() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim_end_matches("kB").trim().parse::<usize>().unwrap() << 10
}

async fn request_part(groups: &Groups, part: u32) -> (u32, usize) {
    let request = ReplicaQuestion::Part { copy: 1, part, share: None }.into_request();
    let (version, deadline) = (groups.version(), Instant::now() + Duration::from_secs(1));
    let call = Call { group: "g".into(), version, deadline, request };
    let answer = ReplicaQuestion::answer(groups.answer("b", call, usize::MAX).await.unwrap().answer);
    match answer.unwrap() {
        ReplicaAnswer::Part(part) => (part.parts, part.entries.len()),
        other => panic!("{other:?}"),
    }
}

/// Fails if the node lists all keys, which takes as much memory as a cache of long keys.
#[cfg(target_os = "linux")]
#[tokio::test(start_paused = true)]
async fn a_copy_takes_little_memory_however_long_the_keys_are() {
    let groups = Arc::new(Groups::new(Arc::new(NoPeers), Leases::new(Clock::runtime())));
    tokio::spawn(heartbeats::renew_forever(groups.clone()));
    let settings =
        Settings { mode: Mode::Replicated, max_key_bytes: KEY_BYTES, ..Settings::new("g", 128 << 20) };
    groups.configure(vec![(settings, Arc::new(NoLoader))]);
    groups.adopt(Arc::new(View::alone("a").unwrap()));
    assert!(groups.version() > Version::default());
    let group = groups.get("g").unwrap();
    while group.waiting_for().is_some() || !groups.leases().serves_now() {
        sleep(Duration::from_millis(100)).await;
    }
    for number in 0..KEYS {
        let mut key = vec![b'k'; KEY_BYTES];
        key[..8].copy_from_slice(&number.to_le_bytes());
        let deadline = Instant::now() + Duration::from_secs(10);
        group.set(Key::new(key, KEY_BYTES).unwrap(), "v".into(), None, None, deadline).await.unwrap();
    }
    let before = resident();
    let parts = loop {
        let (parts, _) = request_part(&groups, 0).await;
        if parts > 0 {
            break parts;
        }
        sleep(Duration::from_millis(10)).await;
    };
    let taken = resident().saturating_sub(before);
    assert!(taken < KEYS * KEY_BYTES / 8, "{taken} bytes more");
    let mut copied = 0;
    for part in 0..parts {
        copied += request_part(&groups, part).await.1;
    }
    assert_eq!(copied, KEYS);
}
