//! Obtains the API port's certificate from a public authority by ACME (RFC 8555), and renews it.
//!
//! The authority validates the host name on the API port itself (TLS-ALPN-01), so no other port has
//! to be open. The account and the certificate are files in the data directory.
//!
//! Invariant: a restart orders nothing while the stored certificate is fresh, and a failed order
//! neither stops the node nor replaces its certificate.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use config::Config;
use http_body_util::BodyExt as _;
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, Error, HttpClient,
    Identifier, NewAccount, NewOrder, Order, OrderStatus, RetryPolicy,
};
use listener::ApiTls;
use outbound::address_guard::AddressPolicy;
use platform::Env;
use ring::digest::{SHA256, digest};
use storage::files;
use tokio::time::sleep;

use crate::api_tls::CertificateExpiry;

/// Interval between checks of whether the certificate is due for renewal.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The first wait after a failed order. It doubles, which keeps the node within the limit of Let's
/// Encrypt of five failed validations per hour.
const RETRY_MIN: Duration = Duration::from_secs(2 * 60);
const RETRY_MAX: Duration = Duration::from_secs(60 * 60);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How the node waits for the validation, and then for the certificate.
const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_secs(90));
const RESPONSE_BYTES_MAX: usize = 256 * 1024;

/// The source of one host name's certificates.
pub(crate) struct Acme {
    env: Env,
    tls: ApiTls,
    expiry: Arc<CertificateExpiry>,
    client: reqwest::Client,
    dir: PathBuf,
    directory_url: String,
    host: String,
    /// When to order the next certificate, in Unix milliseconds.
    due_wall_ms: u64,
}

impl Acme {
    /// Serves the stored certificate, if there is one. Fails if a file cannot be read.
    pub(crate) async fn load(
        config: &Config,
        env: &Env,
        tls: ApiTls,
        expiry: Arc<CertificateExpiry>,
    ) -> io::Result<Self> {
        let ca_file = &config.tls.acme_ca_file;
        let client =
            outbound::http::client(env, "tls.acme_ca_file", ca_file, AddressPolicy::Any).await?;
        let mut acme = Self {
            env: env.clone(),
            tls,
            expiry,
            client: client.timeout(REQUEST_TIMEOUT).build().map_err(io::Error::other)?,
            dir: PathBuf::from(&config.node.data_dir),
            directory_url: config.tls.acme_directory.clone(),
            host: config.public_host().unwrap_or_default().to_ascii_lowercase(),
            due_wall_ms: 0,
        };
        let stored = files::read(env, &acme.dir.join(acme.certificate_file())).await?;
        if stored.is_none_or(|pem| acme.serve(&pem).is_err()) {
            acme.expiry.ordered.send_replace(None);
        }
        Ok(acme)
    }

    /// Orders a certificate whenever one is due.
    pub(crate) async fn renew(mut self) {
        let mut retry = RETRY_MIN;
        loop {
            while self.env.clock.now_ms() < self.due_wall_ms {
                sleep(CHECK_INTERVAL).await;
            }
            let ordered = Box::pin(self.order()).await;
            self.tls.end_challenge();
            let served = ordered.and_then(|pem| self.serve(&pem).map_err(other));
            let result = served.map_err(|error| describe(&self.host, &error));
            self.expiry.ordered.send_replace(Some(result.clone()));
            match result {
                Ok(()) => tracing::info!(host = self.host, "obtained the API certificate"),
                Err(problem) => tracing::warn!(retry_s = retry.as_secs(), "{problem}"),
            }
            // A wrong clock can make a new certificate due at once, which must not flood the authority.
            if self.env.clock.now_ms() < self.due_wall_ms {
                retry = RETRY_MIN;
            } else {
                sleep(retry).await;
                retry = RETRY_MAX.min(retry * 2);
            }
        }
    }

    /// Serves the certificate in `pem`, which also holds its private key.
    fn serve(&mut self, pem: &[u8]) -> io::Result<()> {
        let life = tls::validity_ms(pem).ok_or_else(|| io::Error::other("it is malformed"))?;
        self.tls.replace(pem, pem)?;
        self.due_wall_ms = renewal_wall_ms(&life);
        self.expiry.serve(Some(life), "its renewal has failed, and the node's log says why");
        Ok(())
    }

    /// The files are named for the authority, so that a test authority's are not used with another.
    fn file_name(&self, subject: &str) -> String {
        let hash = digest(&SHA256, self.directory_url.as_bytes());
        format!("acme-{}-{subject}", URL_SAFE_NO_PAD.encode(&hash.as_ref()[..6]))
    }

    fn account_file(&self) -> String {
        self.file_name("account.json")
    }

    fn certificate_file(&self) -> String {
        self.file_name(&format!("{}.pem", self.host))
    }

    /// Returns the stored account, or else creates and stores one.
    async fn account(&self) -> Result<Account, Error> {
        let builder = Account::builder_with_http(Box::new(Http(self.client.clone())));
        let stored = files::read(&self.env, &self.dir.join(self.account_file())).await;
        let stored = stored.map_err(other)?.and_then(|json| serde_json::from_slice(&json).ok());
        if let Some(credentials) = stored {
            return builder.from_credentials(credentials).await;
        }
        let new =
            NewAccount { contact: &[], terms_of_service_agreed: true, only_return_existing: false };
        let (account, credentials) = builder.create(&new, self.directory_url.clone(), None).await?;
        let json = Bytes::from(serde_json::to_vec(&credentials)?);
        files::write(&self.env, &self.dir, &self.account_file(), json).await.map_err(other)?;
        Ok(account)
    }

    async fn new_order(&self) -> Result<Order, Error> {
        let identifiers = [Identifier::Dns(self.host.clone())];
        let request = NewOrder::new(&identifiers);
        match self.account().await?.new_order(&request).await {
            Err(error) if problem_kind(&error) == "accountDoesNotExist" => {}
            ordered => return ordered,
        }
        files::remove(&self.env, &self.dir, &self.account_file()).await.map_err(other)?;
        self.account().await?.new_order(&request).await
    }

    /// Orders and stores a certificate. Returns its chain and its private key, as PEM.
    async fn order(&self) -> Result<Bytes, Error> {
        let mut order = self.new_order().await?;
        self.answer_challenge(&mut order).await?;
        if order.poll_ready(&POLLING).await? != OrderStatus::Ready {
            return Err(validation_error(&mut order).await);
        }
        let key = order.finalize().await?;
        let chain = order.poll_certificate(&POLLING).await?;
        let pem = Bytes::from(format!("{chain}\n{key}"));
        let name = self.certificate_file();
        files::write(&self.env, &self.dir, &name, pem.clone()).await.map_err(other)?;
        Ok(pem)
    }

    async fn answer_challenge(&self, order: &mut Order) -> Result<(), Error> {
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            if authorization.status != AuthorizationStatus::Pending {
                continue;
            }
            let challenge = authorization.challenge(ChallengeType::TlsAlpn01);
            let mut challenge = challenge.ok_or(Error::Unsupported("TLS-ALPN-01"))?;
            let proof = digest(&SHA256, challenge.key_authorization().as_str().as_bytes());
            let (chain, key) = tls::acme_challenge(&self.host, proof.as_ref()).map_err(other)?;
            self.tls.begin_challenge(chain.as_bytes(), key.as_bytes()).map_err(other)?;
            challenge.set_ready().await?;
        }
        Ok(())
    }
}

/// Returns the time at which a third of a certificate's life is left.
fn renewal_wall_ms(life: &Range<u64>) -> u64 {
    life.end - life.end.saturating_sub(life.start) / 3
}

/// Returns the authority's reason for an invalid order.
async fn validation_error(order: &mut Order) -> Error {
    let mut authorizations = order.authorizations();
    if let Some(Ok(mut authorization)) = authorizations.next().await
        && let Ok(state) = authorization.refresh().await
        && let Some(problem) = state.challenges.iter().find_map(|tried| tried.error.clone())
    {
        return Error::Api(problem);
    }
    other("the authority could not validate the name")
}

fn other(cause: impl ToString) -> Error {
    Error::Other(cause.to_string().into())
}

/// Returns the last part of the type of an authority's refusal, such as `dns`, or else nothing.
fn problem_kind(error: &Error) -> &str {
    let Error::Api(problem) = error else {
        return "";
    };
    problem.r#type.as_deref().and_then(|kind| kind.rsplit(':').next()).unwrap_or_default()
}

/// Says why an order has failed, and what the operator can do.
fn describe(host: &str, error: &Error) -> String {
    let cause = match error {
        Error::Api(problem) => problem.detail.clone().unwrap_or_else(|| problem.to_string()),
        error => error.to_string(),
    };
    let advice = match problem_kind(error) {
        "dns" => format!("add a DNS record that points {host} to this machine"),
        "connection" | "tls" | "unauthorized" => format!(
            "check that {host} points to this machine, and that its port 443 is reachable from the \
             internet without a proxy that terminates TLS"
        ),
        "caa" => format!("allow the authority in the CAA record of {host}"),
        "rateLimited" => "wait until the authority's limit has passed".to_owned(),
        "rejectedIdentifier" => "use a host name in a public domain".to_owned(),
        _ => "check that this machine can reach tls.acme_directory".to_owned(),
    };
    format!("cannot get a certificate for {host}: {cause}; {advice}")
}

/// Gives the ACME library the node's HTTP client.
struct Http(reqwest::Client);

impl HttpClient for Http {
    fn request(
        &self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let client = self.0.clone();
        Box::pin(async move {
            let failed = |error: reqwest::Error| other(outbound::http::root_cause(&error));
            // Authorities refuse a request without a length, so the body is not streamed.
            let (head, body) = request.into_parts();
            let body = body.collect().await.map_err(other)?.to_bytes();
            let request = reqwest::Request::try_from(http::Request::from_parts(head, body));
            let response = client.execute(request.map_err(failed)?).await.map_err(failed)?;
            let (mut parts, ()) = http::Response::new(()).into_parts();
            parts.status = response.status();
            parts.headers = response.headers().clone();
            let body = outbound::http::read_body(response, RESPONSE_BYTES_MAX).await;
            Ok(BytesResponse { parts, body: Box::new(Bytes::from(body.map_err(other)?)) })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_is_renewed_when_a_third_of_its_life_is_left() {
        assert_eq!(renewal_wall_ms(&(1_000..91_000)), 61_000);
    }

    #[test]
    fn failure_names_the_cause_and_the_next_step() {
        let json = r#"{"type": "urn:ietf:params:acme:error:dns", "detail": "NXDOMAIN"}"#;
        let error = Error::Api(serde_json::from_str(json).unwrap());
        assert_eq!(
            describe("help.example.com", &error),
            "cannot get a certificate for help.example.com: NXDOMAIN; add a DNS record that points \
             help.example.com to this machine"
        );
    }
}
