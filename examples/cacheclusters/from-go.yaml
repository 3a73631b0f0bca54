apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: users
spec:
  replicas: 1
  resources:
    limits:
      memory: 256Mi
  loaders:
    - name: users
      http:
        url: http://127.0.0.1:9000/users/{key}
  groups:
    - name: users
      maxBytes: 64Mi
      ttlSeconds: 300
      flush: Forbidden
