{{- if .Values.crds.enabled }}
{{- /* The generated CRD, with the labels and annotations of the release inserted into its metadata. */}}
{{- $parts := .Files.Get "files/cacheclusters.yaml" | splitn "\nmetadata:\n" 2 }}
{{ $parts._0 }}
metadata:
  labels:
    {{- include "groupcache-operator.labels" . | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
{{ $parts._1 | trimSuffix "\n" }}
{{- end }}
