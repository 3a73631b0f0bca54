# All that the quickstart needs in a namespace that denies traffic by default. The operator adds the nodes' ingress.
# Apply it with --namespace. For your own cache, replace `quickstart`, and the loader's label and port.
#
# Nodes look up their loaders, and applications the nodes. There is no `to`, because a node-local DNS cache is no pod.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: dns
spec:
  podSelector: {}
  policyTypes: [Egress]
  egress:
    - ports: [{ port: 53, protocol: UDP }, { port: 53, protocol: TCP }]
    # A policy sees the port of the pod behind the Service, which on OpenShift is 5353.
    - ports: [{ port: 5353, protocol: UDP }, { port: 5353, protocol: TCP }]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quickstart-nodes
spec:
  podSelector:
    matchLabels: { groupcache.dev/cluster: quickstart }
  policyTypes: [Egress]
  egress:
    - to: [{ podSelector: { matchLabels: { groupcache.dev/cluster: quickstart } } }]
      ports: [{ port: 8081 }]
    - to: [{ podSelector: { matchLabels: { app.kubernetes.io/name: unicode-loader } } }]
      ports: [{ port: 9000 }]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quickstart-loader
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: unicode-loader }
  policyTypes: [Ingress]
  ingress:
    - from: [{ podSelector: { matchLabels: { groupcache.dev/cluster: quickstart } } }]
      ports: [{ port: 9000 }]
---
# The other side of the operator's policy: every pod of this namespace may connect to the cache.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quickstart-clients
spec:
  podSelector: {}
  policyTypes: [Egress]
  egress:
    - to: [{ podSelector: { matchLabels: { groupcache.dev/cluster: quickstart } } }]
      ports: [{ port: 8080 }]
---
# It comes last, because some network plugins cut the open connections that no policy allows yet.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: default-deny
spec:
  podSelector: {}
  policyTypes: [Ingress, Egress]
