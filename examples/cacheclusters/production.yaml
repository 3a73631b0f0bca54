# A production configuration: resources, graceful shutdown, invalidation timeouts and overload protection for the
# loader. Treat the numbers as a starting point. See docs/operations/README.md for sizing and
# docs/reference/cachecluster.md for each field.
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata:
  name: sessions
spec:
  # Five nodes keep a quorum of voters even if one node fails while another is restarting.
  replicas: 5
  imagePullPolicy: IfNotPresent
  resources:
    # The memory request equals the limit, so that pods are not evicted under memory pressure and lose their cache.
    requests: { cpu: 500m, memory: 2Gi }
    limits: { memory: 2Gi }
  memory:
    cachePercent: 75
  # Clients discover new nodes within 30 seconds (DNS and the gRPC resolver).
  drainSeconds: 45
  scheduling:
    # Spreads the cluster's pods evenly across zones on a best-effort basis.
    topologySpreadConstraints:
      - { maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway }
    affinity:
      podAntiAffinity:
        # At most one pod of this cluster per host. With fewer than five hosts, a pod stays Pending. A topology spread
        # constraint (including spread: Required) is weaker: it allows two pods on each of two hosts.
        requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector: { matchLabels: { groupcache.dev/cluster: sessions } }
        # Avoids noisy neighbors: prefers hosts without network-heavy or CPU-heavy pods.
        preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: { example.com/noisy: "true" } }
  # Labels and annotations for your service mesh, cost allocation and policies.
  podMetadata:
    labels: { team: shop }
  serviceMetadata:
    annotations: { example.com/owner: shop }
  # Overrides any other field of the pod spec. The main container is named cache.
  podOverrides:
    # If a DNS server fails, lookups are delayed by one second instead of five.
    dnsConfig: { options: [{ name: timeout, value: "1" }] }
  invalidation:
    # A Remove waits this long for an unreachable node. Set the deadline of Removes to more than twice this value.
    stalenessBoundSeconds: 5
    purgeTimeoutMilliseconds: 500
  groups:
    - name: sessions
      maxBytes: 1200Mi
      maxValueBytes: 256Ki
      ttlSeconds: 900
      negativeTtlSeconds: 5
      earlyRefreshPercent: 10
      staleIfErrorSeconds: 300
      # The loader reads from a database replica with at most five seconds of replication lag.
      sourceLagSeconds: 5
      abandonedLoads: Finish
      onQuorumLoss: PassThrough
      # No client can empty the group, which would send all traffic to the loader.
      flush: Forbidden
      loaderName: sessions
    # Read just as often, but updated manually. Without a TTL, values stay cached until they are invalidated.
    - name: features
      maxBytes: 64Mi
      hotCachePercent: 50
      loaderName: features
  loaders:
    - name: sessions
      grpc:
        target: dns:///session-store.shop.svc:9000
        # The proxy at the target routes requests by this name. Default: the target.
        authority: sessions.shop.example
      timeoutMilliseconds: 800
      retry: { maxAttempts: 2 }
      # At most 5 x 32 concurrent loads reach the loader. The queue timeout is shorter than the callers' timeout.
      concurrency: { maxInFlightPerNode: 32 }
      circuitBreaker: { failurePercent: 50, windowSeconds: 10, openSeconds: 5 }
    - name: features
      http:
        url: http://features.shop.svc/v1/flags/{key}
      timeoutMilliseconds: 1000
      concurrency: { maxInFlightPerNode: 8, maxQueued: 64, queueTimeoutMilliseconds: 500 }
