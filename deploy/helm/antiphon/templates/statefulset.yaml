{{- include "antiphon.validate" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "antiphon.name" . }}
  labels:
    {{- include "antiphon.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "antiphon.name" . }}-peers
  # A pod is ready only with a quorum, so one pod's start must not wait for another's readiness.
  podManagementPolicy: Parallel
  # Gives leadership time to return to an updated pod before the next one stops.
  minReadySeconds: 15
  selector:
    matchLabels:
      {{- include "antiphon.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "antiphon.selector" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Covers the preStop delay and the longest `drain.deadline_ms`.
      terminationGracePeriodSeconds: 30
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- if .Values.restore.from }}
      initContainers:
        - name: restore
          {{- include "antiphon.container" . | nindent 10 }}
          args:
            - backup
            - restore
            # The node is configured by its environment, so the file that this command writes is not used.
            - --config=/tmp/antiphon.toml
            {{- range .Values.restore.from }}
            - {{ printf "--from=%s" . | quote }}
            {{- end }}
            {{- range .Values.restore.args }}
            - {{ quote . }}
            {{- end }}
          envFrom:
            - secretRef:
                name: {{ .Values.restore.secretName }}
      {{- end }}
      containers:
        - name: antiphon
          {{- include "antiphon.container" . | nindent 10 }}
          args: [serve]
          {{- with .Values.outboundProxy.secretName }}
          envFrom:
            - secretRef:
                name: {{ . }}
          {{- end }}
          ports:
            - name: api
              containerPort: 7400
            - name: peer
              containerPort: 7401
            - name: admin
              containerPort: 7402
          # Allows ten minutes for joining the cluster or reading the log.
          startupProbe:
            httpGet:
              path: /healthz
              port: admin
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          # A lost quorum does not fail /healthz, so a partition causes no restarts.
          livenessProbe:
            httpGet:
              path: /healthz
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # The pod first leaves the client Service. SIGTERM then makes the node transfer its
          # leaderships and move its clients.
          lifecycle:
            preStop:
              sleep:
                seconds: 5
      volumes:
        {{- if .Values.restore.from }}
        - name: tmp
          emptyDir: {}
        {{- else }}
        - name: bootstrap
          secret:
            secretName: {{ .Values.cluster.secretName }}
            defaultMode: 288 # 0440: the files belong to root, and the node reads them through fsGroup.
        {{- end }}
        {{- if eq .Values.api.tls.mode "files" }}
        - name: tls
          secret:
            secretName: {{ required "api.tls.mode=files requires api.tls.secretName" .Values.api.tls.secretName }}
            defaultMode: 288
        {{- end }}
        {{- with .Values.backup.claimName }}
        - name: backups
          persistentVolumeClaim:
            claimName: {{ . }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: antiphon
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClassName }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
