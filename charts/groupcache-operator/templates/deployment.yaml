apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "groupcache-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "groupcache-operator.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "groupcache-operator.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "groupcache-operator.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "groupcache-operator.serviceAccountName" . }}
      enableServiceLinks: false
      # Allows in-flight reconciles to finish before the Lease is released.
      terminationGracePeriodSeconds: 30
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        {{- if eq .Values.podUser "Fixed" }}
        runAsUser: 65532
        runAsGroup: 65532
        {{- end }}
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: {{ include "groupcache-operator.image" (list .Values.image .Chart) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - --node-image={{ include "groupcache-operator.image" (list .Values.nodeImage .Chart) }}
            - --lease-name={{ include "groupcache-operator.fullname" . }}
            {{- with include "groupcache-operator.namespaces" . }}
            - --namespace={{ . }}
            {{- end }}
            {{- if ne .Values.podUser "Fixed" }}
            - --pod-user={{ .Values.podUser }}
            {{- end }}
            {{- with .Values.clusterDefaults }}
            {{- if or .imagePullSecrets .nodeSelector .tolerations .priorityClassName .networkPolicy.dataFrom .networkPolicy.adminFrom .networkPolicy.meshTunnels }}
            - {{ printf "--cluster-defaults=%s" (toJson .) | quote }}
            {{- end }}
            {{- end }}
            {{- if ne .Values.clusterLabel "cluster" }}
            - --cluster-label={{ .Values.clusterLabel }}
            {{- end }}
            - --log={{ .Values.log.filter }}
            - --log-format={{ .Values.log.format }}
            {{- with .Values.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: admin
              containerPort: 9090
          livenessProbe:
            httpGet:
              path: /healthz
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 5
            timeoutSeconds: 2
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
      nodeSelector:
        {{- include "groupcache-operator.nodeSelector" . | nindent 8 }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          # Count only pods of the same revision, because old pods are about to terminate during an upgrade.
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              {{- include "groupcache-operator.selectorLabels" . | nindent 14 }}
        {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
