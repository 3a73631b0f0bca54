# A three-node cache in front of the loader in loader.yaml. Clients connect to dns:///quickstart:8080.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: quickstart
spec:
  replicas: 3
  resources:
    requests: { cpu: 50m, memory: 64Mi }
    limits: { memory: 128Mi }
  networkPolicy:
    dataFrom: [{ podSelector: {} }] # only the pods of this namespace may connect
  groups:
    - name: unicode
      ttlSeconds: 300
      negativeTtlSeconds: 30
      loaderName: unicode
  loaders:
    - name: unicode
      grpc:
        target: unicode-loader-pods:9000
