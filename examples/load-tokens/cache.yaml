# A cache whose callers load its values, to run with `groupcache-node dev`.
# On Kubernetes, a caller gets the address and the token with `envFrom: [{ secretRef: { name: files-client } }]`.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: files
spec:
  replicas: 3
  resources:
    limits: { memory: 256Mi }
  groups:
    - { name: files, loader: Caller, maxBytes: 16Mi, negativeTtlSeconds: 60, loadTimeoutMilliseconds: 10000 }
