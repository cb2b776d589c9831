//! Provides the API port's certificate and keeps it current.
//!
//! The operator's files are reloaded when they change, and a certificate from the cluster's CA is
//! renewed halfway through its life. A failure at startup stops the node. A later failure is
//! logged, and the previous certificate stays in use.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use config::{ApiTlsMode, Config};
use listener::ApiTls;
use platform::{Env, Listener, Throttle};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Interval between checks of the operator's files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum size of a certificate or key file, in bytes.
const FILE_BYTES_MAX: usize = 256 * 1024;
/// Interval between checks of whether a certificate from the cluster's CA is due for renewal.
const RENEWAL_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Minimum interval between warnings about files that cannot be used.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// Adds TLS to the API listener as `tls.api` specifies, and keeps the certificate current until
/// `stop` is canceled.
pub(crate) async fn secure(
    (config, env): (&Config, &Env),
    listener: Box<dyn Listener>,
    stop: &CancellationToken,
) -> io::Result<Box<dyn Listener>> {
    let stop = stop.clone();
    let tls = match config.tls.api_mode() {
        ApiTlsMode::Plain => return Ok(listener),
        ApiTlsMode::Files => {
            let files = OperatorFiles {
                env: env.clone(),
                chain: PathBuf::from(&config.tls.cert_file),
                key: PathBuf::from(&config.tls.key_file),
            };
            let loaded = files.read().await.map_err(unusable_files)?;
            let tls = ApiTls::new(&loaded.0, &loaded.1).map_err(unusable_files)?;
            let reload = stop.run_until_cancelled_owned(files.watch(tls.clone(), loaded));
            env.edge.spawn("API certificate", reload).detach();
            tls
        }
        ApiTlsMode::Cluster => {
            let issuer = ClusterIssuer {
                env: env.clone(),
                dir: PathBuf::from(&config.node.data_dir),
                hosts: hosts(config),
                days: config.tls.certificate_days,
            };
            let (chain, key) = issuer.issue().await?;
            let tls = ApiTls::new(chain.as_bytes(), key.as_bytes())?;
            let renew = stop.run_until_cancelled_owned(issuer.renew(tls.clone()));
            env.edge.spawn("API certificate", renew).detach();
            tls
        }
    };
    Ok(tls.wrap(listener))
}

fn unusable_files(error: io::Error) -> io::Error {
    let message = format!("cannot use tls.cert_file and tls.key_file: {error}");
    io::Error::new(error.kind(), message)
}

struct OperatorFiles {
    env: Env,
    chain: PathBuf,
    key: PathBuf,
}

impl OperatorFiles {
    async fn read(&self) -> io::Result<(Bytes, Bytes)> {
        let chain = self.read_file(&self.chain).await?;
        Ok((chain, self.read_file(&self.key).await?))
    }

    async fn read_file(&self, path: &Path) -> io::Result<Bytes> {
        self.env.disk.read(path, FILE_BYTES_MAX).await
    }

    /// Replaces the certificate whenever the files differ from `loaded`.
    async fn watch(self, tls: ApiTls, mut loaded: (Bytes, Bytes)) {
        let warnings = Throttle::default();
        loop {
            sleep(RELOAD_INTERVAL).await;
            let replaced = match self.read().await {
                Ok(files) if files == loaded => continue,
                Ok(files) => tls.replace(&files.0, &files.1).map(|()| loaded = files),
                Err(error) => Err(error),
            };
            match replaced {
                Ok(()) => tracing::info!("reloaded the API certificate"),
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
    env: Env,
    dir: PathBuf,
    hosts: Vec<String>,
    days: u32,
}

impl ClusterIssuer {
    async fn issue(&self) -> io::Result<(String, String)> {
        bootstrap::certificates::api_certificate(&self.env, &self.dir, &self.hosts, self.days).await
    }

    /// Replaces the certificate halfway through its life, by the wall clock that clients check it
    /// against.
    async fn renew(self, tls: ApiTls) {
        let half_life_ms = u64::from(self.days) * DAY_MS / 2;
        let mut issued_ms = self.env.clock.now_ms();
        loop {
            sleep(RENEWAL_CHECK_INTERVAL).await;
            let now_ms = self.env.clock.now_ms();
            if now_ms.abs_diff(issued_ms) < half_life_ms {
                continue;
            }
            let issued = self.issue().await;
            match issued.and_then(|(chain, key)| tls.replace(chain.as_bytes(), key.as_bytes())) {
                Ok(()) => {
                    issued_ms = now_ms;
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
    hosts.sort();
    hosts.dedup();
    hosts
}
