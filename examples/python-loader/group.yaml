# Adds a group and its loader to the CacheCluster "quickstart".
# Lists are merged by name, so this file only needs the additions:
#   kubectl apply --server-side --field-manager=users -f examples/python-loader/group.yaml
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: quickstart
spec:
  groups:
    - name: users
      maxBytes: 16Mi
      ttlSeconds: 300
      negativeTtlSeconds: 10
      loaderName: users
  loaders:
    - name: users
      http:
        url: http://users-loader/users/{key}
