//! Warns about nodes without a CPU request. On a busy host they get almost no CPU time, and miss their heartbeats.

use groupcache_crds::CacheCluster;
use kube::runtime::events::Recorder;

use crate::decide::roll::Rollout;
use crate::observe::pods::PodFacts;
use crate::report::events;

const REASON: &str = "NoCpuRequest";
const NOTE: &str = "the nodes have no CPU request, so a busy host can starve them until they lose their read leases: \
    set spec.resources.requests.cpu";

/// Gives the warning once for each pod template.
#[derive(Clone, Debug, Default)]
pub struct CpuRequestWarning {
    /// The revision of the template that it was last given for.
    revision: Option<String>,
}

impl CpuRequestWarning {
    /// Warns if a pod with the newest template has no request. The spec alone does not tell, because a limit, a
    /// LimitRange or an autoscaler may supply one.
    pub async fn update(&mut self, recorder: &Recorder, cluster: &CacheCluster, rollout: &Rollout<'_>) {
        if self.revision.as_deref() != rollout.update_revision && rollout.updated().any(lacks_request) {
            self.revision = rollout.update_revision.map(str::to_owned);
            events::warn(recorder, cluster, REASON, NOTE).await;
        }
    }
}

fn lacks_request(pod: &PodFacts) -> bool {
    pod.resources.get("requests.cpu").is_none_or(|amount| *amount == 0)
}
