# The cache of the Python examples: groupcache-node dev cache.yaml
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: users
spec:
  replicas: 3
  resources:
    limits: { memory: 256Mi }
  networkPolicy:
    dataFrom: [{ podSelector: {} }] # only the pods of this namespace may connect
  groups:
    - { name: users, loader: Caller, nearCache: Leased, ttlSeconds: 3600 }
