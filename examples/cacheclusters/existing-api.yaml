# A cache in front of an HTTP API. Keys are paths below /api/, with an optional query.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: shop-cache
spec:
  replicas: 3
  resources:
    limits: { memory: 256Mi }
  groups:
    - name: api
      maxBytes: 128Mi
      ttlSeconds: 300
      negativeTtlSeconds: 10
      staleIfErrorSeconds: 3600
  loaders:
    - name: shop
      http:
        url: http://shop/api/{+key}
