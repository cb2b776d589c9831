//! TLS for endpoints with an `https://` address. The server's certificate is always verified.

use std::io;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use crate::deps::{BoxIo, system_ca_bundle};
use crate::error::{CallError, CallErrorKind};

/// The prefix of an address that uses TLS.
pub(crate) const HTTPS: &str = "https://";

/// Encrypts connections. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Tls(TlsConnector);

impl Tls {
    /// Returns the TLS settings for `addresses`, or `None` if they use plain text. `ca_pem` holds
    /// the trusted CAs, and defaults to the system's.
    pub(crate) fn for_addresses(
        addresses: &[String],
        ca_pem: Option<&[u8]>,
    ) -> Result<Option<Self>, CallError> {
        let invalid = |message: &str| CallError::local(CallErrorKind::Internal, message);
        let is_encrypted = |address: &String| address.starts_with(HTTPS);
        if !addresses.iter().any(is_encrypted) {
            return Ok(None);
        }
        if !addresses.iter().all(is_encrypted) {
            return Err(invalid("either all endpoints or none must use https://"));
        }
        let pem = ca_pem.map(<[u8]>::to_vec).or_else(system_ca_bundle);
        let mut roots = RootCertStore::empty();
        let pem = pem.unwrap_or_default();
        roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).map_while(Result::ok));
        if roots.is_empty() {
            return Err(invalid(
                "no trusted CA certificate was found; supply the server's CA in PEM format",
            ));
        }
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| invalid(&error.to_string()))?
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Some(Self(TlsConnector::from(Arc::new(config)))))
    }

    /// Performs the handshake on a connection to `address`, which is `host:port`.
    pub(crate) async fn connect(&self, address: &str, io: BoxIo) -> io::Result<BoxIo> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let name = name.map_err(io::Error::other)?;
        Ok(Box::new(self.0.connect(name, io).await?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(addresses: &[&str]) -> String {
        let addresses: Vec<String> = addresses.iter().map(|it| (*it).to_owned()).collect();
        let tls = Tls::for_addresses(&addresses, Some(b"not PEM"));
        tls.err().expect("the settings are invalid").message
    }

    #[test]
    fn encrypted_and_plain_endpoints_cannot_be_mixed() {
        assert!(refusal(&["https://a:1", "b:1"]).contains("all endpoints or none"));
    }

    #[test]
    fn unusable_ca_does_not_fall_back_to_the_system_bundle() {
        assert!(refusal(&["https://a:1"]).contains("no trusted CA"));
    }
}
