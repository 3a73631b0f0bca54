# `helm test` checks that the node image starts, the CRD matches this release, the operator has read access, and a
# leader has been elected.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "groupcache-operator.fullname" . }}-check
  namespace: {{ .Release.Namespace }}
  # Avoid the operator's labels, or its PodDisruptionBudget and topology spread would count this pod.
  labels:
    app.kubernetes.io/name: {{ include "groupcache-operator.fullname" . }}-check
    app.kubernetes.io/component: check
    app.kubernetes.io/part-of: groupcache
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  activeDeadlineSeconds: 120
  serviceAccountName: {{ include "groupcache-operator.serviceAccountName" . }}
  enableServiceLinks: false
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    {{- if eq .Values.podUser "Fixed" }}
    runAsUser: 65532
    runAsGroup: 65532
    {{- end }}
    seccompProfile:
      type: RuntimeDefault
  initContainers:
    # Prints the version and exits. If the image cannot be pulled, the pod waits until its deadline.
    - name: node-image
      image: {{ include "groupcache-operator.image" (list .Values.nodeImage .Chart) | quote }}
      args: [--version]
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      resources:
        {{- toYaml .Values.resources | nindent 8 }}
  containers:
    - name: check
      image: {{ include "groupcache-operator.image" (list .Values.image .Chart) | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args:
        - --check
        - --lease-name={{ include "groupcache-operator.fullname" . }}
        {{- with include "groupcache-operator.namespaces" . }}
        - --namespace={{ . }}
        {{- end }}
      env:
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      resources:
        {{- toYaml .Values.resources | nindent 8 }}
  nodeSelector:
    {{- include "groupcache-operator.nodeSelector" . | nindent 4 }}
  {{- with .Values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
