apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: users
spec:
  replicas: 1
  resources:
    limits:
      memory: 256Mi
  groups:
    - name: users
      loader: Caller
      nearCache: Leased
      maxBytes: 64Mi
      ttlSeconds: 300
