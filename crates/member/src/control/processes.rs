//! Decides which process acts as a member when the membership has no boot id for it (a static list) or an outdated one
//! (after a restart).
//!
//! Two processes can have the same name, by mistake or while a replacement starts and its predecessor is still
//! draining. Only one may act as the member, or a Remove could succeed without reaching the other. Nodes therefore do
//! not trust an announcement. They ask the process at the member's address, where only one can listen at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::peer::PeerError;
use groupcache_proto::cluster::{AnnounceRequest, Caller};
use groupcache_ring::Member;
use tokio::time::{Instant, sleep};

use crate::agreement::SAME_NAME;
use crate::cluster::control::Control;
use crate::control::NodeControl;
use crate::membership::AdoptedSnapshot;

/// Timeout for announcements to peers.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout for asking which process is at an address. It is shorter, because the announcement waits for it.
const DESCRIBE_TIMEOUT: Duration = Duration::from_millis(500);

/// Retry interval for announcements to peers that have not accepted this process yet.
const ANNOUNCE_AGAIN_AFTER: Duration = Duration::from_secs(1);

impl NodeControl {
    /// Sends every other member this process's boot id and address, whether it drains, and whether it has
    /// released its lease.
    pub async fn announce(&self) {
        self.announce_to(|_| true).await;
    }

    /// Returns the names of the members that do not accept this process, with their reasons.
    async fn announce_to(&self, is_recipient: impl Fn(&Member) -> bool) -> BTreeMap<String, Arc<str>> {
        let Some(in_force) = self.membership.in_force() else { return BTreeMap::new() };
        let version = in_force.view.version();
        let announce = AnnounceRequest {
            caller: None,
            pod_uid: self.me().pod_uid.clone(),
            address: self.address.clone(),
            draining: self.is_draining(),
            released: self.groups.leases().is_released(),
        };
        let deadline = Instant::now() + ANNOUNCE_TIMEOUT;
        let announcements = in_force.view.others().filter(|member| is_recipient(member)).map(|member| {
            let announce = announce.clone();
            async move {
                let error = self.peers.announce(member, version, announce, deadline).await.err()?;
                tracing::debug!(node = member.name, %error, "a peer did not accept the announcement");
                match error {
                    PeerError::Refused(why) => Some((member.name.clone(), why)),
                    _ => None,
                }
            }
        });
        join_all(announcements).await.into_iter().flatten().collect()
    }

    /// Announces this process whenever a membership lists a previous process or address of this node, and to each peer
    /// that still calls the previous process. Retries until they accept it.
    pub async fn introduce(&self) {
        let mut in_force = self.membership.subscribe();
        loop {
            let snapshot = in_force.borrow_and_update().clone();
            let mut unaware = snapshot.as_deref().map_or_else(BTreeSet::new, |now| self.unaware_peers(now));
            loop {
                let refusals = self.announce_to(|member| unaware.contains(&member.name)).await;
                if let Some(snapshot) = &snapshot {
                    self.act_as_member(snapshot, !refusals.values().any(|why| why.contains(SAME_NAME)));
                }
                unaware = refusals.into_keys().collect();
                tokio::select! {
                    changed = in_force.changed() => match changed {
                        Ok(()) => break,
                        Err(_) => return,
                    },
                    () = self.outdated_peer_added.notified() => {
                        unaware.append(&mut self.outdated_peers.lock());
                    }
                    () = sleep(ANNOUNCE_AGAIN_AFTER), if !unaware.is_empty() => {}
                }
            }
        }
    }

    /// The members that cannot learn about this process from the membership.
    fn unaware_peers(&self, now: &AdoptedSnapshot) -> BTreeSet<String> {
        let is_known = now.view.snapshot().member(&self.me().name).is_none_or(|me| {
            me.boot == self.me().boot && (!is_callable(&self.address) || me.address == self.address)
        });
        let others = now.view.others().filter(|_| !is_known);
        others.map(|member| member.name.clone()).collect()
    }

    /// While another process holds this node's name, this one is not a member: it caches nothing, grants no leases and
    /// rejects Removes.
    fn act_as_member(&self, now: &AdoptedSnapshot, is_member: bool) {
        let acts_as_member = self.groups.view().is_some_and(|view| view.my_state().is_some());
        if !is_member && acts_as_member {
            self.groups.adopt(Arc::new(now.view.of_another_process()));
        } else if is_member && !acts_as_member && now.view.my_state().is_some() {
            self.groups.adopt(Arc::clone(&now.view));
        }
    }

    /// Verifies that the caller is the process behind its member name. `announced` is its address, if it sent one.
    pub(super) async fn check_process(&self, caller: &Caller, announced: &str) -> Result<(), String> {
        let node = &caller.node;
        let boot = caller.boot;
        let Some(in_force) = self.membership.in_force() else { return Ok(()) };
        let Some(member) = in_force.view.snapshot().member(node) else { return Ok(()) };
        // Read the hints once, because a concurrent call may change them. Only a call from another process allocates.
        let known = self.peers.with_process(member, |known, address| match boot == known || boot == 0 {
            // With a hint, running Removes that still know the previous process reach this one too.
            true => Break(!announced.is_empty() && (announced != address || boot != 0)),
            false => Continue(Member { boot: known, address: address.to_owned(), ..member.clone() }),
        });
        let known = match known {
            Continue(known) => known,
            Break(needs_hint) => {
                self.unheard_since.lock().remove(node);
                if needs_hint && is_callable(announced) {
                    self.peers.hint(node, boot, announced);
                }
                return Ok(());
            }
        };
        let address = if is_callable(announced) { announced } else { &known.address };
        // Boxed, because this future is allocated for every call from a member, and almost all of them return earlier.
        let answering = Box::pin(self.peers.process_at(&known, Instant::now() + DESCRIBE_TIMEOUT)).await;
        let present = answering.ok().filter(|(name, _)| name == node).map(|(_, boot)| boot);
        let has_replaced_former = match present {
            Some(other) if other != boot => {
                self.unheard_since.lock().remove(node);
                if known.boot == 0 {
                    self.peers.hint(node, other, &known.address);
                }
                return Err(format!("{SAME_NAME}, {node}, and the member is the one at {}", known.address));
            }
            // A hostname may already resolve to a replacement. Kubernetes starts one only after its predecessor has
            // stopped.
            Some(_) => known.address.parse::<SocketAddr>().is_ok() || !member.pod_uid.is_empty(),
            None if self.leader.is_some() => {
                return Err(format!("the ring still lists a previous process of {node}"));
            }
            None => false,
        };
        let has_released = self.groups.leases().released_by(node) == Some(known.boot);
        if known.boot != 0 && !has_replaced_former && !(has_released && present.is_some()) {
            // The previous process stops serving from its cache once its lease has expired.
            let since = *self.unheard_since.lock().entry(node.clone()).or_insert_with(Instant::now);
            if since.elapsed() < self.groups.leases().bound() {
                return Err(format!("the previous process of {node} may still be running"));
            }
        }
        self.unheard_since.lock().remove(node);
        self.peers.hint(node, boot, address);
        Ok(())
    }
}

/// False for an empty address, and for 0.0.0.0 or `[::]`, which a node announces if it is told to advertise that.
fn is_callable(address: &str) -> bool {
    let is_unspecified = address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified());
    !address.is_empty() && !is_unspecified
}
