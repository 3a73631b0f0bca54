# Opens the quickstart's data port while `cargo xtask demo` runs. The demo sends requests through the API server, whose
# address no selector matches.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quickstart-demo
spec:
  podSelector:
    matchLabels: { groupcache.dev/cluster: quickstart }
  ingress:
    - ports: [{ port: 8080 }]
