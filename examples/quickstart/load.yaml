# Load test: 32 concurrent clients send Gets for ten seconds, over 10,000 keys with a Zipf distribution.
#
# The image is a placeholder that `cargo xtask demo` and the tests replace with the image that they build.
# To see the results, run: kubectl logs job/load
apiVersion: batch/v1
kind: Job
metadata:
  name: load
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: { app.kubernetes.io/name: load }
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: load
          image: localhost/groupcachectl:latest
          imagePullPolicy: IfNotPresent
          envFrom: [{ secretRef: { name: quickstart-client } }] # the address and the token
          args: ["--output=json", "load", "--quiet", "--group=unicode", "--keys-from=unicode", "--keys=10000", "--callers=32", "--duration=10s"]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: ["ALL"] }
