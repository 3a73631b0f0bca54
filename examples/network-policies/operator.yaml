# All that the operator needs in a namespace that denies traffic by default. Apply it with --namespace groupcache-system.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: groupcache-operator
spec:
  # The operator, and the pod of `helm test`.
  podSelector:
    matchLabels: { app.kubernetes.io/part-of: groupcache }
  policyTypes: [Ingress, Egress]
  egress:
    # The API server. `kubectl get endpointslice kubernetes --namespace default` shows its port and addresses.
    - ports: [{ port: 443 }, { port: 6443 }]
    # The nodes of every CacheCluster.
    - to:
        - namespaceSelector: {}
          podSelector:
            matchExpressions: [{ key: groupcache.dev/cluster, operator: Exists }]
      ports: [{ port: 8081 }]
  ingress:
    # Only for metrics.
    - from: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } } }]
      ports: [{ port: 9090 }]
---
# It comes last, because some network plugins cut the open connections that no policy allows yet.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: default-deny
spec:
  podSelector: {}
  policyTypes: [Ingress, Egress]
