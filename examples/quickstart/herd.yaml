# Simulates a cache stampede: 1,000 concurrent Gets for one uncached key result in a single loader call.
#
# The image is a placeholder that `cargo xtask demo` and the tests replace with the image that they build.
# To see the results, run: kubectl logs job/herd
apiVersion: batch/v1
kind: Job
metadata:
  name: herd
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: { app.kubernetes.io/name: herd }
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: herd
          image: localhost/groupcachectl:latest
          imagePullPolicy: IfNotPresent
          envFrom: [{ secretRef: { name: quickstart-client } }] # the address and the token
          args: ["--output=json", "load", "--quiet", "--group=unicode", "--cold-key=U+1F980", "--concurrent=1000"]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: ["ALL"] }
