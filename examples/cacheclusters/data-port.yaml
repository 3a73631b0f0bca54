# Enables TLS on the data port, and replaces the generated token with tokens that have fewer rights. Create both Secrets
# yourself. The pods wait for them and reload them when they change:
#   kubectl create secret generic orders-tokens --from-literal=shop="$(openssl rand -hex 32)" --from-literal=invalidator="$(openssl rand -hex 32)"
#   kubectl create secret tls orders-data --cert=orders.pem --key=orders.key
# The TLS Secret can also come from a cert-manager Certificate with this secretName and the DNS names that clients use.
# See docs/operations/data-port.md for how to create a certificate, enable this on a running cluster, and rotate tokens
# and certificates.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: orders
spec:
  tls:
    data:
      secretName: orders-data
  access:
    secretName: orders-tokens
    tokens:
      - name: shop
        groups: [orders]
        verbs: [Get]
      # A rule without groups applies to all groups.
      - name: invalidator
        verbs: [Remove]
  resources:
    limits: { memory: 256Mi }
  groups:
    - name: orders
      maxBytes: 128Mi
      ttlSeconds: 60
  loaders:
    - name: orders
      grpc:
        target: orders-loader.shop.svc:9000
