apiVersion: v1
kind: Service
metadata:
  name: {{ include "antiphon.name" . }}
  labels:
    {{- include "antiphon.labels" . | nindent 4 }}
  {{- with .Values.api.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.api.service.type }}
  {{- if ne .Values.api.service.type "ClusterIP" }}
  # Preserves client addresses, which the rate limits and the audit log use.
  externalTrafficPolicy: Local
  {{- end }}
  selector:
    {{- include "antiphon.selector" . | nindent 4 }}
  ports:
    - name: api
      port: 7400
      targetPort: api
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "antiphon.name" . }}-peers
  labels:
    {{- include "antiphon.labels" . | nindent 4 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  # Nodes become ready only after they have found each other, so their names must resolve earlier.
  publishNotReadyAddresses: true
  selector:
    {{- include "antiphon.selector" . | nindent 4 }}
  ports:
    - name: peer
      port: 7401
      targetPort: peer
    - name: admin
      port: 7402
      targetPort: admin
{{- if .Values.peer.service.enabled }}
{{- range $index := until (int .Values.replicas) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "antiphon.name" $ }}-{{ $index }}
  labels:
    {{- include "antiphon.labels" $ | nindent 4 }}
  {{- with $.Values.peer.service.annotations }}
  annotations:
    {{- range $name, $value := . }}
    {{ $name }}: {{ $value | replace "$(POD_INDEX)" (toString $index) | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $.Values.peer.service.type }}
  {{- if eq $.Values.peer.service.type "LoadBalancer" }}
  # Preserves the peers' addresses, which the network policy checks.
  externalTrafficPolicy: Local
  {{- end }}
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ include "antiphon.name" $ }}-{{ $index }}
  ports:
    - name: peer
      port: 7401
      targetPort: peer
{{- end }}
{{- end }}
