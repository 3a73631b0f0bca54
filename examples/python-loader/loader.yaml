# The HTTP loader from docs/your-own-loader.md. It needs no custom image. The script is mounted from a ConfigMap:
#   kubectl create configmap users-loader --from-file=examples/python-loader/loader.py
# Any image with Python 3.9 or later works. To use a different one, replace docker.io/library/python:3.13-slim below.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: users-loader
  labels: { app.kubernetes.io/name: users-loader }
spec:
  # This loader stores its data in memory, so it must run as a single replica. A database-backed loader can scale out.
  replicas: 1
  selector:
    matchLabels: { app.kubernetes.io/name: users-loader }
  template:
    metadata:
      labels: { app.kubernetes.io/name: users-loader }
    spec:
      automountServiceAccountToken: false
      # Python ignores SIGTERM when it runs as PID 1, so a longer grace period would not help.
      terminationGracePeriodSeconds: 1
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: loader
          image: docker.io/library/python:3.13-slim
          imagePullPolicy: IfNotPresent
          command: ["python3", "-B", "/loader/loader.py", "8000", "0.0.0.0"]
          ports:
            - { name: http, containerPort: 8000 }
          readinessProbe:
            httpGet: { path: /users/ada, port: http }
            periodSeconds: 2
          resources:
            requests: { cpu: 10m, memory: 32Mi }
            limits: { memory: 64Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: ["ALL"] }
          volumeMounts:
            - { name: loader, mountPath: /loader, readOnly: true }
      volumes:
        - name: loader
          configMap: { name: users-loader }
---
apiVersion: v1
kind: Service
metadata:
  name: users-loader
spec:
  selector: { app.kubernetes.io/name: users-loader }
  ports:
    - { name: http, port: 80, targetPort: http }
