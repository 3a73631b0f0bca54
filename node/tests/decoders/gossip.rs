//! Checks the gossip of one process, on a network in memory.

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Mutex;
use std::time::Duration;

use groupcache_member::join::gossip::Gossip;
use groupcache_member::join::gossip::cipher::Cipher;
use groupcache_member::join::gossip::network::Datagrams;
use groupcache_member::join::gossip::process::Process;
use groupcache_member::join::gossip::seeds::Seeds;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::sync::watch;

use crate::sequence;

const KEY: &[u8] = b"the key of the decoder tests";
const RECEIVER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);
const SENDER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 2);
const MAX_DATAGRAM_BYTES: usize = 1400;

/// Long enough to probe a silent process, suspect it and declare it down.
const FAILURE_DETECTION: Duration = Duration::from_millis(3500);

/// Delivers these datagrams, and drops those that are sent.
struct Inbox(Mutex<VecDeque<Vec<u8>>>);

impl Datagrams for Inbox {
    async fn send(&self, _: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        assert!(datagram.len() <= MAX_DATAGRAM_BYTES, "a datagram has {} bytes", datagram.len());
        Ok(())
    }

    async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let next = self.0.lock().expect("only one task uses it").pop_front();
        let Some(datagram) = next else { return std::future::pending().await };
        // UDP truncates, too.
        let length = datagram.len().min(buffer.len());
        buffer[..length].copy_from_slice(&datagram[..length]);
        Ok((length, SENDER))
    }
}

/// A sequence of messages. They are encrypted first, because no mutation would get past the cipher. Returns true if
/// the process has learned of another one.
pub(crate) fn decode(bytes: &[u8]) -> bool {
    let cipher = Cipher::new(KEY);
    assert!(cipher.open(&mut bytes.to_vec()).is_err(), "a datagram without the key was accepted");
    let inbox = Inbox(Mutex::new(sequence::messages(bytes).map(|message| cipher.seal(message)).collect()));
    let mut me = Process::at(RECEIVER);
    me.name = "a".to_owned();
    me.id = 1;
    sequence::run(async {
        let (_, seeds) = watch::channel(Seeds::default());
        let gossip = Gossip::start(me, cipher, inbox, seeds, StdRng::seed_from_u64(0));
        tokio::time::sleep(Duration::from_millis(1)).await;
        let processes = count_alive(&gossip);
        tokio::time::sleep(FAILURE_DETECTION).await;
        assert!(count_alive(&gossip) <= processes, "a process has appeared without a message");
        processes > 1
    })
}

/// Checks that the gossip still runs, and that each address has one process, this one included.
fn count_alive(gossip: &Gossip) -> usize {
    let alive = gossip.alive();
    assert!(alive.has_changed().is_ok(), "the gossip has stopped");
    let alive = alive.borrow();
    assert!(alive.iter().any(|process| process.address == RECEIVER && process.id == 1), "{alive:?}");
    for (at, process) in alive.iter().enumerate() {
        assert!(alive[..at].iter().all(|other| other.address != process.address), "{alive:?}");
    }
    alive.len()
}
