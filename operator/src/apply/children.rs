//! Reconciles the children of a cluster: validates and writes Secrets, chooses the defaults, removes orphans, and
//! applies changed objects.

use groupcache_control::scale_down::ScaleDown;
use groupcache_crds::CacheCluster;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;
use kube::runtime::reflector::ObjectRef;
use tokio::time::Instant;

use crate::apply::applied::AppliedPlan;
use crate::apply::first_error::FirstError;
use crate::apply::mounted::{self, SecretCheck};
use crate::apply::{self, client_secret, defaults, linkerd_tunnel, monitors, node_secrets, orphans};
use crate::context::{Context, Error, ReconcileState};
use crate::decide::clients::ClientSecret;
use crate::decide::plan;
use crate::decide::surge::Surge;
use crate::observe::pods::{self, NAME_TAKEN, OBJECT_REFUSED, Problem};
use crate::report::{events, security};
use crate::{names, user_metadata};

/// The state of the children after an update.
pub struct ChildrenState {
    /// The current StatefulSet.
    pub statefulset: StatefulSet,
    /// Why other children could not be applied.
    pub problems: Vec<Problem>,
    /// The user's Secrets that are missing or invalid, as text.
    pub pending: Vec<String>,
}

/// Copies Secrets for the nodes and, unless the cluster is paused, applies changed children. If a step fails, the error
/// is recorded in `errors` and the current StatefulSet is kept.
///
/// # Errors
/// If the StatefulSet cannot be read, because nothing is known about the pods without it.
pub async fn update(
    cluster: &CacheCluster,
    context: &Context,
    state: &mut ReconcileState,
    errors: &mut FirstError,
) -> Result<ChildrenState, Error> {
    let checked = check_secrets(cluster, context, state, errors).await;
    let mut children = Box::pin(apply_changes(cluster, context, state, errors, checked)).await?;
    children.pending.extend(state.secret_errors.iter().cloned());
    let (_, invalid) = user_metadata::valid(&cluster.spec.common_metadata);
    if !invalid.is_empty() {
        let text = format!(
            "spec.commonMetadata has entries that are not valid labels or annotations: {}",
            invalid.join(", ")
        );
        children.problems.push(Problem { reason: OBJECT_REFUSED, text: pods::truncate(&text) });
    }
    Ok(children)
}

/// Writes the operator's Secrets, and validates the user's. `None` means that the children must be left unchanged.
async fn check_secrets(
    cluster: &CacheCluster,
    context: &Context,
    state: &mut ReconcileState,
    errors: &mut FirstError,
) -> Option<SecretCheck> {
    // This comes first, because pods cannot start without the copies. Like certificate renewal, it also runs while
    // paused; otherwise loads would fail after a password rotation.
    state.secret_errors = errors.keep_error(node_secrets::update(&context.client, cluster).await)?;
    if cluster.spec.is_paused() {
        return None;
    }
    state.client_secret = errors.keep_error(client_secret::update(&context.client, cluster).await)?;
    errors.keep_error(mounted::check(&context.client, cluster, &state.client_secret).await)
}

async fn apply_changes(
    cluster: &CacheCluster,
    context: &Context,
    state: &mut ReconcileState,
    errors: &mut FirstError,
    checked: Option<SecretCheck>,
) -> Result<ChildrenState, Error> {
    let client = &context.client;
    let key = ObjectRef::from_obj(cluster);
    let is_paused = cluster.spec.is_paused();
    let Some(SecretCheck { mounts, pending }) = checked else {
        let statefulset = apply::present_statefulset(client, cluster).await?.unwrap_or_default();
        if is_paused {
            // While paused, a leaving node returns to the ring, and hands off again afterwards.
            state.scale_down = ScaleDown::default();
        }
        // The ring follows the spec even while the children are left unchanged.
        let pods = statefulset.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(0);
        state.fit_check.request(cluster, pods, Surge::of(&statefulset).replicas(cluster));
        let pending = if is_paused { Vec::new() } else { state.pending.clone() };
        return Ok(ChildrenState { statefulset, problems: Vec::new(), pending });
    };
    state.pending.clone_from(&pending);
    let present = present_statefulset(cluster, context).await?;
    if let (None, ClientSecret::Foreign(text)) = (&present, &state.client_secret) {
        // The pods would have to mount that Secret, or start without a token.
        let problems = vec![Problem { reason: NAME_TAKEN, text: text.clone() }];
        return Ok(ChildrenState { statefulset: StatefulSet::default(), problems, pending });
    }
    let choice = defaults::choose(cluster, context, present.as_ref());
    let surge = state.capacity.surge(present.as_ref());
    let mut effective = cluster.clone();
    let pods = present.as_ref().and_then(|set| set.spec.as_ref()?.replicas).unwrap_or(0);
    state.fit_check.request(cluster, pods, surge.replicas(cluster));
    effective.spec.replicas = state.fit_check.members().unwrap_or_else(|| surge.replicas(cluster));
    let mut wanted = plan::children(&effective, &choice.defaults, &mounts);
    if let Ok(set) = &mut wanted.statefulset {
        let replicas = state.scale_down.replicas(effective.spec.replicas, pods, Instant::now());
        set.spec.get_or_insert_default().replicas = Some(state.fit_check.pods().unwrap_or(replicas));
        set.annotations_mut().extend(choice.annotations);
        surge.record(set);
    }
    if let Some(present) = &present {
        linkerd_tunnel::keep_while_needed(&mut wanted, present);
    }
    if let Some(budget) = &mut wanted.budget {
        plan::disruption::do_without(budget, state.capacity.pods_outside_budget());
    }
    state.pinned = choice.pinned;
    errors.keep_error(orphans::remove(client, cluster, &wanted, &context.children).await);
    let monitor = monitors::update(client, cluster, wanted.monitor.as_ref(), &mut state.monitor).await;
    let mut problems: Vec<Problem> = errors.keep_error(monitor).flatten().into_iter().collect();
    context.save_state(&key, state.clone());
    if let Some(statefulset) = state.applied.unchanged(&wanted, &context.children) {
        return Ok(ChildrenState { statefulset, problems, pending });
    }
    let result = errors.keep_error(apply::apply_children(client, cluster, &wanted).await).unwrap_or_default();
    if result.problems.is_empty() && result.statefulset.is_some() {
        state.applied = AppliedPlan::new(&wanted, result.fingerprints);
        context.save_state(&key, state.clone());
    }
    if let Some((before, now)) = present.as_ref().zip(result.statefulset.as_ref()) {
        report_changes(cluster, context, before, now).await;
    }
    let statefulset = match result.statefulset {
        None => apply::present_statefulset(client, cluster).await?.unwrap_or_default(),
        Some(statefulset) => statefulset,
    };
    problems.splice(0..0, result.problems);
    Ok(ChildrenState { statefulset, problems, pending })
}

/// Warns of changes to the StatefulSet that the user may not expect.
async fn report_changes(cluster: &CacheCluster, context: &Context, before: &StatefulSet, now: &StatefulSet) {
    security::compare_templates(&context.recorder, cluster, before, now).await;
    if Surge::of(before) == Surge::Added
        && let Surge::Skipped { cause, .. } = Surge::of(now)
    {
        let note = format!("the rollout continues without a surge pod, and may lose entries: {cause}");
        events::warn(&context.recorder, cluster, "SurgeSkipped", &note).await;
    }
}

/// The current StatefulSet. Falls back to the API server if the watch has not delivered it yet; otherwise pods could
/// terminate before their handoff.
async fn present_statefulset(cluster: &CacheCluster, context: &Context) -> kube::Result<Option<StatefulSet>> {
    let key = ObjectRef::new(&names::base(cluster)).within(&cluster.namespace().unwrap_or_default());
    if let Some(set) = context.children.statefulsets.get(&key) {
        return Ok(Some((*set).clone()));
    }
    apply::present_statefulset(&context.client, cluster).await
}
