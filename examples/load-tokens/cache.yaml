# A cache whose callers load its values, to run with `groupcache-node dev`.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: files
spec:
  replicas: 3
  resources:
    limits: { memory: 256Mi }
  networkPolicy:
    dataFrom: [{ podSelector: {} }] # only the pods of this namespace may connect
  groups:
    - { name: files, loader: Caller, maxBytes: 16Mi, negativeTtlSeconds: 60, loadTimeoutMilliseconds: 10000 }
