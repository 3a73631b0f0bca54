//! The two ends of a call, which determine the header of its messages.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::clock::Clock;
use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::{Ask, PeerError, Reply};
use groupcache_cluster::trace::Headers;
use groupcache_memory::account::MemoryAccount;
use groupcache_proto::{cluster as wire, convert};
use groupcache_ring::Version;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::agreement::Agreement;
use crate::metrics::PeerMetrics;
use crate::peers::links::Link;
use crate::peers::{IdleTimeout, PeerVersion, code};
use crate::wire::{AnswerTo, Head, RequestMessage, millis};

/// The calling process: what all of its calls share.
#[derive(Debug)]
pub(super) struct LocalNode {
    pub(super) name: Arc<str>,
    pub(super) boot: u64,
    pub(super) idle_timeout: IdleTimeout,
    pub(super) versions: mpsc::Sender<PeerVersion>,
    pub(super) metrics: PeerMetrics,
    /// The groups' clock, which entry timestamps use.
    pub(super) clock: Clock,
    pub(super) agreement: Agreement,
    pub(super) memory: MemoryAccount,
}

impl LocalNode {
    /// The caller header for any process of the peer. If both nodes have restarted, neither knows the other's boot id.
    pub(super) fn caller(&self, peer: &str, version: Version) -> wire::Caller {
        wire::Caller {
            content: self.agreement.number(),
            node: (*self.name).to_owned(),
            boot: self.boot,
            version: Some(convert::version_to_wire(version)),
            expected_node: peer.to_owned(),
            ..wire::Caller::default()
        }
    }

    pub(super) fn count<T>(&self, call: &'static str, answer: &Result<T, PeerError>) {
        self.metrics.requests.with([call, code(answer)]).inc();
    }
}

/// The destination of a call, and its common header fields.
pub(super) struct Target<'a> {
    pub(super) local: &'a LocalNode,
    pub(super) link: Arc<Link>,
    /// The name of the member that is called.
    pub(super) peer: &'a str,
    pub(super) group: GroupName,
    pub(super) version: Version,
    pub(super) deadline: Instant,
    pub(super) trace: Headers,
}

impl Target<'_> {
    /// The message for a request. The peer gets a deadline that is earlier by `margin`.
    pub(super) fn message<M: RequestMessage>(&self, margin: Duration, request: &M::Request) -> M {
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        let caller = wire::Caller {
            known_as: self.group.known_as(),
            expected_boot: self.link.boot,
            traceparent: self.trace.parent.clone(),
            tracestate: self.trace.state.clone(),
            ..self.local.caller(self.peer, self.version)
        };
        let head = Head {
            caller: Some(caller),
            group: (*self.group).to_owned(),
            deadline_ms: Some(millis(remaining.saturating_sub(margin))),
        };
        M::new(head, request, self.local.clock.now())
    }

    pub(super) fn read_answer<M: RequestMessage>(&self, answer: M::Answer) -> Result<Reply, PeerError> {
        let reply: Option<Reply<AnswerTo<M>>> = M::read_answer(answer, self.local.clock.now());
        let unknown = || PeerError::Refused("the response type is not supported by this release".into());
        let Reply { version, answer } = reply.ok_or_else(unknown)?;
        self.note_answer(version);
        Ok(Reply { version, answer: M::Request::into_answer(answer) })
    }

    /// Records that the peer is alive, and the version in its response.
    pub(super) fn note_answer(&self, version: Version) {
        self.link.breaker.note_alive();
        self.report_version(version);
    }

    /// Reports the version in a response if it is newer than that of the call.
    pub(super) fn report_version(&self, version: Version) {
        if version > self.version {
            // A full queue is fine: every later response reports the version again.
            let _ = self.local.versions.try_send(PeerVersion { node: Arc::from(self.peer), version });
        }
    }
}
