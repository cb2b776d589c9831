# A site in its own Kubernetes cluster, with every optional object.
image:
  repository: antiphon
  pullSecrets: [registry]
site: dub
replicas: 2
cluster:
  seeds: ["fra-0.peers.example.com:7401", "sha-0.peers.example.com:7401"]
peer:
  advertise: dub-$(POD_INDEX).peers.example.com:7401
  service:
    enabled: true
    annotations:
      external-dns.alpha.kubernetes.io/hostname: dub-$(POD_INDEX).peers.example.com
api:
  advertise: dub.example.com:443
  tls:
    mode: proxy
  service:
    type: LoadBalancer
ingress:
  enabled: true
  className: example
  host: dub.example.com
  tlsSecretName: dub-tls
config:
  proxy:
    trusted: [10.0.0.0/8, 192.168.0.0/16]
  attachments:
    local_quota_mib: 2000000
  node:
    replace_damaged: true
networkPolicy:
  apiFrom: [{ipBlock: {cidr: 10.0.0.0/8}}]
  peerFrom: [{ipBlock: {cidr: 10.0.0.0/8}}]
  metricsFrom: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
serviceMonitor:
  enabled: true
  labels: {release: prometheus}
persistence:
  storageClassName: ssd
podAnnotations: {example.com/team: support}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
extraVolumes: [{name: extra, emptyDir: {}}]
extraVolumeMounts: [{name: extra, mountPath: /extra}]
