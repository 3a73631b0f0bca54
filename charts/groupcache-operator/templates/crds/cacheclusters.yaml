{{- if .Values.crds.enabled }}
# Generated from the Rust types in crds/src by `cargo xtask crds`; not to be edited by hand.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    {{- include "groupcache-operator.labels" . | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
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
    - description: Nodes that the spec asks for
      jsonPath: .spec.replicas
      name: Desired
      type: integer
    - description: Nodes that are ready
      jsonPath: .status.readyReplicas
      name: Ready
      type: integer
    - description: Nodes that own keys
      jsonPath: .status.membership.active
      name: Ring
      type: integer
    - description: Whether all nodes agree on the owner of each key
      jsonPath: .status.conditions[?(@.type=="RingConverged")].status
      name: Converged
      type: string
    - description: Whether there is a fault that needs an action
      jsonPath: .status.conditions[?(@.type=="Degraded")].status
      name: Degraded
      type: string
    - description: Whether the loaders answer
      jsonPath: .status.conditions[?(@.type=="LoadersReachable")].status
      name: Loaders
      type: string
    - description: Time since the object was created
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Nodes that run the current template
      jsonPath: .status.updatedReplicas
      name: Updated
      priority: 1
      type: integer
    - description: Increases when another operator takes over
      jsonPath: .status.membership.epoch
      name: Epoch
      priority: 1
      type: integer
    - description: Increases with every change of members or configuration
      jsonPath: .status.membership.sequence
      name: Seq
      priority: 1
      type: integer
    - description: The image that the nodes should run
      jsonPath: .status.image
      name: Image
      priority: 1
      type: string
    - description: The reason for the value of Available
      jsonPath: .status.conditions[?(@.type=="Available")].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A read-through cache. Its nodes divide the keys among themselves and load each missing value once.
        properties:
          spec:
            description: The desired state of a cluster.
            properties:
              access:
                description: 'Tokens for the data port. Unset: every client that reaches the port may call it.'
                nullable: true
                properties:
                  secretName:
                    description: |-
                      A Secret in this namespace. Its keys are the names of tokens, and its values are the tokens: 16 to 4096 letters,
                      digits and characters of `-._~+/`. Nodes read the Secret again when its content changes; no pod is restarted.
                      Setting, removing or changing this name rolls the pods, and each requires tokens once it is replaced.
                    maxLength: 253
                    minLength: 1
                    type: string
                  tokens:
                    description: |-
                      The rights of each token. Changes apply to running nodes; no pod is restarted. Keys of the Secret that are not
                      listed here give no access.
                    items:
                      description: The rights of one token.
                      properties:
                        groups:
                          description: 'The names of the groups that the token is for. Unset: all groups.'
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
                          description: The key of the Secret that holds the token. If the Secret has no such key, the entry gives no access.
                          maxLength: 63
                          minLength: 1
                          pattern: ^[A-Za-z0-9._-]+$
                          type: string
                        verbs:
                          description: The calls that the token allows in these groups.
                          items:
                            description: A kind of call that a token can allow.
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
              balancedService:
                default:
                  type: ClusterIP
                description: The Service `<name>-lb`, one address for clients that cannot balance over the nodes themselves.
                properties:
                  trafficDistribution:
                    description: The nodes to which a client is connected.
                    enum:
                    - PreferClose
                    - PreferSameZone
                    - PreferSameNode
                    nullable: true
                    type: string
                  type:
                    default: ClusterIP
                    description: |-
                      From where the Service can be reached. Before you open it beyond the Kubernetes cluster, protect the data port
                      with `tls.data` and `access`.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
              changeFeeds:
                description: |-
                  Tables of these databases whose changes remove entries from groups, so that applications need not call Remove.
                  Changes apply to running nodes; no pod is restarted.
                items:
                  description: Tables of a PostgreSQL database whose committed changes remove entries from groups, whichever program made them.
                  properties:
                    database:
                      description: |-
                        The name of the entry of `databases`. Its address must lead to the primary server, and its login must have the
                        attribute REPLICATION. A database has at most one change feed.
                      maxLength: 63
                      minLength: 1
                      type: string
                    publication:
                      description: The publication that has these tables, for example made with `create publication groupcache for table users`.
                      maxLength: 63
                      minLength: 1
                      type: string
                    tables:
                      description: |-
                        The tables, and the groups that hold values made from their rows. When this list changes, these groups are
                        emptied once. A table may be listed several times.
                      items:
                        description: A table, and the entries that its rows are part of.
                        properties:
                          groups:
                            description: The names of the groups.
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
                              How the key of an entry is made from the columns of a row, for example `{id}` or `{tenant}/{id}`. A column has
                              the form of `column::text`. When a row is added, changed or deleted, the keys of the old and of the new row are
                              removed. Unset: each change of the table empties the groups.
                            maxLength: 512
                            minLength: 3
                            nullable: true
                            pattern: ^([^{}]*\{[^{}]+\})+[^{}]*$
                            type: string
                          name:
                            description: The name of the table, such as `users`, or `sales.users` in another schema than `public`.
                            maxLength: 127
                            minLength: 1
                            pattern: ^([^.]+\.)?[^.]+$
                            type: string
                        required:
                        - groups
                        - name
                        type: object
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
              databases:
                description: |-
                  The databases that loaders of the kind `sql` query, and `changeFeeds` follow. Changes apply to running nodes; no
                  pod is restarted.
                items:
                  description: A PostgreSQL database.
                  properties:
                    address:
                      description: Host and port of the server, for example `postgres.default.svc:5432`.
                      maxLength: 512
                      minLength: 3
                      type: string
                    database:
                      description: 'The name of the database at this server. Unset: `name`.'
                      maxLength: 63
                      minLength: 1
                      nullable: true
                      type: string
                    maxConnections:
                      default: 8
                      description: Most connections of each node to this database, for all loaders together. They are opened when they are needed.
                      format: int32
                      maximum: 100.0
                      minimum: 1.0
                      type: integer
                    name:
                      description: 'The name that loaders give as `sql.database`: 1 to 63 lower case letters, digits and `-`.'
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    secretName:
                      description: |-
                        A Secret in this namespace with the keys `username` and `password`. Nodes use a changed password for every new
                        connection. No pod is restarted, also if this name changes.
                      maxLength: 189
                      minLength: 1
                      pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                      type: string
                    tls:
                      description: |-
                        How nodes check the server's certificate. If this is set, even to `{}`, connections use TLS. Unset: they are not
                        encrypted.
                      nullable: true
                      properties:
                        caBundle:
                          description: |-
                            The authorities that may have signed the certificate: one or more certificates as PEM text, up to 16
                            KiB. They are not secret, so no Secret is needed. Unset: the public authorities that are built into the node
                            (Mozilla's list).
                          maxLength: 16384
                          minLength: 1
                          nullable: true
                          type: string
                        serverName:
                          description: |-
                            The name that the certificate must have, a DNS name or an IP address, for example `users.example`. Unset: the
                            host of `http.url`, of `grpc.authority` or else `grpc.target`, or of a database's `address`.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          pattern: ^[A-Za-z0-9._:-]+$
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - fieldPath: .caBundle
                        message: caBundle must be PEM text with at least one certificate (-----BEGIN CERTIFICATE-----)
                        rule: '!has(self.caBundle) || self.caBundle.contains(''-----BEGIN CERTIFICATE-----'')'
                      - fieldPath: .caBundle
                        message: 'caBundle must not hold a private key: every reader of the object could read it'
                        rule: '!has(self.caBundle) || !self.caBundle.contains(''PRIVATE KEY-----'')'
                  required:
                  - address
                  - name
                  - secretName
                  type: object
                  x-kubernetes-validations:
                  - fieldPath: .address
                    message: 'address must end with a port of 1 to 65535: host:port, such as postgres.default.svc:5432'
                    rule: self.address.matches('^[^\\s/:]([^\\s/]*[^\\s/:])?:[0-9]{1,5}$') && !self.address.matches(':(0+|6553[6-9]|655[4-9][0-9]|65[6-9][0-9]{2}|6[6-9][0-9]{3}|[7-9][0-9]{4})$')
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              drainSeconds:
                default: 35
                description: |-
                  Seconds for which a stopping node continues to serve, so that clients have time to move to other nodes. Changing
                  it rolls the pods.
                format: int32
                maximum: 600.0
                minimum: 0.0
                type: integer
              goPeers:
                description: |-
                  Go processes of the groupcache family that use the data port as peers, and may own keys beside the nodes. Unset:
                  the data port does not speak their protocols.
                nullable: true
                properties:
                  library:
                    description: The library of the Go processes.
                    enum:
                    - Golang
                    - Mailgun
                    - GroupcacheGo
                    - Galaxycache
                    type: string
                  nodeUrl:
                    default: http://{host}:8080
                    description: |-
                      The URL by which the Go processes list a node. `{host}` is the host of the node's address, which is the pod's IP
                      in Kubernetes, and `{name}` the node's name. It must be the same text as in the processes' lists, because the
                      owner of a key is computed from it.
                    maxLength: 270
                    pattern: ^https?://[^/?#@\s]+$
                    type: string
                  processes:
                    description: |-
                      The URLs of the Go processes that own keys beside the nodes, as the processes list them: `http://host:port`
                      without a path, also for groupcache-go. The list may also have the URLs of nodes, so that nodes and Go processes
                      can use the same list. While Go processes own keys, Removes, Sets and one load per key are not promised; the
                      condition `PromisesHold` has the details. Unset: Go processes ask nodes and own no keys.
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
                  message: 'goPeers.nodeUrl must contain {host} or {name}: otherwise all nodes have the same URL, and Go processes take them for one node'
                  rule: self.nodeUrl.contains('{host}') || self.nodeUrl.contains('{name}')
                - fieldPath: .processes
                  message: 'goPeers.processes must be left out where library is Galaxycache: nodes answer processes of this library and do not ask them'
                  rule: self.library != 'Galaxycache' || !has(self.processes)
              groups:
                default: []
                description: The key spaces. Changes apply to running nodes; no pod is restarted.
                items:
                  description: A key space with its own loader, memory and expiry.
                  properties:
                    abandonedLoads:
                      default: Finish
                      description: Whether a load continues after its last caller has stopped waiting.
                      enum:
                      - Finish
                      - Cancel
                      type: string
                    aliases:
                      description: Other names that applications can use for the group; any text.
                      items:
                        maxLength: 253
                        minLength: 1
                        type: string
                      maxItems: 8
                      type: array
                      x-kubernetes-list-type: set
                    copies:
                      description: |-
                        How many nodes hold each entry of an Owned group with `loader: None`. With 2 a value survives the loss of one
                        node, and takes twice the memory. It cannot be changed later. Unset: 1.
                      format: int32
                      maximum: 2.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    earlyRefreshPercent:
                      default: 0
                      description: |-
                        The last part of a value's ttl, in percent, in which a Get also refreshes the value in the background. Gets of
                        keys in use then never wait for the loader, and the number of loads grows by about this percentage. 0: no value
                        is refreshed before it expires.
                      format: int32
                      maximum: 50.0
                      minimum: 0.0
                      type: integer
                    hotCachePercent:
                      default: 11
                      description: |-
                        Share of `maxBytes` for copies of keys that other nodes own; 0 turns the hot cache off. A Replicated group does
                        not use it.
                      format: int32
                      maximum: 50.0
                      minimum: 0.0
                      type: integer
                    loader:
                      description: Set for a group without a loader. It cannot be changed later.
                      enum:
                      - None
                      nullable: true
                      type: string
                    loaderName:
                      description: |-
                        The name of the entry of `loaders` that loads this group's values. It may be left out if there is exactly one
                        loader. A Replicated group without it has no loader.
                      maxLength: 63
                      minLength: 1
                      nullable: true
                      type: string
                    maxBytes:
                      description: |-
                        Memory for this group on each node, main and hot cache together, for example `64Mi`. All groups together must
                        fit into `memory.cachePercent` of `resources.limits.memory`.
                      maxLength: 16
                      maximum: 999999999999999.0
                      minimum: 0.0
                      pattern: ^([0-9]{1,15}|[0-9]{1,11}(k|Ki)|[0-9]{1,8}(M|Mi)|[0-9]{1,5}(G|Gi)|[0-9]{1,2}(T|Ti))$
                      x-kubernetes-int-or-string: true
                    maxKeyBytes:
                      default: 1024
                      description: Longest key, in bytes.
                      format: int32
                      maximum: 8192.0
                      minimum: 1.0
                      type: integer
                    maxKeys:
                      description: |-
                        Most entries of this group on each node. When this limit or `maxBytes` is reached, expired entries are evicted
                        first, then those that are used least. Unset: only `maxBytes` limits them.
                      format: int64
                      maximum: 1099511627776.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    maxValueBytes:
                      default: 1Mi
                      description: Largest value that is kept. Larger values are returned but not kept. At most `8Mi`.
                      maxLength: 16
                      maximum: 999999999999999.0
                      minimum: 0.0
                      nullable: true
                      pattern: ^([0-9]{1,15}|[0-9]{1,11}(k|Ki)|[0-9]{1,8}(M|Mi)|[0-9]{1,5}(G|Gi)|[0-9]{1,2}(T|Ti))$
                      x-kubernetes-int-or-string: true
                    mode:
                      default: Owned
                      description: Which nodes hold an entry. It cannot be changed later.
                      enum:
                      - Owned
                      - Replicated
                      type: string
                    name:
                      description: 'The name that applications use: 1 to 63 letters, digits, `.`, `_` and `-`.'
                      maxLength: 63
                      minLength: 1
                      pattern: ^[A-Za-z0-9._-]+$
                      type: string
                    negativeTtlSeconds:
                      description: 'Seconds for which "no such key" is kept. Unset: it is not kept.'
                      format: int32
                      maximum: 3600.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    onQuorumLoss:
                      default: PassThrough
                      description: How a node answers while it is cut off from the others, so that Removes cannot reach it.
                      enum:
                      - PassThrough
                      - ServeStale
                      type: string
                    sourceLagSeconds:
                      description: |-
                        Seconds after a Remove, and after a node's start, in which loaded values are returned but not kept. Set it if
                        the loader reads from replicas that lag behind. Unset: 0.
                      format: int32
                      maximum: 300.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    staleIfErrorSeconds:
                      description: 'Seconds after its expiry in which a value is still returned if the loader fails. Unset: the Get fails.'
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    staleWhileRevalidateSeconds:
                      description: |-
                        Seconds after its expiry in which a value is still returned at once, while its owner refreshes it. Unset:
                        Gets of an expired value wait for the loader.
                      format: int32
                      maximum: 86400.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    ttlSeconds:
                      description: |-
                        Seconds for which a value may be used. The loader can set a shorter time for each value. Unset: values do not
                        expire.
                      format: int32
                      maximum: 31536000.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                  required:
                  - maxBytes
                  - name
                  type: object
                  x-kubernetes-validations:
                  - fieldPath: .maxBytes
                    message: 'maxBytes must be greater than 0: a group with no memory keeps nothing'
                    rule: quantity(string(self.maxBytes)).isGreaterThan(quantity('0'))
                  - fieldPath: .maxValueBytes
                    message: maxValueBytes must be greater than 0 and at most 8Mi
                    rule: quantity(string(self.maxValueBytes)).isGreaterThan(quantity('0')) && !quantity(string(self.maxValueBytes)).isGreaterThan(quantity('8Mi'))
                  - fieldPath: .maxValueBytes
                    message: 'maxValueBytes must not be greater than maxBytes: such a value could never be kept (maxValueBytes is 1Mi unless set)'
                    rule: '!quantity(string(self.maxBytes)).isGreaterThan(quantity(''0'')) || !quantity(string(self.maxValueBytes)).isGreaterThan(quantity(string(self.maxBytes)))'
                  - fieldPath: .mode
                    message: 'mode must not change, nor whether a Replicated group has a loaderName: its nodes would misread each other''s entries; remove the group, or add one with another name'
                    rule: self.mode == oldSelf.mode && (self.mode != 'Replicated' || has(self.loaderName) == has(oldSelf.loaderName))
                  - fieldPath: .loader
                    message: 'loader and copies must not change: the nodes would misread each other''s entries; remove the group, or add one with another name'
                    rule: 'self.mode != ''Owned'' || (has(self.loader) == has(oldSelf.loader) && (has(self.copies) ? self.copies : 1) == (has(oldSelf.copies) ? oldSelf.copies : 1))'
                  - fieldPath: .loader
                    message: 'a group with loader: None must have no loaderName'
                    rule: '!has(self.loader) || !has(self.loaderName)'
                  - fieldPath: .copies
                    message: 'copies must be set only with mode: Owned and loader: None: other groups load a lost value again, or have it at every node'
                    rule: '!has(self.copies) || (has(self.loader) && self.mode == ''Owned'')'
                  - fieldPath: .mode
                    message: 'a group without a loader must have none of negativeTtlSeconds, staleWhileRevalidateSeconds, staleIfErrorSeconds, earlyRefreshPercent and sourceLagSeconds: they only affect loads'
                    rule: (self.mode != 'Replicated' && !has(self.loader)) || has(self.loaderName) || (!has(self.staleWhileRevalidateSeconds) && !has(self.staleIfErrorSeconds) && !has(self.sourceLagSeconds) && !has(self.negativeTtlSeconds) && self.earlyRefreshPercent == 0)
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
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              image:
                description: 'The image of the nodes. Unset: the image of the operator''s release, which `status.image` shows.'
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              imagePullPolicy:
                description: When the image is pulled.
                enum:
                - Always
                - IfNotPresent
                - Never
                nullable: true
                type: string
              imagePullSecrets:
                description: Secrets of this namespace with the credentials of the image's registry. Changing it rolls the pods.
                items:
                  description: A Secret of this namespace.
                  properties:
                    name:
                      description: The Secret's name.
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
                description: How long a Remove may take if nodes cannot be reached.
                properties:
                  purgeTimeoutMilliseconds:
                    default: 1000
                    description: |-
                      Milliseconds that a purge may take at one node. A Remove treats a node that has not answered by then as cut off.
                      For the same time after a purge, values fetched from other nodes are returned but not kept.
                    format: int32
                    maximum: 60000.0
                    minimum: 10.0
                    type: integer
                  stalenessBoundSeconds:
                    default: 5
                    description: |-
                      Seconds after which a node that is cut off from the others serves no copies any more. A Remove that cannot reach
                      a node waits for this time, and so does every change of the ring. A shorter bound shortens these waits, but with
                      a slow machine or network, nodes more often count as cut off, load every key and keep nothing.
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
                description: The services and queries that load the groups' values. Changes apply to running nodes; no pod is restarted.
                items:
                  description: A service or a query that loads values. The owner of a missing key calls it.
                  properties:
                    circuitBreaker:
                      default:
                        failurePercent: 50
                        openSeconds: 5
                        windowSeconds: 10
                      description: When nodes stop calling a failing loader for a while. Each node decides for each group by itself.
                      properties:
                        failurePercent:
                          default: 50
                          description: Percentage of the loads within the window that must fail. "No such key" does not count as a failure.
                          format: int32
                          maximum: 100.0
                          minimum: 1.0
                          type: integer
                        openSeconds:
                          default: 5
                          description: |-
                            Most seconds between two trial loads. The first trial is made after 250 milliseconds. Each failed trial doubles
                            the time, up to this limit.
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
                        maxQueued: 256
                        queueTimeoutMilliseconds: 250
                      description: How many loads may run and wait at the same time, on each node and for each group.
                      properties:
                        maxInFlightPerNode:
                          default: 64
                          description: Most loads that run at the same time.
                          format: int32
                          maximum: 10000.0
                          minimum: 1.0
                          type: integer
                        maxQueued:
                          default: 256
                          description: Most loads that wait until another has finished. Further loads fail at once.
                          format: int32
                          maximum: 100000.0
                          minimum: 1.0
                          type: integer
                        queueTimeoutMilliseconds:
                          default: 250
                          description: Milliseconds after which a waiting load fails.
                          format: int32
                          maximum: 60000.0
                          minimum: 1.0
                          type: integer
                      type: object
                    credentials:
                      description: 'What nodes present to a loader that wants to know its callers: headers, a token or a certificate.'
                      nullable: true
                      properties:
                        bearerToken:
                          description: 'A token that every request has as `Authorization: Bearer TOKEN`. Without TLS it is sent unencrypted.'
                          nullable: true
                          properties:
                            key:
                              description: The key of the Secret that holds the value. A line break at the end of the value is ignored.
                              maxLength: 63
                              minLength: 1
                              pattern: ^[A-Za-z0-9._-]+$
                              type: string
                            secretName:
                              description: A Secret in this namespace.
                              maxLength: 189
                              minLength: 1
                              pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                              type: string
                          required:
                          - key
                          - secretName
                          type: object
                        clientCertificate:
                          description: The certificate that nodes present to a loader with TLS (mutual TLS).
                          nullable: true
                          properties:
                            secretName:
                              description: |-
                                A Secret in this namespace with `tls.crt` and `tls.key`, as a `Certificate` of cert-manager creates it. After a
                                renewal, loads use new connections with the new certificate.
                              maxLength: 189
                              minLength: 1
                              pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                              type: string
                          required:
                          - secretName
                          type: object
                        headers:
                          description: Headers of every request; for a gRPC loader, metadata of every call.
                          items:
                            description: A header with its value, or with the place of its value in a Secret.
                            properties:
                              name:
                                description: The name, for example `X-Api-Key`.
                                maxLength: 100
                                minLength: 1
                                pattern: ^[A-Za-z0-9._-]+$
                                type: string
                              value:
                                description: 'The value, if it is not secret: visible ASCII characters, and spaces between them.'
                                maxLength: 1024
                                minLength: 1
                                nullable: true
                                pattern: ^[!-~]([ -~]*[!-~])?$
                                type: string
                              valueFrom:
                                description: The place of a secret value.
                                nullable: true
                                properties:
                                  key:
                                    description: The key of the Secret that holds the value. A line break at the end of the value is ignored.
                                    maxLength: 63
                                    minLength: 1
                                    pattern: ^[A-Za-z0-9._-]+$
                                    type: string
                                  secretName:
                                    description: A Secret in this namespace.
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
                              message: name must not be a header that nodes set themselves, such as Host or User-Agent, or that changes the form of the answer, such as Range
                              rule: '!self.name.matches(''(?i)^((grpc|if)-.*|accept-encoding|cache-control|connection|content-length|content-type|expect|groupcache-timeout-ms|host|http2-settings|keep-alive|proxy-connection|range|te|trailer|transfer-encoding|upgrade|user-agent)$'')'
                            - fieldPath: .value
                              message: 'value must not be set for this header, because every reader of the object could read it: use valueFrom'
                              rule: '!has(self.value) || !self.name.matches(''(?i)^(authorization|cookie|proxy-authorization)$'')'
                          maxItems: 8
                          type: array
                          x-kubernetes-list-map-keys:
                          - name
                          x-kubernetes-list-type: map
                      type: object
                      x-kubernetes-validations:
                      - fieldPath: .headers
                        message: headers must not have Authorization beside bearerToken, which sets it
                        rule: '!has(self.bearerToken) || !has(self.headers) || !self.headers.exists(h, h.name.matches(''(?i)^authorization$''))'
                    grpc:
                      description: A service that implements `groupcache.loader.v1.LoaderService`.
                      nullable: true
                      properties:
                        authority:
                          description: |-
                            The `:authority` of calls, for example `users.example`. Set it if `target` is a proxy that selects the service
                            by this name. Unset: `target`.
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
                      description: A service that answers an HTTP GET with the value.
                      nullable: true
                      properties:
                        url:
                          description: |-
                            For example `http://users.default.svc/users/{key}`. `{key}` is replaced by the key, percent-encoded as one path
                            segment, and `{group}`, which is optional, by the group's name. After status 200 the body is the value; 404
                            means that there is no such key.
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
                        message: url must contain {key}, which is replaced by the key that is loaded
                        rule: self.url.contains('{key}')
                      - fieldPath: .url
                        message: url must name a port of 1 to 65535, or none
                        rule: '!self.url.matches(''^https?://[^/]*:(0+|6553[6-9]|655[4-9][0-9]|65[6-9][0-9]{2}|6[6-9][0-9]{3}|[7-9][0-9]{4}|[0-9]{6,})/'')'
                    name:
                      description: 'The name that groups give as `loaderName`: 1 to 63 lower case letters, digits and `-`.'
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    retry:
                      default:
                        maxAttempts: 1
                      description: Retries of failed loads.
                      properties:
                        maxAttempts:
                          default: 1
                          description: |-
                            Attempts of one load, including the first. A load is retried only if the loader could not be reached or was
                            unavailable, within the load's time limit, and at most one load in five is retried.
                          format: int32
                          maximum: 5.0
                          minimum: 1.0
                          type: integer
                      type: object
                    sql:
                      description: A query of a PostgreSQL database. It needs no service.
                      nullable: true
                      properties:
                        database:
                          description: The name of the entry of `databases` that is queried.
                          maxLength: 63
                          minLength: 1
                          type: string
                        query:
                          description: |-
                            For example `select id as key, name, email from users where id = any($1)`. `$1` stands for the keys. The column
                            `key` says which key a row is for. The value is a JSON object of the other columns. If there is only one, it is
                            the value itself. A key without a row, or with a single column that is NULL, does not exist.
                          maxLength: 8192
                          minLength: 10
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
                      description: Time limit of one load in milliseconds, all attempts together.
                      format: int32
                      maximum: 60000.0
                      minimum: 10.0
                      type: integer
                    tls:
                      description: |-
                        How nodes check the loader's certificate. If this is set, even to `{}`, a gRPC loader is called over TLS. Unset:
                        a gRPC loader is called without encryption, and the certificate for an https URL must be from a public
                        authority. Changes apply to running nodes; no pod is restarted.
                      nullable: true
                      properties:
                        caBundle:
                          description: |-
                            The authorities that may have signed the certificate: one or more certificates as PEM text, up to 16
                            KiB. They are not secret, so no Secret is needed. Unset: the public authorities that are built into the node
                            (Mozilla's list).
                          maxLength: 16384
                          minLength: 1
                          nullable: true
                          type: string
                        serverName:
                          description: |-
                            The name that the certificate must have, a DNS name or an IP address, for example `users.example`. Unset: the
                            host of `http.url`, of `grpc.authority` or else `grpc.target`, or of a database's `address`.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          pattern: ^[A-Za-z0-9._:-]+$
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - fieldPath: .caBundle
                        message: caBundle must be PEM text with at least one certificate (-----BEGIN CERTIFICATE-----)
                        rule: '!has(self.caBundle) || self.caBundle.contains(''-----BEGIN CERTIFICATE-----'')'
                      - fieldPath: .caBundle
                        message: 'caBundle must not hold a private key: every reader of the object could read it'
                        rule: '!has(self.caBundle) || !self.caBundle.contains(''PRIVATE KEY-----'')'
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - fieldPath: .grpc
                    message: 'exactly one of grpc, http and sql must be set: a loader is of one kind'
                    rule: '[has(self.grpc), has(self.http), has(self.sql)].exists_one(kind, kind)'
                  - fieldPath: .tls
                    message: tls must stand beside grpc, or beside an http.url that begins with https://
                    rule: '!has(self.tls) || !has(self.http) || self.http.url.startsWith(''https://'')'
                  - fieldPath: .tls
                    message: 'tls must not stand beside sql: set it in the entry of databases'
                    rule: '!has(self.tls) || !has(self.sql)'
                  - fieldPath: .credentials
                    message: 'credentials must not stand beside sql: the entry of databases names the Secret with the login'
                    rule: '!has(self.credentials) || !has(self.sql)'
                  - fieldPath: .credentials.clientCertificate
                    message: clientCertificate must stand beside tls, or an http.url that begins with https://
                    rule: '!has(self.credentials) || !has(self.credentials.clientCertificate) || has(self.tls) || (has(self.http) && self.http.url.startsWith(''https://''))'
                maxItems: 16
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
                description: The share of the memory limit that groups may use.
                properties:
                  cachePercent:
                    default: 70
                    description: |-
                      The percentage of `resources.limits.memory` that `maxBytes` of all groups together may take. The rest is for
                      requests in progress, connections and the process itself. Changing it rolls the pods.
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
                description: How Prometheus finds the nodes' metrics.
                properties:
                  podMonitor:
                    default:
                      intervalSeconds: 30
                      mode: Disabled
                    description: The PodMonitor for the Prometheus operator.
                    properties:
                      intervalSeconds:
                        default: 30
                        description: Seconds between two scrapes.
                        format: int32
                        maximum: 3600.0
                        minimum: 1.0
                        type: integer
                      labels:
                        additionalProperties:
                          description: The value of a label.
                          maxLength: 63
                          type: string
                        description: Labels by which your Prometheus selects PodMonitors.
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
                description: Which connections to the nodes are allowed.
                properties:
                  mode:
                    default: Managed
                    description: |-
                      Whether the operator creates a NetworkPolicy. To allow fewer connections, choose `Disabled` and create your own
                      policy: a connection is allowed if any policy allows it.
                    enum:
                    - Managed
                    - Disabled
                    type: string
                type: object
              podDisruptionBudget:
                default:
                  maxUnavailable: 1
                  mode: Managed
                description: How many nodes may be evicted at the same time.
                properties:
                  maxUnavailable:
                    default: 1
                    description: Most nodes that may be unavailable at the same time. Nodes that are not ready may always be evicted.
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
                description: Labels and annotations of the pods. Changing them rolls the pods.
                properties:
                  annotations:
                    additionalProperties:
                      description: The value of an annotation.
                      maxLength: 8192
                      type: string
                    description: Annotations in addition to the operator's.
                    maxProperties: 32
                    type: object
                  labels:
                    additionalProperties:
                      description: The value of a label.
                      maxLength: 63
                      type: string
                    description: Labels in addition to the operator's.
                    maxProperties: 16
                    type: object
                type: object
                x-kubernetes-validations:
                - fieldPath: .labels
                  message: 'labels must not begin with groupcache.dev/ or app.kubernetes.io/: the operator finds its objects by these labels'
                  rule: '!has(self.labels) || self.labels.all(k, !k.startsWith(''groupcache.dev/'') && !k.startsWith(''app.kubernetes.io/''))'
                - fieldPath: .annotations
                  message: annotations must not begin with groupcache.dev/, which is reserved for the operator
                  rule: '!has(self.annotations) || self.annotations.all(k, !k.startsWith(''groupcache.dev/''))'
              podOverrides:
                description: |-
                  Fields of a pod's `spec` that a CacheCluster does not have, such as further containers, volumes or
                  `runtimeClassName`. They are merged into the pods that the operator makes. Containers, volumes and variables
                  with the same name are merged, too. The nodes' container is `cache`. Changing it rolls the pods.
                maxProperties: 64
                type: object
                x-kubernetes-preserve-unknown-fields: true
              podUser:
                description: |-
                  The user and group under which the nodes run. Unset: the default with which the operator was installed. Changing it
                  rolls the pods.
                enum:
                - Fixed
                - Assigned
                nullable: true
                type: string
              redis:
                description: |-
                  `redis: {}` opens port 6379 for clients of Redis, with the TLS settings and tokens of the data port. Unset: the
                  port is closed. Opening or closing it rolls the pods.
                nullable: true
                properties:
                  databases:
                    description: |-
                      The databases beside 0 that clients may choose, with `SELECT 1` or an address such as `redis://cache:6379/1`.
                      `group` must be set, too: it is database 0. A change applies to running nodes.
                    items:
                      description: A database of Redis, and the group that has its keys.
                      properties:
                        group:
                          description: The group of all its keys, also of those that begin with the name of another group.
                          maxLength: 63
                          minLength: 1
                          type: string
                        number:
                          description: The number that clients select.
                          format: int32
                          maximum: 255.0
                          minimum: 1.0
                          type: integer
                      required:
                      - group
                      - number
                      type: object
                    maxItems: 15
                    type: array
                    x-kubernetes-list-map-keys:
                    - number
                    x-kubernetes-list-type: map
                  group:
                    description: |-
                      The group of keys without the name of a group. Unset: the only group; if there are several, each key must begin
                      with the name of its group, as in `users:ada`. A change applies to running nodes.
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                type: object
              replicas:
                default: 3
                description: The number of nodes. `kubectl scale` and autoscalers change it. 0 stops all nodes.
                format: int32
                maximum: 256.0
                minimum: 0.0
                type: integer
              resources:
                description: Requests and limits of each node. `limits.memory` must be set if there are groups.
                nullable: true
                properties:
                  limits:
                    additionalProperties:
                      maxLength: 24
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    description: The most that a node may use.
                    maxProperties: 8
                    type: object
                  requests:
                    additionalProperties:
                      maxLength: 24
                      minimum: 0.0
                      pattern: ^[0-9]+(\.[0-9]+)?(m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                      x-kubernetes-int-or-string: true
                    description: Amounts that are reserved for each node.
                    maxProperties: 8
                    type: object
                type: object
                x-kubernetes-validations:
                - fieldPath: .requests
                  message: 'requests must not be greater than limits of the same resource: Kubernetes refuses such a pod'
                  rule: '!has(self.requests) || !has(self.limits) || self.requests.all(r, !(r in self.limits) || !quantity(string(self.requests[r])).isGreaterThan(quantity(string(self.limits[r]))))'
              scheduling:
                default:
                  spread: Preferred
                description: The machines on which nodes run. Changing it rolls the pods.
                properties:
                  affinity:
                    description: The machines and other pods that nodes should run near to or away from, as in a pod.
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
                  nodeSelector:
                    additionalProperties:
                      description: The value of a label.
                      maxLength: 63
                      type: string
                    description: Nodes run only on machines with all of these labels.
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
                    description: How nodes are spread over zones and over machines.
                    enum:
                    - Preferred
                    - Required
                    - Disabled
                    type: string
                  tolerations:
                    description: Taints that the nodes tolerate.
                    items:
                      description: A taint that the nodes tolerate, as in a pod.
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
                          description: 'The taint''s key. Unset: all taints.'
                          maxLength: 317
                          minLength: 1
                          nullable: true
                          type: string
                        operator:
                          description: How `key` and `value` are compared with a taint.
                          enum:
                          - Exists
                          - Equal
                          nullable: true
                          type: string
                        tolerationSeconds:
                          description: 'Seconds for which the taint is tolerated. Unset: for ever.'
                          format: int64
                          maximum: 31536000.0
                          minimum: 0.0
                          nullable: true
                          type: integer
                        value:
                          description: The taint's value, for `Equal`.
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
                      Constraints as in a pod, which replace those of `spread`. Without a `labelSelector` they select the nodes of
                      this cluster.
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
              serviceMetadata:
                default: {}
                description: Labels and annotations of the Services that applications use, `<name>` and `<name>-lb`.
                properties:
                  annotations:
                    additionalProperties:
                      description: The value of an annotation.
                      maxLength: 8192
                      type: string
                    description: Annotations in addition to the operator's.
                    maxProperties: 32
                    type: object
                  labels:
                    additionalProperties:
                      description: The value of a label.
                      maxLength: 63
                      type: string
                    description: Labels in addition to the operator's.
                    maxProperties: 16
                    type: object
                type: object
                x-kubernetes-validations:
                - fieldPath: .labels
                  message: 'labels must not begin with groupcache.dev/ or app.kubernetes.io/: the operator finds its objects by these labels'
                  rule: '!has(self.labels) || self.labels.all(k, !k.startsWith(''groupcache.dev/'') && !k.startsWith(''app.kubernetes.io/''))'
                - fieldPath: .annotations
                  message: annotations must not begin with groupcache.dev/, which is reserved for the operator
                  rule: '!has(self.annotations) || self.annotations.all(k, !k.startsWith(''groupcache.dev/''))'
              tls:
                default:
                  peer:
                    certificateDays: 90
                    mode: OperatorManaged
                description: Certificates of the cluster port, and encryption of the data port.
                properties:
                  data:
                    description: 'The data port, for applications. Unset: it is not encrypted.'
                    nullable: true
                    properties:
                      secretName:
                        description: |-
                          A Secret in this namespace with `tls.crt` and `tls.key`, for the host names that applications use. A
                          `Certificate` of cert-manager creates such a Secret. Nodes read the Secret again when it is renewed; no pod is
                          restarted. Setting, removing or changing this name rolls the pods, and each uses TLS once it is replaced.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - secretName
                    type: object
                  peer:
                    default:
                      certificateDays: 90
                      mode: OperatorManaged
                    description: The cluster port, for connections between nodes, and from the operator to the nodes.
                    properties:
                      certificateDays:
                        default: 90
                        description: |-
                          Days for which the nodes' certificate is valid. It is renewed after a third of this time, so the nodes can work
                          without an operator for the other two thirds.
                        format: int32
                        maximum: 365.0
                        minimum: 7.0
                        type: integer
                      mode:
                        default: OperatorManaged
                        description: |-
                          The issuer of the certificates. `Disabled` leaves the port open to every process that reaches it. The mode
                          cannot be changed to or from `Disabled` later.
                        enum:
                        - OperatorManaged
                        - CaSecret
                        - Disabled
                        type: string
                      secretName:
                        description: |-
                          A Secret in this namespace with an authority's `tls.crt` and `tls.key`, for `CaSecret`. A `Certificate` of
                          cert-manager with `isCA: true` creates such a Secret.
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
              message: 'groups[].loaderName must name an entry of loaders; it may be left out only if there is exactly one loader, with loader: None, or if mode is Replicated'
              rule: 'self.groups.all(g, has(g.loaderName) ? self.loaders.exists(l, l.name == g.loaderName) : (g.mode == ''Replicated'' || has(g.loader) || size(self.loaders) == 1))'
            - fieldPath: .loaders
              message: loaders[].sql.database must name an entry of databases
              rule: self.loaders.all(l, !has(l.sql) || (has(self.databases) && self.databases.exists(d, d.name == l.sql.database)))
            - fieldPath: .redis
              message: redis.group must name an entry of groups
              rule: '!has(self.redis) || !has(self.redis.group) || self.groups.exists(g, g.name == self.redis.group)'
            - fieldPath: .redis
              message: 'redis.databases[].group must name an entry of groups, and redis.group must be set: it is database 0'
              rule: '!has(self.redis) || !has(self.redis.databases) || self.redis.databases.all(d, has(self.redis.group) && self.groups.exists(g, g.name == d.group))'
            - fieldPath: .changeFeeds
              message: changeFeeds[].database must name an entry of databases
              rule: '!has(self.changeFeeds) || self.changeFeeds.all(f, has(self.databases) && self.databases.exists(d, d.name == f.database))'
            - fieldPath: .groups
              message: 'names and aliases of groups must be unique across all groups: applications use them to select a group'
              rule: self.groups.all(g, !has(g.aliases) || self.groups.all(h, !(h.name in g.aliases) && (g.name == h.name || !has(h.aliases) || !sets.intersects(g.aliases, h.aliases))))
            - fieldPath: .resources
              message: 'resources.limits.memory must be set if there are groups: their maxBytes are checked against it'
              rule: size(self.groups) == 0 || (has(self.resources) && has(self.resources.limits) && 'memory' in self.resources.limits)
            - fieldPath: .groups
              messageExpression: '''groups[].maxBytes together must not be greater than memory.cachePercent (%d) of resources.limits.memory: they are %dMi and need a limit of %dMi''.format([self.memory.cachePercent, self.groups.map(g, quantity(string(g.maxBytes)).asInteger()).sum() / 1048576, self.groups.map(g, quantity(string(g.maxBytes)).asInteger()).sum() * 100 / self.memory.cachePercent / 1048576 + 1])'
              rule: '!has(self.resources) || !has(self.resources.limits) || !(''memory'' in self.resources.limits) || !quantity(''0'').add(self.groups.map(g, quantity(string(g.maxBytes)).asInteger()).sum() * 100 / self.memory.cachePercent).isGreaterThan(quantity(string(self.resources.limits[''memory''])))'
            - fieldPath: .tls
              message: 'tls.peer.mode must not be changed to or from Disabled: nodes that speak TLS and nodes that do not cannot form one ring; delete the object and create it again'
              rule: (self.tls.peer.mode == 'Disabled') == (oldSelf.tls.peer.mode == 'Disabled')
            - fieldPath: .access
              message: access.tokens[].groups must name entries of groups
              rule: '!has(self.access) || self.access.tokens.all(t, !has(t.groups) || t.groups.all(name, self.groups.exists(g, g.name == name)))'
            - fieldPath: .goPeers
              message: 'goPeers.nodeUrl must begin with https:// if tls.data is set, and else with http://: Go processes call the data port at this URL'
              rule: '!has(self.goPeers) || self.goPeers.nodeUrl.startsWith(''https://'') == has(self.tls.data)'
          status:
            default:
              observedGeneration: -1
            description: The state of the cluster. Only the operator writes it.
            nullable: true
            properties:
              conditions:
                description: |-
                  Available, RingConverged, Progressing, Degraded, ConfigurationApplied, CertificatesReady, LoadersReachable,
                  Paused and, with `goPeers`, PromisesHold. Ready summarises them, with Reconciling or Stalled while it is False.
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
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              endpoints:
                description: The addresses for applications.
                nullable: true
                properties:
                  balanced:
                    default: ''
                    description: One address for all nodes, for clients that cannot balance.
                    maxLength: 512
                    type: string
                  client:
                    default: ''
                    description: Resolves to all ready nodes, for gRPC and other clients that balance over several addresses.
                    maxLength: 512
                    type: string
                type: object
              groups:
                description: The groups in force, and the state of their loaders.
                items:
                  description: A group in force.
                  properties:
                    applied:
                      default: 0
                      description: The number of nodes that use the group's present settings.
                      format: int32
                      type: integer
                    loader:
                      default: ''
                      description: The group's loader; empty for a group without one.
                      maxLength: 63
                      type: string
                    loaderAnswers:
                      default: 0
                      description: How many nodes of `applied` get answers from the group's loader.
                      format: int32
                      type: integer
                    loaderFails:
                      default: 0
                      description: |-
                        How many nodes of `applied` cannot load from the group's loader. Nodes that have not called it yet are in
                        neither number.
                      format: int32
                      type: integer
                    name:
                      default: ''
                      description: The group's name.
                      maxLength: 63
                      type: string
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              image:
                description: The image that the nodes should run.
                maxLength: 512
                nullable: true
                type: string
              membership:
                description: The membership in force.
                nullable: true
                properties:
                  acknowledged:
                    default: 0
                    description: Members that have acknowledged this epoch and sequence.
                    format: int32
                    type: integer
                  active:
                    default: 0
                    description: Members that own keys.
                    format: int32
                    type: integer
                  draining:
                    default: 0
                    description: Members that are leaving.
                    format: int32
                    type: integer
                  epoch:
                    default: 0
                    description: Increases when another operator takes over.
                    format: int64
                    type: integer
                  joining:
                    default: 0
                    description: Members that do not own keys yet.
                    format: int32
                    type: integer
                  priors:
                    default: 0
                    description: The number of earlier memberships that still bind; 0 if the newest one is settled.
                    format: int32
                    type: integer
                  ringHash:
                    description: The hash of the ring, the same on every node that has converged.
                    maxLength: 16
                    nullable: true
                    type: string
                  sequence:
                    default: 0
                    description: Increases with every change of members or configuration.
                    format: int64
                    type: integer
                  settled:
                    description: 'The newest epoch and sequence that is settled, as `epoch.sequence`: no node acts by an older one any more.'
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
                description: Pods that are ready.
                format: int32
                type: integer
              replicas:
                default: 0
                description: Pods that exist.
                format: int32
                type: integer
              selector:
                description: The selector of the cluster's pods, for autoscalers.
                maxLength: 512
                nullable: true
                type: string
              updatedReplicas:
                default: 0
                description: Pods that run the current pod template.
                format: int32
                type: integer
            type: object
        required:
        - spec
        title: CacheCluster
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must be at most 40 characters: names of pods and Services are made from it'
          rule: self.metadata.name.size() <= 40
        - message: 'metadata.name must start with a letter and hold only lower case letters, digits and ''-'': names of Services are made from it'
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
{{- end }}
