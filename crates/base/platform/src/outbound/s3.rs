//! Clients for S3 and compatible services.

use std::io;
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::client::{HttpClient, HttpConnector};
use object_store::{ClientOptions, RetryConfig};

use crate::Env;
use crate::outbound::address_guard::AddressPolicy;

/// Where a bucket is, and how to sign in to it.
pub struct BucketOptions<'a> {
    /// The bucket's name.
    pub bucket: &'a str,
    /// The URL of the service. Empty for Amazon S3.
    pub endpoint: &'a str,
    /// The addresses that the service may have.
    pub policy: AddressPolicy,
    /// The bucket's region.
    pub region: &'a str,
    /// The access key ID and the secret access key.
    pub credentials: (&'a str, &'a str),
    /// The name of the setting for the CA file, and its value. See [`crate::outbound::http::client`].
    pub ca_file: (&'a str, &'a str),
    /// The timeout of one request.
    pub request_timeout: Duration,
    /// How often a failed request is repeated, and the time after which it no longer is.
    pub retries: (usize, Duration),
}

/// Splits `s3://BUCKET/PREFIX` into the bucket's name and the prefix, which may be empty.
pub fn split_url(url: &str) -> (&str, &str) {
    let location = url.trim_start_matches("s3://");
    location.split_once('/').unwrap_or((location, ""))
}

/// Makes `object_store` use the node's TLS configuration.
#[derive(Debug)]
struct Connector(reqwest::Client);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}

/// Creates a client without contacting the service.
///
/// # Errors
/// Fails if the CA file cannot be read, or if an option is invalid.
pub async fn client(env: &Env, options: BucketOptions<'_>) -> io::Result<AmazonS3> {
    // `object_store` panics on values that cannot be part of a URL or a header.
    let plain =
        |text: &str| text.bytes().all(|it| it.is_ascii_alphanumeric() || b"-._".contains(&it));
    let is_url = |text: &str| {
        text.parse::<tonic::transport::Uri>().is_ok_and(|it| it.scheme().is_some())
            && reqwest::Url::parse(text).is_ok()
    };
    if !plain(options.bucket)
        || !plain(options.region)
        || !options.credentials.0.bytes().all(|it| it.is_ascii_graphic())
        || !(options.endpoint.is_empty() || is_url(options.endpoint))
    {
        let message = "the bucket, its region, its endpoint or the access key ID is malformed";
        return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
    }
    let (key, ca_file) = options.ca_file;
    let http = crate::outbound::http::client(env, key, ca_file, options.policy).await?;
    let http = http.timeout(options.request_timeout).build();
    let mut builder = AmazonS3Builder::new()
        .with_http_connector(Connector(http.map_err(io::Error::other)?))
        .with_bucket_name(options.bucket)
        .with_region(options.region)
        .with_access_key_id(options.credentials.0)
        .with_secret_access_key(options.credentials.1)
        .with_disable_bulk_delete(true)
        .with_retry(RetryConfig {
            max_retries: options.retries.0,
            retry_timeout: options.retries.1,
            ..RetryConfig::default()
        });
    if !options.endpoint.is_empty() {
        builder = builder.with_endpoint(options.endpoint);
    }
    builder.build().map_err(io::Error::other)
}
