//! Applies and removes a cluster's PodMonitor. Its kind may not exist, so it is not watched.

use groupcache_crds::CacheCluster;
use kube::{Client, ResourceExt};

use crate::apply::{ObjectWrite, applied, orphans};
use crate::decide::plan::monitor::PodMonitor;
use crate::observe::pods::{OBJECT_REFUSED, Problem};
use crate::{apply, names, ownership};

/// The PodMonitor as of the last reconcile.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MonitorState {
    /// This process has not read it yet.
    #[default]
    Unknown,
    /// The cluster has none.
    Absent,
    /// It matched the plan. Holds the fingerprints of the plan and of the object.
    Applied(u64, u64),
}

/// Applies or removes the PodMonitor. This costs a request per reconcile if the spec asks for one, and otherwise only
/// one request in the life of the process.
///
/// # Errors
/// If the API server does not respond, or on a write conflict.
pub async fn update(
    client: &Client,
    cluster: &CacheCluster,
    wanted: Option<&PodMonitor>,
    state: &mut MonitorState,
) -> kube::Result<Option<Problem>> {
    if wanted.is_none() && *state == MonitorState::Absent {
        return Ok(None);
    }
    let api = names::api::<PodMonitor>(client, cluster);
    let present = match api.get_opt(&names::base(cluster)).await {
        Err(error) if is_unknown_kind(&error) => None,
        present => present?,
    };
    let Some(wanted) = wanted else {
        let own = present.filter(|present| ownership::foreign_reason(&present.metadata, cluster).is_none());
        if let Some(monitor) = own {
            orphans::delete(client, &monitor).await?;
        }
        *state = MonitorState::Absent;
        return Ok(None);
    };
    let plan = applied::fingerprint(wanted).1;
    if present.is_some_and(|present| *state == MonitorState::Applied(plan, applied::fingerprint(&present).1))
    {
        return Ok(None);
    }
    match apply::apply_object(client, cluster, wanted).await {
        Ok(ObjectWrite::Applied(monitor)) => {
            *state = MonitorState::Applied(plan, applied::fingerprint(&monitor).1);
            Ok(None)
        }
        Ok(ObjectWrite::Rejected(problem)) => Ok(Some(problem)),
        Err(error) if is_unknown_kind(&error) => {
            let text = format!(
                "PodMonitor {}: this API server does not know the kind; install the Prometheus operator, or set spec.monitoring.podMonitor.mode to Disabled",
                wanted.name_any()
            );
            Ok(Some(Problem { reason: OBJECT_REFUSED, text }))
        }
        Err(error) => Err(error),
    }
}

/// True if the API server does not know the kind. It then answers with plain text, not with a Status.
fn is_unknown_kind(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 404)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use kube::client::Body;

    use super::*;
    use crate::decide::plan::monitor::monitor;

    /// An API server that does not know the kind.
    fn client() -> Client {
        let service = tower::service_fn(|_: http::Request<Body>| async {
            let answer =
                http::Response::builder().status(404).header("content-type", "text/plain; charset=utf-8");
            Ok::<_, Infallible>(
                answer.body(Body::from(b"404 page not found\n".to_vec())).expect("a response"),
            )
        });
        Client::new(service, "default")
    }

    #[tokio::test]
    async fn a_missing_kind_is_reported_only_to_clusters_that_need_it() {
        let mut cluster = CacheCluster::new("c", serde_json::from_str("{}").expect("a spec"));
        cluster.metadata.namespace = Some("shop".into());
        let mut state = MonitorState::default();
        assert_eq!(update(&client(), &cluster, None, &mut state).await.expect("an answer"), None);
        assert_eq!(state, MonitorState::Absent);

        let asks = r#"{"monitoring": {"podMonitor": {"mode": "Managed"}}}"#;
        cluster.spec = serde_json::from_str(asks).expect("a spec");
        let problem = update(&client(), &cluster, monitor(&cluster, "cluster").as_ref(), &mut state)
            .await
            .expect("an answer");
        let problem = problem.expect("it is reported");
        assert!(
            problem.text.starts_with("PodMonitor c: this API server does not know the kind"),
            "{}",
            problem.text
        );
    }
}
