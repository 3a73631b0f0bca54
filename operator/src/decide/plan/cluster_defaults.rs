//! The platform's defaults for fields that a CacheCluster does not set.

use std::collections::BTreeMap;

use groupcache_crds::CacheCluster;
use groupcache_crds::clients::AnonymousClients;
use groupcache_crds::cluster::SecretName;
use groupcache_crds::management::{LabelValue, MeshTunnels};
use groupcache_crds::scheduling::Toleration;
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::decide::plan::overrides::find_unknown_fields;

/// Defaults for the fields of the same names. A field in a spec replaces its default as a whole.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterDefaults {
    image_pull_secrets: Vec<SecretName>,
    node_selector: BTreeMap<String, LabelValue>,
    tolerations: Vec<Toleration>,
    priority_class_name: String,
    anonymous_clients: Option<AnonymousClients>,
    network_policy: Sources,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase", default)]
struct Sources {
    data_from: Vec<NetworkPolicyPeer>,
    admin_from: Vec<NetworkPolicyPeer>,
    mesh_tunnels: Option<MeshTunnels>,
}

impl ClusterDefaults {
    /// Reads defaults from JSON.
    ///
    /// # Errors
    /// If the text is invalid or has an unknown field: a misspelled selector could open a port to more pods.
    pub fn parse(text: &str) -> Result<Self, String> {
        let given: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
        let defaults = Self::deserialize(&given).map_err(|error| error.to_string())?;
        let mut unknown = Vec::new();
        find_unknown_fields("", &given, &serde_json::json!(defaults), &mut unknown);
        if unknown.is_empty() { Ok(defaults) } else { Err(format!("unknown fields: {}", unknown.join(", "))) }
    }

    /// The cluster with these defaults in the fields that it does not set. Its `dataFrom` is never empty.
    #[must_use]
    pub fn fill(&self, cluster: &CacheCluster) -> CacheCluster {
        let mut cluster = cluster.clone();
        let spec = &mut cluster.spec;
        fill(&mut spec.image_pull_secrets, &self.image_pull_secrets);
        fill(&mut spec.scheduling.node_selector, &self.node_selector);
        fill(&mut spec.scheduling.tolerations, &self.tolerations);
        let class = Some(self.priority_class_name.clone()).filter(|name| !name.is_empty());
        fill(&mut spec.scheduling.priority_class_name, &class);
        fill(&mut spec.anonymous_clients, &self.anonymous_clients);
        fill(&mut spec.network_policy.data_from, &self.network_policy.data_from);
        fill(&mut spec.network_policy.data_from, &vec![own_namespace()]);
        fill(&mut spec.network_policy.admin_from, &self.network_policy.admin_from);
        fill(&mut spec.network_policy.mesh_tunnels, &self.network_policy.mesh_tunnels);
        cluster
    }
}

fn own_namespace() -> NetworkPolicyPeer {
    NetworkPolicyPeer { pod_selector: Some(LabelSelector::default()), ..NetworkPolicyPeer::default() }
}

fn fill<T: Clone + Default + PartialEq>(field: &mut T, default: &T) {
    if *field == T::default() {
        field.clone_from(default);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::decide::plan::mounts::Mounts;
    use crate::decide::plan::{Defaults, children};

    fn platform() -> Defaults {
        let peers = |team: &str| json!([{"namespaceSelector": {"matchLabels": {"team": team}}}]);
        let given = json!({
            "imagePullSecrets": [{"name": "pull"}],
            "nodeSelector": {"pool": "memory"},
            "tolerations": [{"key": "cache", "operator": "Exists"}],
            "priorityClassName": "high",
            "networkPolicy": {"dataFrom": peers("shop"), "adminFrom": peers("monitoring")},
        });
        Defaults {
            cluster: ClusterDefaults::parse(&given.to_string()).expect("valid"),
            ..Defaults::default()
        }
    }

    /// The pods and the ingress rules of a cluster with this spec.
    fn planned(spec: Value) -> (Value, Value) {
        let cluster = CacheCluster::new("c", serde_json::from_value(spec).expect("a spec"));
        let plan = children(&cluster, &platform(), &Mounts::default());
        let pods = json!(plan.statefulset.expect("one"))["spec"]["template"]["spec"].clone();
        (pods, json!(plan.policy)["spec"]["ingress"].clone())
    }

    #[test]
    fn a_cluster_gets_the_defaults_of_the_fields_that_it_does_not_set() {
        let (pods, ingress) = planned(json!({}));
        assert_eq!(pods["imagePullSecrets"], json!([{"name": "pull"}]));
        assert_eq!(pods["nodeSelector"], json!({"kubernetes.io/os": "linux", "pool": "memory"}));
        assert_eq!(
            (&pods["tolerations"][0]["key"], &pods["priorityClassName"]),
            (&json!("cache"), &json!("high"))
        );
        assert_eq!(ingress[0]["from"][0]["namespaceSelector"]["matchLabels"]["team"], "shop");

        let own = json!([{"podSelector": {}}]);
        let (pods, ingress) = planned(
            json!({"scheduling": {"nodeSelector": {"disk": "fast"}}, "networkPolicy": {"dataFrom": own}}),
        );
        assert_eq!(pods["nodeSelector"], json!({"kubernetes.io/os": "linux", "disk": "fast"}));
        assert_eq!(pods["priorityClassName"], "high");
        assert_eq!(ingress[0]["from"], own);
        assert_eq!(ingress[1]["from"][0]["namespaceSelector"]["matchLabels"]["team"], "monitoring");
    }

    /// Catches: a wrong node selector that reaches all clusters at once.
    #[test]
    fn new_defaults_go_to_a_canary_first() {
        assert_ne!(platform().id(), Defaults::default().id());
    }

    #[test]
    fn a_misspelled_field_is_rejected() {
        let error = ClusterDefaults::parse(
            r#"{"networkPolicy": {"dataFrom": [{"podSelector": {"labels": {"a": "b"}}}]}}"#,
        );
        assert!(error.is_err_and(|error| error.contains("labels")));
        assert!(ClusterDefaults::parse(r#"{"nodeSelektor": {"a": "b"}}"#).is_err());
        assert_eq!(ClusterDefaults::parse("{}"), Ok(ClusterDefaults::default()));
    }
}
