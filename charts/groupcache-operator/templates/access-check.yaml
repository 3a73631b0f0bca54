{{- /*
Renders nothing. Stops an installation that would lock out the clients of a running cluster: those without a token, or
from other namespaces. A cluster passes once it or clusterDefaults says what it should admit. `helm template` and tools
that use it cannot look at the clusters.
*/}}
{{- if .Capabilities.APIVersions.Has "groupcache.dev/v1alpha1/CacheCluster" }}
{{- $defaults := default (dict) .Values.clusterDefaults }}
{{- $ownNamespace := list (dict "podSelector" (dict)) }}
{{- $anonymous := list }}
{{- $remote := list }}
{{- range $namespace := include "groupcache-operator.namespaces" . | splitList "," }}
  {{- range $cluster := (lookup "groupcache.dev/v1alpha1" "CacheCluster" $namespace "").items }}
    {{- $name := printf "%s/%s" $cluster.metadata.namespace $cluster.metadata.name }}
    {{- $spec := default (dict) $cluster.spec }}

    {{- if not (or $spec.access $spec.anonymousClients $defaults.anonymousClients) }}
      {{- range dig "status" "conditions" (list) $cluster }}
        {{- if and (eq .type "ClientsRestricted") (ne .reason "TokensRequired") }}
          {{- $anonymous = append $anonymous $name }}
        {{- end }}
      {{- end }}
    {{- end }}

    {{- $isManaged := ne (dig "networkPolicy" "mode" "" $spec) "Disabled" }}
    {{- $isListed := or (dig "networkPolicy" "dataFrom" (list) $spec) (dig "networkPolicy" "dataFrom" (list) $defaults) }}
    {{- if and $isManaged (not $isListed) }}
      {{- $policy := lookup "networking.k8s.io/v1" "NetworkPolicy" $cluster.metadata.namespace $cluster.metadata.name }}
      {{- range $rule := dig "spec" "ingress" (list) $policy }}
        {{- range $rule.ports }}
          {{- if and (eq (toString .port) "8080") (ne (toJson $rule.from) (toJson $ownNamespace)) }}
            {{- $remote = append $remote $name }}
          {{- end }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if or $anonymous $remote }}
  {{- $lines := list "" "" "Nothing was changed, because applications could lose their access to the cache." }}
  {{- with $anonymous }}
    {{- $lines = concat $lines (list
      ""
      (printf "These clusters serve clients without a token, and would refuse them: %s" (join ", " .))
      "  To keep serving them: --set clusterDefaults.anonymousClients=Allowed"
      "  To refuse them:       --set clusterDefaults.anonymousClients=Forbidden") }}
  {{- end }}
  {{- with $remote }}
    {{- $lines = concat $lines (list
      ""
      (printf "These clusters would admit only the pods of their own namespace: %s" (join ", " .))
      `  To admit everyone:      --set-json 'clusterDefaults.networkPolicy.dataFrom=[{"namespaceSelector":{}},{"ipBlock":{"cidr":"0.0.0.0/0"}}]'`
      `  To admit only the pods: --set-json 'clusterDefaults.networkPolicy.dataFrom=[{"podSelector":{}}]'`) }}
  {{- end }}
  {{- $lines = concat $lines (list "" "Or set these fields in each CacheCluster. See docs/operations/upgrading.md.") }}
  {{- fail (join "\n" $lines) }}
{{- end }}
{{- end }}
