# The quickstart loader: a gRPC service that looks up Unicode character names in an SQLite table.
#
# docs/install.md builds the image localhost/unicode-loader:latest for a local cluster. For another cluster, replace
# that name with the image that you pushed.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: unicode-loader
  labels: { app.kubernetes.io/name: unicode-loader }
spec:
  # A single replica, because the table is in memory and the demo counts the loads of one process.
  replicas: 1
  selector:
    matchLabels: { app.kubernetes.io/name: unicode-loader }
  template:
    metadata:
      labels: { app.kubernetes.io/name: unicode-loader }
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: loader
          image: localhost/unicode-loader:latest
          imagePullPolicy: IfNotPresent
          args: ["--listen=0.0.0.0:9000", "--admin=0.0.0.0:9090", "--database=:memory:"]
          ports:
            - { name: grpc, containerPort: 9000 }
            - { name: admin, containerPort: 9090 }
          readinessProbe:
            grpc: { port: 9000, service: groupcache.loader.v1.LoaderService }
            periodSeconds: 2
          livenessProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 10
          resources:
            requests: { cpu: 50m, memory: 32Mi }
            limits: { memory: 128Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: ["ALL"] }
---
apiVersion: v1
kind: Service
metadata:
  name: unicode-loader
spec:
  selector: { app.kubernetes.io/name: unicode-loader }
  ports:
    - { name: grpc, port: 9000, targetPort: grpc }
    - { name: admin, port: 9090, targetPort: admin }
---
# The Service that cache nodes call. It is headless so that its name resolves to every pod. With a ClusterIP Service,
# gRPC would send all of a node's calls over one connection to a single pod.
apiVersion: v1
kind: Service
metadata:
  name: unicode-loader-pods
spec:
  clusterIP: None
  selector: { app.kubernetes.io/name: unicode-loader }
  ports:
    - { name: grpc, port: 9000, targetPort: grpc }
