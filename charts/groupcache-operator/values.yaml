# Number of operator replicas. One is the leader; if it fails, a standby takes over within seconds.
replicas: 2

# Create a PodDisruptionBudget, so that node drains evict one operator pod at a time. Ignored with a single replica.
podDisruptionBudget:
  enabled: true

# Operator image. A digest takes precedence over the tag. The tag defaults to the chart's appVersion.
image:
  repository: localhost/groupcache-operator
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent

# Default cache node image. A CacheCluster can override it.
nodeImage:
  repository: localhost/groupcache-node
  tag: ""
  digest: ""

# Image pull Secrets for the operator.
imagePullSecrets: []

# Defaults for all CacheClusters. A field in a CacheCluster replaces its default. Changes can trigger a rolling update
# of the clusters that use them.
clusterDefaults:
  # Each Secret must exist in the namespace of the CacheCluster.
  imagePullSecrets: []
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  # Allowed lets clients in without the generated token, except to clusters with spec.access. Default: Forbidden.
  # anonymousClients: Allowed
  networkPolicy:
    # Clients of the data and Redis ports, like `from` in a NetworkPolicy. Default: the pods of the cluster's namespace.
    dataFrom: []
    # Clients of the admin port. Default: all.
    adminFrom: []
    # Admits meshed clients although they could then bypass adminFrom. See docs/operations/platform.md.
    # meshTunnels: Allowed

watch:
  # Namespace, or list of namespaces, to watch for CacheClusters. The operator's permissions are limited to these
  # namespaces, which must exist before you install. Default: all namespaces.
  namespace: ""
  namespaces: []

crds:
  # Install the CacheCluster CRD.
  enabled: true
  # Keep the CRD on uninstall. Deleting the CRD deletes every CacheCluster.
  keep: true

serviceAccount:
  create: true
  # Default: derived from the release name.
  name: ""
  annotations: {}

rbac:
  # Create the operator's roles and role bindings.
  create: true
  # Add CacheCluster permissions to the built-in view, edit and admin roles.
  aggregate: true
  # Also grant `delete` on StatefulSets, Services, ConfigMaps and Secrets. The operator never deletes them, but the
  # OwnerReferencesPermissionEnforcement admission plugin (enabled on OpenShift) requires this permission to adopt the
  # objects of a CacheCluster that was deleted with --cascade=orphan.
  ownOrphans: false

# Log filter: a level, or a list such as info,groupcache_operator=debug.
log:
  filter: info
  format: json

# Additional flags and environment variables for the operator.
extraArgs: []
extraEnv: []

# Additional manifests to deploy, as maps or strings. Both forms support template expressions such as
# {{ .Release.Namespace }}.
extraObjects: []

# Metric label with the name of the CacheCluster in the PodMonitors, the alerts and the dashboard. Choose another if
# your monitoring uses `cluster` for the Kubernetes cluster.
clusterLabel: cluster

# Create a PodMonitor for the operator's metrics. Requires the Prometheus Operator. Set labels to match your
# Prometheus's selector. To scrape cache nodes, set spec.monitoring.podMonitor in the CacheCluster.
podMonitor:
  enabled: false
  interval: 30s
  labels: {}

# Create a PrometheusRule with the alerts. Requires the Prometheus Operator. Set labels to match your Prometheus's
# selector. The alerts depend on operator and node metrics: unless you set podMonitor.enabled or scrape the operator
# yourself, GroupcacheOperatorNotScraped fires permanently.
prometheusRule:
  enabled: false
  labels: {}
  # URL of your copy of docs/operations/alerts.md, without an #anchor. If empty, alerts name only that path.
  runbookUrl: ""
  # Names of alerts to disable.
  disabled: []

# Create a ConfigMap with the Grafana dashboard. Set labels to match the Grafana sidecar's selector. Use annotations to
# choose a folder, for example.
dashboard:
  enabled: false
  labels:
    grafana_dashboard: "1"
  annotations: {}

# The request covers 100 three-node clusters with room to spare (see docs/performance.md). For more clusters, raise
# both the request and the limit: under memory pressure, pods that exceed their request are killed first.
resources:
  requests:
    cpu: 20m
    memory: 96Mi
  limits:
    memory: 192Mi

# User for the operator, and the default for cache nodes. Fixed: UID and GID 65532. Assigned: chosen by the platform, as
# OpenShift's default policy requires.
podUser: Fixed

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
# Default: spread across Kubernetes nodes on a best-effort basis.
topologySpreadConstraints: []
priorityClassName: ""

nameOverride: ""
fullnameOverride: ""
