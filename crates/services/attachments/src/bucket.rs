//! The optional S3 bucket.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::AttachmentsConfig;
use object_store::ObjectStoreExt as _;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use outbound::address_guard::AddressPolicy;
use outbound::s3;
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
        let client = self.client().await?;
        let path = self.path(blob);
        let stored = client.put(&path, bytes.into()).await;
        stored.map(drop).map_err(failed)
    }

    pub(crate) async fn get(&self, blob: &str, size_bytes: u64) -> Result<Bytes, Refusal> {
        let client = self.client().await?;
        let path = self.path(blob);
        let found = client.get(&path).await.map_err(failed)?;
        if found.meta.size != size_bytes {
            return Err(failed(format!("{path} has the wrong size")));
        }
        found.bytes().await.map_err(failed)
    }

    pub(crate) async fn remove(&self, blob: &str) -> Result<(), Refusal> {
        let client = self.client().await?;
        let path = self.path(blob);
        match client.delete(&path).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(failed(error)),
        }
    }

    fn path(&self, blob: &str) -> Path {
        Path::from(format!("{}/{blob}", s3::split_url(&self.config.bucket).1))
    }

    /// Returns the client. It is built on first use and after the secret has changed.
    async fn client(&self) -> Result<Arc<AmazonS3>, Refusal> {
        let config = &self.config;
        let name = SECRET_NAME;
        if config.bucket.is_empty() {
            return Err(failed("attachments.bucket is not set on this node"));
        }
        let secret = self.context.vault.get(&format!("secret/{name}"))?;
        let secret = secret.ok_or_else(|| failed(format!("the secret {name} is not set")))?;
        let cached = self.client.lock().clone();
        if let Some((_, client)) = cached.filter(|(used, _)| *used == secret) {
            return Ok(client);
        }
        let options = s3::BucketOptions {
            bucket: s3::split_url(&config.bucket).0,
            endpoint: &config.endpoint,
            policy: AddressPolicy::Any,
            region: &config.region,
            credentials: (&config.access_key_id, &String::from_utf8_lossy(&secret)),
            ca_file: ("attachments.ca_file", &config.ca_file),
            request_timeout: REQUEST_TIMEOUT,
            retries: (2, RETRY_TIMEOUT),
        };
        let client = s3::client(&self.context.env, options).await;
        let client = Arc::new(client.map_err(failed)?);
        *self.client.lock() = Some((secret, client.clone()));
        Ok(client)
    }
}
