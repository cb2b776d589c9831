//! Provides the API port's certificate and keeps it current.
//!
//! The operator's files are reloaded when they change, and a certificate from the cluster's CA is
//! renewed halfway through its life. A failure at startup stops the node. A later failure is
//! logged, and the previous certificate stays in use. [`CertificateExpiry`] warns before that one
//! expires. Certificates from a public authority are in the `addresses` service.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster::node_admin::clock::ClusterClock;
use listener::ApiTls;
use parking_lot::Mutex;
use platform::config::{ApiTlsMode, Config};
use platform::telemetry::metrics::{MetricDesc, MetricKind, MetricsPage};
use platform::{Env, Listener, Throttle, WallClock};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use types::time_units::DAY_MS;

use crate::bootstrap::{NodeError, certificates};

/// Interval between checks of the operator's files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum size of a certificate or key file, in bytes.
const FILE_BYTES_MAX: usize = 256 * 1024;
/// Interval between checks of whether a certificate from the cluster's CA is due for renewal.
const RENEWAL_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Minimum interval between warnings about files that cannot be used.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// How long before its expiry a certificate is reported, unless that is more than a quarter of its life.
const NOTICE_MS: u64 = 14 * DAY_MS;

const EXPIRY: MetricDesc = MetricDesc {
    name: "antiphon_api_certificate_expiry_timestamp_seconds",
    kind: MetricKind::Gauge,
    help: "When the certificate chain that the API port serves expires. Absent without TLS.",
    labels: &[],
};
const EXPIRING: MetricDesc = MetricDesc {
    name: "antiphon_api_certificate_expiring",
    kind: MetricKind::Gauge,
    help: "1 if the API certificate has less than 14 days and less than a quarter of its life left.",
    labels: &[],
};
/// The metrics that [`CertificateExpiry::write_metrics`] exports.
pub const METRICS: &[MetricDesc] = &[EXPIRY, EXPIRING];

/// Reports the expiry of the certificate that the API port serves.
pub struct CertificateExpiry {
    clock: Arc<dyn WallClock>,
    served: Mutex<Option<Served>>,
}

#[derive(Clone, Copy)]
struct Served {
    expires_wall_ms: u64,
    /// When the warning begins.
    notice_wall_ms: u64,
    advice: &'static str,
}

impl CertificateExpiry {
    /// Creates a reporter that knows of no certificate yet.
    pub fn new(env: &Env) -> Arc<Self> {
        Arc::new(Self { clock: env.clock.clone(), served: Mutex::default() })
    }

    /// Reports a certificate that the node renews by itself. `life` is in Unix milliseconds.
    pub fn serve_renewed(&self, life: Option<std::ops::Range<u64>>) {
        self.serve(life, "its renewal has failed, and the node's log says why");
    }

    fn serve_operators(&self, chain: &[u8]) {
        let advice = "replace tls.cert_file and tls.key_file, which the node reloads by itself";
        self.serve(tls::validity_ms(chain), advice);
    }

    /// The certificates of the cluster's CA are backdated, so their life counts from now.
    fn serve_issued(&self, chain: &[u8]) {
        let life = tls::validity_ms(chain).map(|valid| self.clock.now_ms()..valid.end);
        self.serve_renewed(life);
    }

    fn serve(&self, life: Option<std::ops::Range<u64>>, advice: &'static str) {
        *self.served.lock() = life.map(|life| Served {
            expires_wall_ms: life.end,
            notice_wall_ms: life.end - NOTICE_MS.min(life.end.saturating_sub(life.start) / 4),
            advice,
        });
    }

    /// Adds the [`METRICS`] to a page.
    pub fn write_metrics(&self, page: &mut MetricsPage) {
        if let Some(served) = *self.served.lock() {
            let is_expiring = self.clock.now_ms() >= served.notice_wall_ms;
            page.metric(&EXPIRY).sample(&[], served.expires_wall_ms / 1_000);
            page.metric(&EXPIRING).sample(&[], u8::from(is_expiring));
        }
    }
}

impl ports::ProblemSource for CertificateExpiry {
    fn problems(&self) -> Vec<String> {
        let now_ms = self.clock.now_ms();
        let expiring = self.served.lock().filter(|served| now_ms >= served.notice_wall_ms);
        let describe = |served: Served| {
            let state = match served.expires_wall_ms.saturating_sub(now_ms) {
                0 => "has expired, so clients refuse to connect".to_owned(),
                left_ms if left_ms <= DAY_MS => "expires within a day".to_owned(),
                left_ms => format!("expires within {} days", left_ms.div_ceil(DAY_MS)),
            };
            format!("the API certificate {state}; {}", served.advice)
        };
        Vec::from_iter(expiring.map(describe))
    }
}

/// Adds TLS to the API listener as `tls.api` specifies, and keeps the certificate current until
/// `stop` is canceled. With ACME, it also returns the port to which those certificates are added.
///
/// # Errors
/// Fails if the certificate cannot be loaded or issued.
pub async fn secure(
    config: &Config,
    env: &Env,
    listener: Box<dyn Listener>,
    clock: &Arc<ClusterClock>,
    expiry: &Arc<CertificateExpiry>,
    stop: &CancellationToken,
) -> Result<(Box<dyn Listener>, Option<ApiTls>), NodeError> {
    let stop = stop.clone();
    let is_acme = config.tls.api_mode() == ApiTlsMode::Acme;
    let tls = match config.tls.api_mode() {
        ApiTlsMode::Plain => return Ok((listener, None)),
        ApiTlsMode::Files => {
            let files = OperatorFiles {
                env: env.clone(),
                expiry: expiry.clone(),
                chain: PathBuf::from(&config.tls.cert_file),
                key: PathBuf::from(&config.tls.key_file),
            };
            let loaded = files.read().await.map_err(NodeError::Certificate)?;
            let tls = ApiTls::new(&loaded.chain, &loaded.key).map_err(NodeError::Certificate)?;
            expiry.serve_operators(&loaded.chain);
            let reload = stop.run_until_cancelled_owned(files.watch(tls.clone(), loaded));
            env.edge.spawn("API certificate", reload).detach();
            tls
        }
        // With ACME, this certificate serves only the names that have no other, so it is not reported.
        ApiTlsMode::Acme | ApiTlsMode::Cluster => {
            let issuer = ClusterIssuer {
                clock: clock.clone(),
                env: env.clone(),
                expiry: if is_acme { CertificateExpiry::new(env) } else { expiry.clone() },
                dir: PathBuf::from(&config.node.data_dir),
                hosts: hosts(config),
                days: config.tls.certificate_days,
            };
            let (chain, key) = issuer.issue().await?;
            let tls = ApiTls::new(chain.as_bytes(), key.as_bytes())?;
            issuer.expiry.serve_issued(chain.as_bytes());
            let renew = stop.run_until_cancelled_owned(issuer.renew(tls.clone()));
            env.edge.spawn("API certificate", renew).detach();
            tls
        }
    };
    Ok((tls.wrap(listener), is_acme.then_some(tls)))
}

/// Checks that the operator's certificate and key can be used, if the configuration names them.
pub(crate) async fn check_files(config: &Config, env: &Env) -> io::Result<()> {
    if config.tls.api_mode() != ApiTlsMode::Files {
        return Ok(());
    }
    let chain = env.disk.read(config.tls.cert_file.as_ref(), FILE_BYTES_MAX).await?;
    let key = env.disk.read(config.tls.key_file.as_ref(), FILE_BYTES_MAX).await?;
    ApiTls::new(&chain, &key).map(drop)
}

/// The contents of the [`OperatorFiles`].
#[derive(PartialEq)]
struct PemFiles {
    chain: Bytes,
    key: Bytes,
}

struct OperatorFiles {
    env: Env,
    expiry: Arc<CertificateExpiry>,
    chain: PathBuf,
    key: PathBuf,
}

impl OperatorFiles {
    async fn read(&self) -> io::Result<PemFiles> {
        let chain = self.read_file(&self.chain).await?;
        Ok(PemFiles { chain, key: self.read_file(&self.key).await? })
    }

    async fn read_file(&self, path: &Path) -> io::Result<Bytes> {
        self.env.disk.read(path, FILE_BYTES_MAX).await
    }

    /// Replaces the certificate whenever the files differ from `loaded`.
    async fn watch(self, tls: ApiTls, mut loaded: PemFiles) {
        let warnings = Throttle::default();
        loop {
            sleep(RELOAD_INTERVAL).await;
            let replaced = match self.read().await {
                Ok(files) if files == loaded => continue,
                Ok(files) => tls.replace(&files.chain, &files.key).map(|()| loaded = files),
                Err(error) => Err(error),
            };
            match replaced {
                Ok(()) => {
                    self.expiry.serve_operators(&loaded.chain);
                    tracing::info!("reloaded the API certificate");
                }
                Err(error) if warnings.is_due(WARNING_INTERVAL) => tracing::warn!(
                    %error,
                    "cannot use tls.cert_file and tls.key_file; keeping the previous certificate"
                ),
                Err(_) => {}
            }
        }
    }
}

struct ClusterIssuer {
    clock: Arc<ClusterClock>,
    env: Env,
    expiry: Arc<CertificateExpiry>,
    dir: PathBuf,
    hosts: Vec<String>,
    days: u32,
}

impl ClusterIssuer {
    async fn issue(&self) -> io::Result<(String, String)> {
        let (from_ms, to_ms) = self.possible_times_ms();
        let extra_days = u32::try_from((to_ms - from_ms).div_ceil(DAY_MS)).unwrap_or(u32::MAX);
        certificates::api_certificate(
            &self.env,
            &self.dir,
            &self.hosts,
            from_ms,
            self.days.saturating_add(extra_days),
        )
        .await
    }

    /// Returns the earliest and the latest time that clients may have. While a single node doubts
    /// its machine's clock, either may be right, and an operator must be able to connect to say which.
    fn possible_times_ms(&self) -> (u64, u64) {
        let now_ms = self.clock.now_ms();
        let other_ms = self.clock.unconfirmed_ms().unwrap_or(now_ms);
        (now_ms.min(other_ms), now_ms.max(other_ms))
    }

    /// Replaces the certificate halfway through its life, by the wall clock that clients check it
    /// against.
    async fn renew(self, tls: ApiTls) {
        let half_life_ms = u64::from(self.days) * DAY_MS / 2;
        let mut issued = self.possible_times_ms();
        loop {
            sleep(RENEWAL_CHECK_INTERVAL).await;
            let now = self.possible_times_ms();
            if now.0.abs_diff(issued.0).max(now.1.abs_diff(issued.1)) < half_life_ms {
                continue;
            }
            let replace = |(chain, key): (String, String)| {
                tls.replace(chain.as_bytes(), key.as_bytes()).map(|()| chain)
            };
            match self.issue().await.and_then(replace) {
                Ok(chain) => {
                    self.expiry.serve_issued(chain.as_bytes());
                    issued = now;
                    tracing::info!("renewed the API certificate");
                }
                Err(error) => tracing::warn!(%error, "failed to renew the API certificate"),
            }
        }
    }
}

/// Returns the names and addresses under which clients reach the API port.
fn hosts(config: &Config) -> Vec<String> {
    let listen = &config.listen;
    let mut hosts = Vec::from(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
    if !listen.api.ip().is_unspecified() {
        hosts.push(listen.api.ip().to_string());
    }
    if let Some((host, _port)) = listen.advertise_api.rsplit_once(':') {
        hosts.push(host.trim_matches(['[', ']']).to_owned());
    }
    let configured = [&config.cluster.address, &config.site.address].into_iter();
    hosts.extend(
        configured
            .filter_map(|origin| platform::config::certifiable_host(origin))
            .map(str::to_owned),
    );
    hosts.sort();
    hosts.dedup();
    hosts
}
