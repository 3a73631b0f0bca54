# Generated from the Rust types in crds/src by `cargo xtask crds`; not to be edited by hand.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: cacheclusters.groupcache.dev
spec:
  group: groupcache.dev
  names:
    categories:
    - groupcache
    kind: CacheCluster
    plural: cacheclusters
    shortNames:
    - gcache
    - cc
    singular: cachecluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Whether the cluster serves Gets
      jsonPath: .status.conditions[?(@.type=="Available")].status
      name: Available
      type: string
    - description: Desired number of nodes
      jsonPath: .spec.replicas
      name: Desired
      type: integer
    - description: Number of ready nodes
      jsonPath: .status.readyReplicas
      name: Ready
      type: integer
    - description: Number of nodes that own keys
      jsonPath: .status.membership.active
      name: Ring
      type: integer
    - description: Whether all nodes agree on the owner of each key
      jsonPath: .status.conditions[?(@.type=="RingConverged")].status
      name: Converged
      type: string
    - description: Whether there is a failure that needs attention
      jsonPath: .status.conditions[?(@.type=="Degraded")].status
      name: Degraded
      type: string
    - description: Whether the loaders are healthy
      jsonPath: .status.conditions[?(@.type=="LoadersReachable")].status
      name: Loaders
      type: string
    - description: Time since the object was created
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Number of nodes that run the current pod template
      jsonPath: .status.updatedReplicas
      name: Updated
      priority: 1
      type: integer
    - description: Increases when the operator's leader changes
      jsonPath: .status.membership.epoch
      name: Epoch
      priority: 1
      type: integer
    - description: Increases with every membership or configuration change
      jsonPath: .status.membership.sequence
      name: Seq
      priority: 1
      type: integer
    - description: Desired image of the nodes
      jsonPath: .status.image
      name: Image
      priority: 1
      type: string
    - description: Message of the Available condition
      jsonPath: .status.conditions[?(@.type=="Available")].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A distributed read-through cache. Keys are partitioned across its nodes, and concurrent misses are coalesced into one load.
        properties:
          spec:
            description: Specification of the desired state of the cluster.
            properties:
              access:
                description: |-
                  Your own tokens for the data and Redis ports, each with its permissions. If unset, the operator generates a
                  token with full access in the Secret `<name>-client`.
                properties:
                  secretName:
                    description: |-
                      Name of a Secret in the same namespace that maps token names to tokens. A token is 16 to 4096 characters:
                      letters, digits and `-._~+/`. Changes to the Secret's content are reloaded without a restart. Setting, removing
                      or changing this field triggers a rolling update, and takes effect on each pod when it is replaced.
                    maxLength: 253
                    minLength: 1
                    type: string
                  tokens:
                    description: |-
                      Permissions of each token. Secret keys that are not listed here have no access. Changes are applied without a
                      restart.
                    items:
                      description: Permissions of one token.
                      properties:
                        groups:
                          description: Groups that the token can access. Defaults to all groups.
                          items:
                            maxLength: 63
                            minLength: 1
                            type: string
                          maxItems: 64
                          minItems: 1
                          nullable: true
                          type: array
                          x-kubernetes-list-type: set
                        name:
                          description: Key in the Secret that holds the token. If the key does not exist, this entry has no effect.
                          maxLength: 63
                          minLength: 1
                          pattern: ^[A-Za-z0-9._-]+$
                          type: string
                        verbs:
                          description: Operations that the token may perform on these groups.
                          items:
                            description: A class of operations that a token can be allowed to perform.
                            enum:
                            - Get
                            - Set
                            - Remove
                            type: string
                          maxItems: 3
                          minItems: 1
                          type: array
                          x-kubernetes-list-type: set
                      required:
                      - name
                      - verbs
                      type: object
                    maxItems: 32
                    minItems: 1
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                required:
                - secretName
                - tokens
                type: object
                x-kubernetes-validations:
                - fieldPath: .tokens
                  message: tokens[].name must not start with '.'
                  rule: self.tokens.all(t, !t.name.startsWith('.'))
              anonymousClients:
                description: |-
                  Whether clients without the generated token have full access. If unset, the operator's default applies, and without
                  one they have none. It has no effect if `access` is set. Changes are applied without a restart.
                enum:
                - Allowed
                - Forbidden
                nullable: true
                type: string
              balancedService:
                default:
                  type: ClusterIP
                description: Configuration of the `<name>-lb` Service, a single address for clients without client-side load balancing.
                properties:
                  trafficDistribution:
                    description: Topology preference for routing client connections.
                    enum:
                    - PreferClose
                    - PreferSameZone
                    - PreferSameNode
                    nullable: true
                    type: string
                  type:
                    default: ClusterIP
                    description: |-
                      Type of the Service. To expose it outside the Kubernetes cluster, also set `tls.data`, and list the clients in
                      `networkPolicy.dataFrom`.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
              changeFeeds:
                description: |-
                  Change feeds, which invalidate entries when database rows change, so that applications do not have to call
                  Remove. Changes are applied without a restart.
                items:
                  description: |-
                    Change data capture for a PostgreSQL database: committed changes to the listed tables invalidate cache entries,
                    regardless of which client made them.
                  properties:
                    database:
                      description: |-
                        Name of an entry in `databases`. Its address must point to the primary, and its role must have the REPLICATION
                        attribute. Each database can have at most one change feed.
                      maxLength: 63
                      minLength: 1
                      type: string
                    publication:
                      description: |-
                        Name of the publication that includes these tables, for example one created with `create publication groupcache
                        for table users`.
                      maxLength: 63
                      minLength: 1
                      type: string
                    tables:
                      description: |-
                        Maps tables to the groups that cache their rows. A table may be listed more than once. Changing this list
                        flushes these groups once.
                      items:
                        description: Maps the rows of a table to cache keys or tags.
                        properties:
                          groups:
                            description: Groups to invalidate when the table changes.
                            items:
                              maxLength: 63
                              minLength: 1
                              type: string
                            maxItems: 64
                            minItems: 1
                            type: array
                            x-kubernetes-list-type: set
                          key:
                            description: |-
                              Template that builds the cache key from a row's columns, for example `{id}` or `{tenant}/{id}`. Columns are
                              formatted as by `column::text`. An insert, update or delete invalidates the keys of both the old and the new
                              row. Without `key` and `tag`, every change to the table flushes the groups.
                            maxLength: 512
                            minLength: 3
                            nullable: true
                            pattern: ^([^{}]*\{[^{}]+\})+[^{}]*$
                            type: string
                          name:
                            description: Table name, such as `users`, or a schema-qualified name, such as `sales.users`. The default schema is `public`.
                            maxLength: 127
                            minLength: 1
                            pattern: ^([^.]+\.)?[^.]+$
                            type: string
                          tag:
                            description: |-
                              Like `key`, but builds a tag, for example `country:{id}`. A change invalidates all entries that have the tag.
                              Use it for a table that the query joins. A SQL loader needs `tagColumn` for this.
                            maxLength: 512
                            minLength: 3
                            nullable: true
                            pattern: ^([^{}]*\{[^{}]+\})+[^{}]*$
                            type: string
                        required:
                        - groups
                        - name
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .tag
                          message: 'tag must not be used with key: list the table once for each'
                          rule: '!has(self.key) || !has(self.tag)'
                      maxItems: 64
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: atomic
                  required:
                  - database
                  - publication
                  - tables
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - database
                x-kubernetes-list-type: map
              commonMetadata:
                default: {}
                description: |-
                  Additional labels and annotations for the pods and every object that the operator creates. Changing them
                  triggers a rolling update. An entry that is removed here stays on the ConfigMap and the Secrets.
                properties:
                  annotations:
                    additionalProperties:
                      description: The value of an annotation.
                      maxLength: 8192
                      type: string
                    description: Annotations to add to those that the operator sets.
                    maxProperties: 32
                    type: object
                  labels:
                    additionalProperties:
                      description: The value of a label.
                      maxLength: 63
                      type: string
                    description: Labels to add to those that the operator sets.
                    maxProperties: 16
                    type: object
                type: object
                x-kubernetes-validations:
                - fieldPath: .labels
                  message: 'labels must not begin with groupcache.dev/, or be app.kubernetes.io/name, instance, component or managed-by: the operator finds its objects by these labels'
                  rule: '!has(self.labels) || self.labels.all(k, !k.startsWith(''groupcache.dev/'') && !(k in [''app.kubernetes.io/name'', ''app.kubernetes.io/instance'', ''app.kubernetes.io/component'', ''app.kubernetes.io/managed-by'']))'
                - fieldPath: .annotations
                  message: annotations must not begin with groupcache.dev/, which is reserved for the operator
                  rule: '!has(self.annotations) || self.annotations.all(k, !k.startsWith(''groupcache.dev/''))'
              databases:
                description: PostgreSQL databases used by `sql` loaders and `changeFeeds`. Changes are applied without a restart.
                items:
                  description: Connection settings of a PostgreSQL database.
                  properties:
                    address:
                      description: |-
                        Host and port of the server or of a pooler, for example `postgres.default.svc:5432`. With a URL, it replaces the
                        URL's host and port.
                      maxLength: 512
                      minLength: 3
                      nullable: true
                      type: string
                    database:
                      description: Name of the database on the server. Defaults to the one in the URL, or else to `name`.
                      maxLength: 63
                      minLength: 1
                      nullable: true
                      type: string
                    feedAddress:
                      description: |-
                        Host and port at which the change feed reaches the primary server. Set it if loaders use a pooler, which cannot
                        carry replication. Defaults to the address of the loaders.
                      maxLength: 512
                      minLength: 3
                      nullable: true
                      pattern: ^[^\s/]+:[0-9]{1,5}$
                      type: string
                    maxConnections:
                      default: 8
                      description: |-
                        Maximum size of each node's connection pool for this database, shared by all loaders. Connections are opened on
                        demand, and count until the server has closed them. Nodes lower a value of up to 8 so that they take at most
                        half of the connections that the server, the database and the role allow. A higher value applies as it is.
                      format: int32
                      maximum: 100.0
                      minimum: 1.0
                      type: integer
                    name:
                      description: 'Name by which `sql.database` refers to this entry: 1 to 63 lowercase letters, digits and `-`.'
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    secretName:
                      description: |-
                        Name of a Secret in the same namespace with the keys `username` and `password`. They replace the login in
                        `urlFrom`. If `url` has a user, only `password` is read. A rotated password is used for all new connections.
                        Neither rotation nor changing this field restarts pods.
                      maxLength: 189
                      minLength: 1
                      nullable: true
                      pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                      type: string
                    tls:
                      description: |-
                        How nodes verify the server's certificate. Setting this field, even to `{}`, requires TLS and a valid
                        certificate. If unset, the URL's `sslmode` applies. By default, nodes use TLS if the server offers it, accept
                        any certificate, and send a cleartext password only over loopback.
                      nullable: true
                      properties:
                        caBundle:
                          description: |-
                            PEM-encoded certificates to trust, up to 16 KiB: those of CAs, or the server's own self-signed certificate.
                            Defaults to the Mozilla root certificates built into the node.
                          maxLength: 16384
                          minLength: 1
                          nullable: true
                          type: string
                        caFrom:
                          description: |-
                            Reference to a Secret key that holds these certificates, such as `ca.crt`. A renewed certificate is used for all
                            new connections.
                          nullable: true
                          properties:
                            key:
                              description: Key in the Secret that holds the value. A trailing newline in the value is ignored.
                              maxLength: 63
                              minLength: 1
                              pattern: ^[A-Za-z0-9._-]+$
                              type: string
                            secretName:
                              description: Name of a Secret in the same namespace.
                              maxLength: 189
                              minLength: 1
                              pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                              type: string
                          required:
                          - key
                          - secretName
                          type: object
                        serverName:
                          description: |-
                            DNS name or IP address that the certificate must be valid for, for example `postgres.example`. Defaults to the
                            host that nodes connect to.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          pattern: ^[A-Za-z0-9._:-]+$
                          type: string
                      type: object
                      x-kubernetes-map-type: atomic
                      x-kubernetes-validations:
                      - fieldPath: .caBundle
                        message: caBundle must be PEM text with at least one certificate (-----BEGIN CERTIFICATE-----)
                        rule: '!has(self.caBundle) || self.caBundle.contains(''-----BEGIN CERTIFICATE-----'')'
                      - fieldPath: .caBundle
                        message: 'caBundle must not hold a private key: anyone who can read the object would see it'
                        rule: '!has(self.caBundle) || !self.caBundle.contains(''PRIVATE KEY-----'')'
                      - fieldPath: .caFrom
                        message: caFrom must not be set together with caBundle
                        rule: '!has(self.caBundle) || !has(self.caFrom)'
                    url:
                      description: Connection URL without a password, for example `postgresql://cache@db.example/shop?sslmode=verify-full`.
                      maxLength: 2048
                      minLength: 12
                      nullable: true
                      pattern: ^postgres(ql)?://
                      type: string
                    urlFrom:
                      description: |-
                        Reference to a Secret key that holds a connection URL, such as `uri` in the Secrets of CloudNativePG. A changed
                        URL is used for all new connections.
                      nullable: true
                      properties:
                        key:
                          description: Key in the Secret that holds the value. A trailing newline in the value is ignored.
                          maxLength: 63
                          minLength: 1
                          pattern: ^[A-Za-z0-9._-]+$
                          type: string
                        secretName:
                          description: Name of a Secret in the same namespace.
                          maxLength: 189
                          minLength: 1
                          pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                          type: string
                      required:
                      - key
                      - secretName
                      type: object
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - fieldPath: .address
                    message: 'address must end with a port of 1 to 65535: host:port, such as postgres.default.svc:5432'
                    rule: '!has(self.address) || (self.address.matches(''^[^\\s/:]([^\\s/]*[^\\s/:])?:[0-9]{1,5}$'') && !self.address.matches('':(0+|6553[6-9]|655[4-9][0-9]|65[6-9][0-9]{2}|6[6-9][0-9]{3}|[7-9][0-9]{4})$''))'
                  - fieldPath: .address
                    message: address, url or urlFrom must be set, and not both url and urlFrom
                    rule: 'has(self.url) ? !has(self.urlFrom) : (has(self.address) || has(self.urlFrom))'
                  - fieldPath: .secretName
                    message: secretName must be set, unless the login is in the URL of urlFrom
                    rule: has(self.secretName) || has(self.urlFrom)
                  - fieldPath: .url
                    message: 'url must not hold a password, because anyone who can read the object would see it: use urlFrom or secretName'
                    rule: '!has(self.url) || !self.url.matches(''^[^/]*//[^/]*:[^/]+@|[?&]password='')'
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              drainSeconds:
                default: 35
                description: |-
                  How long a terminating node keeps serving so that clients can move to other nodes, in seconds. Changing it
                  triggers a rolling update.
                format: int32
                maximum: 600.0
                minimum: 0.0
                type: integer
              goPeers:
                description: |-
                  Interoperability with Go processes that use a groupcache library, either as clients or as peers that own keys.
                  If unset, the data port does not serve their protocols.
                nullable: true
                properties:
                  library:
                    description: Library that the Go processes use.
                    enum:
                    - Golang
                    - Mailgun
                    - GroupcacheGo
                    - Galaxycache
                    type: string
                  nodeUrl:
                    default: http://{host}:8080
                    description: |-
                      Template for a node's URL in the peer lists of the Go processes. `{host}` expands to the node's host (the pod IP
                      on Kubernetes) and `{name}` to its name. The result must match those lists exactly, because key ownership is
                      computed from it.
                    maxLength: 270
                    pattern: ^https?://[^/?#@\s]+$
                    type: string
                  processes:
                    description: |-
                      URLs of the Go processes that own keys alongside the nodes, exactly as in their own peer lists:
                      `http://host:port` without a path, even for groupcache-go. The list may include node URLs, so that both sides
                      can share one list. While Go processes own keys, the guarantees for Remove, Set and request coalescing do not
                      hold; see the `PromisesHold` condition. If unset, Go processes are clients only and own no keys.
                    items:
                      maxLength: 270
                      pattern: ^http://[^/?#@{}\s]+$
                      type: string
                    maxItems: 256
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: set
                required:
                - library
                type: object
                x-kubernetes-validations:
                - fieldPath: .nodeUrl
                  message: 'goPeers.nodeUrl must contain {host} or {name}: otherwise all nodes have the same URL, and Go processes treat them as one node'
                  rule: self.nodeUrl.contains('{host}') || self.nodeUrl.contains('{name}')
                - fieldPath: .processes
                  message: 'goPeers.processes must be omitted when library is Galaxycache: its processes can only be clients of the nodes'
                  rule: self.library != 'Galaxycache' || !has(self.processes)
              groups:
                default: []
                description: |-
                  Groups (keyspaces) that the cluster serves. Changes are applied without a restart. The API server checks the
                  sizes of the first 15 groups; the operator checks all, and reports errors in the status.
                items:
                  description: A named keyspace with its own loader, memory budget and TTL.
                  properties:
                    abandonedLoads:
                      default: Finish
                      description: What happens to a load when all of its callers have canceled or timed out.
                      enum:
                      - Finish
                      - Cancel
                      type: string
                    aliases:
                      description: Alternative names by which clients can address the group. Any characters are allowed.
                      items:
                        maxLength: 253
                        minLength: 1
                        type: string
                      maxItems: 8
                      type: array
                      x-kubernetes-list-type: set
                    auditPercent:
                      description: |-
                        Percentage of entries that are loaded again early and compared, to find values that have changed without a
                        Remove. Each adds one or two loads. A cached function in Python, Node.js or Spring runs in a caller, who waits.
                        Requires `ttlSeconds`. Defaults to 0, which disables the audit.
                      format: int32
                      maximum: 100.0
                      minimum: 0.0
                      nullable: true
                      type: integer
                    compression:
                      description: Whether a read-through group compresses its values once they no longer fit. Defaults to `Enabled`.
                      enum:
                      - Enabled
                      - Disabled
                      nullable: true
                      type: string
                    copies:
                      description: |-
                        Replication factor of an Owned key-value group (`loader: None`). With 2, entries survive the loss of one node
                        and use twice the memory. Required for a new group. In a stored one, unset means 1. Immutable.
                      format: int32
                      maximum: 2.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    earlyRefreshPercent:
                      default: 0
                      description: |-
                        Refresh-ahead window, as a percentage of the TTL. A Get in this final part of a value's TTL triggers a
                        background refresh, so frequently read keys do not wait for the loader. Loads increase by about the same
                        percentage. 0 disables early refresh.
                      format: int32
                      maximum: 50.0
                      minimum: 0.0
                      type: integer
                    eviction:
                      description: What a key-value group does when it is full. Required for a new one. In a stored one, unset means `Allowed`.
                      enum:
                      - Allowed
                      - Forbidden
                      nullable: true
                      type: string
                    flush:
                      description: Whether clients may flush a group, over HTTP, gRPC or the Redis port. Defaults to `Allowed`.
                      enum:
                      - Allowed
                      - Forbidden
                      nullable: true
                      type: string
                    hotCachePercent:
                      default: 11
                      description: |-
                        Maximum percentage of the group's memory for the hot cache, which holds copies of popular keys that other nodes
                        own. The main cache uses what it leaves. 0 disables the hot cache. Ignored for Replicated groups.
                      format: int32
                      maximum: 50.0
                      minimum: 0.0
                      type: integer
                    loadTimeoutMilliseconds:
                      description: 'Timeout of a load with `loader: Caller`, in milliseconds. Defaults to 5000.'
                      format: int32
                      maximum: 60000.0
                      minimum: 10.0
                      nullable: true
                      type: integer
                    loader:
                      description: Where values come from, if not from an entry of `loaders`. It cannot change to or from `None`.
                      enum:
                      - None
                      - Caller
                      nullable: true
                      type: string
                    loaderName:
                      description: |-
                        Name of the entry in `loaders` that loads this group's values. Optional if there is exactly one loader. A
                        Replicated group that omits both it and `loader` is a key-value group.
                      maxLength: 63
                      minLength: 1
                      nullable: true
                      type: string
                    maxBytes:
                      description: |-
                        Memory budget of the group on each node, covering both the main and the hot cache, for example `64Mi` or
                        `1.5Gi`. That much is reserved, and the group takes no more. The sum over all groups must not exceed
                        `memory.cachePercent` of `resources.limits.memory`. Read-through groups that omit it share the rest, which moves
                        to where it saves the most loads. Key-value groups require it. A change keeps the entries that still fit.
                      maxLength: 16
                      maximum: 999999999999999.0
                      minimum: 0.0
                      nullable: true
                      pattern: ^([0-9]{1,15}|[0-9]{1,11}([.][0-9]+)?(k|Ki)|[0-9]{1,8}([.][0-9]+)?Mi?|[0-9]{1,5}([.][0-9]+)?Gi?|[0-9]{1,2}([.][0-9]+)?Ti?)$
                      x-kubernetes-int-or-string: true
                    maxKeyBytes:
                      default: 1024
                      description: Maximum key length, in bytes.
                      format: int32
                      maximum: 8192.0
                      minimum: 1.0
                      type: integer
                    maxKeys:
                      description: |-
                        Maximum number of entries on each node. When this limit or the memory budget is reached, the least used entries
                        are evicted, unless `eviction` forbids that. If unset, only the memory budget applies.
                      format: int64
                      maximum: 1099511627776.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    maxValueBytes:
                      default: 1Mi
                      description: Maximum size of a cached value, up to `8Mi`. Larger loaded values are returned but not cached.
                      maxLength: 16
                      maximum: 999999999999999.0
                      minimum: 0.0
                      nullable: true
                      pattern: ^([0-9]{1,15}|[0-9]{1,11}([.][0-9]+)?(k|Ki)|[0-9]{1,8}([.][0-9]+)?Mi?|[0-9]{1,5}([.][0-9]+)?Gi?|[0-9]{1,2}([.][0-9]+)?Ti?)$
                      x-kubernetes-int-or-string: true
                    mode:
                      default: Owned
                      description: How entries are distributed across the nodes. Immutable.
                      enum:
                      - Owned
                      - Replicated
                      type: string
                    name:
                      description: 'Name by which clients address the group: 1 to 63 letters, digits, `.`, `_` and `-`.'
                      maxLength: 63
                      minLength: 1
                      pattern: ^[A-Za-z0-9._-]+$
                      type: string
                    nearCache:
                      description: Whether a read-through group lends values to the near caches of clients. Defaults to `Unleased`.
                      enum:
                      - Unleased
                      - Leased
                      nullable: true
                      type: string
                    negativeTtlSeconds:
                      description: How long a "not found" result is cached, in seconds. If unset, negative caching is disabled.
                      format: int32
                      maximum: 3600.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    onQuorumLoss:
                      default: PassThrough
                      description: |-
                        How a node behaves when it is partitioned from the quorum and loses its read lease, so that invalidations cannot
                        reach it.
                      enum:
                      - PassThrough
                      - ServeStale
                      type: string
                    sourceLagSeconds:
                      description: |-
                        Maximum replication lag of the data source, in seconds. For this long after a Remove or a node's start, loaded
                        values are returned but not cached. Set it if the loader reads from read replicas. Defaults to 0.
                      format: int32
                      maximum: 300.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    staleIfErrorSeconds:
                      description: How long after expiry a stale value is still served if the loader fails, in seconds. If unset, the Get fails.
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    staleWhileRevalidateSeconds:
                      description: |-
                        How long after expiry a stale value is still served while its owner refreshes it in the background, in seconds.
                        If unset, a Get of an expired value waits for the loader.
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    ttlSeconds:
                      description: Time to live (TTL) of a value, in seconds. The loader can shorten it per value. If unset, values do not expire.
                      format: int32
                      maximum: 31536000.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    zoneCopies:
                      description: Whether an Owned read-through group keeps a copy of each key in every zone that reads it. Defaults to `Disabled`.
                      enum:
                      - Disabled
                      - Enabled
                      nullable: true
                      type: string
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - fieldPath: .mode
                    message: 'mode must not change, nor whether a Replicated group has a loader: its nodes would misread each other''s entries; remove the group, or add one with another name'
                    rule: 'self.mode == oldSelf.mode && (self.mode != ''Replicated'' || (has(self.loader) ? self.loader == ''None'' : self.mode == ''Replicated'' && !has(self.loaderName)) == (has(oldSelf.loader) ? oldSelf.loader == ''None'' : oldSelf.mode == ''Replicated'' && !has(oldSelf.loaderName)))'
                  - fieldPath: .loader
                    message: 'loader: None and copies must not change: the nodes would misread each other''s entries; remove the group, or add one with another name'
                    rule: 'self.mode != ''Owned'' || oldSelf.mode != ''Owned'' || ((has(self.loader) ? self.loader == ''None'' : self.mode == ''Replicated'' && !has(self.loaderName)) == (has(oldSelf.loader) ? oldSelf.loader == ''None'' : oldSelf.mode == ''Replicated'' && !has(oldSelf.loaderName)) && (has(self.copies) ? self.copies : 1) == (has(oldSelf.copies) ? oldSelf.copies : 1))'
                  - fieldPath: .loader
                    message: 'a group with loader: None or Caller must have no loaderName'
                    rule: '!has(self.loader) || !has(self.loaderName)'
                  - fieldPath: .maxBytes
                    message: 'a key-value group must have maxBytes: only groups that can reload their entries share memory'
                    rule: 'has(self.maxBytes) || !(has(self.loader) ? self.loader == ''None'' : self.mode == ''Replicated'' && !has(self.loaderName))'
                  - fieldPath: .loader
                    message: 'a key-value group must state whether it may lose data: write eviction: Allowed and copies: 1 for a cache, or eviction: Forbidden and copies: 2 for sessions, counters and locks'
                    optionalOldSelf: true
                    rule: 'self.mode != ''Owned'' || !(has(self.loader) ? self.loader == ''None'' : self.mode == ''Replicated'' && !has(self.loaderName)) || (has(self.eviction) && has(self.copies)) || oldSelf.hasValue()'
                  - fieldPath: .mode
                    message: 'a Replicated group without a loader must state whether it may lose data: write eviction: Allowed for a cache, or eviction: Forbidden for sessions, counters and locks'
                    optionalOldSelf: true
                    rule: 'self.mode != ''Replicated'' || !(has(self.loader) ? self.loader == ''None'' : self.mode == ''Replicated'' && !has(self.loaderName)) || has(self.eviction) || oldSelf.hasValue()'
                  - fieldPath: .eviction
                    message: 'eviction: Forbidden must not be removed: to let the group evict entries, write eviction: Allowed'
                    rule: has(self.eviction) || !has(oldSelf.eviction) || oldSelf.eviction != 'Forbidden'
                  - fieldPath: .copies
                    message: 'copies must be set only with mode: Owned and loader: None: other groups reload lost values or replicate them to every node'
                    rule: '!has(self.copies) || (has(self.loader) && self.loader == ''None'' && self.mode == ''Owned'')'
                  - fieldPath: .mode
                    message: 'a key-value group must have none of negativeTtlSeconds, staleWhileRevalidateSeconds, staleIfErrorSeconds, earlyRefreshPercent and sourceLagSeconds: they only affect loads'
                    rule: '!(has(self.loader) ? self.loader == ''None'' : self.mode == ''Replicated'' && !has(self.loaderName)) || (!has(self.staleWhileRevalidateSeconds) && !has(self.staleIfErrorSeconds) && !has(self.sourceLagSeconds) && !has(self.negativeTtlSeconds) && self.earlyRefreshPercent == 0)'
                  - fieldPath: .eviction
                    message: 'eviction: Forbidden must be set only in a key-value group: other groups reload what they evict'
                    rule: '!has(self.eviction) || self.eviction != ''Forbidden'' || (has(self.loader) ? self.loader == ''None'' : self.mode == ''Replicated'' && !has(self.loaderName))'
                  - fieldPath: .nearCache
                    message: 'nearCache: Leased must be set only in a read-through group: writes to a key-value group do not wait for clients'
                    rule: '!has(self.nearCache) || self.nearCache != ''Leased'' || !(has(self.loader) ? self.loader == ''None'' : self.mode == ''Replicated'' && !has(self.loaderName))'
                  - fieldPath: .zoneCopies
                    message: 'zoneCopies must be Enabled only in an Owned read-through group: other groups place their copies by mode and copies'
                    rule: '!has(self.zoneCopies) || self.zoneCopies == ''Disabled'' || (self.mode == ''Owned'' && !(has(self.loader) ? self.loader == ''None'' : self.mode == ''Replicated'' && !has(self.loaderName)))'
                  - fieldPath: .compression
                    message: 'compression must not be Enabled in a key-value group: its replicas must agree on the size of an entry'
                    rule: '!has(self.compression) || self.compression == ''Disabled'' || !(has(self.loader) ? self.loader == ''None'' : self.mode == ''Replicated'' && !has(self.loaderName))'
                  - fieldPath: .loadTimeoutMilliseconds
                    message: 'loadTimeoutMilliseconds must be set only with loader: Caller: an entry of loaders has its own timeoutMilliseconds'
                    rule: '!has(self.loadTimeoutMilliseconds) || (has(self.loader) && self.loader == ''Caller'')'
                  - fieldPath: .negativeTtlSeconds
                    message: 'negativeTtlSeconds must not be greater than ttlSeconds: "no such key" must not outlive values'
                    rule: '!has(self.negativeTtlSeconds) || !has(self.ttlSeconds) || self.negativeTtlSeconds <= self.ttlSeconds'
                  - fieldPath: .staleWhileRevalidateSeconds
                    message: 'staleWhileRevalidateSeconds must be set together with ttlSeconds: a value that does not expire is never stale'
                    rule: '!has(self.staleWhileRevalidateSeconds) || has(self.ttlSeconds)'
                  - fieldPath: .staleIfErrorSeconds
                    message: 'staleIfErrorSeconds must be set together with ttlSeconds: a value that does not expire is never stale'
                    rule: '!has(self.staleIfErrorSeconds) || has(self.ttlSeconds)'
                  - fieldPath: .earlyRefreshPercent
                    message: 'earlyRefreshPercent must be set together with ttlSeconds: a value that does not expire is never refreshed'
                    rule: self.earlyRefreshPercent == 0 || has(self.ttlSeconds)
                  - fieldPath: .auditPercent
                    message: 'auditPercent must be set only in a read-through group with ttlSeconds: an audit reloads a value within its TTL'
                    rule: '!has(self.auditPercent) || self.auditPercent == 0 || (has(self.ttlSeconds) && !(has(self.loader) ? self.loader == ''None'' : self.mode == ''Replicated'' && !has(self.loaderName)))'
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              image:
                description: Container image of the nodes. Defaults to the image of the operator's release, shown in `status.image`.
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              imagePullPolicy:
                description: Pull policy for the node image.
                enum:
                - Always
                - IfNotPresent
                - Never
                nullable: true
                type: string
              imagePullSecrets:
                description: Secrets in the same namespace with credentials for the image registry. Changing them triggers a rolling update.
                items:
                  description: Reference to a Secret in the same namespace.
                  properties:
                    name:
                      description: Name of the Secret.
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              invalidation:
                default:
                  purgeTimeoutMilliseconds: 1000
                  stalenessBoundSeconds: 5
                description: Invalidation timing, which determines how long a Remove takes when nodes are unreachable.
                properties:
                  directWrites:
                    description: Whether a Remove or Set in a read-through group goes only to the nodes that may have its key. Defaults to `Enabled`.
                    enum:
                    - Enabled
                    - Disabled
                    nullable: true
                    type: string
                  purgeTimeoutMilliseconds:
                    default: 1000
                    description: |-
                      Timeout for a node to acknowledge a purge, in milliseconds. A node that misses it is treated as unreachable and
                      fenced. For the same time after a purge, values fetched from other nodes are returned but not cached.
                    format: int32
                    maximum: 60000.0
                    minimum: 10.0
                    type: integer
                  stalenessBoundSeconds:
                    default: 5
                    description: |-
                      Duration of a read lease in seconds: the longest time for which a partitioned node keeps serving from its cache.
                      An invalidation that cannot reach a node waits this long, as does every membership change. A lower value
                      shortens these waits, but on a slow host or network, nodes lose their lease more often and bypass the cache.
                    format: int32
                    maximum: 60.0
                    minimum: 1.0
                    type: integer
                type: object
                x-kubernetes-validations:
                - fieldPath: .stalenessBoundSeconds
                  message: 'stalenessBoundSeconds must not be shorter than purgeTimeoutMilliseconds: a node that restarts during a purge could serve purged values'
                  rule: self.stalenessBoundSeconds * 1000 >= self.purgeTimeoutMilliseconds
              loaders:
                default: []
                description: Services and SQL queries that load values on a cache miss. Changes are applied without a restart.
                items:
                  description: A service or SQL query that a key's owner calls on a cache miss.
                  properties:
                    circuitBreaker:
                      default:
                        failurePercent: 50
                        openSeconds: 5
                        windowSeconds: 10
                      description: Circuit breaker that suspends calls to a failing loader. Its state is tracked per node and group.
                      properties:
                        failurePercent:
                          default: 50
                          description: Failure rate within the window at which the breaker opens, in percent. "Not found" is not a failure.
                          format: int32
                          maximum: 100.0
                          minimum: 1.0
                          type: integer
                        openSeconds:
                          default: 5
                          description: |-
                            Maximum interval between probe loads, in seconds. The interval starts at 250 milliseconds and doubles after each
                            failed probe.
                          format: int32
                          maximum: 300.0
                          minimum: 1.0
                          type: integer
                        windowSeconds:
                          default: 10
                          description: Length of the window in seconds.
                          format: int32
                          maximum: 300.0
                          minimum: 1.0
                          type: integer
                      type: object
                    concurrency:
                      default:
                        maxInFlightPerNode: 64
                        maxQueued: 4096
                      description: Limits on concurrent and queued loads, per node and group.
                      properties:
                        maxInFlightPerNode:
                          default: 64
                          description: Maximum number of concurrent loads.
                          format: int32
                          maximum: 10000.0
                          minimum: 1.0
                          type: integer
                        maxQueued:
                          default: 4096
                          description: Maximum number of loads waiting in the queue. Further loads fail immediately.
                          format: int32
                          maximum: 100000.0
                          minimum: 1.0
                          type: integer
                        queueTimeoutMilliseconds:
                          description: |-
                            Maximum time that a load waits in the queue before it fails, in milliseconds. If unset, a load waits as long as
                            the deadline of one of its callers allows.
                          format: int32
                          maximum: 60000.0
                          minimum: 1.0
                          nullable: true
                          type: integer
                      type: object
                    credentials:
                      description: 'Credentials that nodes use to authenticate to the loader: headers, a bearer token or a client certificate.'
                      nullable: true
                      properties:
                        bearerToken:
                          description: |-
                            Token sent with every request as `Authorization: Bearer TOKEN`. It is sent in plaintext unless the loader uses
                            TLS.
                          nullable: true
                          properties:
                            key:
                              description: Key in the Secret that holds the value. A trailing newline in the value is ignored.
                              maxLength: 63
                              minLength: 1
                              pattern: ^[A-Za-z0-9._-]+$
                              type: string
                            secretName:
                              description: Name of a Secret in the same namespace.
                              maxLength: 189
                              minLength: 1
                              pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                              type: string
                          required:
                          - key
                          - secretName
                          type: object
                          x-kubernetes-map-type: atomic
                        clientCertificate:
                          description: Client certificate that nodes present to the loader (mutual TLS).
                          nullable: true
                          properties:
                            secretName:
                              description: |-
                                Name of a Secret in the same namespace with `tls.crt` and `tls.key`, such as one created by a cert-manager
                                `Certificate`. After a renewal, loads use new connections with the new certificate.
                              maxLength: 189
                              minLength: 1
                              pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                              type: string
                          required:
                          - secretName
                          type: object
                          x-kubernetes-map-type: atomic
                        headers:
                          description: Headers added to every request. A gRPC loader receives them as metadata.
                          items:
                            description: A request header, with either a literal value or a reference to a Secret.
                            properties:
                              name:
                                description: Header name, for example `X-Api-Key`.
                                maxLength: 100
                                minLength: 1
                                pattern: ^[A-Za-z0-9._-]+$
                                type: string
                              value:
                                description: Literal value, for headers that are not sensitive. Must be printable ASCII without leading or trailing spaces.
                                maxLength: 1024
                                minLength: 1
                                nullable: true
                                pattern: ^[!-~]([ -~]*[!-~])?$
                                type: string
                              valueFrom:
                                description: Reference to the Secret key that holds the value.
                                nullable: true
                                properties:
                                  key:
                                    description: Key in the Secret that holds the value. A trailing newline in the value is ignored.
                                    maxLength: 63
                                    minLength: 1
                                    pattern: ^[A-Za-z0-9._-]+$
                                    type: string
                                  secretName:
                                    description: Name of a Secret in the same namespace.
                                    maxLength: 189
                                    minLength: 1
                                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                                    type: string
                                required:
                                - key
                                - secretName
                                type: object
                            required:
                            - name
                            type: object
                            x-kubernetes-validations:
                            - fieldPath: .value
                              message: exactly one of value and valueFrom must be set
                              rule: has(self.value) != has(self.valueFrom)
                            - fieldPath: .name
                              message: name must not be a header that nodes set themselves, such as Host or User-Agent, or that changes the response format, such as Range
                              rule: '!self.name.matches(''(?i)^((grpc|if)-.*|accept-encoding|cache-control|connection|content-length|content-type|expect|groupcache-timeout-ms|host|http2-settings|keep-alive|proxy-connection|range|te|trailer|transfer-encoding|upgrade|user-agent)$'')'
                            - fieldPath: .value
                              message: 'value must not be set for this header, because anyone who can read the object would see it: use valueFrom'
                              rule: '!has(self.value) || !self.name.matches(''(?i)^(authorization|cookie|proxy-authorization)$'')'
                          maxItems: 8
                          type: array
                          x-kubernetes-list-map-keys:
                          - name
                          x-kubernetes-list-type: map
                      type: object
                      x-kubernetes-validations:
                      - fieldPath: .headers
                        message: headers must not include Authorization when bearerToken is set
                        rule: '!has(self.bearerToken) || !has(self.headers) || !self.headers.exists(h, h.name.matches(''(?i)^authorization$''))'
                    grpc:
                      description: Loads values from a gRPC service that implements `groupcache.loader.v1.LoaderService`.
                      nullable: true
                      properties:
                        authority:
                          description: |-
                            Overrides the `:authority` header, for example `users.example`. Set it if `target` is a proxy that routes by
                            this name. Defaults to `target`.
                          maxLength: 259
                          minLength: 1
                          nullable: true
                          type: string
                        target:
                          description: Host and port, for example `loader.default.svc:9000`, or `dns:///loader.default.svc:9000`.
                          maxLength: 512
                          minLength: 3
                          type: string
                      required:
                      - target
                      type: object
                      x-kubernetes-validations:
                      - fieldPath: .target
                        message: 'target must end with a port of 1 to 65535: host:port, such as loader.default.svc:9000'
                        rule: self.target.matches('^(dns:///)?[^\\s/:]([^\\s/]*[^\\s/:])?:[0-9]{1,5}$') && !self.target.matches(':(0+|6553[6-9]|655[4-9][0-9]|65[6-9][0-9]{2}|6[6-9][0-9]{3}|[7-9][0-9]{4})$')
                      - fieldPath: .authority
                        message: 'authority must name a port of 1 to 65535, or none: users.example:443 or users.example'
                        rule: '!has(self.authority) || (self.authority.matches(''^([A-Za-z0-9._-]+|\\[[0-9A-Fa-f:.]+\\])(:[0-9]{1,5})?$'') && !self.authority.matches('':(0+|6553[6-9]|655[4-9][0-9]|65[6-9][0-9]{2}|6[6-9][0-9]{3}|[7-9][0-9]{4})$''))'
                    http:
                      description: Loads values from a service with HTTP GET requests.
                      nullable: true
                      properties:
                        sharing:
                          description: Which responses of an HTTP loader callers share.
                          enum:
                          - ByHeaders
                          - Always
                          nullable: true
                          type: string
                        tagHeaders:
                          description: |-
                            Response headers that hold tags, besides `Surrogate-Key` and `Cache-Tag`, for example `[X-Magento-Tags]`. Commas
                            and spaces separate their tags. An empty list states that other tag headers are ignored on purpose. Changing
                            the names flushes the groups once.
                          items:
                            maxLength: 63
                            minLength: 1
                            pattern: ^[A-Za-z0-9_-]+$
                            type: string
                          maxItems: 8
                          nullable: true
                          type: array
                          x-kubernetes-list-type: atomic
                        url:
                          description: |-
                            URL template, for example `http://users.default.svc/users/{key}`. `{key}` expands to the key, percent-encoded as
                            a single path segment, and the optional `{group}` to the group name. `{+key}` passes the key as a path with an
                            optional query instead, and cannot leave the path before it. The body of a 200 response is the value; 404 and
                            410 mean that the key does not exist.
                          maxLength: 2048
                          minLength: 10
                          type: string
                      required:
                      - url
                      type: object
                      x-kubernetes-validations:
                      - fieldPath: .url
                        message: url must have http:// or https://, a host and a path, such as http://users.default.svc/users/{key}
                        rule: self.url.matches('^https?://[^\\s/]+/\\S*$')
                      - fieldPath: .url
                        message: url must contain {key} or {+key}, which is replaced by the key that is loaded
                        rule: self.url.contains('{key}') || self.url.contains('{+key}')
                      - fieldPath: .url
                        message: url must name a port of 1 to 65535, or none
                        rule: '!self.url.matches(''^https?://[^/]*:(0+|6553[6-9]|655[4-9][0-9]|65[6-9][0-9]{2}|6[6-9][0-9]{3}|[7-9][0-9]{4}|[0-9]{6,})/'')'
                    name:
                      description: 'Name by which a group''s `loaderName` refers to this loader: 1 to 63 lowercase letters, digits and `-`.'
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    retry:
                      default:
                        maxAttempts: 1
                      description: Retry policy for failed loads.
                      properties:
                        maxAttempts:
                          default: 1
                          description: |-
                            Maximum attempts per load, including the first. A load is retried only if the loader was unreachable or
                            unavailable, and only within the load's timeout. A retry budget limits retries to 20% of loads.
                          format: int32
                          maximum: 5.0
                          minimum: 1.0
                          type: integer
                      type: object
                    sql:
                      description: Loads values with a PostgreSQL query that the nodes run themselves.
                      nullable: true
                      properties:
                        database:
                          description: Name of the entry in `databases` to query.
                          maxLength: 63
                          minLength: 1
                          type: string
                        intended:
                          description: |-
                            Nodes check the query against the database, and report what could leave rows stale or hide them. This lists the
                            findings that are intended.
                          nullable: true
                          properties:
                            functions:
                              description: |-
                                Names of functions that the query calls, and whose tables need no check. PostgreSQL cannot tell which tables a
                                function reads.
                              items:
                                maxLength: 63
                                minLength: 1
                                type: string
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: set
                            keys:
                              description: Whether the nodes report their findings about this property of the query. Defaults to `Reported`.
                              enum:
                              - Reported
                              - Accepted
                              nullable: true
                              type: string
                            rowLevelSecurity:
                              description: Whether the nodes report their findings about this property of the query. Defaults to `Reported`.
                              enum:
                              - Reported
                              - Accepted
                              nullable: true
                              type: string
                            unfollowedTables:
                              description: |-
                                Tables that the query reads, and whose changes need not invalidate entries, such as `countries` or
                                `sales.regions`. The default schema is `public`.
                              items:
                                maxLength: 127
                                minLength: 1
                                type: string
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: set
                          type: object
                        query:
                          description: |-
                            Query text, for example `select id as key, name, email from users where id = any($1)`. `$1` is the array of
                            keys, and the `key` column identifies each row's key. The value is a JSON object of the remaining columns or, if
                            only one remains, that column itself. A key is not found if it has no row or its single value column is NULL.
                          maxLength: 8192
                          minLength: 10
                          type: string
                        tagColumn:
                          description: |-
                            Column of the query that holds each row's tags, as one text or an array. It is not part of the value. Changing
                            it flushes the groups once.
                          maxLength: 63
                          minLength: 1
                          nullable: true
                          type: string
                      required:
                      - database
                      - query
                      type: object
                      x-kubernetes-validations:
                      - fieldPath: .query
                        message: 'query must compare its keys with = any($1), such as: select id as key, name from users where id = any($1)'
                        rule: self.query.contains('$1')
                    timeoutMilliseconds:
                      default: 1000
                      description: Timeout of a load in milliseconds, including all retries. It starts when the load leaves the queue.
                      format: int32
                      maximum: 60000.0
                      minimum: 10.0
                      type: integer
                    tls:
                      description: |-
                        How nodes verify the loader's certificate. Setting this field, even to `{}`, enables TLS for a gRPC loader. If
                        unset, gRPC loaders are called in plaintext, and https URLs are verified against public CAs. Changes are applied
                        without a restart.
                      nullable: true
                      properties:
                        caBundle:
                          description: |-
                            PEM-encoded CA certificates to trust, up to 16 KiB. They are public, so they are given inline instead of in a
                            Secret. Defaults to the Mozilla root certificates built into the node.
                          maxLength: 16384
                          minLength: 1
                          nullable: true
                          type: string
                        serverName:
                          description: |-
                            DNS name or IP address that the certificate must be valid for, for example `users.example`. Defaults to the host
                            of `http.url` or of `grpc.authority` (or else `grpc.target`).
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          pattern: ^[A-Za-z0-9._:-]+$
                          type: string
                      type: object
                      x-kubernetes-map-type: atomic
                      x-kubernetes-validations:
                      - fieldPath: .caBundle
                        message: caBundle must be PEM text with at least one certificate (-----BEGIN CERTIFICATE-----)
                        rule: '!has(self.caBundle) || self.caBundle.contains(''-----BEGIN CERTIFICATE-----'')'
                      - fieldPath: .caBundle
                        message: 'caBundle must not hold a private key: anyone who can read the object would see it'
                        rule: '!has(self.caBundle) || !self.caBundle.contains(''PRIVATE KEY-----'')'
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - fieldPath: .grpc
                    message: 'exactly one of grpc, http and sql must be set: a loader is of one kind'
                    rule: '[has(self.grpc), has(self.http), has(self.sql)].exists_one(kind, kind)'
                  - fieldPath: .tls
                    message: tls must be used with grpc, or with an http.url that begins with https://
                    rule: '!has(self.tls) || !has(self.http) || self.http.url.startsWith(''https://'')'
                  - fieldPath: .tls
                    message: 'tls must not be used with sql: set it on the entry in databases'
                    rule: '!has(self.tls) || !has(self.sql)'
                  - fieldPath: .credentials
                    message: 'credentials must not be used with sql: set secretName on the entry in databases'
                    rule: '!has(self.credentials) || !has(self.sql)'
                  - fieldPath: .credentials.clientCertificate
                    message: clientCertificate must be used with tls, or with an http.url that begins with https://
                    rule: '!has(self.credentials) || !has(self.credentials.clientCertificate) || has(self.tls) || (has(self.http) && self.http.url.startsWith(''https://''))'
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              managementState:
                default: Managed
                description: Whether the operator manages this cluster.
                enum:
                - Managed
                - Paused
                type: string
              memory:
                default:
                  cachePercent: 70
                description: How much of the memory limit is available to the groups.
                properties:
                  cachePercent:
                    default: 70
                    description: |-
                      Percentage of `resources.limits.memory` available for the entries of all groups. The remainder is
                      headroom for in-flight requests, connections and the process itself. Changing it triggers a rolling update.
                    format: int32
                    maximum: 85.0
                    minimum: 10.0
                    type: integer
                type: object
              monitoring:
                default:
                  podMonitor:
                    intervalSeconds: 30
                    mode: Disabled
                description: Configuration of Prometheus scraping.
                properties:
                  podMonitor:
                    default:
                      intervalSeconds: 30
                      mode: Disabled
                    description: The PodMonitor for the Prometheus operator.
                    properties:
                      intervalSeconds:
                        default: 30
                        description: Scrape interval, in seconds.
                        format: int32
                        maximum: 3600.0
                        minimum: 1.0
                        type: integer
                      labels:
                        additionalProperties:
                          description: The value of a label.
                          maxLength: 63
                          type: string
                        description: Labels to add to the PodMonitor, so that your Prometheus selects it.
                        maxProperties: 16
                        type: object
                      mode:
                        default: Disabled
                        description: Whether the operator creates a PodMonitor.
                        enum:
                        - Managed
                        - Disabled
                        type: string
                    type: object
                type: object
              networkPolicy:
                default:
                  mode: Managed
                description: Configuration of the NetworkPolicy, which restricts ingress to the nodes.
                properties:
                  adminFrom:
                    description: |-
                      Clients that may connect to the admin port, such as Prometheus. The kubelet's probes need no entry. If unset or
                      empty, the operator's default applies, and without one all clients may connect.
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic to/from.
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              maxLength: 317
                              type: string
                            except:
                              description: except is a slice of CIDRs that should not be included within an IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64" Except values will be rejected if they are outside the cidr range
                              items:
                                maxLength: 317
                                type: string
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: namespaceSelector selects namespaces using cluster-scoped labels.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    maxLength: 317
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values.
                                    maxLength: 317
                                    type: string
                                  values:
                                    description: values is an array of string values.
                                    items:
                                      maxLength: 317
                                      type: string
                                    maxItems: 64
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                maxLength: 317
                                type: string
                              description: matchLabels is a map of {key,value} pairs.
                              maxProperties: 64
                              type: object
                          type: object
                        podSelector:
                          description: podSelector is a label selector which selects pods.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    maxLength: 317
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values.
                                    maxLength: 317
                                    type: string
                                  values:
                                    description: values is an array of string values.
                                    items:
                                      maxLength: 317
                                      type: string
                                    maxItems: 64
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                maxLength: 317
                                type: string
                              description: matchLabels is a map of {key,value} pairs.
                              maxProperties: 64
                              type: object
                          type: object
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  dataFrom:
                    description: |-
                      Clients that may connect to the data port, like `from` in a NetworkPolicy. If unset or empty, the operator's
                      default applies, and without one the pods of the cluster's namespace may connect.
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic to/from.
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              maxLength: 317
                              type: string
                            except:
                              description: except is a slice of CIDRs that should not be included within an IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64" Except values will be rejected if they are outside the cidr range
                              items:
                                maxLength: 317
                                type: string
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: namespaceSelector selects namespaces using cluster-scoped labels.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    maxLength: 317
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values.
                                    maxLength: 317
                                    type: string
                                  values:
                                    description: values is an array of string values.
                                    items:
                                      maxLength: 317
                                      type: string
                                    maxItems: 64
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                maxLength: 317
                                type: string
                              description: matchLabels is a map of {key,value} pairs.
                              maxProperties: 64
                              type: object
                          type: object
                        podSelector:
                          description: podSelector is a label selector which selects pods.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    maxLength: 317
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values.
                                    maxLength: 317
                                    type: string
                                  values:
                                    description: values is an array of string values.
                                    items:
                                      maxLength: 317
                                      type: string
                                    maxItems: 64
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                maxLength: 317
                                type: string
                              description: matchLabels is a map of {key,value} pairs.
                              maxProperties: 64
                              type: object
                          type: object
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  meshTunnels:
                    description: |-
                      Whether clients may use the tunnels of Linkerd (port 4143) and Istio ambient (port 15008), which reach every port of
                      a pod. If unset, the operator's default applies. Without one they may, unless that would bypass `adminFrom` or
                      `redisFrom`, or expose a cluster port without TLS. A change can trigger a rolling update.
                    enum:
                    - Allowed
                    - Forbidden
                    nullable: true
                    type: string
                  mode:
                    default: Managed
                    description: Whether the operator creates a NetworkPolicy. Choose `Disabled` to create your own.
                    enum:
                    - Managed
                    - Disabled
                    type: string
                  redisFrom:
                    description: Clients that may connect to the Redis port. If unset or empty, those of the data port.
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic to/from.
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              maxLength: 317
                              type: string
                            except:
                              description: except is a slice of CIDRs that should not be included within an IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64" Except values will be rejected if they are outside the cidr range
                              items:
                                maxLength: 317
                                type: string
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: namespaceSelector selects namespaces using cluster-scoped labels.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    maxLength: 317
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values.
                                    maxLength: 317
                                    type: string
                                  values:
                                    description: values is an array of string values.
                                    items:
                                      maxLength: 317
                                      type: string
                                    maxItems: 64
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                maxLength: 317
                                type: string
                              description: matchLabels is a map of {key,value} pairs.
                              maxProperties: 64
                              type: object
                          type: object
                        podSelector:
                          description: podSelector is a label selector which selects pods.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    maxLength: 317
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values.
                                    maxLength: 317
                                    type: string
                                  values:
                                    description: values is an array of string values.
                                    items:
                                      maxLength: 317
                                      type: string
                                    maxItems: 64
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                maxLength: 317
                                type: string
                              description: matchLabels is a map of {key,value} pairs.
                              maxProperties: 64
                              type: object
                          type: object
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              podDisruptionBudget:
                default:
                  maxUnavailable: 1
                  mode: Managed
                description: Configuration of the PodDisruptionBudget, which limits concurrent evictions.
                properties:
                  maxUnavailable:
                    default: 1
                    description: Maximum number of pods that may be unavailable at the same time. Pods that are not ready can always be evicted.
                    format: int32
                    maximum: 255.0
                    minimum: 1.0
                    type: integer
                  mode:
                    default: Managed
                    description: Whether the operator creates a PodDisruptionBudget.
                    enum:
                    - Managed
                    - Disabled
                    type: string
                type: object
              podMetadata:
                default: {}
                description: Additional labels and annotations for the pods. Changing them triggers a rolling update.
                properties:
                  annotations:
                    additionalProperties:
                      description: The value of an annotation.
                      maxLength: 8192
                      type: string
                    description: Annotations to add to those that the operator sets.
                    maxProperties: 32
                    type: object
                  labels:
                    additionalProperties:
                      description: The value of a label.
                      maxLength: 63
                      type: string
                    description: Labels to add to those that the operator sets.
                    maxProperties: 16
                    type: object
                type: object
                x-kubernetes-validations:
                - fieldPath: .labels
                  message: 'labels must not begin with groupcache.dev/, or be app.kubernetes.io/name, instance, component or managed-by: the operator finds its objects by these labels'
                  rule: '!has(self.labels) || self.labels.all(k, !k.startsWith(''groupcache.dev/'') && !(k in [''app.kubernetes.io/name'', ''app.kubernetes.io/instance'', ''app.kubernetes.io/component'', ''app.kubernetes.io/managed-by'']))'
                - fieldPath: .annotations
                  message: annotations must not begin with groupcache.dev/, which is reserved for the operator
                  rule: '!has(self.annotations) || self.annotations.all(k, !k.startsWith(''groupcache.dev/''))'
              podOverrides:
                description: |-
                  Partial pod `spec` that is merged into the generated pods, for settings that a CacheCluster does not expose,
                  such as sidecars, volumes or `runtimeClassName`. Containers, volumes and environment variables are merged by
                  name; the main container is named `cache`. Changing it triggers a rolling update.
                maxProperties: 64
                type: object
                x-kubernetes-preserve-unknown-fields: true
              podUser:
                description: |-
                  User and group that the pods run as. Defaults to the value that the operator was installed with. Changing it
                  triggers a rolling update.
                enum:
                - Fixed
                - Assigned
                nullable: true
                type: string
              redis:
                description: |-
                  Set `redis: {}` to serve the Redis protocol on port 6379, with the same TLS settings and tokens as the data
                  port. Disabled by default. Enabling or disabling it triggers a rolling update.
                nullable: true
                properties:
                  databases:
                    description: |-
                      Redis databases, whose keys have no group prefix. Clients start in database 0, and select another with
                      `SELECT 1` or a URL such as `redis://cache:6379/1`. Either list database 0 or set `group`. Changes are applied
                      without a restart.
                    items:
                      description: Maps a Redis database number to a group.
                      properties:
                        group:
                          description: Group that holds all keys of this database, even those prefixed with the name of another group.
                          maxLength: 63
                          minLength: 1
                          type: string
                        number:
                          description: Database number that clients select.
                          format: int32
                          maximum: 255.0
                          minimum: 0.0
                          type: integer
                      required:
                      - group
                      - number
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - number
                    x-kubernetes-list-type: map
                  group:
                    description: |-
                      Default group, for keys without a group prefix. If unset and there is only one group, that group is used; with
                      several, every key must be prefixed with its group, as in `users:ada`. A default key-value group refuses its own
                      name as a prefix. Changes are applied without a restart.
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                type: object
                x-kubernetes-map-type: atomic
              replicas:
                default: 3
                description: Number of cache nodes. Can be set by `kubectl scale` and autoscalers. 0 stops all nodes.
                format: int32
                maximum: 256.0
                minimum: 0.0
                type: integer
              resources:
                description: Resource requests and limits of each node. `limits.memory` is required if any groups are defined.
                nullable: true
                properties:
                  limits:
                    additionalProperties:
                      maxLength: 24
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    description: Maximum resources that each node may use.
                    maxProperties: 8
                    type: object
                  requests:
                    additionalProperties:
                      maxLength: 24
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    description: Resources reserved for each node.
                    maxProperties: 8
                    type: object
                type: object
              rollout:
                default:
                  maxSurge: 1
                description: How pods are replaced in a rolling update.
                properties:
                  maxSurge:
                    default: 1
                    description: |-
                      Number of extra pods during a rolling update. With 1, the cluster keeps its capacity while a pod is replaced.
                      With 0, or if there is no room for that pod, the entries that do not fit into the other nodes are lost.
                    format: int32
                    maximum: 1.0
                    minimum: 0.0
                    type: integer
                type: object
              scheduling:
                default:
                  spread: Preferred
                description: Pod scheduling constraints. Changing them triggers a rolling update.
                properties:
                  affinity:
                    description: Node affinity, pod affinity and pod anti-affinity, as in a pod spec.
                    properties:
                      nodeAffinity:
                        description: Describes node affinity scheduling rules for the pod.
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions.
                            items:
                              description: An empty preferred scheduling term matches all objects with implicit weight 0 (i.e. it's a no-op).
                              properties:
                                preference:
                                  description: A node selector term, associated with the corresponding weight.
                                  properties:
                                    matchExpressions:
                                      description: A list of node selector requirements by node's labels.
                                      items:
                                        description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            maxLength: 317
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values.
                                            maxLength: 317
                                            type: string
                                          values:
                                            description: An array of string values.
                                            items:
                                              maxLength: 317
                                              type: string
                                            maxItems: 64
                                            type: array
                                            x-kubernetes-list-type: atomic
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    matchFields:
                                      description: A list of node selector requirements by node's fields.
                                      items:
                                        description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            maxLength: 317
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values.
                                            maxLength: 317
                                            type: string
                                          values:
                                            description: An array of string values.
                                            items:
                                              maxLength: 317
                                              type: string
                                            maxItems: 64
                                            type: array
                                            x-kubernetes-list-type: atomic
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                      x-kubernetes-list-type: atomic
                                  type: object
                                weight:
                                  description: Weight associated with matching the corresponding nodeSelectorTerm, in the range 1-100.
                                  format: int32
                                  maximum: 2147483647.0
                                  minimum: 1.0
                                  type: integer
                              required:
                              - preference
                              - weight
                              type: object
                            maxItems: 64
                            type: array
                            x-kubernetes-list-type: atomic
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node.
                            properties:
                              nodeSelectorTerms:
                                description: Required. A list of node selector terms.
                                items:
                                  description: A null or empty node selector term matches no objects.
                                  properties:
                                    matchExpressions:
                                      description: A list of node selector requirements by node's labels.
                                      items:
                                        description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            maxLength: 317
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values.
                                            maxLength: 317
                                            type: string
                                          values:
                                            description: An array of string values.
                                            items:
                                              maxLength: 317
                                              type: string
                                            maxItems: 64
                                            type: array
                                            x-kubernetes-list-type: atomic
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    matchFields:
                                      description: A list of node selector requirements by node's fields.
                                      items:
                                        description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            maxLength: 317
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values.
                                            maxLength: 317
                                            type: string
                                          values:
                                            description: An array of string values.
                                            items:
                                              maxLength: 317
                                              type: string
                                            maxItems: 64
                                            type: array
                                            x-kubernetes-list-type: atomic
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                      x-kubernetes-list-type: atomic
                                  type: object
                                maxItems: 64
                                type: array
                                x-kubernetes-list-type: atomic
                            required:
                            - nodeSelectorTerms
                            type: object
                        type: object
                      podAffinity:
                        description: Describes pod affinity scheduling rules (e.g. co-locate this pod in the same node, zone, etc. as some other pod(s)).
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions.
                            items:
                              description: The weights of all of the matched WeightedPodAffinityTerm fields are added per-node to find the most preferred node(s)
                              properties:
                                podAffinityTerm:
                                  description: Required. A pod affinity term, associated with the corresponding weight.
                                  properties:
                                    labelSelector:
                                      description: A label query over a set of resources, in this case pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                maxLength: 317
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                maxLength: 317
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  maxLength: 317
                                                  type: string
                                                maxItems: 64
                                                type: array
                                                x-kubernetes-list-type: atomic
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 64
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        matchLabels:
                                          additionalProperties:
                                            maxLength: 317
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          maxProperties: 64
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration.
                                      items:
                                        maxLength: 317
                                        type: string
                                      maxItems: 64
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    mismatchLabelKeys:
                                      description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration.
                                      items:
                                        maxLength: 317
                                        type: string
                                      maxItems: 64
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    namespaceSelector:
                                      description: A label query over the set of namespaces that the term applies to.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                maxLength: 317
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                maxLength: 317
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  maxLength: 317
                                                  type: string
                                                maxItems: 64
                                                type: array
                                                x-kubernetes-list-type: atomic
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 64
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        matchLabels:
                                          additionalProperties:
                                            maxLength: 317
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          maxProperties: 64
                                          type: object
                                      type: object
                                    namespaces:
                                      description: namespaces specifies a static list of namespace names that the term applies to.
                                      items:
                                        maxLength: 317
                                        type: string
                                      maxItems: 64
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    topologyKey:
                                      description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running.
                                      maxLength: 317
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: weight associated with matching the corresponding podAffinityTerm, in the range 1-100.
                                  format: int32
                                  maximum: 2147483647.0
                                  minimum: 1.0
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            maxItems: 64
                            type: array
                            x-kubernetes-list-type: atomic
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node.
                            items:
                              description: Defines a set of pods (namely those matching the labelSelector relative to the given namespace(s)) that this pod should be co-located (affinity) or not co-located (anti-affinity) with, where co-located is defined as running on a node whose value of the label with key <topologyKey> matches that of any node on which a pod of the set of pods is running
                              properties:
                                labelSelector:
                                  description: A label query over a set of resources, in this case pods.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            maxLength: 317
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values.
                                            maxLength: 317
                                            type: string
                                          values:
                                            description: values is an array of string values.
                                            items:
                                              maxLength: 317
                                              type: string
                                            maxItems: 64
                                            type: array
                                            x-kubernetes-list-type: atomic
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    matchLabels:
                                      additionalProperties:
                                        maxLength: 317
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs.
                                      maxProperties: 64
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration.
                                  items:
                                    maxLength: 317
                                    type: string
                                  maxItems: 64
                                  type: array
                                  x-kubernetes-list-type: atomic
                                mismatchLabelKeys:
                                  description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration.
                                  items:
                                    maxLength: 317
                                    type: string
                                  maxItems: 64
                                  type: array
                                  x-kubernetes-list-type: atomic
                                namespaceSelector:
                                  description: A label query over the set of namespaces that the term applies to.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            maxLength: 317
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values.
                                            maxLength: 317
                                            type: string
                                          values:
                                            description: values is an array of string values.
                                            items:
                                              maxLength: 317
                                              type: string
                                            maxItems: 64
                                            type: array
                                            x-kubernetes-list-type: atomic
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    matchLabels:
                                      additionalProperties:
                                        maxLength: 317
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs.
                                      maxProperties: 64
                                      type: object
                                  type: object
                                namespaces:
                                  description: namespaces specifies a static list of namespace names that the term applies to.
                                  items:
                                    maxLength: 317
                                    type: string
                                  maxItems: 64
                                  type: array
                                  x-kubernetes-list-type: atomic
                                topologyKey:
                                  description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running.
                                  maxLength: 317
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            maxItems: 64
                            type: array
                            x-kubernetes-list-type: atomic
                        type: object
                      podAntiAffinity:
                        description: Describes pod anti-affinity scheduling rules (e.g. avoid putting this pod in the same node, zone, etc. as some other pod(s)).
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: The scheduler will prefer to schedule pods to nodes that satisfy the anti-affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions.
                            items:
                              description: The weights of all of the matched WeightedPodAffinityTerm fields are added per-node to find the most preferred node(s)
                              properties:
                                podAffinityTerm:
                                  description: Required. A pod affinity term, associated with the corresponding weight.
                                  properties:
                                    labelSelector:
                                      description: A label query over a set of resources, in this case pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                maxLength: 317
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                maxLength: 317
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  maxLength: 317
                                                  type: string
                                                maxItems: 64
                                                type: array
                                                x-kubernetes-list-type: atomic
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 64
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        matchLabels:
                                          additionalProperties:
                                            maxLength: 317
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          maxProperties: 64
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration.
                                      items:
                                        maxLength: 317
                                        type: string
                                      maxItems: 64
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    mismatchLabelKeys:
                                      description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration.
                                      items:
                                        maxLength: 317
                                        type: string
                                      maxItems: 64
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    namespaceSelector:
                                      description: A label query over the set of namespaces that the term applies to.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                maxLength: 317
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                maxLength: 317
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  maxLength: 317
                                                  type: string
                                                maxItems: 64
                                                type: array
                                                x-kubernetes-list-type: atomic
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          maxItems: 64
                                          type: array
                                          x-kubernetes-list-type: atomic
                                        matchLabels:
                                          additionalProperties:
                                            maxLength: 317
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          maxProperties: 64
                                          type: object
                                      type: object
                                    namespaces:
                                      description: namespaces specifies a static list of namespace names that the term applies to.
                                      items:
                                        maxLength: 317
                                        type: string
                                      maxItems: 64
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    topologyKey:
                                      description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running.
                                      maxLength: 317
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: weight associated with matching the corresponding podAffinityTerm, in the range 1-100.
                                  format: int32
                                  maximum: 2147483647.0
                                  minimum: 1.0
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            maxItems: 64
                            type: array
                            x-kubernetes-list-type: atomic
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: If the anti-affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node.
                            items:
                              description: Defines a set of pods (namely those matching the labelSelector relative to the given namespace(s)) that this pod should be co-located (affinity) or not co-located (anti-affinity) with, where co-located is defined as running on a node whose value of the label with key <topologyKey> matches that of any node on which a pod of the set of pods is running
                              properties:
                                labelSelector:
                                  description: A label query over a set of resources, in this case pods.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            maxLength: 317
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values.
                                            maxLength: 317
                                            type: string
                                          values:
                                            description: values is an array of string values.
                                            items:
                                              maxLength: 317
                                              type: string
                                            maxItems: 64
                                            type: array
                                            x-kubernetes-list-type: atomic
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    matchLabels:
                                      additionalProperties:
                                        maxLength: 317
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs.
                                      maxProperties: 64
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration.
                                  items:
                                    maxLength: 317
                                    type: string
                                  maxItems: 64
                                  type: array
                                  x-kubernetes-list-type: atomic
                                mismatchLabelKeys:
                                  description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration.
                                  items:
                                    maxLength: 317
                                    type: string
                                  maxItems: 64
                                  type: array
                                  x-kubernetes-list-type: atomic
                                namespaceSelector:
                                  description: A label query over the set of namespaces that the term applies to.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            maxLength: 317
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values.
                                            maxLength: 317
                                            type: string
                                          values:
                                            description: values is an array of string values.
                                            items:
                                              maxLength: 317
                                              type: string
                                            maxItems: 64
                                            type: array
                                            x-kubernetes-list-type: atomic
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 64
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    matchLabels:
                                      additionalProperties:
                                        maxLength: 317
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs.
                                      maxProperties: 64
                                      type: object
                                  type: object
                                namespaces:
                                  description: namespaces specifies a static list of namespace names that the term applies to.
                                  items:
                                    maxLength: 317
                                    type: string
                                  maxItems: 64
                                  type: array
                                  x-kubernetes-list-type: atomic
                                topologyKey:
                                  description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running.
                                  maxLength: 317
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            maxItems: 64
                            type: array
                            x-kubernetes-list-type: atomic
                        type: object
                    type: object
                  hostSpread:
                    description: 'With `spread: Required`, whether pods must be spread evenly across Kubernetes nodes, too. If unset, they must.'
                    enum:
                    - Preferred
                    - Required
                    nullable: true
                    type: string
                  minZones:
                    description: |-
                      With `spread: Required`, the number of zones that the pods must cover. While fewer zones have a suitable
                      Kubernetes node, each gets one pod and the others stay pending. With 3, the cluster survives the loss of a zone.
                    format: int32
                    maximum: 16.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  nodeSelector:
                    additionalProperties:
                      description: The value of a label.
                      maxLength: 63
                      type: string
                    description: Labels that a Kubernetes node must have for the pods to be scheduled on it.
                    maxProperties: 16
                    type: object
                  priorityClassName:
                    description: The PriorityClass of the pods.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  spread:
                    default: Preferred
                    description: How pods are spread across zones and Kubernetes nodes.
                    enum:
                    - Preferred
                    - Required
                    - Disabled
                    type: string
                  tolerations:
                    description: Tolerations of the pods.
                    items:
                      description: A toleration, as in a pod spec.
                      properties:
                        effect:
                          description: The effect of a taint.
                          enum:
                          - NoSchedule
                          - PreferNoSchedule
                          - NoExecute
                          nullable: true
                          type: string
                        key:
                          description: Taint key to match. If unset, all taints match.
                          maxLength: 317
                          minLength: 1
                          nullable: true
                          type: string
                        operator:
                          description: How `key` and `value` are matched against a taint.
                          enum:
                          - Exists
                          - Equal
                          nullable: true
                          type: string
                        tolerationSeconds:
                          description: How long the taint is tolerated, in seconds. If unset, it is tolerated indefinitely.
                          format: int64
                          maximum: 31536000.0
                          minimum: 0.0
                          nullable: true
                          type: integer
                        value:
                          description: Taint value to match when the operator is `Equal`.
                          maxLength: 63
                          nullable: true
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - fieldPath: .value
                        message: value must not be set if operator is Exists
                        rule: '!has(self.operator) || self.operator != ''Exists'' || !has(self.value)'
                      - fieldPath: .operator
                        message: operator must be Exists if there is no key
                        rule: has(self.key) || (has(self.operator) && self.operator == 'Exists')
                      - fieldPath: .effect
                        message: effect must be NoExecute if tolerationSeconds is set
                        rule: '!has(self.tolerationSeconds) || (has(self.effect) && self.effect == ''NoExecute'')'
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  topologySpreadConstraints:
                    description: |-
                      Topology spread constraints, which replace those generated from `spread`. A constraint without a `labelSelector`
                      selects this cluster's pods.
                    items:
                      description: TopologySpreadConstraint specifies how to spread matching pods among the given topology.
                      properties:
                        labelSelector:
                          description: LabelSelector is used to find matching pods.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    maxLength: 317
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values.
                                    maxLength: 317
                                    type: string
                                  values:
                                    description: values is an array of string values.
                                    items:
                                      maxLength: 317
                                      type: string
                                    maxItems: 64
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                maxLength: 317
                                type: string
                              description: matchLabels is a map of {key,value} pairs.
                              maxProperties: 64
                              type: object
                          type: object
                        matchLabelKeys:
                          description: MatchLabelKeys is a set of pod label keys to select the pods over which spreading will be calculated.
                          items:
                            maxLength: 317
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-list-type: atomic
                        maxSkew:
                          description: MaxSkew describes the degree to which pods may be unevenly distributed.
                          format: int32
                          maximum: 2147483647.0
                          minimum: 1.0
                          type: integer
                        minDomains:
                          description: MinDomains indicates a minimum number of eligible domains.
                          format: int32
                          maximum: 2147483647.0
                          minimum: 1.0
                          type: integer
                        nodeAffinityPolicy:
                          description: NodeAffinityPolicy indicates how we will treat Pod's nodeAffinity/nodeSelector when calculating pod topology spread skew.
                          maxLength: 317
                          type: string
                        nodeTaintsPolicy:
                          description: NodeTaintsPolicy indicates how we will treat node taints when calculating pod topology spread skew.
                          maxLength: 317
                          type: string
                        topologyKey:
                          description: TopologyKey is the key of node labels.
                          maxLength: 317
                          type: string
                        whenUnsatisfiable:
                          description: WhenUnsatisfiable indicates how to deal with a pod if it doesn't satisfy the spread constraint.
                          maxLength: 317
                          type: string
                      required:
                      - maxSkew
                      - topologyKey
                      - whenUnsatisfiable
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
                x-kubernetes-validations:
                - fieldPath: .spread
                  message: 'spread must not be Required if there are topologySpreadConstraints: they replace it'
                  rule: self.spread != 'Required' || !has(self.topologySpreadConstraints) || size(self.topologySpreadConstraints) == 0
                - fieldPath: .minZones
                  message: 'minZones must be set only with spread: Required'
                  rule: '!has(self.minZones) || self.spread == ''Required'''
                - fieldPath: .hostSpread
                  message: 'hostSpread must be set only with spread: Required'
                  rule: '!has(self.hostSpread) || self.spread == ''Required'''
              serviceMetadata:
                default: {}
                description: Additional labels and annotations for the client Services, `<name>` and `<name>-lb`.
                properties:
                  annotations:
                    additionalProperties:
                      description: The value of an annotation.
                      maxLength: 8192
                      type: string
                    description: Annotations to add to those that the operator sets.
                    maxProperties: 32
                    type: object
                  labels:
                    additionalProperties:
                      description: The value of a label.
                      maxLength: 63
                      type: string
                    description: Labels to add to those that the operator sets.
                    maxProperties: 16
                    type: object
                type: object
                x-kubernetes-validations:
                - fieldPath: .labels
                  message: 'labels must not begin with groupcache.dev/, or be app.kubernetes.io/name, instance, component or managed-by: the operator finds its objects by these labels'
                  rule: '!has(self.labels) || self.labels.all(k, !k.startsWith(''groupcache.dev/'') && !(k in [''app.kubernetes.io/name'', ''app.kubernetes.io/instance'', ''app.kubernetes.io/component'', ''app.kubernetes.io/managed-by'']))'
                - fieldPath: .annotations
                  message: annotations must not begin with groupcache.dev/, which is reserved for the operator
                  rule: '!has(self.annotations) || self.annotations.all(k, !k.startsWith(''groupcache.dev/''))'
              tls:
                default:
                  peer:
                    certificateDays: 90
                    mode: OperatorManaged
                description: TLS configuration of the cluster port and the data port.
                properties:
                  data:
                    description: TLS for the data port, which clients connect to. If unset, the port serves plaintext.
                    nullable: true
                    properties:
                      secretName:
                        description: |-
                          Name of a Secret in the same namespace with `tls.crt` and `tls.key`, such as one created by a cert-manager
                          `Certificate`. The certificate must cover the host names that clients use. Renewals are reloaded without a
                          restart. Setting, removing or changing this field triggers a rolling update, and takes effect on each pod when
                          it is replaced.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - secretName
                    type: object
                    x-kubernetes-map-type: atomic
                  peer:
                    default:
                      certificateDays: 90
                      mode: OperatorManaged
                    description: Mutual TLS for the cluster port, which carries node-to-node and operator-to-node traffic.
                    properties:
                      certificateDays:
                        default: 90
                        description: |-
                          Validity of the node certificate, in days. It is renewed after one third of this period, so nodes can run
                          without the operator for the remaining two thirds.
                        format: int32
                        maximum: 365.0
                        minimum: 7.0
                        type: integer
                      mode:
                        default: OperatorManaged
                        description: |-
                          How the certificates are issued. `Disabled` leaves the port open to anyone who can reach it. The mode cannot be
                          changed to or from `Disabled` after creation.
                        enum:
                        - OperatorManaged
                        - CaSecret
                        - Disabled
                        type: string
                      secretName:
                        description: |-
                          Name of a Secret in the same namespace with the CA's `tls.crt` and `tls.key`, such as one created by a
                          cert-manager `Certificate` with `isCA: true`. Required for mode `CaSecret`.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .secretName
                      message: secretName must be set if mode is CaSecret, and only then
                      rule: (self.mode == 'CaSecret') == has(self.secretName)
                type: object
            type: object
            x-kubernetes-validations:
            - fieldPath: .groups
              message: 'groups[].loaderName must name an entry of loaders; it may be omitted only if there is exactly one loader, with loader: None or Caller, or if mode is Replicated'
              rule: 'self.groups.all(g, has(g.loaderName) ? self.loaders.exists(l, l.name == g.loaderName) : (g.mode == ''Replicated'' || has(g.loader) || size(self.loaders) == 1))'
            - fieldPath: .loaders
              message: loaders[].sql.database must name an entry of databases
              rule: self.loaders.all(l, !has(l.sql) || (has(self.databases) && self.databases.exists(d, d.name == l.sql.database)))
            - fieldPath: .redis
              message: redis.group must name an entry of groups
              rule: '!has(self.redis) || !has(self.redis.group) || self.groups.exists(g, g.name == self.redis.group)'
            - fieldPath: .redis
              message: redis.databases[].group must name an entry of groups
              rule: '!has(self.redis) || !has(self.redis.databases) || self.redis.databases.all(d, self.groups.exists(g, g.name == d.group))'
            - fieldPath: .redis
              message: either redis.databases must list database 0, or redis.group must be set, but not both
              rule: '!has(self.redis) || !has(self.redis.databases) || size(self.redis.databases) == 0 || has(self.redis.group) != self.redis.databases.exists(d, d.number == 0)'
            - fieldPath: .changeFeeds
              message: changeFeeds[].database must name an entry of databases
              rule: '!has(self.changeFeeds) || self.changeFeeds.all(f, has(self.databases) && self.databases.exists(d, d.name == f.database))'
            - fieldPath: .groups
              message: 'names and aliases of groups must be unique across all groups: applications use them to select a group'
              rule: self.groups.all(g, !has(g.aliases) || self.groups.all(h, !(h.name in g.aliases) && (g.name == h.name || !has(h.aliases) || !sets.intersects(g.aliases, h.aliases))))
            - fieldPath: .resources
              message: 'resources.limits.memory must be set if there are groups: their memory is a share of it'
              rule: size(self.groups) == 0 || (has(self.resources) && has(self.resources.limits) && 'memory' in self.resources.limits)
            - fieldPath: .groups
              message: 'groups[].maxBytes must be greater than 0: a group with no memory caches nothing'
              rule: '[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14].all(i, i >= size(self.groups) || !has(self.groups[i].maxBytes) || (self.groups[i].maxBytes in [''%s''.format([self.groups[i].maxBytes])] ? int(quantity(self.groups[i].maxBytes).asApproximateFloat()) : int(self.groups[i].maxBytes)) > 0)'
            - fieldPath: .groups
              message: groups[].maxValueBytes must be greater than 0 and at most 8Mi
              rule: '[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14].all(i, i >= size(self.groups) || [(self.groups[i].maxValueBytes in [''%s''.format([self.groups[i].maxValueBytes])] ? int(quantity(self.groups[i].maxValueBytes).asApproximateFloat()) : int(self.groups[i].maxValueBytes))].all(n, n > 0 && n <= 8388608))'
            - fieldPath: .groups
              message: 'groups[].maxValueBytes must not be greater than maxBytes: such a value could never be cached (maxValueBytes defaults to 1Mi)'
              rule: '[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14].all(i, i >= size(self.groups) || !has(self.groups[i].maxBytes) || [(self.groups[i].maxBytes in [''%s''.format([self.groups[i].maxBytes])] ? int(quantity(self.groups[i].maxBytes).asApproximateFloat()) : int(self.groups[i].maxBytes))].all(n, n == 0 || (self.groups[i].maxValueBytes in [''%s''.format([self.groups[i].maxValueBytes])] ? int(quantity(self.groups[i].maxValueBytes).asApproximateFloat()) : int(self.groups[i].maxValueBytes)) <= n))'
            - fieldPath: .groups
              messageExpression: '''groups[].maxBytes together must not be greater than memory.cachePercent (%d) of resources.limits.memory: they are %dMi and need a limit of %dMi (a group without maxBytes counts with its maxValueBytes)''.format([self.memory.cachePercent, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14].map(i, i < size(self.groups) ? (has(self.groups[i].maxBytes) ? (self.groups[i].maxBytes in [''%s''.format([self.groups[i].maxBytes])] ? int(quantity(self.groups[i].maxBytes).asApproximateFloat()) : int(self.groups[i].maxBytes)) : (self.groups[i].maxValueBytes in [''%s''.format([self.groups[i].maxValueBytes])] ? int(quantity(self.groups[i].maxValueBytes).asApproximateFloat()) : int(self.groups[i].maxValueBytes))) : 0).sum() / 1048576, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14].map(i, i < size(self.groups) ? (has(self.groups[i].maxBytes) ? (self.groups[i].maxBytes in [''%s''.format([self.groups[i].maxBytes])] ? int(quantity(self.groups[i].maxBytes).asApproximateFloat()) : int(self.groups[i].maxBytes)) : (self.groups[i].maxValueBytes in [''%s''.format([self.groups[i].maxValueBytes])] ? int(quantity(self.groups[i].maxValueBytes).asApproximateFloat()) : int(self.groups[i].maxValueBytes))) : 0).sum() * 100 / self.memory.cachePercent / 1048576 + 1])'
              rule: '!has(self.resources) || !has(self.resources.limits) || !(''memory'' in self.resources.limits) || !quantity(''0'').add([0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14].map(i, i < size(self.groups) ? (has(self.groups[i].maxBytes) ? (self.groups[i].maxBytes in [''%s''.format([self.groups[i].maxBytes])] ? int(quantity(self.groups[i].maxBytes).asApproximateFloat()) : int(self.groups[i].maxBytes)) : (self.groups[i].maxValueBytes in [''%s''.format([self.groups[i].maxValueBytes])] ? int(quantity(self.groups[i].maxValueBytes).asApproximateFloat()) : int(self.groups[i].maxValueBytes))) : 0).sum() * 100 / self.memory.cachePercent).isGreaterThan((self.resources.limits[''memory''] in [''%s''.format([self.resources.limits[''memory'']])] ? quantity(self.resources.limits[''memory'']) : quantity(''0'').add(int(self.resources.limits[''memory'']))))'
            - fieldPath: .resources.requests
              message: 'requests must not be greater than limits of the same resource: Kubernetes rejects such a pod'
              rule: '!has(self.resources) || !has(self.resources.requests) || !has(self.resources.limits) || self.resources.requests.all(r, !(r in self.resources.limits) || !(self.resources.requests[r] in [''%s''.format([self.resources.requests[r]])] ? quantity(self.resources.requests[r]) : quantity(''0'').add(int(self.resources.requests[r]))).isGreaterThan((self.resources.limits[r] in [''%s''.format([self.resources.limits[r]])] ? quantity(self.resources.limits[r]) : quantity(''0'').add(int(self.resources.limits[r])))))'
            - fieldPath: .tls
              message: 'tls.peer.mode must not be changed to or from Disabled: TLS and plaintext nodes cannot form one ring; delete and recreate the object'
              rule: (self.tls.peer.mode == 'Disabled') == (oldSelf.tls.peer.mode == 'Disabled')
            - fieldPath: .access
              message: access.tokens[].groups must name entries of groups
              rule: '!has(self.access) || self.access.tokens.all(t, !has(t.groups) || t.groups.all(name, self.groups.exists(g, g.name == name)))'
            - fieldPath: .goPeers
              message: 'goPeers.nodeUrl must begin with https:// if tls.data is set, and with http:// otherwise: Go processes call the data port at this URL'
              rule: '!has(self.goPeers) || self.goPeers.nodeUrl.startsWith(''https://'') == has(self.tls.data)'
          status:
            default:
              observedGeneration: -1
            description: Most recently observed state of the cluster. Populated by the operator; read-only.
            nullable: true
            properties:
              conditions:
                description: |-
                  Conditions of the cluster: Available, RingConverged, Progressing, Degraded, ConfigurationApplied,
                  CertificatesReady, LoadersReachable, Paused, ClientsRestricted, VotersSpread, Replicated,
                  ChangesFollowed (with `changeFeeds`), QueriesVerified and MeshAdmitted (while they are False) and PromisesHold
                  (with `goPeers`). Ready summarizes them; while it is False, Reconciling or Stalled is set.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              endpoints:
                description: Addresses that clients connect to.
                nullable: true
                properties:
                  balanced:
                    default: ''
                    description: Single load-balanced address, for all other clients.
                    maxLength: 512
                    type: string
                  client:
                    default: ''
                    description: Resolves to all ready nodes. For clients with client-side load balancing, such as gRPC.
                    maxLength: 512
                    type: string
                type: object
              groups:
                description: Currently applied groups, and the health of their loaders.
                items:
                  description: Status of an applied group.
                  properties:
                    applied:
                      default: 0
                      description: Number of nodes that have applied the group's current settings.
                      format: int32
                      type: integer
                    loader:
                      default: ''
                      description: Name of the group's loader. Empty for a key-value group.
                      maxLength: 63
                      type: string
                    loaderAnswers:
                      default: 0
                      description: Number of `applied` nodes on which the loader is healthy.
                      format: int32
                      type: integer
                    loaderFails:
                      default: 0
                      description: |-
                        Number of `applied` nodes on which the loader is failing. Nodes that have not called it yet count as neither
                        healthy nor failing.
                      format: int32
                      type: integer
                    name:
                      default: ''
                      description: Name of the group.
                      maxLength: 63
                      type: string
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              image:
                description: Desired container image of the nodes.
                maxLength: 512
                nullable: true
                type: string
              membership:
                description: Current membership of the cluster.
                nullable: true
                properties:
                  acknowledged:
                    default: 0
                    description: Number of members that have acknowledged this epoch and sequence.
                    format: int32
                    type: integer
                  active:
                    default: 0
                    description: Number of members that own keys.
                    format: int32
                    type: integer
                  draining:
                    default: 0
                    description: Number of members that are leaving.
                    format: int32
                    type: integer
                  epoch:
                    default: 0
                    description: Increases when the operator's leader changes.
                    format: int64
                    type: integer
                  joining:
                    default: 0
                    description: Number of members that do not own keys yet.
                    format: int32
                    type: integer
                  priors:
                    default: 0
                    description: Number of previous memberships that are still in effect. 0 once the current membership is settled.
                    format: int32
                    type: integer
                  ringHash:
                    description: Hash of the ring. It is identical on all nodes that have converged.
                    maxLength: 16
                    nullable: true
                    type: string
                  sequence:
                    default: 0
                    description: Increases with every membership or configuration change.
                    format: int64
                    type: integer
                  settled:
                    description: |-
                      Latest settled version, as `epoch.sequence`. A version is settled once no node can still be acting on an older
                      one.
                    maxLength: 41
                    nullable: true
                    type: string
                type: object
              observedGeneration:
                description: The `metadata.generation` that this status describes; -1 until the operator has seen the object.
                format: int64
                nullable: true
                type: integer
              readyReplicas:
                default: 0
                description: Number of ready pods.
                format: int32
                type: integer
              replicas:
                default: 0
                description: Total number of pods, including the surge pod of a rolling update.
                format: int32
                type: integer
              scaleReplicas:
                description: |-
                  Number of pods that autoscalers see. It is never above `spec.replicas`, so it omits a surge pod and the excess
                  pods of a scale-down.
                format: int32
                nullable: true
                type: integer
              selector:
                description: Label selector of the cluster's pods, used by autoscalers.
                maxLength: 512
                nullable: true
                type: string
              updatedReplicas:
                default: 0
                description: Number of pods that run the current pod template.
                format: int32
                type: integer
            type: object
        required:
        - spec
        title: CacheCluster
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must be at most 40 characters: pod and Service names are derived from it'
          rule: self.metadata.name.size() <= 40
        - message: 'metadata.name must start with a letter and hold only lower case letters, digits and ''-'': Service names are derived from it'
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.scaleReplicas
      status: {}
