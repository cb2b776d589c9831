//! Loads the CA certificates used to verify an external service's TLS certificate.
//!
//! The roots come from the configured file or from the system bundle, and verification is never
//! disabled. If they cannot be read, the error says what to do. tonic performs the handshake, using
//! rustls with ring.

use std::io;
use std::path::Path;

use bytes::Bytes;

use crate::Env;

/// System CA bundle locations for Debian and Alpine, Fedora, SUSE, and the BSDs, in that order.
const SYSTEM_CA_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
/// Maximum size of a CA file. System bundles are about 200 KiB.
const FILE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The marker that starts a PEM certificate.
const PEM_CERTIFICATE_HEADER: &[u8] = b"-----BEGIN CERTIFICATE-----";

/// Reads the PEM file `named`, or the first system bundle that exists if the name is empty. `key`
/// is the configuration key that names the file.
pub(super) async fn read(env: &Env, key: &str, named: &str) -> io::Result<Bytes> {
    let one = [named];
    let candidates: &[&str] = if named.is_empty() { &SYSTEM_CA_BUNDLES } else { &one };
    let failed = |why: &str| {
        let files = candidates.join(", ");
        io::Error::other(format!(
            "cannot read the CA certificates from {files}: {why}; set {key} to \
             a PEM file containing the CA that signed the service's certificate"
        ))
    };
    for file in candidates {
        match env.disk.read(Path::new(file), FILE_BYTES_MAX).await {
            Ok(pem) if contains_certificate(&pem) => return Ok(pem),
            Ok(_) => return Err(failed("the file contains no PEM certificate")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(failed(&error.to_string())),
        }
    }
    Err(failed("file not found"))
}

fn contains_certificate(pem: &Bytes) -> bool {
    pem.windows(PEM_CERTIFICATE_HEADER.len()).any(|window| window == PEM_CERTIFICATE_HEADER)
}
