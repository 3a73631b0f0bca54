# Three cache nodes in front of the names of all Unicode characters, which `groupcache-node dev` serves itself on
# port 9000.
#
#   groupcache-node dev --example > cache.yaml
#   groupcache-node dev cache.yaml --names 9000
#
# Change a ttl, or add a group or a node, while it runs: the change applies when you save the file, as with
# `kubectl apply`.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: dev
spec:
  replicas: 3
  resources:
    limits: { memory: 128Mi }
  # After this time new nodes hold a read lease, and a membership change is complete. The default is 5, for nodes
  # that are connected by a network.
  invalidation:
    stalenessBoundSeconds: 2
  groups:
    - name: unicode
      loaderName: names
      ttlSeconds: 300
      negativeTtlSeconds: 30
  loaders:
    - name: names
      http:
        url: http://127.0.0.1:9000/names/{key}
