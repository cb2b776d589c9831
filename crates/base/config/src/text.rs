//! The default configuration as commented TOML.
//!
//! The text parses to `Config::default()` and lists every key exactly once. The parent module
//! defines the corresponding structs.

/// The text that `antiphon config default` prints.
pub(super) const DEFAULT_TOML: &str = r#"# Antiphon node configuration.
#
# Flags override environment variables (ANTIPHON_SITE_NAME sets site.name), which override this
# file, which overrides the defaults shown below. A running node reloads the file on SIGHUP and
# applies the keys marked (live). All other keys take effect after a restart.

[cluster]
# The display name of the cluster, used by `antiphon init`.
name = "default"
# Peer addresses of the nodes to join through when the data directory is empty, for example
# ["sha-1.example:7401"].
join = []
# The expected timing profile: lan, regional or global. If empty, the cluster's profile is used.
profile = ""

[site]
# The name of the site, for example "fra". Required.
name = ""
# A free-form description of the site's region.
region = ""

[node]
# The node name, which must be unique in the cluster. Defaults to the site name followed by "-n1".
name = ""
# The directory that stores the log, Raft votes and snapshots.
data_dir = "/var/lib/antiphon"
# If true, a node that finds a corrupt log or snapshot at startup automatically rejoins the cluster
# as a new node. It gets a new ID, appends "-r" and the old ID to its name, copies all data from the
# other nodes and regains its voter roles. The corrupt data is kept in damaged-ID under data_dir.
# With this option, each snapshot is read twice at startup. If false, the node refuses to start and
# prints recovery instructions.
replace_damaged = false

[listen]
# The address for client connections.
api = "127.0.0.1:7400"
# The address for connections from other nodes.
peer = "127.0.0.1:7401"
# The address for /metrics (Prometheus), /healthz and /readyz. If empty, they are disabled. These
# endpoints have no authentication. A non-loopback address is allowed but logs a warning.
admin = "127.0.0.1:7402"
# Allows api and peer to listen on addresses that other machines can reach. Authentication is not
# supported yet, so anyone who can reach these ports has full access.
allow_non_loopback = false
# host:port that other machines use to reach api and peer. Defaults to the listen address.
advertise_api = ""
advertise_peer = ""

[cors]
# The browser origins that may call the API, for example ["https://desk.example"]. All other origins
# are rejected, so an arbitrary web page cannot call the API. Non-browser clients are not affected.
allowed_origins = []

[limits]
# (live) The maximum number of concurrent client connections, 1 to 65536. Additional connections are
# closed immediately.
connections = 4096
# (live) The connection age in seconds after which the node requests that the client reconnect, 60
# to 86400. A change applies only to new connections.
connection_age_s = 3600
# The size of a log segment in MiB, 0 to 1024. 0 selects 64 KiB, for testing segment rollover.
log_segment_mib = 64

[raft]
# A group takes a snapshot once its log has grown by this many MiB since the last snapshot, 0 to
# 65536, and by at least twice that snapshot's size.
snapshot_threshold_mib = 256
# The number of log entries that a group retains before its snapshot, 0 to 1000000, so slightly
# lagging members can catch up from the log.
trailing_entries = 10000

[storage]
# How many days ended conversations stay in the archive, 1 to 3650, counted from the day they were
# evicted from memory. Set the same value on every node, because the value on a cell's leader
# applies to all its replicas.
archive_retention_days = 90
# The archive size limit in GiB, 1 to 65536. Above it, the oldest days are deleted. The newest day
# is never deleted; if it exceeds the limit, `antiphon status` reports by how much.
archive_max_gib = 64
# How many days the audit journal retains log segments after they are compacted out of the log, 0 to
# 3650. 0 disables the journal. The journal contains every entry of this node's groups, including
# message text, so it is as confidential as the log itself.
journal_retention_days = 30
# The audit journal size limit in GiB, 1 to 65536. Above it, the oldest segments are deleted. They
# are deleted sooner if free disk space falls below the size of 64 log segments.
journal_max_gib = 16

[drain]
# (live) Milliseconds from the shutdown signal until remaining connections are closed, 100 to 9000.
deadline_ms = 8000

[log]
# (live) The log filter: off, error, warn, info, debug or trace, or per-module levels such as
# "info,raft=debug".
level = "info"
# The log format: auto (text on a terminal, JSON otherwise), text or json.
format = "auto"

[telemetry]
# The collector's OTLP/gRPC endpoint, for example "http://127.0.0.1:4317", or
# "https://otel.example.com:4317" for TLS. If empty, tracing is disabled.
otlp = ""
# A PEM file of CA certificates for verifying an https collector, read at startup. If empty, the
# system's CA certificates are used, for example /etc/ssl/certs/ca-certificates.crt.
otlp_ca_file = ""
# The fraction of calls and messages without a traceparent that are traced, 0 to 1. Requests with a
# sampled traceparent and calls that fail with a server error are always traced.
sample_ratio = 0.05

[intake]
# The address of your own service for routing new conversations, for example
# "http://127.0.0.1:7500", or "https://routing.example.com:443" for TLS. The service implements
# antiphon.hook.v1.IntakeService and receives the customer's name and first message. If empty, only
# the routing configuration is used. Set the same value on every node.
hook = ""
# A PEM file of CA certificates for verifying an https service, read at startup. If empty, the
# system's CA certificates are used.
hook_ca_file = ""
# How long a new conversation waits for the service to respond, in milliseconds, 10 to 2000. After
# that, the routing configuration decides.
hook_timeout_ms = 300
"#;
