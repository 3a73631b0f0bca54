# An edit of each field in docs/reference/changes.md. `to` is the new value, `given` prepares the spec, and `with` has
# the fields that must change at the same time. `[]` stands for the first entry of a list.
spec:
  resources: { limits: { memory: 256Mi } }
  invalidation: { stalenessBoundSeconds: 2 }
  loaders:
    - { name: first, http: { url: "http://SOURCE/v1/{key}" } }
    - { name: second, http: { url: "http://SOURCE/v2/{key}" } }
  groups: [{ name: users, maxBytes: 16Mi, ttlSeconds: 3600, loaderName: first }]
edits:
  replicas: { to: 5 }
  image: { to: other }
  imagePullPolicy: { to: Always }
  imagePullSecrets: { to: [{ name: registry }] }
  resources: { to: { limits: { memory: 512Mi } } }
  memory: { to: { cachePercent: 60 } }
  drainSeconds: { to: 5 }
  scheduling: { to: { spread: Required } }
  commonMetadata: { to: { labels: { team: shop } } }
  podMetadata: { to: { labels: { team: shop } } }
  podOverrides: { to: { runtimeClassName: gvisor } }
  podUser: { to: Assigned }
  rollout: { to: { maxSurge: 0 } }
  managementState: { to: Paused }
  balancedService: { to: { type: LoadBalancer } }
  serviceMetadata: { to: { labels: { team: shop } } }
  podDisruptionBudget: { to: { maxUnavailable: 2 } }
  networkPolicy: { to: { dataFrom: [{ namespaceSelector: {} }] } }
  networkPolicy.mode: { to: Disabled }
  networkPolicy.meshTunnels: { to: Forbidden }
  networkPolicy.adminFrom: { to: [{ podSelector: { matchLabels: { app: prometheus } } }] }
  monitoring: { to: { podMonitor: { mode: Managed } } }
  tls.data: { to: { secretName: certificate } }
  tls.peer: { to: { mode: CaSecret, secretName: authority, certificateDays: 30 } }
  access.secretName:
    given: &access { access: { secretName: tokens, tokens: [{ name: shop, verbs: [Get, Set] }] } }
    to: other
  access.tokens: { given: *access, to: [{ name: other, verbs: [Get] }] }
  anonymousClients: { to: Allowed }
  redis: { to: {} }
  redis.group: { given: { redis: {} }, to: users }
  redis.databases: { given: { redis: { group: users } }, to: [{ number: 1, group: users }] }
  invalidation: { to: { stalenessBoundSeconds: 3, purgeTimeoutMilliseconds: 700 } }
  goPeers: { to: { library: Mailgun, nodeUrl: "http://{host}:8080" } }
  groups[].name: { to: other }
  groups[].mode: { to: Replicated }
  groups[].loader: { with: { "groups[].loaderName": null }, to: None }
  groups[].copies:
    given: { groups: [{ name: users, maxBytes: 16Mi, loader: None, copies: 1, eviction: Allowed }] }
    to: 2
  groups[].loaderName: { to: second }
  groups[].maxBytes: { to: 8Mi }
  groups[].maxKeys: { to: 100 }
  groups[].maxKeyBytes: { to: 100 }
  groups[].maxValueBytes: { to: 64Ki }
  groups[].hotCachePercent: { to: 20 }
  groups[].ttlSeconds: { to: 1800 }
  groups[].negativeTtlSeconds: { to: 30 }
  groups[].staleIfErrorSeconds: { to: 30 }
  groups[].staleWhileRevalidateSeconds: { to: 30 }
  groups[].earlyRefreshPercent: { to: 10 }
  groups[].auditPercent: { to: 10 }
  groups[].sourceLagSeconds: { to: 1 }
  groups[].abandonedLoads: { to: Cancel }
  groups[].onQuorumLoss: { to: ServeStale }
  groups[].flush: { to: Forbidden }
  groups[].eviction:
    given: { groups: [{ name: users, maxBytes: 16Mi, loader: None, copies: 1, eviction: Allowed }] }
    to: Forbidden
  groups[].nearCache: { to: Leased }
  groups[].zoneCopies: { to: Enabled }
  groups[].compression: { to: Disabled }
  groups[].loadTimeoutMilliseconds: { given: { groups: [{ name: users, loader: Caller }] }, to: 3000 }
  groups[].aliases: { to: [people] }
  loaders[].name: { with: { "groups[].loaderName": other }, to: other }
  loaders[].http.url: { to: "http://SOURCE/v2/{key}" }
  loaders[].http.tagHeaders: { to: [xkey] }
  loaders[].http.sharing: { to: Always }
  loaders[].grpc:
    given: &grpc { loaders: [{ name: first, grpc: { target: "SOURCE" } }] }
    to: { target: "SOURCE", authority: other }
  loaders[].tls: { given: *grpc, to: {} }
  loaders[].credentials: { to: { headers: [{ name: x-team, value: shop }] } }
  loaders[].timeoutMilliseconds: { to: 3000 }
  loaders[].retry: { to: { maxAttempts: 2 } }
  loaders[].concurrency: { to: { maxInFlightPerNode: 7 } }
  loaders[].circuitBreaker: { to: { failurePercent: 70 } }
  loaders[].sql.query:
    given: &sql
      databases: [{ name: shop, address: "SOURCE", secretName: login }]
      loaders: [{ name: first, sql: { database: shop, query: "select id as key from a where id = any($1)" } }]
    to: "select id as key from b where id = any($1)"
  loaders[].sql.database: { given: *sql, with: { "databases[].name": other }, to: other }
  loaders[].sql.tagColumn: { given: *sql, to: tags }
  loaders[].sql.intended: { given: *sql, to: { functions: [now] } }
  databases[].name: { given: *sql, with: { "loaders[].sql.database": other }, to: other }
  databases[].address: { given: *sql, to: "localhost:PORT" }
  databases[].url: { given: *sql, to: "postgresql://SOURCE/other" }
  databases[].urlFrom: { given: *sql, to: { secretName: app, key: uri } }
  databases[].database: { given: *sql, to: other }
  databases[].secretName: { given: *sql, to: other }
  databases[].feedAddress: { given: *sql, to: "localhost:PORT" }
  databases[].tls: { given: *sql, to: {} }
  databases[].maxConnections: { given: *sql, to: 2 }
  changeFeeds: { given: *sql, to: [{ database: shop, publication: cache, tables: [{ name: a, groups: [users] }] }] }
