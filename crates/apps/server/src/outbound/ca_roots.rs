//! Loads the CA certificates used to verify an external service's TLS certificate.
//!
//! The roots come from the configured file or from the system bundle, and verification is never
//! disabled. If they cannot be read, the error says what to do. tonic performs the handshake, using
//! rustls with ring.

use std::path::Path;

use bytes::Bytes;
use platform::Env;
use tonic::transport::Certificate;

use crate::error::NodeError;
use crate::files;

use super::ExternalService;

/// System CA bundle locations for Debian and Alpine, Fedora, SUSE, and the BSDs, in that order.
const SYSTEM_CA_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
/// The marker that starts a PEM certificate.
const PEM_CERTIFICATE_HEADER: &[u8] = b"-----BEGIN CERTIFICATE-----";

/// Reads the service's configured CA file, or the first system bundle that exists if none is
/// configured.
pub(super) async fn read(
    service: &ExternalService<'_>,
    env: &Env,
) -> Result<Certificate, NodeError> {
    let named = service.ca_file;
    let one = [named];
    let candidates: &[&str] = match named.is_empty() {
        true => &SYSTEM_CA_BUNDLES,
        false => &one,
    };
    let failed = |why: &str| NodeError::CaRoots {
        key: service.key,
        files: candidates.join(", "),
        why: why.to_owned(),
    };
    for file in candidates {
        let found = files::read(env, Path::new(file)).await;
        match found.map_err(|error| failed(&error.to_string()))? {
            Some(pem) if contains_certificate(&pem) => return Ok(Certificate::from_pem(pem)),
            Some(_) => return Err(failed("the file contains no PEM certificate")),
            None => {}
        }
    }
    Err(failed("file not found"))
}

fn contains_certificate(pem: &Bytes) -> bool {
    pem.windows(PEM_CERTIFICATE_HEADER.len())
        .any(|window| window == PEM_CERTIFICATE_HEADER)
}
