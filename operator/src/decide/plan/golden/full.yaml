apiVersion: v1
kind: Service
metadata:
  annotations:
    config.linkerd.io/opaque-ports: 6379,8080,8081
    dns.example/hostname: cache.example
  labels:
    app.kubernetes.io/component: cache
    app.kubernetes.io/instance: full
    app.kubernetes.io/managed-by: groupcache-operator
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: full
    groupcache.dev/service: ready
  name: full
  namespace: shop
  ownerReferences:
  - apiVersion: groupcache.dev/v1alpha1
    blockOwnerDeletion: false
    controller: true
    kind: CacheCluster
    name: full
    uid: 0f
spec:
  clusterIP: None
  ports:
  - appProtocol: tcp
    name: data
    port: 8080
    protocol: TCP
    targetPort: data
  - appProtocol: tcp
    name: redis
    port: 6379
    protocol: TCP
    targetPort: redis
  selector:
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: full
  type: ClusterIP
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    config.linkerd.io/opaque-ports: 6379,8080,8081
  labels:
    app.kubernetes.io/component: cache
    app.kubernetes.io/instance: full
    app.kubernetes.io/managed-by: groupcache-operator
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: full
    groupcache.dev/service: members
  name: full-members
  namespace: shop
  ownerReferences:
  - apiVersion: groupcache.dev/v1alpha1
    blockOwnerDeletion: false
    controller: true
    kind: CacheCluster
    name: full
    uid: 0f
spec:
  clusterIP: None
  ports:
  - appProtocol: tls
    name: cluster
    port: 8081
    protocol: TCP
    targetPort: cluster
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: full
  type: ClusterIP
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    config.linkerd.io/opaque-ports: 6379,8080,8081
    dns.example/hostname: cache.example
  labels:
    app.kubernetes.io/component: cache
    app.kubernetes.io/instance: full
    app.kubernetes.io/managed-by: groupcache-operator
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: full
    groupcache.dev/service: balanced
  name: full-lb
  namespace: shop
  ownerReferences:
  - apiVersion: groupcache.dev/v1alpha1
    blockOwnerDeletion: false
    controller: true
    kind: CacheCluster
    name: full
    uid: 0f
spec:
  ports:
  - appProtocol: tcp
    name: data
    port: 8080
    protocol: TCP
    targetPort: data
  - appProtocol: tcp
    name: redis
    port: 6379
    protocol: TCP
    targetPort: redis
  selector:
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: full
  trafficDistribution: PreferClose
  type: LoadBalancer
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/component: cache
    app.kubernetes.io/instance: full
    app.kubernetes.io/managed-by: groupcache-operator
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: full
  name: full
  namespace: shop
  ownerReferences:
  - apiVersion: groupcache.dev/v1alpha1
    blockOwnerDeletion: false
    controller: true
    kind: CacheCluster
    name: full
    uid: 0f
spec:
  podManagementPolicy: Parallel
  replicas: 5
  revisionHistoryLimit: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: groupcache
      groupcache.dev/cluster: full
  serviceName: full-members
  template:
    metadata:
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: snapshot
        config.linkerd.io/opaque-ports: 6379,8080,8081
        groupcache.dev/cluster-uid: 0f
        mesh.example/inject: 'false'
      labels:
        app.kubernetes.io/component: cache
        app.kubernetes.io/instance: full
        app.kubernetes.io/managed-by: groupcache-operator
        app.kubernetes.io/name: groupcache
        groupcache.dev/cluster: full
        team: shop
    spec:
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: arch
                operator: In
                values:
                - amd64
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app: noisy
              topologyKey: rack
            weight: 10
      automountServiceAccountToken: false
      containers:
      - args:
        - --name=$(POD_NAME)
        - --pod-uid=$(POD_UID)
        - --advertise=$(POD_IP)
        - --snapshot-dir=/var/lib/groupcache
        - --ledger=/var/run/groupcache/ledger/snapshot
        - --drain-delay=5s
        - --memory-share=60
        - --tls-dir=/var/run/groupcache/certificates
        - --redis-address=0.0.0.0:6379
        - --memory-limit=1610612736
        - --data-tls-dir=/var/run/groupcache/data-certificate
        - --token-dir=/var/run/groupcache/tokens
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.name
        - name: POD_UID
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.uid
        - name: POD_IP
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: status.podIP
        - name: GROUPCACHE_MACHINE
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: spec.nodeName
        - name: GROUPCACHE_CPU_REQUEST
          valueFrom:
            resourceFieldRef:
              divisor: '1'
              resource: requests.cpu
        - name: TZ
          value: UTC
        image: registry.example/other:2
        imagePullPolicy: Always
        livenessProbe:
          failureThreshold: 9
          httpGet:
            path: /healthz
            port: admin
          periodSeconds: 10
          timeoutSeconds: 5
        name: cache
        ports:
        - containerPort: 8080
          name: data
          protocol: TCP
        - containerPort: 8081
          name: cluster
          protocol: TCP
        - containerPort: 9090
          name: admin
          protocol: TCP
        - containerPort: 6379
          name: redis
          protocol: TCP
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /readyz
            port: admin
          periodSeconds: 2
          timeoutSeconds: 2
        resizePolicy:
        - resourceName: memory
          restartPolicy: RestartContainer
        resources:
          limits:
            memory: 1.5Gi
          requests:
            cpu: 250m
            memory: 512Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 120
          httpGet:
            path: /healthz
            port: admin
          periodSeconds: 1
          timeoutSeconds: 2
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /var/lib/groupcache
          name: snapshot
        - mountPath: /var/run/groupcache/ledger
          name: ledger
          readOnly: true
        - mountPath: /var/run/groupcache/certificates
          name: certificates
          readOnly: true
        - mountPath: /var/run/groupcache/secrets
          name: node-secrets
          readOnly: true
        - mountPath: /var/run/groupcache/data-certificate
          name: data-certificate
          readOnly: true
        - mountPath: /var/run/groupcache/tokens
          name: tokens
          readOnly: true
      - image: proxy
        name: proxy
      enableServiceLinks: false
      imagePullSecrets:
      - name: registry
      nodeSelector:
        disk: fast
        kubernetes.io/os: linux
      priorityClassName: high
      runtimeClassName: gvisor
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 252
      tolerations:
      - effect: NoExecute
        key: cache
        operator: Equal
        tolerationSeconds: 30
        value: memory
      topologySpreadConstraints:
      - labelSelector:
          matchExpressions:
          - key: groupcache.dev/surge
            operator: DoesNotExist
          matchLabels:
            app.kubernetes.io/name: groupcache
            groupcache.dev/cluster: full
        maxSkew: 1
        nodeTaintsPolicy: Honor
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: DoNotSchedule
      - labelSelector:
          matchExpressions:
          - key: groupcache.dev/surge
            operator: DoesNotExist
          matchLabels:
            app.kubernetes.io/name: groupcache
            groupcache.dev/cluster: full
        maxSkew: 1
        nodeTaintsPolicy: Honor
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
      volumes:
      - emptyDir:
          sizeLimit: 16Mi
        name: snapshot
      - configMap:
          items:
          - key: snapshot
            path: snapshot
          name: full-ledger
          optional: true
        name: ledger
      - name: certificates
        secret:
          defaultMode: 288
          items:
          - key: tls.crt
            path: tls.crt
          - key: tls.key
            path: tls.key
          - key: ca.crt
            path: ca.crt
          secretName: full-peer-tls
      - name: node-secrets
        secret:
          defaultMode: 288
          secretName: full-node-secrets
      - name: data-certificate
        secret:
          defaultMode: 288
          items:
          - key: tls.crt
            path: tls.crt
          - key: tls.key
            path: tls.key
          secretName: shown
      - name: tokens
        secret:
          defaultMode: 288
          secretName: tokens
  updateStrategy:
    type: OnDelete
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: cache
    app.kubernetes.io/instance: full
    app.kubernetes.io/managed-by: groupcache-operator
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: full
  name: full
  namespace: shop
  ownerReferences:
  - apiVersion: groupcache.dev/v1alpha1
    blockOwnerDeletion: false
    controller: true
    kind: CacheCluster
    name: full
    uid: 0f
spec:
  maxUnavailable: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: groupcache
      groupcache.dev/cluster: full
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  labels:
    app.kubernetes.io/component: cache
    app.kubernetes.io/instance: full
    app.kubernetes.io/managed-by: groupcache-operator
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: full
    release: prometheus
  name: full
  namespace: shop
  ownerReferences:
  - apiVersion: groupcache.dev/v1alpha1
    blockOwnerDeletion: false
    controller: true
    kind: CacheCluster
    name: full
    uid: 0f
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: groupcache
      groupcache.dev/cluster: full
  podMetricsEndpoints:
  - port: admin
    path: /metrics
    interval: 15s
    relabelings:
    - targetLabel: cluster
      replacement: full
