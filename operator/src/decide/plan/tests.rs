//! Compares the children with the YAML files in `golden/`. `UPDATE_GOLDEN=1 cargo test` regenerates them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use groupcache_crds::CacheCluster;
use k8s_openapi::api::core::v1::PodTemplateSpec;

use super::*;

fn defaults() -> Defaults {
    Defaults {
        node_image: "registry.example/groupcache-node:1".into(),
        namespace: "operators".into(),
        ..Defaults::default()
    }
}

fn cluster(name: &str, spec: &str) -> CacheCluster {
    let mut cluster = CacheCluster::new(name, serde_yaml::from_str(spec).expect("a spec"));
    cluster.metadata.namespace = Some("shop".into());
    cluster.metadata.uid = Some("0f".into());
    cluster
}

const FULL: &str = "
replicas: 5
image: registry.example/other:2
imagePullPolicy: Always
drainSeconds: 5
resources: { requests: { cpu: 250m, memory: 512Mi }, limits: { memory: 1.5Gi } }
memory: { cachePercent: 60 }
loaders: [{ name: people, http: { url: 'http://people/{key}' } }]
groups: [{ name: users, maxBytes: 64Mi }]
imagePullSecrets: [{ name: registry }]
podOverrides: { runtimeClassName: gvisor, containers: [{ name: cache, env: [{ name: TZ, value: UTC }] }, { name: proxy, image: proxy }] }
scheduling:
  spread: Required
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms: [{ matchExpressions: [{ key: arch, operator: In, values: [amd64] }] }]
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - { weight: 10, podAffinityTerm: { topologyKey: rack, labelSelector: { matchLabels: { app: noisy } } } }
  nodeSelector: { disk: fast }
  priorityClassName: high
  tolerations: [{ key: cache, operator: Equal, value: memory, effect: NoExecute, tolerationSeconds: 30 }]
podMetadata: { labels: { team: shop, groupcache.dev/cluster: other }, annotations: { mesh.example/inject: 'false' } }
serviceMetadata: { annotations: { dns.example/hostname: cache.example } }
balancedService: { type: LoadBalancer, trafficDistribution: PreferClose }
podDisruptionBudget: { maxUnavailable: 2 }
networkPolicy: { mode: Disabled }
redis: {}
tls: { data: { secretName: shown } }
access: { secretName: tokens, tokens: [{ name: shop, groups: [users], verbs: [Get] }] }
databases: [{ name: shop, address: 'postgres:5432', secretName: login }]
monitoring: { podMonitor: { mode: Managed, intervalSeconds: 15, labels: { release: prometheus, groupcache.dev/cluster: other } } }
";

fn children(cluster: &CacheCluster, defaults: &Defaults) -> Children {
    super::children(cluster, defaults, &Mounts::in_spec(cluster))
}

fn rendered(children: &Children) -> String {
    let services = children.services.iter().map(yaml);
    let around = [children.budget.as_ref().map(yaml), children.policy.as_ref().map(yaml)];
    let around = around.into_iter().chain([children.monitor.as_ref().map(yaml)]).flatten();
    services
        .chain([yaml(children.statefulset.as_ref().expect("one"))])
        .chain(around)
        .collect::<Vec<_>>()
        .join("---\n")
}

fn yaml(object: &impl Serialize) -> String {
    serde_yaml::to_string(object).expect("YAML")
}

fn check(file: &str, cluster: &CacheCluster) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("src/decide/plan/golden").join(file);
    let now = rendered(&children(cluster, &defaults()));
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::create_dir_all(path.parent().expect("a folder")).expect("the folder");
        std::fs::write(&path, &now).expect("the file is written");
    }
    let golden = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(golden == now, "{file} differs; look at it with UPDATE_GOLDEN=1 and git diff. Now:\n{now}");
}

#[test]
fn the_children_of_the_smallest_cluster() {
    check("smallest.yaml", &cluster("quick", "{}"));
}

#[test]
fn the_children_of_a_full_cluster() {
    check("full.yaml", &cluster("full", FULL));
}

#[test]
fn groups_loaders_and_databases_do_not_change_the_pods() {
    let with = cluster("quick", FULL);
    let mut without = with.clone();
    without.spec.groups.clear();
    without.spec.loaders.clear();
    without.spec.databases.clear();
    // Rules reach running nodes; only the name of the Secret with the tokens is in the pod template.
    without.spec.access.as_mut().expect("rules").tokens.clear();
    assert_eq!(children(&with, &defaults()), children(&without, &defaults()));
}

#[test]
fn a_request_to_restart_changes_the_pods_and_nothing_else() {
    let before = cluster("quick", "{}");
    let mut after = before.clone();
    after.metadata.annotations = Some([(crate::names::RESTARTED_AT.to_owned(), "now".to_owned())].into());
    let before = children(&before, &defaults());
    let after = children(&after, &defaults());
    assert_eq!(before.services, after.services);
    assert_ne!(before.statefulset, after.statefulset);
}

/// Catches: our constraints beside the user's; a selector from the user that is replaced.
#[test]
fn the_users_spread_constraints_replace_ours_and_get_a_selector_if_they_have_none() {
    let spec = "scheduling: { topologySpreadConstraints: [
        { maxSkew: 2, topologyKey: rack, whenUnsatisfiable: DoNotSchedule, minDomains: 3, matchLabelKeys: [team] },
        { maxSkew: 1, topologyKey: zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: { matchLabels: { app: any } } } ] }";
    let statefulset = children(&cluster("quick", spec), &defaults()).statefulset.unwrap().spec.unwrap();
    let constraints = statefulset.template.spec.unwrap().topology_spread_constraints.unwrap();
    let keys: Vec<&str> = constraints.iter().map(|one| one.topology_key.as_str()).collect();
    assert_eq!(keys, ["rack", "zone"]);
    assert_eq!((constraints[0].max_skew, constraints[0].min_domains), (2, Some(3)));
    assert_eq!(
        constraints[0].label_selector.as_ref().unwrap().match_labels,
        statefulset.selector.match_labels
    );
    assert_eq!(constraints[1].label_selector.as_ref().unwrap().match_labels.as_ref().unwrap()["app"], "any");
}

/// Catches: a preferred constraint on a label that hosts may lack. The scheduler then ignores the others, too, and puts
/// all nodes on one host.
#[test]
fn nodes_are_spread_over_hosts_also_without_labels_for_zones() {
    let labels = |spec: &str| {
        let pods = template(spec).spec.expect("a spec");
        let constraints = pods.topology_spread_constraints.into_iter().flatten();
        let rules = pods.affinity.and_then(|affinity| affinity.pod_anti_affinity);
        let preferred = rules.and_then(|rules| rules.preferred_during_scheduling_ignored_during_execution);
        let preferred = preferred.into_iter().flatten().map(|rule| rule.pod_affinity_term.topology_key);
        (constraints.map(|one| one.topology_key).collect::<Vec<_>>(), preferred.collect::<Vec<_>>())
    };
    let host = "kubernetes.io/hostname".to_owned();
    let zone = "topology.kubernetes.io/zone".to_owned();
    assert_eq!(labels("{}"), (vec![host.clone()], vec![zone.clone()]));
    assert_eq!(labels("scheduling: { spread: Required }"), (vec![zone, host], vec![]));
    assert_eq!(labels("scheduling: { spread: Disabled }"), (vec![], vec![]));
    let own = "scheduling: { topologySpreadConstraints: [{ maxSkew: 1, topologyKey: rack, whenUnsatisfiable: DoNotSchedule }] }";
    assert_eq!(labels(own), (vec!["rack".to_owned()], vec![]));
}

#[test]
fn min_zones_counts_missing_zones_as_empty_ones() {
    let pods = template("scheduling: { spread: Required, minZones: 3 }").spec.expect("a spec");
    let constraints = pods.topology_spread_constraints.expect("constraints");
    let minimums: Vec<_> =
        constraints.iter().map(|one| (one.topology_key.as_str(), one.min_domains)).collect();
    assert_eq!(minimums, [("topology.kubernetes.io/zone", Some(3)), ("kubernetes.io/hostname", None)]);
}

/// Catches: a changed constraint for existing manifests; a preference for hosts that also gives up the zones.
#[test]
fn only_the_spread_over_hosts_can_be_a_preference() {
    let strictness = |fields: &str| {
        let pods = template(&format!("scheduling: {{ spread: Required, {fields} }}")).spec.expect("a spec");
        let constraints = pods.topology_spread_constraints.expect("constraints");
        constraints.into_iter().map(|one| one.when_unsatisfiable).collect::<Vec<_>>()
    };
    assert_eq!(strictness(""), ["DoNotSchedule"; 2]);
    assert_eq!(strictness("hostSpread: Required"), ["DoNotSchedule"; 2]);
    assert_eq!(strictness("hostSpread: Preferred"), ["DoNotSchedule", "ScheduleAnyway"]);
}

#[test]
fn the_ports_that_bypass_linkerd_are_up_to_a_user_with_a_policy_or_an_annotation() {
    let skipped =
        |spec: &str| template(spec).metadata?.annotations?.remove("config.linkerd.io/skip-inbound-ports");
    assert_eq!(skipped("networkPolicy: { mode: Disabled }"), None);
    let own = "podMetadata: { annotations: { config.linkerd.io/skip-inbound-ports: '8081' } }";
    assert_eq!(skipped(own).as_deref(), Some("8081"));
}

/// Catches: a port with a wrong protocol. A service mesh would then close the connections of pushes and fetches.
#[test]
fn every_port_declares_its_protocol() {
    let declared = |spec: &str| {
        let services = children(&cluster("quick", spec), &defaults()).services;
        let ports =
            services.into_iter().flat_map(|service| service.spec.expect("a spec").ports.expect("ports"));
        ports.map(|port| (port.port, port.app_protocol.expect("a protocol"))).collect::<BTreeMap<_, _>>()
    };
    let with = |protocol: &str| BTreeMap::from([(8080, "tcp".to_owned()), (8081, protocol.to_owned())]);
    assert_eq!(declared("{}"), with("tls"));
    assert_eq!(
        declared("tls: { peer: { mode: CaSecret, secretName: own }, data: { secretName: shown } }"),
        with("tls")
    );
    assert_eq!(declared("tls: { peer: { mode: Disabled } }"), with("kubernetes.io/h2c"));
}

fn template(spec: &str) -> PodTemplateSpec {
    let statefulset = children(&cluster("quick", spec), &defaults()).statefulset.expect("one");
    statefulset.spec.expect("a spec").template
}

/// Catches: an `emptyDir` that the annotation does not name. The cluster autoscaler would not remove an idle host.
#[test]
fn the_cluster_autoscaler_may_delete_all_volumes_of_the_operator() {
    let evictable = |template: &PodTemplateSpec| {
        let annotations = template.metadata.as_ref().expect("metadata").annotations.clone();
        let volumes = annotations
            .unwrap_or_default()
            .remove("cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes");
        volumes.unwrap_or_default().split(',').map(str::to_owned).collect::<Vec<_>>()
    };
    for spec in ["{}", FULL] {
        let template = template(spec);
        let volumes = template.spec.as_ref().expect("a spec").volumes.iter().flatten();
        let empty_dirs: Vec<String> =
            volumes.filter(|volume| volume.empty_dir.is_some()).map(|volume| volume.name.clone()).collect();
        assert_eq!(evictable(&template), empty_dirs);
    }
    let own = "podMetadata: { annotations: { cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: 'snapshot,mine' } }";
    assert_eq!(evictable(&template(own)), ["snapshot", "mine"], "the user's annotation is kept");
}

/// Catches: pods that a Windows host may get, although the image is for Linux.
#[test]
fn pods_run_only_on_linux_hosts() {
    for spec in ["{}", FULL, "scheduling: { nodeSelector: { disk: fast } }"] {
        let selector = template(spec).spec.expect("a spec").node_selector.unwrap_or_default();
        assert_eq!(selector.get("kubernetes.io/os").map(String::as_str), Some("linux"), "{spec}");
        assert_eq!(selector.contains_key("disk"), spec != "{}");
    }
}

/// Catches: series of two clusters in one namespace that differ only by a node's address; a monitor of an earlier
/// release that cannot be read.
#[test]
fn every_series_of_a_node_has_a_label_with_its_cluster() {
    let monitored = cluster("quick", "monitoring: { podMonitor: { mode: Managed } }");
    let monitor = children(&monitored, &defaults()).monitor.expect("one");
    let mut monitor = serde_json::to_value(monitor).expect("JSON");
    let relabelings = &mut monitor["spec"]["podMetricsEndpoints"][0]["relabelings"];
    assert_eq!(relabelings.take(), serde_json::json!([{"targetLabel": "cluster", "replacement": "quick"}]));
    monitor["spec"]["podMetricsEndpoints"][0].as_object_mut().expect("an endpoint").remove("relabelings");
    assert!(serde_json::from_value::<PodMonitor>(monitor).is_ok());
}

/// Catches: a user or a group that the cluster's policy does not allow; a key that the assigned user cannot read.
#[test]
fn nodes_run_as_the_fixed_or_the_assigned_user() {
    let assigned = Defaults { pod_user: PodUser::Assigned, ..defaults() };
    let users = |spec: &str, defaults: &Defaults| {
        let statefulset = children(&cluster("quick", spec), defaults).statefulset.expect("one");
        let pods = statefulset.spec.expect("a spec").template.spec.expect("a spec");
        let modes = pods.volumes.iter().flatten().filter_map(|volume| volume.secret.as_ref()?.default_mode);
        let security = pods.security_context.clone().expect("one");
        assert_eq!(security.run_as_non_root, Some(true));
        ([security.run_as_user, security.run_as_group, security.fs_group], modes.collect::<Vec<_>>())
    };
    let secrets = "tls: { data: { secretName: shown } }, access: { secretName: tokens, tokens: [] }";
    let with = |user: &str| format!("{{ {user} {secrets} }}");
    let fixed = ([Some(65532); 3], vec![0o440; 4]);
    let chosen = ([None; 3], vec![0o444; 4]);
    assert_eq!(users(&with(""), &defaults()), fixed);
    assert_eq!(users(&with("podUser: Assigned,"), &defaults()), chosen);
    assert_eq!(users(&with(""), &assigned), chosen);
    assert_eq!(users(&with("podUser: Fixed,"), &assigned), fixed);
}

/// Catches: a spread constraint in place of the rule; a rule that matches the pods of another cluster.
#[test]
fn the_example_for_production_has_at_most_one_node_per_host() {
    let example = include_str!("../../../../examples/cacheclusters/production.yaml");
    let example: CacheCluster = serde_yaml::from_str(example).expect("a CacheCluster");
    let template = children(&example, &defaults()).statefulset.expect("one").spec.expect("a spec").template;
    let rules = template.spec.and_then(|spec| spec.affinity?.pod_anti_affinity).expect("a rule");
    let rules = rules.required_during_scheduling_ignored_during_execution.expect("one that must hold");
    assert_eq!(rules[0].topology_key, "kubernetes.io/hostname");
    let selector = rules[0].label_selector.as_ref().and_then(|selector| selector.match_labels.clone());
    let labels = template.metadata.and_then(|metadata| metadata.labels).expect("labels");
    assert!(selector.expect("labels").iter().all(|(name, value)| labels.get(name) == Some(value)));
}

#[test]
fn a_cluster_with_one_node_has_no_disruption_budget() {
    assert_eq!(children(&cluster("one", "replicas: 1"), &defaults()).budget, None);
    let off = "podDisruptionBudget: { mode: Disabled }";
    assert_eq!(children(&cluster("off", off), &defaults()).budget, None);
}

#[test]
fn no_name_is_too_long_for_kubernetes() {
    let longest = "a".repeat(groupcache_crds::cluster::MAX_NAME_LENGTH);
    let children = children(&cluster(&longest, "{}"), &defaults());
    for service in &children.services {
        assert!(kube::ResourceExt::name_any(service).len() <= 63);
    }
    // A StatefulSet labels its pods with its name and a hash of up to ten digits and a dash.
    assert!(kube::ResourceExt::name_any(&children.statefulset.unwrap()).len() + 11 <= 63);
}

#[test]
fn common_metadata_reaches_every_child_and_yields_to_more_specific_entries() {
    let common =
        "commonMetadata: { labels: { team: all, app.kubernetes.io/name: x }, annotations: { cost: '7' } }";
    let cluster = cluster("full", &format!("{}{common}", FULL.replace("mode: Disabled", "mode: Managed")));
    let renamed = Defaults { cluster_label: Some("cache".into()), ..defaults() };
    let plan = serde_json::json!(children(&cluster, &renamed));
    let set = &plan["statefulset"]["Ok"];
    let pods = &set["spec"]["template"];
    let others = [set, &plan["budget"], &plan["policy"], &plan["monitor"]];
    let objects = plan["services"].as_array().expect("a list").iter().chain(others);
    for (object, team) in objects.map(|object| (object, "all")).chain([(pods, "shop")]) {
        let metadata = &object["metadata"];
        assert_eq!(metadata["labels"]["team"], team, "{metadata}");
        assert_eq!(metadata["labels"]["app.kubernetes.io/name"], "groupcache");
        assert_eq!(metadata["annotations"]["cost"], "7");
    }
    assert_eq!(plan["monitor"]["spec"]["podMetricsEndpoints"][0]["relabelings"][0]["targetLabel"], "cache");
}
