{{- if .Values.podMonitor.enabled }}
# Configures Prometheus to scrape this release's operator pods. See docs/operations/metrics.md.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "groupcache-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "groupcache-operator.labels" . | nindent 4 }}
    {{- with .Values.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "groupcache-operator.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      path: /metrics
      interval: {{ .Values.podMonitor.interval }}
      # Keep the exported namespace label, which refers to the CacheCluster and not to the operator.
      honorLabels: true
      {{- if ne .Values.clusterLabel "cluster" }}
      metricRelabelings:
        - { action: replace, sourceLabels: [cluster], targetLabel: {{ .Values.clusterLabel | quote }} }
        - { action: labeldrop, regex: cluster }
      {{- end }}
{{- end }}
