{{/* Base name for all resources in this release. */}}
{{- define "groupcache-operator.fullname" -}}
{{- if .Values.fullnameOverride }}
{{- .Values.fullnameOverride | trunc 53 | trimSuffix "-" }}
{{- else }}
{{- $name := default .Chart.Name .Values.nameOverride }}
{{- if contains $name .Release.Name }}
{{- .Release.Name | trunc 53 | trimSuffix "-" }}
{{- else }}
{{- printf "%s-%s" .Release.Name $name | trunc 53 | trimSuffix "-" }}
{{- end }}
{{- end }}
{{- end }}

{{/* Selector labels for the operator pods. These must never change. */}}
{{- define "groupcache-operator.selectorLabels" -}}
app.kubernetes.io/name: {{ default .Chart.Name .Values.nameOverride }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "groupcache-operator.labels" -}}
{{ include "groupcache-operator.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/component: operator
app.kubernetes.io/part-of: groupcache
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* Comma-separated list of watched namespaces. Empty means all. */}}
{{- define "groupcache-operator.namespaces" -}}
{{- prepend (default (list) .Values.watch.namespaces) .Values.watch.namespace | compact | uniq | join "," }}
{{- end }}

{{/* Node selector. The images are Linux-only, and a cluster may have nodes with other operating systems. */}}
{{- define "groupcache-operator.nodeSelector" -}}
{{- merge (dict) (default (dict) .Values.nodeSelector) (dict "kubernetes.io/os" "linux") | toYaml }}
{{- end }}

{{- define "groupcache-operator.serviceAccountName" -}}
{{- if .Values.serviceAccount.create }}
{{- default (include "groupcache-operator.fullname" .) .Values.serviceAccount.name }}
{{- else }}
{{- required "serviceAccount.name must be set when serviceAccount.create is false" .Values.serviceAccount.name }}
{{- end }}
{{- end }}

{{/* Builds an image reference from {repository, tag, digest}. */}}
{{- define "groupcache-operator.image" -}}
{{- $image := index . 0 }}{{- $chart := index . 1 }}
{{- if $image.digest }}
{{- printf "%s@%s" $image.repository $image.digest }}
{{- else }}
{{- printf "%s:%s" $image.repository (default $chart.AppVersion $image.tag) }}
{{- end }}
{{- end }}

{{/* Renames the label `cluster` in the queries and legends of alerts or of the dashboard. Takes the text and the name. */}}
{{- define "groupcache-operator.withClusterLabel" -}}
{{- $before := `(namespace, |\$labels\.|\{\{|",|"\}, |"namespace": 0, ")cluster\b` -}}
{{- regexReplaceAll $before (first .) (printf "${1}%s" (last .)) -}}
{{- end }}
