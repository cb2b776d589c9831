# One release runs one site. See docs/how-to/kubernetes.md.

image:
  # Required. The repository to which you pushed the image.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # The names of Secrets with registry credentials.
  pullSecrets: []

# Required. The name of this release's site. Its objects are named antiphon-SITE, and its nodes
# SITE-0, SITE-1 and so on.
site: ""
# The number of nodes at this site. Run `antiphon node remove` before you lower it.
replicas: 1

cluster:
  # The public address that all sites share, such as https://support.example.com. The Ingress also serves it.
  address: ""
  # The cluster's display name.
  name: default
  # The timing profile: dedicated, lan, regional or global. Update it after `antiphon cluster profile set`.
  profile: global
  # The Secret from `antiphon cluster bootstrap-secret`.
  secretName: antiphon-bootstrap
  # The sites whose releases share this namespace, in the same order in each release. They find each
  # other through DNS, and share one disruption budget. Defaults to this site alone.
  localSites: []
  # The peer addresses (host:port) of nodes in other namespaces or Kubernetes clusters.
  seeds: []

# The DNS domain of this Kubernetes cluster.
clusterDomain: cluster.local

peer:
  # The host:port at which all other nodes reach a pod. $(POD_INDEX) stands for the pod's ordinal.
  # Defaults to the pod's name in the headless Service.
  advertise: ""
  # One Service per pod, for nodes in other Kubernetes clusters.
  service:
    enabled: false
    type: LoadBalancer
    # $(POD_INDEX) is replaced in the values.
    annotations: {}

api:
  # The host:port at which clients reach this site. Defaults to the client Service.
  advertise: ""
  # The site's own address, to which pages fail over. Defaults to the Ingress, or else to `advertise`.
  publicUrl: ""
  tls:
    # cluster: a certificate from the cluster's CA. files: the certificate in `secretName`.
    # proxy: plain text, behind a proxy that terminates TLS. It needs `config.proxy.trusted`.
    mode: cluster
    # A Secret of type kubernetes.io/tls.
    secretName: ""
  service:
    type: ClusterIP
    annotations: {}

ingress:
  enabled: false
  className: ""
  host: ""
  # The Secret with the certificate for `host`. If empty, the controller's default is used.
  tlsSecretName: ""
  annotations: {}

# Other keys of docs/reference/configuration.md, by section. For example:
#   log:
#     level: debug
#   proxy:
#     trusted: [10.0.0.0/8]
config: {}

outboundProxy:
  # An existing Secret with the keys HTTPS_PROXY, HTTP_PROXY and NO_PROXY, or some of them.
  secretName: ""

# The data volume of each node. Kubernetes does not allow changing these values in an upgrade.
persistence:
  size: 100Gi
  # If empty, the default storage class is used.
  storageClassName: ""

backup:
  # An existing PersistentVolumeClaim to mount at /var/backups/antiphon. With more than one replica,
  # it must be ReadWriteMany. Backups to S3 do not need it.
  claimName: ""

# Restores a backup into an empty data volume before the node starts.
restore:
  # The backup destinations: directories or s3:// URLs.
  from: []
  # More arguments for `antiphon backup restore`, such as a backup ID or --endpoint.
  args: []
  # A Secret with ANTIPHON_RECOVERY_KEY, and for S3 also AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  secretName: antiphon-restore

podDisruptionBudget:
  enabled: true

# Restricts incoming connections. Each list has the format of `from` in a NetworkPolicy.
networkPolicy:
  enabled: true
  # The sources that can reach the API port. If empty, all can.
  apiFrom: []
  # The sources that can reach the peer port, in addition to the Antiphon pods of this namespace.
  peerFrom: []
  # The sources that can reach the admin port, which has no authentication. If empty, none can.
  metricsFrom: []

# Requires the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}

# A memory limit must be at least 768Mi for three cells. Below 4Gi, the caches shrink with it.
resources:
  requests:
    cpu: "1"
    memory: 2Gi

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  # Gives the node access to its volumes and to the Secret's files, which belong to root.
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

podAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
# By default, Antiphon pods prefer different Kubernetes nodes.
affinity: {}

# More volumes, for example with the files that `*.ca_file` keys name.
extraVolumes: []
extraVolumeMounts: []
