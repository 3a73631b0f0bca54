apiVersion: v1
kind: Service
metadata:
  annotations:
    config.linkerd.io/opaque-ports: 6379,8080,8081
  labels:
    app.kubernetes.io/component: cache
    app.kubernetes.io/instance: quick
    app.kubernetes.io/managed-by: groupcache-operator
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: quick
    groupcache.dev/service: ready
  name: quick
  namespace: shop
  ownerReferences:
  - apiVersion: groupcache.dev/v1alpha1
    blockOwnerDeletion: false
    controller: true
    kind: CacheCluster
    name: quick
    uid: 0f
spec:
  clusterIP: None
  ports:
  - appProtocol: tcp
    name: data
    port: 8080
    protocol: TCP
    targetPort: data
  selector:
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: quick
  type: ClusterIP
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    config.linkerd.io/opaque-ports: 6379,8080,8081
  labels:
    app.kubernetes.io/component: cache
    app.kubernetes.io/instance: quick
    app.kubernetes.io/managed-by: groupcache-operator
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: quick
    groupcache.dev/service: members
  name: quick-members
  namespace: shop
  ownerReferences:
  - apiVersion: groupcache.dev/v1alpha1
    blockOwnerDeletion: false
    controller: true
    kind: CacheCluster
    name: quick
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
    groupcache.dev/cluster: quick
  type: ClusterIP
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    config.linkerd.io/opaque-ports: 6379,8080,8081
  labels:
    app.kubernetes.io/component: cache
    app.kubernetes.io/instance: quick
    app.kubernetes.io/managed-by: groupcache-operator
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: quick
    groupcache.dev/service: balanced
  name: quick-lb
  namespace: shop
  ownerReferences:
  - apiVersion: groupcache.dev/v1alpha1
    blockOwnerDeletion: false
    controller: true
    kind: CacheCluster
    name: quick
    uid: 0f
spec:
  ports:
  - appProtocol: tcp
    name: data
    port: 8080
    protocol: TCP
    targetPort: data
  selector:
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: quick
  type: ClusterIP
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/component: cache
    app.kubernetes.io/instance: quick
    app.kubernetes.io/managed-by: groupcache-operator
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: quick
  name: quick
  namespace: shop
  ownerReferences:
  - apiVersion: groupcache.dev/v1alpha1
    blockOwnerDeletion: false
    controller: true
    kind: CacheCluster
    name: quick
    uid: 0f
spec:
  podManagementPolicy: Parallel
  replicas: 3
  revisionHistoryLimit: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: groupcache
      groupcache.dev/cluster: quick
  serviceName: quick-members
  template:
    metadata:
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: snapshot
        config.linkerd.io/opaque-ports: 6379,8080,8081
        config.linkerd.io/skip-inbound-ports: 8081,9090
        groupcache.dev/cluster-uid: 0f
      labels:
        app.kubernetes.io/component: cache
        app.kubernetes.io/instance: quick
        app.kubernetes.io/managed-by: groupcache-operator
        app.kubernetes.io/name: groupcache
        groupcache.dev/cluster: quick
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchExpressions:
                - key: groupcache.dev/surge
                  operator: DoesNotExist
                matchLabels:
                  app.kubernetes.io/name: groupcache
                  groupcache.dev/cluster: quick
              topologyKey: topology.kubernetes.io/zone
            weight: 50
      automountServiceAccountToken: false
      containers:
      - args:
        - --name=$(POD_NAME)
        - --pod-uid=$(POD_UID)
        - --advertise=$(POD_IP)
        - --snapshot-dir=/var/lib/groupcache
        - --ledger=/var/run/groupcache/ledger/snapshot
        - --drain-delay=35s
        - --memory-share=70
        - --tls-dir=/var/run/groupcache/certificates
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
        - name: GROUPCACHE_CLIENT_SECRET
          value: quick-client
        image: registry.example/groupcache-node:1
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
        - mountPath: /var/run/groupcache/tokens
          name: generated-token
          readOnly: true
      enableServiceLinks: false
      nodeSelector:
        kubernetes.io/os: linux
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 120
      topologySpreadConstraints:
      - labelSelector:
          matchExpressions:
          - key: groupcache.dev/surge
            operator: DoesNotExist
          matchLabels:
            app.kubernetes.io/name: groupcache
            groupcache.dev/cluster: quick
        maxSkew: 1
        nodeTaintsPolicy: Honor
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - emptyDir:
          sizeLimit: 16Mi
        name: snapshot
      - configMap:
          items:
          - key: snapshot
            path: snapshot
          name: quick-ledger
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
          secretName: quick-peer-tls
      - name: node-secrets
        secret:
          defaultMode: 288
          secretName: quick-node-secrets
      - name: generated-token
        secret:
          defaultMode: 288
          items:
          - key: GROUPCACHE_TOKEN
            path: GROUPCACHE_TOKEN
          - key: GROUPCACHE_SECOND_TOKEN
            path: GROUPCACHE_SECOND_TOKEN
          optional: true
          secretName: quick-client
  updateStrategy:
    type: OnDelete
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: cache
    app.kubernetes.io/instance: quick
    app.kubernetes.io/managed-by: groupcache-operator
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: quick
  name: quick
  namespace: shop
  ownerReferences:
  - apiVersion: groupcache.dev/v1alpha1
    blockOwnerDeletion: false
    controller: true
    kind: CacheCluster
    name: quick
    uid: 0f
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: groupcache
      groupcache.dev/cluster: quick
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: cache
    app.kubernetes.io/instance: quick
    app.kubernetes.io/managed-by: groupcache-operator
    app.kubernetes.io/name: groupcache
    groupcache.dev/cluster: quick
  name: quick
  namespace: shop
  ownerReferences:
  - apiVersion: groupcache.dev/v1alpha1
    blockOwnerDeletion: false
    controller: true
    kind: CacheCluster
    name: quick
    uid: 0f
spec:
  ingress:
  - from:
    - podSelector: {}
    ports:
    - port: 8080
      protocol: TCP
    - port: 4143
      protocol: TCP
    - port: 15008
      protocol: TCP
  - ports:
    - port: 9090
      protocol: TCP
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: groupcache
          groupcache.dev/cluster: quick
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: operators
    ports:
    - port: 8081
      protocol: TCP
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: groupcache
          groupcache.dev/cluster: quick
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: operators
      podSelector:
        matchLabels:
          app.kubernetes.io/component: operator
          app.kubernetes.io/part-of: groupcache
    ports:
    - port: 4143
      protocol: TCP
    - port: 15008
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/name: groupcache
      groupcache.dev/cluster: quick
  policyTypes:
  - Ingress
