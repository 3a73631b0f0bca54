# A cache in front of shop.py. Tags need no settings: they come with the responses.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: shop-pages
spec:
  replicas: 3
  resources:
    limits: { memory: 256Mi }
  networkPolicy:
    dataFrom: [{ podSelector: {} }] # only the pods of this namespace may connect
  groups:
    - name: pages
      maxBytes: 128Mi
      ttlSeconds: 3600
  loaders:
    - name: shop
      http:
        url: http://shop/{+key}
