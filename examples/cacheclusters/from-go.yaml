apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: users
spec:
  replicas: 1
  resources:
    limits:
      memory: 256Mi
  networkPolicy:
    dataFrom: [{ podSelector: {} }] # only the pods of this namespace may connect
  groups:
    - name: users
      loader: Caller
      nearCache: Leased
      maxBytes: 64Mi
      ttlSeconds: 300
      flush: Forbidden
