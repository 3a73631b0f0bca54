{{- if .Values.prometheusRule.enabled }}
{{- $page := "docs/operations/alerts.md" }}
{{- $url := default $page .Values.prometheusRule.runbookUrl }}
{{- $text := .Files.Get "alerts/rules.yaml" | replace (print "runbook_url: " $page) (print "runbook_url: " $url) }}
{{- $text = include "groupcache-operator.withClusterLabel" (list $text .Values.clusterLabel) }}
{{- $disabled := .Values.prometheusRule.disabled }}
{{- range $disabled }}
{{- if not (contains (printf "alert: %s\n" .) $text) }}
{{- fail (printf "prometheusRule.disabled contains an unknown alert: %s" .) }}
{{- end }}
{{- end }}
# Alerting rules for the Prometheus Operator. Runbooks: docs/operations/alerts.md.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "groupcache-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "groupcache-operator.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  groups:
    {{- range (fromYaml $text).groups }}
    {{- $kept := list }}
    {{- range .rules }}
    {{- if not (has .alert $disabled) }}
    {{- $kept = append $kept . }}
    {{- end }}
    {{- end }}
    - name: {{ .name }}
      rules:
        {{- toYaml $kept | nindent 8 }}
    {{- end }}
{{- end }}
