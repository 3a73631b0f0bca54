# A minimal CacheCluster: three nodes, one group and one loader. All other fields use their defaults, which are listed
# in docs/reference/cachecluster.md.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: minimal
spec:
  resources:
    limits: { memory: 128Mi }
  networkPolicy:
    dataFrom: [{ podSelector: {} }] # only the pods of this namespace may connect
  groups:
    - name: users
  loaders:
    - name: users
      http:
        url: http://users/users/{key}
