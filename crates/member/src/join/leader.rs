//! Membership without an operator: members discover each other by gossip and elect a leader.
//!
//! As in the operator, `groupcache-control` decides on the next membership. Where the operator relies on its ledger for
//! consistency, this leader needs a majority in every membership in effect (`crates/control/src/leader.rs`), which
//! prevents split brain. See `docs/design/membership.md`.
//!
//! * This file: determines the role of this process.
//! * `round`: one round of the leader, which asks all processes to follow it and writes the next membership.
//! * [`bootstrap`]: which process may start a new ring, and when.
//! * [`mod@follow`]: handles requests to follow a leader.
//! * `liveness`: which members are alive, and which have terminated.
//! * `readiness`: when this process is ready.
//! * `observation`: converts gossip and responses to the input of `groupcache-control`.
//! * `state`: the leader's state between rounds.
//! * [`client`]: calls to other processes.

use std::sync::Arc;
use std::time::Duration;

use crate::join::gossip::process::Process;
use crate::join::gossip::seeds::Seeds;
use groupcache_control::leader;
use groupcache_process::log_limiter::LogLimiter;
use groupcache_proto::cluster::{Configuration, DeclareGoneRequest};
use groupcache_ring::{Member, Snapshot, State};
use groupcache_tls::authority::Authority;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::gone_members::{DeclarationError, GoneMembers};
use crate::join::leader::bootstrap::EarlierRing;
use crate::join::leader::client::LeaderClient;
use crate::join::leader::follow::FollowedLeader;
use crate::join::leader::liveness::{has_ended, is_alive};
use crate::join::leader::state::LeaderState;
use crate::membership::{AdoptedSnapshot, Membership, REPEAT_WARNING_AFTER};

pub mod bootstrap;
pub mod client;
pub mod follow;
mod liveness;
mod observation;
pub(crate) mod readiness;
mod round;
mod state;

/// Pause between two rounds while a change is in progress.
const ACTIVE_PAUSE: Duration = Duration::from_millis(250);

/// Pause between rounds when nothing is changing. A change in the set of live processes cuts it short.
const IDLE_PAUSE: Duration = Duration::from_secs(1);

/// The part of a process's status that others must know.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalStatus {
    /// It holds a read lease.
    pub serves: bool,
    /// It is receiving a handoff after the last ring change.
    pub taking_over: bool,
    /// It is draining.
    pub draining: bool,
    /// The zone in which it runs; empty if unknown.
    pub zone: String,
    /// The machine that it runs on; if empty, the host of its address.
    pub machine: String,
}

/// This process's part in leader election and, while it is the leader, in writing memberships.
pub struct Leader {
    me: Process,
    membership: Arc<Membership>,
    client: Arc<dyn LeaderClient>,
    /// The live processes, this one included.
    alive: watch::Receiver<Arc<[Process]>>,
    seeds: watch::Receiver<Seeds>,
    /// Signs memberships. It is the same in every process.
    authority: Authority,
    /// The groups and loaders from this process's configuration file.
    own_configuration: Option<Configuration>,
    local_status: Box<dyn Fn() -> LocalStatus + Send + Sync>,
    following: Mutex<FollowedLeader>,
    /// The ring that this node belonged to before it restarted.
    earlier: Option<EarlierRing>,
    gone: Mutex<GoneMembers>,
    /// Most problems persist over many rounds.
    log_limiter: LogLimiter,
}

impl std::fmt::Debug for Leader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Leader").field("me", &self.me).finish_non_exhaustive()
    }
}

/// The role of this process in the ring.
enum Role {
    /// It is the leader, and writes the next memberships.
    Leader(Arc<AdoptedSnapshot>),
    /// It bootstraps a ring by writing the first membership.
    Bootstrapper,
    /// It waits until a leader asks it to follow.
    Follower,
}

impl Leader {
    /// Creates the participant; [`Leader::run`] starts it.
    #[must_use]
    pub fn new(
        me: Process,
        membership: Arc<Membership>,
        client: Arc<dyn LeaderClient>,
        (alive, seeds): (watch::Receiver<Arc<[Process]>>, watch::Receiver<Seeds>),
        authority: Authority,
        own_configuration: Option<Configuration>,
        local_status: Box<dyn Fn() -> LocalStatus + Send + Sync>,
    ) -> Self {
        let following = Mutex::new(FollowedLeader::none(Instant::now()));
        let log_limiter = LogLimiter::new(REPEAT_WARNING_AFTER);
        Leader {
            me,
            membership,
            client,
            alive,
            seeds,
            authority,
            own_configuration,
            local_status,
            following,
            earlier: None,
            gone: Mutex::default(),
            log_limiter,
        }
    }

    /// Adds the ring that this node belonged to before it restarted.
    #[must_use]
    pub fn with_earlier_ring(self, earlier: Option<EarlierRing>) -> Self {
        Leader { earlier, ..self }
    }

    /// Accepts that members have terminated for good. Every process is told, because any may become the leader.
    pub(crate) fn declare_gone(&self, request: &DeclareGoneRequest) -> Result<(), DeclarationError> {
        let ring = self.membership.ring().ok_or(DeclarationError::NoRing)?;
        let alive = self.alive.borrow().clone();
        let gone =
            GoneMembers::named(&request.names, ring.view.snapshot(), |member| is_alive(member, &alive))?;
        if !request.dry_run {
            tracing::warn!(members = request.names.join(", "), "an administrator has declared members gone");
            *self.gone.lock() = gone;
        }
        Ok(())
    }

    /// Takes part in the ring, until it is cancelled.
    pub async fn run(&self) {
        let mut state = LeaderState::default();
        let mut alive = self.alive.clone();
        loop {
            let now = Instant::now();
            self.following.lock().note_serving((self.local_status)().serves, now);
            let live = alive.borrow_and_update().clone();
            for process in live.iter() {
                self.gone.lock().note_alive(&process.uid());
            }
            let pause = match self.role(&live, &state) {
                Role::Leader(ring) => round::run(self, &ring, &live, &mut state).await,
                Role::Bootstrapper => round::bootstrap_ring(self, &live, &mut state).await,
                Role::Follower => {
                    state = LeaderState { later: state.later, ..LeaderState::default() };
                    ACTIVE_PAUSE
                }
            };
            if let Ok(Err(_)) = timeout(pause, alive.changed()).await {
                // The gossip has ended, so `changed` returns immediately.
                sleep(pause.max(ACTIVE_PAUSE)).await;
            }
        }
    }

    /// Waits until the others have a quorum without this process, which is leaving. If it left while it is the only
    /// voter of a membership in effect, they would wait for it forever.
    pub async fn wait_for_quorum_without_me(&self) {
        while let Some(ring) = self.membership.ring() {
            let alive = self.alive.borrow().clone();
            let me = self.me.uid();
            let stays = |member: &Member| member.pod_uid != me && is_alive(member, &alive);
            let is_owner = ring.view.my_state() == Some(State::Active);
            let can_leave = !is_owner && leader::has_majority(ring.view.snapshot(), stays);
            if can_leave || !ring.view.snapshot().members().iter().any(stays) {
                return;
            }
            sleep(ACTIVE_PAUSE).await;
        }
    }

    /// Leaves the ring if it has permanently lost its quorum.
    fn leave_if_over(&self, ring: &Snapshot, alive: &[Process]) -> bool {
        let is_over = leader::has_lost_majority(ring, |member| has_ended(member, alive));
        if is_over {
            tracing::warn!(
                "this ring has ended, because a majority of its voters have terminated; bootstrapping a new ring"
            );
            self.membership.leave();
        }
        is_over
    }

    fn role(&self, alive: &[Process], state: &LeaderState) -> Role {
        let Some(ring) = self.membership.ring() else {
            let seeds = bootstrap::seeds(self, alive);
            let is_bootstrapper = bootstrap::bootstrapper(alive, &seeds)
                .is_some_and(|bootstrapper| *bootstrapper == self.me.id);
            return if is_bootstrapper && bootstrap::may_bootstrap(self, alive) {
                Role::Bootstrapper
            } else {
                Role::Follower
            };
        };
        let newest = state.newest_of(ring.view.snapshot());
        if self.leave_if_over(newest, alive) {
            return Role::Follower;
        }
        let version = ring.view.version();
        match leader::leader(newest, |member| is_alive(member, alive)) {
            Some(member) if member.pod_uid == self.me.uid() => Role::Leader(ring),
            // This process has transferred leadership, but the new leader does not have that membership yet.
            Some(member) if state.wrote(version) && !state.has(member, version) => Role::Leader(ring),
            _ => Role::Follower,
        }
    }
}

#[cfg(test)]
mod tests;
