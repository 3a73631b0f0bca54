# The cache of the Python examples: groupcache-node dev cache.yaml
# On Kubernetes, an application gets the address and the token with `envFrom: [{ secretRef: { name: users-client } }]`.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: users
spec:
  replicas: 3
  resources:
    limits: { memory: 256Mi }
  groups:
    - { name: users, loader: Caller, nearCache: Leased, ttlSeconds: 3600 }
