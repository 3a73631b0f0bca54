//! The steps of a reconcile, in order: apply the objects, observe the pods, update the ring and push it, evict outdated
//! pods, write the status.

use std::collections::HashMap;
use std::time::Duration;

use groupcache_control::endpoint::Endpoint;
use groupcache_control::ledger::settle::{SettleInput, Settlement};
use groupcache_control::ledger::{Ledger, LedgerError, ObservedVersions};
use groupcache_control::peer_check::{PeerCheckInput, PeerCheckOutcome};
use groupcache_control::report::{self, Report};
use groupcache_control::roster::Roster;
use groupcache_control::step::{Step, StepInput, step};
use groupcache_crds::CacheCluster;
use groupcache_crds::status::CacheClusterStatus;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;
use kube::runtime::controller::Action;
use kube::runtime::reflector::ObjectRef;
use tokio::time::Instant;

use crate::apply::StatusWrite;
use crate::apply::children::ChildrenState;
use crate::apply::first_error::FirstError;
use crate::apply::{children, evict, surge_label};
use crate::certificates::OperatorCredentials;
use crate::context::{Context, Error, ReconcileState};
use crate::decide::deferred::SpecConfiguration;
use crate::decide::pinned::PinnedDefaults;
use crate::decide::roll::Rollout;
use crate::decide::{clients, peers, plan, room, surge};
use crate::ledger::{recovery, signature, store};
use crate::names::Key;
use crate::observe::pods::{NAME_TAKEN, Problem};
use crate::observe::rejected_pods;
use crate::observe::{ClusterState, observe, version_in};
use crate::push::{Target, VersionedSnapshot};
use crate::report::status::Facts;
use crate::report::{events, security, status};
use crate::{apply, certificates};

/// The resync interval, because watches can miss events.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(300);
/// The interval for clusters that use Secrets from the user, which the operator does not watch.
const SECRETS_INTERVAL: Duration = Duration::from_secs(30);
/// The requeue delay after a conflict on the status.
const CONFLICT_PAUSE: Duration = Duration::from_secs(1);
/// The bounds of the delay before retrying a rejected object or a missing Secret. Within them, the delay equals how
/// long the problem has lasted.
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(60));

/// What a reconcile has read from the API server and the nodes.
#[derive(Clone, Copy)]
struct Observations<'a> {
    objects: &'a ClusterState,
    statefulset: &'a StatefulSet,
    reports: &'a HashMap<String, Report>,
}

/// Reconciles one cluster.
///
/// # Errors
/// See [`Error`]; the caller retries.
pub async fn reconcile(cluster: &CacheCluster, context: &Context) -> Result<Action, Error> {
    if cluster.metadata.deletion_timestamp.is_some() {
        // Kubernetes deletes the children with their owner.
        return Ok(Action::await_change());
    }
    if context.deposed.is_cancelled() {
        return Err(Error::Deposed);
    }
    let key = ObjectRef::from_obj(cluster);
    let now = Timestamp::now();

    let mut state = prepare_state(cluster, context, &key).await?;
    // Steps that the ring does not need may fail. Their first error is returned at the end.
    let mut errors = FirstError::default();
    let ChildrenState { statefulset, mut problems, pending } =
        children::update(cluster, context, &mut state, &mut errors).await?;
    let observed = observe(&context.client, cluster, statefulset.metadata.uid.as_deref(), now).await?;
    if let Some(text) = &observed.ledger.foreign {
        problems.push(Problem { reason: NAME_TAKEN, text: text.clone() });
        return without_ledger(cluster, context, &problems, now).await;
    }
    let missing = missing_pods(cluster, context, &statefulset, &observed, &mut state, &mut errors).await;
    let reports = context.push.reports(&key).all();
    let nodes = certificates::nodes(&observed.endpoints, &reports);
    let updated = certificates::update(&context.client, cluster, Some(&nodes), &mut state.credentials).await;
    let certificates = state.update_certificates(errors.keep_error(updated));
    problems.extend(errors.error().and_then(|error| context.lasting_problem(&key, error)));

    let seen = Observations { objects: &observed, statefulset: &statefulset, reports: &reports };
    let ring = update_ring(cluster, context, seen, &certificates, &mut state).await?;
    let RingState { ledger, spec, roster, settlement, peers } = &ring;

    errors.keep_error(store::update_metadata(&context.client, cluster, &observed.ledger, ledger).await);

    let rollout = advance_rollout(cluster, context, seen, &ring, missing, &mut state, &mut errors).await;
    problems.extend(rollout.problems);

    let pinned = state.pinned.as_ref();
    let facts = Facts {
        cluster,
        defaults: &context.defaults.cluster,
        image: pinned.map_or_else(|| plan::image(cluster, &context.defaults), |pinned| &pinned.image),
        waits: pinned.map(|pinned| pinned.until.as_str()),
        statefulset: &statefulset,
        pods: &observed.pods,
        leftover: &observed.leftover,
        outdated: rollout.outdated,
        blocked: rollout.blocked.as_deref(),
        endpoints: &observed.endpoints,
        ledger,
        settlement,
        reports: &reports,
        guarded: &roster.guarded,
        peers,
        problems: &problems,
        pending: &pending,
        certificates: &certificates,
        deferred: spec.deferred(ledger),
        spec_errors: spec.errors(),
        now,
    };
    set_metrics(context, &key, &facts, &state);
    let written = errors.keep_error(write_status(cluster, context, &status::status(&facts)).await);

    let waited = state.update_waiting(!facts.is_done(), cluster.metadata.generation, Instant::now());
    let handover = state.scale_down.update(ledger, &reports, Instant::now());
    context.save_state(&key, state);
    let timers = [
        roster.recheck_after,
        settlement.recheck_after(),
        peers.recheck_after,
        handover,
        rollout.recheck_after,
    ];
    let ring_timer = timers.into_iter().flatten().min();
    errors.into_result(ring_timer)?;
    Ok(next_reconcile(cluster, waited, ring_timer, written))
}

/// Updates the metrics of the certificates and the membership.
fn set_metrics(context: &Context, key: &Key, facts: &Facts<'_>, state: &ReconcileState) {
    let lifetimes = certificates::lifetimes(facts.cluster, state.credentials.as_ref());
    context.metrics.set_certificates(key, facts.certificates, &lifetimes);
    context.metrics.set_membership(key, &facts.ledger.snapshot, facts.unconverged(), facts.guarded.len());
}

/// A rollout after a step.
struct RolloutStep {
    /// The number of pods with an old template.
    outdated: usize,
    /// Why the next of them may not be evicted.
    blocked: Option<String>,
    problems: Vec<Problem>,
    recheck_after: Option<Duration>,
}

/// Decides about the surge pod, and evicts the next outdated pod if that loses nothing. `missing` says why there are
/// fewer pods than desired.
async fn advance_rollout(
    cluster: &CacheCluster,
    context: &Context,
    seen: Observations<'_>,
    ring: &RingState,
    missing: Option<Problem>,
    state: &mut ReconcileState,
    errors: &mut FirstError,
) -> RolloutStep {
    let Observations { objects, statefulset, reports } = seen;
    let waits = state.pinned.as_ref().and_then(PinnedDefaults::pods_wait);
    let mut rollout = Rollout::of(cluster, &objects.pods, statefulset, &ring.ledger, reports, waits)
        .stopping_at(&ring.peers.not_working);
    let surge_timer =
        state.capacity.update(cluster, statefulset, &mut rollout, missing.as_slice(), Instant::now());
    state.cpu_request.update(&context.recorder, cluster, &rollout).await;
    // A quota that only leaves no room for a surge pod needs no action.
    let has_all_pods = usize::try_from(cluster.spec.replicas).is_ok_and(|all| objects.pods.len() >= all);
    let missing = missing.filter(|problem| !(has_all_pods && room::is_over_quota(problem)));
    let fit = state.fit_check.update(cluster, &rollout, &ring.ledger, reports);
    // A broken pod is replaced even so, because the entries may fit once it serves again.
    let is_too_full = fit.problem.is_some() && rollout.next().is_some_and(|pod| pod.ready);
    let blocked = if is_too_full { None } else { evict_next(cluster, context, &rollout, errors).await };
    RolloutStep {
        outdated: rollout.outdated().count(),
        blocked,
        problems: missing.into_iter().chain(fit.problem).collect(),
        recheck_after: surge_timer.into_iter().chain(fit.recheck_after).min(),
    }
}

/// Evicts the next outdated pod, unless the cluster is paused. Returns why it cannot be evicted.
async fn evict_next(
    cluster: &CacheCluster,
    context: &Context,
    rollout: &Rollout<'_>,
    errors: &mut FirstError,
) -> Option<String> {
    if cluster.spec.is_paused() {
        return None;
    }
    errors.keep_error(surge_label::update(&context.client, cluster, rollout).await)?;
    errors.keep_error(evict::next(cluster, context, rollout).await).flatten()
}

/// Reports that the ledger's name belongs to another object. Nothing else can be done until the name is free.
async fn without_ledger(
    cluster: &CacheCluster,
    context: &Context,
    problems: &[Problem],
    now: Timestamp,
) -> Result<Action, Error> {
    write_status(cluster, context, &status::without_ledger(cluster, problems, now)).await?;
    Ok(Action::requeue(RETRY_PAUSES.0))
}

/// Why there are fewer pods than desired.
async fn missing_pods(
    cluster: &CacheCluster,
    context: &Context,
    statefulset: &StatefulSet,
    observed: &ClusterState,
    state: &mut ReconcileState,
    errors: &mut FirstError,
) -> Option<Problem> {
    let wanted = statefulset.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(0);
    let missing = i32::try_from(observed.pods.len()).is_ok_and(|present| present < wanted);
    let since = &mut state.missing_since;
    errors
        .keep_error(rejected_pods::find_cause(&context.client, cluster, statefulset, missing, since).await)
        .flatten()
}

/// When the next reconcile is due even if nothing changes.
fn next_reconcile(
    cluster: &CacheCluster,
    waited: Option<Duration>,
    ring_timer: Option<Duration>,
    written: Option<StatusWrite>,
) -> Action {
    let reads_secrets = cluster.spec.tls.peer.secret_name.is_some()
        || cluster.spec.tls.data.is_some()
        || cluster.spec.access.is_some()
        || !cluster.spec.settings().secrets().is_empty();
    let longest = if reads_secrets { SECRETS_INTERVAL } else { RECONCILE_INTERVAL };
    // There is no event when a name becomes free, a Secret is created, a disruption budget allows an eviction, or the
    // API server accepts an object.
    let retry = waited.map(|waited| {
        let pause = waited.clamp(RETRY_PAUSES.0, RETRY_PAUSES.1);
        // Add jitter, so that clusters waiting for the same thing do not poll at the same time.
        pause.mul_f64(rand::random_range(0.8..=1.0))
    });
    let conflict = (written == Some(StatusWrite::Conflict)).then_some(CONFLICT_PAUSE);
    let soonest = [ring_timer, retry, conflict].into_iter().flatten().min();
    Action::requeue(soonest.unwrap_or(longest).min(longest))
}

/// Loads the reconcile state, and ensures that certificates exist, because pods cannot start without them.
async fn prepare_state(
    cluster: &CacheCluster,
    context: &Context,
    key: &Key,
) -> Result<ReconcileState, Error> {
    let mut state = context.load_state(key, cluster);
    if state.credentials.is_none() {
        state.certificates =
            Some(certificates::update(&context.client, cluster, None, &mut state.credentials).await?);
        context.save_state(key, state.clone());
    }
    Ok(state)
}

/// Writes a changed status, and the events for the changes.
///
/// # Errors
/// If the API server rejects it or does not respond.
pub async fn write_status(
    cluster: &CacheCluster,
    context: &Context,
    status: &CacheClusterStatus,
) -> Result<StatusWrite, Error> {
    let key = ObjectRef::from_obj(cluster);
    context.metrics.set_conditions(&key, &status.conditions);
    let written = apply::apply_status(&context.client, cluster, status).await?;
    if written != StatusWrite::Unchanged {
        context.known_versions.mark_changed(&key);
    }
    if written == StatusWrite::Written {
        events::publish_changes(&context.recorder, cluster, &status.conditions).await;
    }
    Ok(written)
}

/// The ring after an update.
struct RingState {
    ledger: Ledger,
    spec: SpecConfiguration,
    roster: Roster,
    settlement: Settlement,
    peers: PeerCheckOutcome,
}

/// Updates the ring: checks that the nodes reach each other and what has settled, computes the roster, writes the
/// ledger if it has changed, and pushes it to the nodes.
async fn update_ring(
    cluster: &CacheCluster,
    context: &Context,
    seen: Observations<'_>,
    certificates: &certificates::CertificateState,
    state: &mut ReconcileState,
) -> Result<RingState, Error> {
    let Observations { objects: observed, statefulset, reports } = seen;
    let uid = cluster.uid().unwrap_or_default();
    let credentials = state.credentials.as_ref().map(|credentials| credentials.reloader().current());
    let ledger = observed.ledger.verified(credentials.as_deref());
    let ledger = ledger.filter(|ledger| ledger.snapshot.cluster_uid() == uid);
    let known = ObservedVersions {
        status: version_in(cluster.status.as_ref()),
        reported: report::highest(reports),
        written: state.written,
        recovered: false,
        claimed_epoch: 0,
    };
    let targets = targets(observed, certificates, state.credentials.as_ref());
    let recovered =
        recovery::recovered(ledger, &uid, known, &mut state.nodes_asked, &targets, credentials.as_deref())
            .await;
    let known = ObservedVersions { recovered: recovered.is_some(), ..known };
    let ledger = recovered.as_ref().or(ledger);
    let with_defaults = context.defaults.cluster.fill(cluster);
    let access = clients::access(&with_defaults, &state.client_secret, &observed.pods, ledger);
    let spec = SpecConfiguration::of(cluster, access, &observed.pods, reports);
    // Read only now, because waiting for the nodes takes time.
    let now = Instant::now();
    let peers = state.peer_check.update(&PeerCheckInput {
        now,
        ledger,
        endpoints: &observed.endpoints,
        reports,
        limit: peers::hold_limit(cluster, statefulset),
        is_reported: peers::is_reported(cluster),
    });
    let kept = state.fit_check.members().and_then(|members| usize::try_from(members).ok());
    let replicas = kept.unwrap_or_else(|| surge::effective_replicas(cluster, statefulset));
    let input = StepInput {
        now,
        cluster_uid: uid,
        ledger,
        known,
        endpoints: &observed.endpoints,
        reports,
        alive: &observed.alive,
        held: &peers.held,
        replicas,
        // No pod terminates while paused, and with zero replicas there is no node to hand off to.
        staying: if cluster.spec.is_paused() || replicas == 0 { usize::MAX } else { replicas },
        // The operator changes the ring without a majority of its members, so it need not hurry.
        third_owner_early: false,
        configuration: spec.for_ledger(ledger),
        signer: state.credentials.as_ref().map(|credentials| credentials.signer().fingerprint()),
    };
    let Step { roster, next } = match step(input, &mut state.settling, &mut state.roster_timers) {
        Err(refused @ LedgerError::Deposed { .. }) => {
            return Err(stop_if_deposed(cluster, context, state, refused).await);
        }
        step => step?,
    };
    let ledger = match (next, ledger) {
        (Some(next), _) => {
            let next = sign(next, state.credentials.as_ref())?;
            write(cluster, context, observed, &next).await?;
            if let Some(before) = ledger {
                security::compare_ledgers(&context.recorder, cluster, before, &next).await;
            }
            state.written = Some(next.version());
            next
        }
        (None, Some(ledger)) => ledger.clone(),
        // Not possible: without a ledger, a step always returns one.
        (None, None) => return Err(LedgerError::Invalid("there is no current snapshot".to_owned()).into()),
    };
    let input = SettleInput { now, ledger: &ledger, reports, alive: &observed.alive };
    let settlement = state.settling.update(&input);
    warn_if_blocked(cluster, &ledger, &roster);
    let key = ObjectRef::from_obj(cluster);
    let snapshot =
        VersionedSnapshot { version: ledger.version(), signed: ledger.to_wire(), held: peers.held.clone() };
    context.push.publish(&key, snapshot, targets);
    context.save_state(&key, state.clone());
    Ok(RingState { ledger, spec, roster, settlement, peers })
}

/// Adds the CA's signature, if there is a CA.
fn sign(next: Ledger, credentials: Option<&OperatorCredentials>) -> Result<Ledger, LedgerError> {
    let Some(credentials) = credentials else { return Ok(next) };
    signature::sign(next, credentials.signer()).map_err(|error| LedgerError::SigningFailed(error.to_string()))
}

async fn write(
    cluster: &CacheCluster,
    context: &Context,
    observed: &ClusterState,
    next: &Ledger,
) -> Result<(), Error> {
    if context.deposed.is_cancelled() {
        return Err(Error::Deposed);
    }
    store::write(&context.client, cluster, &observed.ledger, next).await?;
    let snapshot = &next.snapshot;
    let members = snapshot.members().len();
    let earlier = snapshot.previous_memberships().len();
    let version = next.version();
    let settled = snapshot.settled();
    tracing::info!(cluster = %cluster.name_any(), %version, %settled, members, earlier, "a new version of the ledger was written");
    Ok(())
}

/// Logs that the members should change now, but cannot.
fn warn_if_blocked(cluster: &CacheCluster, ledger: &Ledger, roster: &Roster) {
    if ledger.has_max_previous() && ledger.snapshot.members() != roster.members {
        tracing::warn!(
            cluster = %cluster.name_any(), namespace = ?cluster.namespace(), version = %ledger.version(),
            "membership changes are blocked until a previous membership has settled; see the condition RingConverged"
        );
    }
}

/// Handles a ledger whose epoch is higher than this process's. If this process has lost the Lease, a successor wrote
/// it, and this process stops. Otherwise a user did, and the operator continues.
async fn stop_if_deposed(
    cluster: &CacheCluster,
    context: &Context,
    state: &mut ReconcileState,
    refused: LedgerError,
) -> Error {
    if !context.claim.is_valid().await {
        context.deposed.cancel();
        return refused.into();
    }
    state.written = None;
    context.save_state(&ObjectRef::from_obj(cluster), state.clone());
    Error::Overwritten
}

/// The nodes that get the ledger: all with an address, also leaving ones, which hand off to the members in it.
///
/// If the cluster port needs certificates and there are none yet, nothing is sent.
fn targets(
    observed: &ClusterState,
    certificates: &certificates::CertificateState,
    credentials: Option<&OperatorCredentials>,
) -> Vec<Target> {
    if *certificates != certificates::CertificateState::Disabled && credentials.is_none() {
        return Vec::new();
    }
    let target = |endpoint: &Endpoint| Target {
        name: endpoint.name.clone(),
        pod_uid: endpoint.pod_uid.clone(),
        address: endpoint.address.clone(),
        reloader: credentials.map(|credentials| credentials.reloader().clone()),
    };
    observed.endpoints.iter().map(target).collect()
}

#[cfg(test)]
mod tests;
