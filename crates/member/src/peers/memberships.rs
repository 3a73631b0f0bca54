//! Calls about memberships: fetch a peer's snapshot, announce this process, and ask others to follow it.

use groupcache_proto::cluster::{self as wire, SignedSnapshot};
use groupcache_ring::{Member, Version};
use tokio::time::{Instant, timeout_at};
use tonic::Response;

use crate::peers::{PeerError, TonicPeers, call_result};

impl TonicPeers {
    /// The current snapshot at a peer.
    ///
    /// # Errors
    /// If it cannot be reached before `until`.
    pub async fn snapshot(&self, peer: &Member, until: Instant) -> Result<Option<SignedSnapshot>, PeerError> {
        let peer = self.current(peer);
        let mut client = self.link(&peer).client.clone();
        let caller = Some(self.caller_for_any_process(&peer, Version::PROVISIONAL));
        let call = client.fetch_snapshot(wire::FetchSnapshotRequest { caller });
        let answer = call_result(timeout_at(until, call).await);
        self.count("snapshot", &answer);
        Ok(answer?.into_inner().snapshot)
    }

    /// The name and the boot id of the process at the address of `peer`.
    ///
    /// # Errors
    /// If none answers before `until`.
    pub async fn process_at(&self, peer: &Member, until: Instant) -> Result<(String, u64), PeerError> {
        let mut client = self.link(peer).client.clone();
        let answer = call_result(timeout_at(until, client.describe(wire::DescribeRequest {})).await);
        self.count("describe", &answer);
        let process = answer?.into_inner();
        Ok((process.node, process.boot))
    }

    /// Tells a peer this process's boot id and address, and whether it drains.
    ///
    /// # Errors
    /// If it cannot be reached before `until`.
    pub async fn announce(
        &self,
        peer: &Member,
        version: Version,
        announce: wire::AnnounceRequest,
        until: Instant,
    ) -> Result<(), PeerError> {
        let peer = self.current(peer);
        let mut client = self.link(&peer).client.clone();
        let caller = Some(self.caller_for_any_process(&peer, version));
        let call = client.announce(wire::AnnounceRequest { caller, ..announce });
        let answer = call_result(timeout_at(until, call).await);
        self.count("announce", &answer);
        self.agreement.learn(&peer.name, &answer);
        answer.map(|_| ())
    }

    /// Asks a process to follow this one.
    ///
    /// # Errors
    /// If it cannot be reached before `until`, or was not started with `--join`.
    pub async fn follow(
        &self,
        peer: &Member,
        request: wire::FollowRequest,
        until: Instant,
    ) -> Result<wire::FollowResponse, PeerError> {
        let mut client = self.link(peer).client.clone();
        let caller = Some(self.caller_for_any_process(peer, Version::PROVISIONAL));
        let answer =
            call_result(timeout_at(until, client.follow(wire::FollowRequest { caller, ..request })).await);
        self.count("follow", &answer);
        answer.map(Response::into_inner)
    }
}
