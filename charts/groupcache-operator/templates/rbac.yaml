{{- if .Values.rbac.create }}
{{- $name := include "groupcache-operator.fullname" . }}
{{- $account := include "groupcache-operator.serviceAccountName" . }}
{{- $namespaces := include "groupcache-operator.namespaces" . | splitList "," | compact }}
{{- $scoped := not (empty $namespaces) }}
{{- range default (list "") $namespaces }}
# Permissions on CacheClusters and the resources that they own{{ if $scoped }}, in one watched namespace{{ end }}.
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ ternary "Role" "ClusterRole" $scoped }}
metadata:
  name: {{ $name }}
  {{- if $scoped }}
  namespace: {{ . }}
  {{- end }}
  labels:
    {{- include "groupcache-operator.labels" $ | nindent 4 }}
rules:
  # The operator watches CacheClusters and never modifies their spec.
  - apiGroups: [groupcache.dev]
    resources: [cacheclusters]
    verbs: [list, watch]
  # Status is updated with server-side apply.
  - apiGroups: [groupcache.dev]
    resources: [cacheclusters/status]
    verbs: [patch]
  # StatefulSets and Services are watched, and reconciled with server-side apply (create and patch). The operator reads
  # them first (get) to avoid overwriting objects that it does not own. Garbage collection deletes them.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch]
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch, create, patch]
  # Optional resources, which are deleted when the spec no longer requires them.
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  # Not watched, because the CRD may not be installed.
  - apiGroups: [monitoring.coreos.com]
    resources: [podmonitors]
    verbs: [get, create, patch, delete]
  # The ledger is updated with compare-and-swap: get, create, update.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, list, watch, create, update]
  # Cluster port certificates and the Secrets that CacheClusters reference are read by name. Database and loader
  # credentials are copied into one Secret that the pods mount.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, update]
  # Used to discover members and to report why a pod does not start. `patch` labels the surge pod of a rolling update.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, patch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  # Rolling updates evict one pod at a time, so that PodDisruptionBudgets are respected.
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # The operator records events and patches repeated ones. It lists StatefulSet events because they are the only source
  # for why a pod could not be created.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [list, create, patch]
  {{- if $.Values.rbac.ownOrphans }}
  # The operator never deletes these. The OwnerReferencesPermissionEnforcement admission plugin requires the delete
  # permission to change the owner of an object.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [delete]
  - apiGroups: [""]
    resources: [services, configmaps, secrets]
    verbs: [delete]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ ternary "RoleBinding" "ClusterRoleBinding" $scoped }}
metadata:
  name: {{ $name }}
  {{- if $scoped }}
  namespace: {{ . }}
  {{- end }}
  labels:
    {{- include "groupcache-operator.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ ternary "Role" "ClusterRole" $scoped }}
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $account }}
    namespace: {{ $.Release.Namespace }}
---
{{- end }}
# Lets the operator wait for the CRD instead of failing when it is missing.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-definition{{ if $scoped }}-{{ .Release.Namespace }}{{ end }}
  labels:
    {{- include "groupcache-operator.labels" . | nindent 4 }}
rules:
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames: [cacheclusters.groupcache.dev]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}-definition{{ if $scoped }}-{{ .Release.Namespace }}{{ end }}
  labels:
    {{- include "groupcache-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}-definition{{ if $scoped }}-{{ .Release.Namespace }}{{ end }}
subjects:
  - kind: ServiceAccount
    name: {{ $account }}
    namespace: {{ .Release.Namespace }}
---
# The leader election Lease, in the operator's namespace. RBAC cannot restrict create to a resource name.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "groupcache-operator.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ $name }}]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "groupcache-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-lease
subjects:
  - kind: ServiceAccount
    name: {{ $account }}
    namespace: {{ .Release.Namespace }}
{{- if .Values.rbac.aggregate }}
---
# Lets users with the view role read CacheClusters.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-view{{ if $scoped }}-{{ .Release.Namespace }}{{ end }}
  labels:
    {{- include "groupcache-operator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [groupcache.dev]
    resources: [cacheclusters]
    verbs: [get, list, watch]
---
# Lets users with the edit or admin role modify and scale CacheClusters.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-edit{{ if $scoped }}-{{ .Release.Namespace }}{{ end }}
  labels:
    {{- include "groupcache-operator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [groupcache.dev]
    resources: [cacheclusters, cacheclusters/scale]
    verbs: [get, list, watch, create, update, patch, delete, deletecollection]
{{- end }}
{{- end }}
