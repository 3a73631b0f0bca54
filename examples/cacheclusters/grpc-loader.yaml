# A cache in front of one of the gRPC loaders in examples/grpc.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: users
spec:
  resources:
    limits: { memory: 128Mi }
  groups:
    - name: users
      maxBytes: 64Mi
  loaders:
    - name: users
      grpc:
        target: users-loader:9000
