//! The optional S3 bucket.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::AttachmentsConfig;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::client::{HttpClient, HttpConnector};
use object_store::path::Path;
use object_store::{ClientOptions, ObjectStoreExt as _, RetryConfig};
use parking_lot::Mutex;
use proto_api::v1::Refusal;
use service_kit::ServiceContext;
use types::routing_config::Residency;

use crate::copies::{allows, unavailable};

/// The name of the secret that holds the secret access key.
const SECRET_NAME: &str = "s3-secret-access-key";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The time after which a failed request is not repeated.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Bucket {
    context: ServiceContext,
    config: AttachmentsConfig,
    /// The client, and the secret that it was built with.
    client: Mutex<Option<(Vec<u8>, Arc<AmazonS3>)>>,
}

/// Makes `object_store` use the node's TLS configuration.
#[derive(Debug)]
struct Connector(reqwest::Client);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}

/// Logs the cause, which clients must not see.
fn failed(error: impl Display) -> Refusal {
    tracing::warn!(%error, "cannot use the bucket for attachments");
    unavailable("the file storage is unavailable")
}

impl Bucket {
    pub(crate) fn new(context: &ServiceContext) -> Self {
        Self {
            context: context.clone(),
            config: context.config.borrow().attachments.clone(),
            client: Mutex::default(),
        }
    }

    /// Returns true if there is a bucket, and it may store files with this residency.
    pub(crate) fn is_within(&self, residency: &Residency) -> bool {
        let sites = &self.config.bucket_sites;
        let is_local = !sites.is_empty() && sites.iter().all(|site| allows(residency, site));
        !self.config.bucket.is_empty() && (residency.is_anywhere() || is_local)
    }

    pub(crate) async fn put(&self, blob: &str, bytes: Bytes) -> Result<(), Refusal> {
        let (client, path) = (self.client().await?, self.path(blob));
        let stored = client.put(&path, bytes.into()).await;
        stored.map(drop).map_err(failed)
    }

    pub(crate) async fn get(&self, blob: &str, size_bytes: u64) -> Result<Bytes, Refusal> {
        let (client, path) = (self.client().await?, self.path(blob));
        let found = client.get(&path).await.map_err(failed)?;
        if found.meta.size != size_bytes {
            return Err(failed(format!("{path} has the wrong size")));
        }
        found.bytes().await.map_err(failed)
    }

    pub(crate) async fn remove(&self, blob: &str) -> Result<(), Refusal> {
        let (client, path) = (self.client().await?, self.path(blob));
        match client.delete(&path).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(failed(error)),
        }
    }

    /// Returns the bucket's name and the prefix of the objects.
    fn location(&self) -> (&str, &str) {
        let location = self.config.bucket.trim_start_matches("s3://");
        location.split_once('/').unwrap_or((location, ""))
    }

    fn path(&self, blob: &str) -> Path {
        Path::from(format!("{}/{blob}", self.location().1))
    }

    /// Returns the client. It is built on first use and after the secret has changed.
    async fn client(&self) -> Result<Arc<AmazonS3>, Refusal> {
        let (config, name) = (&self.config, SECRET_NAME);
        if config.bucket.is_empty() {
            return Err(failed("attachments.bucket is not set on this node"));
        }
        let secret = self.context.vault.get(&format!("secret/{name}"))?;
        let secret = secret.ok_or_else(|| failed(format!("the secret {name} is not set")))?;
        let cached = self.client.lock().clone();
        if let Some((_, client)) = cached.filter(|(used, _)| *used == secret) {
            return Ok(client);
        }
        let ca_file = ("attachments.ca_file", config.ca_file.as_str());
        let http = outbound::http::client(&self.context.env, ca_file).await;
        let http = http.map_err(failed)?.timeout(REQUEST_TIMEOUT).build();
        let mut builder = AmazonS3Builder::new()
            .with_http_connector(Connector(http.map_err(failed)?))
            .with_bucket_name(self.location().0)
            .with_region(&config.region)
            .with_access_key_id(&config.access_key_id)
            .with_secret_access_key(String::from_utf8_lossy(&secret))
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig {
                max_retries: 2,
                retry_timeout: RETRY_TIMEOUT,
                ..RetryConfig::default()
            });
        if !config.endpoint.is_empty() {
            builder = builder.with_endpoint(&config.endpoint);
        }
        let client = Arc::new(builder.build().map_err(failed)?);
        *self.client.lock() = Some((secret, client.clone()));
        Ok(client)
    }
}
