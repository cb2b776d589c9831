{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "antiphon.name" . }}
  labels:
    {{- include "antiphon.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "antiphon.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 7400
      {{- with .Values.networkPolicy.apiFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    - ports:
        - port: 7401
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: antiphon
        {{- with .Values.networkPolicy.peerFrom }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- with .Values.networkPolicy.metricsFrom }}
    - ports:
        - port: 7402
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
