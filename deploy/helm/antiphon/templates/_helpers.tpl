{{/* Names depend on the site, not the release, so that each release can derive its peers' addresses. */}}
{{- define "antiphon.name" -}}
antiphon-{{ .Values.site }}
{{- end }}

{{- define "antiphon.selector" -}}
app.kubernetes.io/name: antiphon
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "antiphon.labels" -}}
{{ include "antiphon.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{/* The address of a pod in its headless Service. Takes the root context, a site and an ordinal. */}}
{{- define "antiphon.podAddress" -}}
{{- $root := index . 0 }}{{ $site := index . 1 -}}
antiphon-{{ $site }}-{{ index . 2 }}.antiphon-{{ $site }}-peers.{{ $root.Release.Namespace }}.svc.{{ $root.Values.clusterDomain }}:7401
{{- end }}

{{/* Rejects combinations of values that would install but not work. */}}
{{- define "antiphon.validate" -}}
{{- with .Values }}
{{- if and .cluster.localSites (not (has .site .cluster.localSites)) }}
{{- fail "cluster.localSites must include this release's site" }}
{{- end }}
{{- if not (or .cluster.seeds (without .cluster.localSites .site)) }}
{{- fail "set cluster.localSites or cluster.seeds, so that this site can find the others" }}
{{- end }}
{{- if and .cluster.seeds .networkPolicy.enabled (not .networkPolicy.peerFrom) }}
{{- fail "set networkPolicy.peerFrom, so that the nodes in cluster.seeds can connect to this site" }}
{{- end }}
{{- if and .peer.advertise (gt (int .replicas) 1) (not (contains "$(POD_INDEX)" .peer.advertise)) }}
{{- fail "peer.advertise must contain $(POD_INDEX), because each node needs its own address" }}
{{- end }}
{{- if and (eq .api.tls.mode "proxy") .networkPolicy.enabled (not .networkPolicy.apiFrom) }}
{{- fail "set networkPolicy.apiFrom to your proxy, because api.tls.mode=proxy serves plain text" }}
{{- end }}
{{- if and (or (eq .api.tls.mode "proxy") .ingress.enabled) (not (dig "proxy" "trusted" "" .config)) }}
{{- fail "set config.proxy.trusted to your proxy's addresses, or all visitors count as one" }}
{{- end }}
{{- if and .serviceMonitor.enabled .networkPolicy.enabled (not .networkPolicy.metricsFrom) }}
{{- fail "set networkPolicy.metricsFrom, so that Prometheus can reach the admin port" }}
{{- end }}
{{- if and .restore.from (gt (int .replicas) 1) }}
{{- fail "restore.from requires replicas=1, because each pod would restore a separate cluster" }}
{{- end }}
{{- end }}
{{- end }}

{{/* The node configuration, as environment variables. */}}
{{- define "antiphon.env" -}}
{{- $values := .Values }}
{{- $seeds := list }}
{{- range $values.cluster.localSites }}
{{- $seeds = append $seeds (include "antiphon.podAddress" (list $ . 0)) }}
{{- end }}
{{- $service := printf "%s.%s.svc.%s:7400" (include "antiphon.name" .) .Release.Namespace $values.clusterDomain }}
{{- $ingress := ternary (printf "https://%s" $values.ingress.host) "" $values.ingress.enabled }}
{{- $files := eq $values.api.tls.mode "files" }}
{{- $restoring := not (empty $values.restore.from) }}
{{- /* The data directory is below the volume's root, which the node does not own and cannot make private. */}}
{{- $keys := dict
  "cluster.name" $values.cluster.name
  "cluster.profile" $values.cluster.profile
  "cluster.join" (ternary "" (concat $seeds $values.cluster.seeds | join ",") $restoring)
  "cluster.bootstrap_file" (ternary "" "/etc/antiphon/bootstrap/bootstrap.toml" $restoring)
  "cluster.address" $values.cluster.address
  "site.name" $values.site
  "site.address" ($values.api.publicUrl | default $ingress)
  "node.name" (printf "%s-$(POD_INDEX)" $values.site)
  "node.data_dir" "/var/lib/antiphon/data"
  "listen.api" "0.0.0.0:7400"
  "listen.peer" "0.0.0.0:7401"
  "listen.admin" "0.0.0.0:7402"
  "listen.advertise_api" ($values.api.advertise | default $service)
  "listen.advertise_peer" ($values.peer.advertise | default (include "antiphon.podAddress" (list . $values.site "$(POD_INDEX)")))
  "tls.api" $values.api.tls.mode
  "tls.cert_file" (ternary "/etc/antiphon/tls/tls.crt" "" $files)
  "tls.key_file" (ternary "/etc/antiphon/tls/tls.key" "" $files)
}}
{{- range $section, $settings := $values.config }}
{{- range $name, $value := $settings }}
{{- $key := printf "%s.%s" $section $name }}
{{- if hasKey $keys $key }}
{{- fail (printf "config.%s is set by the chart; use the matching value in values.yaml" $key) }}
{{- else if kindIs "slice" $value }}
{{- $_ := set $keys $key (join "," $value) }}
{{- else }}
{{- /* toJson keeps large integers out of scientific notation. */}}
{{- $_ := set $keys $key (ternary $value (toJson $value) (kindIs "string" $value)) }}
{{- end }}
{{- end }}
{{- end -}}
- name: POD_INDEX
  valueFrom:
    fieldRef:
      fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
{{- range $key, $value := $keys }}
{{- if $value }}
- name: ANTIPHON_{{ $key | replace "." "_" | upper }}
  value: {{ $value | quote }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields that the node's container and the restore container share. */}}
{{- define "antiphon.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
command: [/usr/local/bin/antiphon]
env:
  {{- include "antiphon.env" . | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
resources:
  {{- toYaml .Values.resources | nindent 2 }}
volumeMounts:
  - name: data
    mountPath: /var/lib/antiphon
  {{- if .Values.restore.from }}
  - name: tmp
    mountPath: /tmp
  {{- else }}
  - name: bootstrap
    mountPath: /etc/antiphon/bootstrap
    readOnly: true
  {{- end }}
  {{- if eq .Values.api.tls.mode "files" }}
  - name: tls
    mountPath: /etc/antiphon/tls
    readOnly: true
  {{- end }}
  {{- if .Values.backup.claimName }}
  - name: backups
    mountPath: /var/backups/antiphon
  {{- end }}
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
