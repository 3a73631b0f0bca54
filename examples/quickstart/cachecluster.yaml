# A three-node cache in front of the loader in loader.yaml. An application gets its address and its token with
# `envFrom: [{ secretRef: { name: quickstart-client } }]`, as in load.yaml.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: quickstart
spec:
  replicas: 3
  resources:
    requests: { cpu: 50m, memory: 64Mi }
    limits: { memory: 128Mi }
  groups:
    - name: unicode
      ttlSeconds: 300
      negativeTtlSeconds: 30
      loaderName: unicode
  loaders:
    - name: unicode
      grpc:
        target: unicode-loader-pods:9000
