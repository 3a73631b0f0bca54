{{- if .Values.dashboard.enabled }}
# Grafana dashboard. See docs/operations/dashboard.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "groupcache-operator.fullname" . }}-dashboard
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "groupcache-operator.labels" . | nindent 4 }}
    {{- with .Values.dashboard.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with .Values.dashboard.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  groupcache.json: |-
    {{- include "groupcache-operator.withClusterLabel" (list (.Files.Get "dashboards/groupcache.json") .Values.clusterLabel) | nindent 4 }}
{{- end }}
