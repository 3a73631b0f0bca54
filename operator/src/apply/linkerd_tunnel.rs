//! Keeps Linkerd's tunnel open to clients until the last pod that needs it has been replaced.
//!
//! A new policy applies at once, but a pod keeps the annotation that it started with, and meshed clients follow that.

use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;

use crate::apply::defaults::is_updated;
use crate::decide::plan::{Children, mesh, network};

/// StatefulSet annotation: pods with an earlier template may still get their clients through the tunnel.
const STILL_NEEDED: &str = "groupcache.dev/linkerd-tunnel";

/// Adds the tunnel to a plan whose pods bypass it, if pods of the present StatefulSet may not.
pub fn keep_while_needed(wanted: &mut Children, present: &StatefulSet) {
    let (Ok(statefulset), Some(policy)) = (&mut wanted.statefulset, &mut wanted.policy) else { return };
    let has_old_pods = present.annotations().contains_key(STILL_NEEDED) && !is_updated(present);
    if !is_proxied(statefulset) && (is_proxied(present) || has_old_pods) {
        statefulset.annotations_mut().insert(STILL_NEEDED.to_owned(), "needed".to_owned());
        network::admit_clients(policy, mesh::LINKERD_PORT);
    }
}

fn is_proxied(statefulset: &StatefulSet) -> bool {
    let pod = statefulset.spec.as_ref().and_then(|spec| spec.template.metadata.as_ref());
    pod.is_some_and(mesh::is_data_port_proxied)
}
