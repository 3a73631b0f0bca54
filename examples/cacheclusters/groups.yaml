# Three groups in one cluster: two share an HTTP loader, and the third uses a gRPC loader. Each group has its own memory
# budget, TTL and limits. Changes to groups and loaders apply without a restart.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: groups
spec:
  replicas: 3
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 512Mi }
  groups:
    # Small, frequently read values. They are refreshed during the last minute of their TTL, so callers do not wait for
    # the loader.
    - name: users
      maxBytes: 128Mi
      ttlSeconds: 600
      negativeTtlSeconds: 10
      earlyRefreshPercent: 10
      loaderName: shop
    # Large values of up to 4 MiB that are rarely read twice. The hot cache is disabled.
    - name: pictures
      maxBytes: 160Mi
      maxValueBytes: 4Mi
      hotCachePercent: 0
      ttlSeconds: 86400
      loaderName: shop
    # Prefers stale data to errors: while the loader is slow or failing, expired values are served for up to an hour.
    - name: prices
      aliases: ["prices-v1"]
      maxBytes: 32Mi
      maxKeyBytes: 64
      ttlSeconds: 30
      staleWhileRevalidateSeconds: 30
      staleIfErrorSeconds: 3600
      loaderName: prices
  loaders:
    # One loader for two groups. {group} expands to the group name, and {key} to the key as a single path segment.
    - name: shop
      http:
        url: http://catalogue.shop.svc/{group}/{key}
      timeoutMilliseconds: 2000
      retry: { maxAttempts: 2 }
    - name: prices
      grpc:
        target: prices.shop.svc:9000
      timeoutMilliseconds: 500
