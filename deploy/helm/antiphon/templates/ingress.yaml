{{- if .Values.ingress.enabled }}
{{- $host := required "ingress.enabled requires ingress.host" .Values.ingress.host }}
{{- $hosts := list $host }}
{{- with .Values.cluster.address }}
{{- $hosts = append $hosts (regexReplaceAll "^https?://|:[0-9]+$" . "") | uniq }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "antiphon.name" . }}
  labels:
    {{- include "antiphon.labels" . | nindent 4 }}
  {{- with .Values.ingress.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  tls:
    - hosts: {{ toJson $hosts }}
      {{- with .Values.ingress.tlsSecretName }}
      secretName: {{ . }}
      {{- end }}
  rules:
    {{- range $hosts }}
    - host: {{ quote . }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ include "antiphon.name" $ }}
                port:
                  name: api
    {{- end }}
{{- end }}
