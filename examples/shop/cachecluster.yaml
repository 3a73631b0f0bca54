# A cache in front of shop.py. Tags need no settings: they come with the responses.
# On Kubernetes, a caller gets the address and the token with `envFrom: [{ secretRef: { name: shop-pages-client } }]`.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: shop-pages
spec:
  replicas: 3
  resources:
    limits: { memory: 256Mi }
  groups:
    - name: pages
      maxBytes: 128Mi
      ttlSeconds: 3600
  loaders:
    - name: shop
      http:
        url: http://shop/{+key}
