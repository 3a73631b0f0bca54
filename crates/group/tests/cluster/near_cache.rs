//! A client with a leased near cache on one node, which tests can freeze.

use std::collections::HashMap;
use std::future::poll_fn;
use std::sync::Arc;

use groupcache_cluster::answer::{Answer, Origin};
use groupcache_cluster::peer::{LeaseSecret, PurgeTarget};
use groupcache_group::groups::Groups;
use groupcache_group::lending::{Borrower, Copies, Invalidation, Loan};
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use crate::network::{GROUP, default_deadline, eventually};

pub(crate) struct Client {
    node: Arc<Groups>,
    /// What it calls the group.
    pub(crate) group: &'static str,
    pub(crate) stream: Arc<Mutex<Stream>>,
    task: Option<AbortOnDropHandle<()>>,
}

pub(crate) struct Stream {
    pub(crate) borrower: Borrower,
    pub(crate) lease_end: Instant,
    /// All invalidations so far.
    pub(crate) received: Vec<Invalidation>,
    pub(crate) acknowledges: bool,
    copies: HashMap<Key, (Loan, Answer)>,
}

impl Client {
    /// Returns when it has a lease.
    pub(crate) async fn connect(node: &Arc<Groups>) -> Self {
        let stream = Stream {
            borrower: Borrower::new(node.lender().clone(), LeaseSecret(rand::random())),
            lease_end: Instant::now(),
            received: Vec::new(),
            acknowledges: true,
            copies: HashMap::new(),
        };
        let mut client =
            Client { node: node.clone(), group: GROUP, stream: Arc::new(stream.into()), task: None };
        client.resume();
        eventually(|| client.has_lease()).await;
        client
    }

    /// Stops reading and sending, as in a partition. It still serves its copies.
    pub(crate) fn freeze(&mut self) {
        self.task = None;
    }

    pub(crate) fn resume(&mut self) {
        self.task = Some(AbortOnDropHandle::new(tokio::spawn(run(self.stream.clone()))));
    }

    pub(crate) fn has_lease(&self) -> bool {
        Instant::now() < self.stream.lock().lease_end
    }

    /// True if a Get would be a local hit.
    pub(crate) fn serves(&self, key: &Key) -> bool {
        self.has_lease() && self.stream.lock().copies.contains_key(key)
    }

    pub(crate) async fn get(&self, key: &Key) -> Answer {
        self.node.get(GROUP).unwrap().get(key, Origin::Client, default_deadline()).await.unwrap()
    }

    /// Asks for the loan of an answer, and keeps the copy.
    pub(crate) fn keep(&self, key: &Key, answer: Answer) -> Option<Loan> {
        let mut stream = self.stream.lock();
        let loan = self.node.get(GROUP).unwrap().read_through().unwrap().lend(
            &stream.borrower,
            self.group,
            key.as_bytes(),
            &answer,
        )?;
        stream.copies.insert(key.clone(), (loan, answer));
        Some(loan)
    }

    pub(crate) async fn borrow(&self, key: &Key) -> Option<Loan> {
        self.keep(key, self.get(key).await)
    }
}

async fn run(stream: Arc<Mutex<Stream>>) {
    let mut next_heartbeat = Instant::now();
    loop {
        let sent = Instant::now();
        if sent >= next_heartbeat {
            stream.lock().borrower.heartbeat(|_| false);
        }
        let notices = poll_fn(|cx| stream.lock().borrower.poll_notices(cx));
        let Ok(notices) = timeout_at(next_heartbeat, notices).await else { continue };
        let mut stream = stream.lock();
        for invalidation in notices.invalidations {
            stream.copies.retain(|key, (loan, answer)| !covers(&invalidation, key, *loan, answer));
            if stream.acknowledges {
                stream.borrower.acknowledge(invalidation.sequence);
            }
            stream.received.push(invalidation);
        }
        if let Some(renewal) = notices.renewal {
            stream.lease_end = stream.lease_end.max(sent + renewal.lease);
            next_heartbeat = sent + renewal.next_heartbeat;
        }
    }
}

fn covers(invalidation: &Invalidation, key: &Key, loan: Loan, answer: &Answer) -> bool {
    match &invalidation.copies {
        _ if loan.sequence >= invalidation.sequence => false,
        Copies::Below(end) => loan.sequence < *end,
        Copies::Purged { what: PurgeTarget::Group, .. } => true,
        Copies::Purged { what: PurgeTarget::Keys(keys), .. } => keys.contains(key),
        Copies::Purged { what: PurgeTarget::Matching(selector), .. } => {
            selector.prefixes().iter().any(|prefix| key.as_bytes().starts_with(prefix))
                || answer.metadata.tags().any(|tag| selector.tags().iter().any(|purged| purged == tag))
        }
    }
}
