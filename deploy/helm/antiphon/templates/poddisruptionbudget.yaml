{{- /*
A quorum spans sites, so one budget covers all sites in the namespace. The first site's release owns
it, because Kubernetes refuses to evict a pod that matches several budgets.
*/}}
{{- $owner := first .Values.cluster.localSites | default .Values.site }}
{{- if and .Values.podDisruptionBudget.enabled (eq $owner .Values.site) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: antiphon
  labels:
    {{- include "antiphon.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: antiphon
{{- end }}
