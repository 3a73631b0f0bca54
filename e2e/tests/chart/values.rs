//! The values with which the chart is rendered.

/// The namespace into which the chart is rendered, another one that its operator watches, and that of the operator's
/// golden files.
pub(crate) const NAMESPACES: [&str; 3] = ["chart-test", "chart-test-team", "shop"];

/// Values that users of the chart set. The API server must accept the rendered objects.
pub(crate) const RENDERED: &[(&str, &[&str])] = &[
    ("default values", &[]),
    ("one operator", &["replicas=1"]),
    ("one namespace", &["watch.namespace=chart-test-team"]),
    ("several namespaces", &["watch.namespaces={chart-test,chart-test-team}"]),
    ("without the CRD", &["crds.enabled=false"]),
    ("with a CRD that is deleted with the release", &["crds.keep=false"]),
    (
        "an existing service account",
        &["serviceAccount.create=false", "serviceAccount.name=mine", "rbac.create=false"],
    ),
    ("a user id assigned by the cluster", &["podUser=Assigned"]),
    ("no aggregated roles", &["rbac.aggregate=false"]),
    ("permission to adopt orphaned objects", &["rbac.ownOrphans=true"]),
    ("another name", &["fullnameOverride=cache-operator"]),
    (
        "images by digest",
        &["image.digest=sha256:0000000000000000000000000000000000000000000000000000000000000000"],
    ),
    (
        "a dashboard",
        &["dashboard.enabled=true", "dashboard.labels.team=cache", "dashboard.annotations.folder=Caches"],
    ),
    (
        "a node selector and pull secrets",
        &["nodeSelector.disk=fast", "imagePullSecrets[0].name=pull", "log.format=text"],
    ),
    (
        "tolerations, affinity and spread",
        &[
            "tolerations[0].key=cache",
            "tolerations[0].operator=Exists",
            "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[0].key=disk",
            "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[0].operator=Exists",
            "topologySpreadConstraints[0].maxSkew=1",
            "topologySpreadConstraints[0].topologyKey=zone",
            "topologySpreadConstraints[0].whenUnsatisfiable=DoNotSchedule",
            "priorityClassName=system-cluster-critical",
        ],
    ),
    (
        "defaults for all clusters",
        &[
            "clusterDefaults.imagePullSecrets[0].name=pull",
            "clusterDefaults.nodeSelector.pool=memory",
            "clusterDefaults.tolerations[0].operator=Exists",
            "clusterDefaults.priorityClassName=high",
            "clusterDefaults.networkPolicy.dataFrom[0].podSelector.matchLabels.app=web",
            "clusterDefaults.networkPolicy.adminFrom[0].ipBlock.cidr=10.0.0.0/8",
            "clusterDefaults.networkPolicy.meshTunnels=Allowed",
            "clusterDefaults.anonymousClients=Allowed",
            "clusterLabel=cache",
        ],
    ),
    (
        "other images",
        &[
            "image.repository=mine/operator",
            "image.tag=v1",
            "image.pullPolicy=Always",
            "nodeImage.repository=mine/node",
            "nodeImage.tag=v2",
        ],
    ),
    (
        "the nodes' image by digest",
        &["nodeImage.digest=sha256:0000000000000000000000000000000000000000000000000000000000000000"],
    ),
    (
        "annotations, labels and resources",
        &[
            "podAnnotations.team=cache",
            "podLabels.team=cache",
            "serviceAccount.annotations.team=cache",
            "resources.requests.cpu=50m",
            "resources.limits.memory=256Mi",
            "nameOverride=caches",
            "log.filter=debug",
            "podDisruptionBudget.enabled=false",
        ],
    ),
    (
        "additional flags, variables and objects",
        &[
            "extraArgs[0]=--concurrency=16",
            "extraEnv[0].name=RUST_BACKTRACE",
            "extraEnv[0].value=full",
            "extraObjects[0].apiVersion=v1",
            "extraObjects[0].kind=ConfigMap",
            "extraObjects[0].metadata.name=mine",
            "extraObjects[0].metadata.namespace=chart-test",
            "extraObjects[0].data.where=in {{ .Release.Namespace }}",
        ],
    ),
];

/// Values that users of the Prometheus operator set. The API server of the tests does not know these kinds of objects.
pub(crate) const MONITORED: &[&str] = &[
    "podMonitor.enabled=true",
    "podMonitor.interval=15s",
    "podMonitor.labels.release=prometheus",
    "prometheusRule.enabled=true",
    "prometheusRule.labels.team=cache",
    "prometheusRule.runbookUrl=https://runbooks.example/groupcache",
    "prometheusRule.disabled[0]=GroupcacheClusterPaused",
];

/// Values that the schema must reject, each with a fragment of the expected error.
pub(crate) const REJECTED: &[(&str, &str)] = &[
    ("replicas=none", "replicas"),
    ("replicas=6", "replicas"),
    ("replcas=2", "replcas"),
    ("image.pullPolicy=Sometimes", "pullPolicy"),
    ("image.digest=abc", "digest"),
    ("log.format=xml", "format"),
    ("watch.namespaces=shop", "namespaces"),
    ("clusterDefaults.nodeSelektor.a=b", "nodeSelektor"),
    ("clusterDefaults.tolerations[0].operator=exists", "Exists"),
    ("clusterDefaults.tolerations[0].efect=NoSchedule", "efect"),
    ("clusterDefaults.networkPolicy.meshTunnels=Open", "meshTunnels"),
    ("clusterDefaults.anonymousClients=true", "anonymousClients"),
    ("clusterLabel=a-b", "clusterLabel"),
    ("podUser=root", "podUser"),
    ("extraObjects=all", "extraObjects"),
    ("podMonitor.interval=often", "interval"),
    ("prometheusRule.runbookUrl=runbooks", "runbookUrl"),
    ("prometheusRule.disabled[0]=Paused", "disabled"),
    ("dashboard.enabled=yes", "dashboard"),
    ("dashboard.lables.team=cache", "lables"),
];
