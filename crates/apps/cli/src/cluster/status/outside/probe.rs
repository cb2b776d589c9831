//! The requests with which `antiphon status --outside` tests one DNS record of an address.

use std::collections::BTreeSet;
use std::error::Error;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use cli_services::support::table::format_duration;
use platform::WallClock as _;
use platform::outbound::http::{read_body, root_cause};
use platform::real::SystemClock;
use reqwest::header::{ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_ORIGIN, CONTENT_LENGTH};
use reqwest::tls::TlsInfo;
use reqwest::{Certificate, Client, Method, Response, StatusCode, Url, Version};
use serde::Deserialize;
use tokio::time::{Instant, timeout};

use super::report::{Check, Finding, Verdict};

/// How long a lookup, a small request or the start of a stream may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a node waits for a file.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);
const RECEIPT_BYTES_MAX: usize = 4096;
const MIB: u64 = 1 << 20;
/// A certificate is overdue in its last 14 days, or in the last sixth of its life if that is shorter.
/// Automatic renewals begin earlier, at a third.
const RENEWAL_MARGIN_S: i64 = 14 * 86_400;
const RENEWAL_MARGIN_DIVISOR: i64 = 6;
/// The only stream that needs no credential. It sends one message at once, and stays open.
const STREAM_PATH: &str = "/grpc.health.v1.Health/Watch";
const INFO_PATH: &str = "/antiphon.console.v1.ConsoleService/GetConsoleInfo";

/// A node's response to a test upload.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Receipt {
    node: String,
    size_bytes: u64,
}

/// Returns the IP addresses of the host in `url`.
pub(super) async fn resolve(url: &str) -> Result<BTreeSet<IpAddr>, Verdict> {
    let parsed = Url::parse(url).ok();
    let host = parsed.as_ref().and_then(Url::host_str).unwrap_or(url).trim_matches(['[', ']']);
    let lookup = timeout(REQUEST_TIMEOUT, tokio::net::lookup_host((host, 0))).await;
    match lookup.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(found) => Ok(found.map(|address| address.ip()).collect()),
        Err(error) => Err(Verdict::failed(
            format!("the name does not resolve: {error}"),
            format!("add a DNS record for {host}"),
        )),
    }
}

/// A client that reaches an address at only one of its records.
pub(super) struct Probe {
    url: String,
    pub(super) record: IpAddr,
    client: Client,
}

impl Probe {
    pub(super) fn new(url: &str, record: IpAddr, cas: &[Certificate]) -> Result<Self, Finding> {
        let parsed = Url::parse(url).ok();
        let host = parsed.as_ref().and_then(Url::host_str).unwrap_or_default();
        let builder = Client::builder()
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .resolve(host, SocketAddr::new(record, 0))
            .tls_certs_merge(cas.iter().cloned())
            .tls_info(true)
            .timeout(REQUEST_TIMEOUT);
        let client = builder.build().map_err(|error| {
            let details = format!("cannot be tested: {}", root_cause(&error));
            let verdict = Verdict::failed(details, "install CA certificates, or pass --ca-file");
            Finding::new(url, Some(record), Check::Certificate, verdict)
        })?;
        Ok(Self { url: url.to_owned(), record, client })
    }

    pub(super) fn finding(&self, check: Check, verdict: Verdict) -> Finding {
        Finding::new(&self.url, Some(self.record), check, verdict)
    }

    fn request(&self, method: Method, path: &str) -> reqwest::RequestBuilder {
        self.client.request(method, format!("{}{path}", self.url))
    }

    /// Returns the name of the node that answers, and the finding about the certificate.
    pub(super) async fn identify(&self, check_path: &str) -> Result<(String, Finding), Finding> {
        let request = self.request(Method::PUT, check_path).header(CONTENT_LENGTH, 0);
        let response = request.send().await.map_err(|error| self.explain(&error))?;
        let tls = response.extensions().get::<TlsInfo>();
        let certificate = match tls.and_then(TlsInfo::peer_certificate) {
            Some(der) => judge_certificate(der),
            None if self.record.is_loopback() => Verdict::ok("none is needed on this machine"),
            None => Verdict::warning("the address is plain HTTP", "use an https:// address"),
        };
        let (status, record) = (response.status(), self.record);
        let verdict = match read_receipt(response).await {
            Some(receipt) => {
                return Ok((receipt.node, self.finding(Check::Certificate, certificate)));
            }
            None if status.is_server_error() => Verdict::failed(
                format!("a proxy answers with HTTP {status}"),
                format!("start the node behind it, or remove the DNS record with {record}"),
            ),
            None => Verdict::failed(
                format!("leads to another server or cluster, which answers with HTTP {status}"),
                format!("correct the DNS record with {record}, or let its proxy pass every path"),
            ),
        };
        Err(self.finding(Check::Name, verdict))
    }

    /// Describes a request that got no response.
    fn explain(&self, error: &reqwest::Error) -> Finding {
        let (cause, record) = (root_cause(error), self.record);
        let sources = std::iter::successors(error.source(), |&error| error.source());
        let kind =
            sources.filter_map(<dyn Error>::downcast_ref::<io::Error>).last().map(io::Error::kind);
        let has_no_route = matches!(
            kind,
            Some(io::ErrorKind::NetworkUnreachable | io::ErrorKind::AddrNotAvailable)
        );
        // rustls's error is hidden in an `io::Error`. A server without a certificate sends an alert.
        if cause.contains("certificate") || cause.contains("alert") {
            let change = format!(
                "give the server at {record} a current certificate for this name from a trusted CA; \
                 `antiphon status` says why an automatic one is missing"
            );
            return self.finding(Check::Certificate, Verdict::failed(cause, change));
        }
        let verdict = if record.is_ipv6() && has_no_route {
            Verdict::warning("not tested: this machine has no IPv6", "repeat on one that has")
        } else {
            Verdict::failed(
                format!("nothing answers: {cause}"),
                format!("start the site and open its port, or remove the DNS record with {record}"),
            )
        };
        self.finding(Check::Name, verdict)
    }

    /// Asks, as a browser does, whether a page from `origin` may make calls here.
    pub(super) async fn cors(&self, origin: &str) -> Finding {
        let request = self
            .request(Method::OPTIONS, INFO_PATH)
            .header("origin", origin)
            .header("access-control-request-method", "POST")
            .header("access-control-request-headers", "authorization,content-type");
        let change = "let the proxy pass OPTIONS requests, and neither add nor remove the headers \
                      Origin and Access-Control-*";
        let verdict = match request.send().await {
            Ok(response) if allows(&response, origin) => Verdict::ok("allows the public address"),
            Ok(response) => Verdict::failed(
                format!("does not allow pages from {origin} (HTTP {})", response.status()),
                change,
            ),
            Err(error) => Verdict::failed(root_cause(&error), change),
        };
        self.finding(Check::Cors, verdict)
    }

    /// Opens a stream, and waits for its first message.
    pub(super) async fn stream(&self) -> Finding {
        let empty_message = vec![0; 5];
        let request = self.request(Method::POST, STREAM_PATH).body(empty_message);
        let request = request.header("content-type", "application/grpc-web+proto");
        let started = Instant::now();
        let opening = async {
            let mut response = request.send().await?.error_for_status()?;
            let first = response.chunk().await?;
            // Anything but a message starts with another byte than 0.
            let has_message = first.is_some_and(|bytes| bytes.first() == Some(&0));
            Ok::<_, reqwest::Error>(has_message.then(|| response.version()))
        };
        let change = "let the proxy pass responses on unbuffered (nginx: proxy_buffering off)";
        let verdict = match opening.await {
            Ok(Some(version)) if version < Version::HTTP_2 && self.url.starts_with("https:") => {
                Verdict::warning(
                    "no HTTP/2, so a browser with several tabs runs out of connections",
                    "turn on HTTP/2 in the proxy (nginx: listen 443 ssl http2)",
                )
            }
            Ok(Some(version)) => Verdict::ok(format!(
                "start in {} ms over {version:?}",
                started.elapsed().as_millis()
            )),
            Ok(None) => Verdict::failed("a stream ends without a message", change),
            Err(error) if error.is_timeout() => {
                Verdict::failed("a stream does not start, so no reply would appear", change)
            }
            Err(error) => Verdict::failed(root_cause(&error), change),
        };
        self.finding(Check::Streams, verdict)
    }

    /// Sends a test upload of the largest size that the cluster's settings allow.
    pub(super) async fn upload(&self, check_path: &str, size_bytes: u64) -> Finding {
        if size_bytes == 0 {
            return self.finding(Check::Upload, Verdict::ok("attachments are disabled"));
        }
        let size_bytes = size_bytes.min(files::SIZE_BYTES_MAX);
        let request = self.request(Method::PUT, check_path).timeout(UPLOAD_TIMEOUT);
        let mib = size_bytes.div_ceil(MIB);
        let refused = |cause: String| {
            Verdict::failed(
                format!("a file of {mib} MiB does not pass: {cause}"),
                format!(
                    "raise the proxy's limit for requests (nginx: client_max_body_size {mib}m)"
                ),
            )
        };
        let too_slow = Verdict::warning(
            format!("a file of {mib} MiB does not arrive in time"),
            "repeat on a faster connection, raise the proxy's timeout and its HTTP/2 window \
             (nginx: client_body_buffer_size 1m), or allow only smaller files",
        );
        let verdict = match request.body(vec![0; size_bytes as usize]).send().await {
            Ok(response) => match (response.status(), read_receipt(response).await) {
                (_, Some(receipt)) if receipt.size_bytes == size_bytes => {
                    Verdict::ok(format!("a file of {mib} MiB passes"))
                }
                (StatusCode::PAYLOAD_TOO_LARGE, _) => refused("HTTP 413".to_owned()),
                (StatusCode::REQUEST_TIMEOUT | StatusCode::GATEWAY_TIMEOUT, _) => too_slow,
                (status, _) => Verdict::failed(
                    format!("a file of {mib} MiB does not pass: HTTP {status}"),
                    "look for the cause in the logs of the proxy and the node",
                ),
            },
            Err(error) if error.is_timeout() => too_slow,
            // A proxy can close the connection before its refusal is read.
            Err(error) => refused(root_cause(&error)),
        };
        self.finding(Check::Upload, verdict)
    }
}

/// Returns `None` unless a node of the cluster has sent the response.
async fn read_receipt(response: Response) -> Option<Receipt> {
    if response.status() != StatusCode::OK {
        return None;
    }
    serde_json::from_slice(&read_body(response, RECEIPT_BYTES_MAX).await.ok()?).ok()
}

/// Returns true if a browser would accept this response to a preflight request from `origin`.
fn allows(response: &Response, origin: &str) -> bool {
    let headers = response.headers();
    let origins = Vec::from_iter(headers.get_all(ACCESS_CONTROL_ALLOW_ORIGIN));
    let allowed = headers.get(ACCESS_CONTROL_ALLOW_HEADERS).and_then(|value| value.to_str().ok());
    response.status().is_success()
        && matches!(origins[..], [only] if only == origin || only == "*")
        && allowed.is_some_and(|names| names.to_ascii_lowercase().contains("authorization"))
}

/// Checks the remaining life of a certificate that the handshake has accepted.
fn judge_certificate(der: &[u8]) -> Verdict {
    let Ok((_, certificate)) = x509_parser::parse_x509_certificate(der) else {
        return Verdict::warning("its dates cannot be read", "check when it expires");
    };
    let validity = certificate.validity();
    let end_s = validity.not_after.timestamp();
    let life_s = end_s - validity.not_before.timestamp();
    let left_s = end_s - (SystemClock.now_ms() / 1_000).cast_signed();
    let left = format_duration(left_s.max(0).unsigned_abs() * 1_000);
    if left_s < RENEWAL_MARGIN_S.min(life_s / RENEWAL_MARGIN_DIVISOR) {
        let change = "renew it; `antiphon status` says why an automatic renewal fails";
        return Verdict::failed(format!("expires in {left}"), change);
    }
    let issuer = certificate.issuer().iter_common_name().find_map(|name| name.as_str().ok());
    Verdict::ok(format!("from {}, valid for {left}", issuer.unwrap_or("a trusted CA")))
}
