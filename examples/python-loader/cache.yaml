# A cache for the Python loader, to run with `groupcache-node dev`.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: users
spec:
  replicas: 3
  resources:
    limits: { memory: 256Mi }
  groups:
    - name: users
      maxBytes: 16Mi
      ttlSeconds: 300
      negativeTtlSeconds: 10
      staleIfErrorSeconds: 3600
  loaders:
    - name: users
      http:
        url: http://users-loader/users/{key}
