# A minimal CacheCluster: three nodes, one group and one loader. All other fields use their defaults, which are listed
# in docs/reference/cachecluster.md. An application gets the address and the token with
# `envFrom: [{ secretRef: { name: minimal-client } }]`.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: minimal
spec:
  resources:
    limits: { memory: 128Mi }
  groups:
    - name: users
  loaders:
    - name: users
      http:
        url: http://users/users/{key}
