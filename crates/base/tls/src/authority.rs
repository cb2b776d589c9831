//! Keys, and the certificates that the cluster's CA issues.

use std::io;
use std::time::Duration;

use platform::{PublicKey, Random};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use ring::digest::{SHA256, digest};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use types::time_units::DAY_MS;

use crate::trust::Admission;

/// The certificate extension that holds a node's ID, followed by its [`Admission`].
pub(crate) const NODE_EXTENSION: [u64; 3] = [2, 25, 7_308_619_542_871_096_443];
/// What precedes the seed in the PKCS #8 encoding of an Ed25519 key (RFC 8410, section 7).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
/// How long a CA certificate is valid, in days. It is never renewed.
const AUTHORITY_DAYS: u32 = 100 * 365;
/// How many days before its issue a certificate becomes valid, for peers whose clocks are behind.
const BACKDATE_DAYS: u64 = 30;

/// The SHA-256 hash of a CA certificate.
pub type Fingerprint = [u8; 32];

/// A node's private Ed25519 key. It never leaves the node.
#[derive(Clone)]
pub struct NodeKey([u8; 32]);

impl NodeKey {
    /// Creates a random key.
    pub fn generate(random: &Random) -> Self {
        let mut seed = [0; 32];
        random.fill(&mut seed);
        Self(seed)
    }

    /// Serializes the key as unencrypted PKCS #8.
    pub fn encode(&self) -> Vec<u8> {
        [PKCS8_PREFIX, &self.0[..]].concat()
    }

    /// Restores a key from the output of [`Self::encode`], or returns `None` if it is malformed.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        bytes.strip_prefix(PKCS8_PREFIX)?.try_into().ok().map(Self)
    }

    /// Returns the public key, which the cluster's membership pins.
    pub fn public(&self) -> PublicKey {
        let mut public = PublicKey::default();
        public.copy_from_slice(self.pair().public_key().as_ref());
        public
    }

    pub(crate) fn pair(&self) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&self.0).expect("any 32 bytes are a valid seed")
    }

    pub(crate) fn der(&self) -> PrivateKeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.encode()).into()
    }

    /// Returns a certificate that proves only the possession of this key.
    pub(crate) fn self_signed(&self) -> io::Result<CertificateDer<'static>> {
        let signed = CertificateParams::default().self_signed(&key_pair(&self.encode())?);
        Ok(signed.map_err(io::Error::other)?.der().clone())
    }
}

/// What a node's certificate says about the node.
#[derive(Debug, Clone)]
pub struct NodeName {
    /// The ID of the cluster.
    pub cluster_id: String,
    /// The name of the node's site.
    pub site: String,
    /// The ID of the node.
    pub node_id: u64,
    /// The proof that a member admitted the node.
    pub admission: Admission,
}

/// A cluster's CA, including its private key.
#[derive(Clone)]
pub struct Authority {
    pem: String,
    der: CertificateDer<'static>,
    key: Vec<u8>,
}

impl Authority {
    /// Creates a CA with a P-256 key, which all TLS clients support.
    ///
    /// # Errors
    /// Fails if the operating system provides no randomness.
    pub fn generate(cluster_id: &str, now_ms: u64) -> io::Result<Self> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(io::Error::other)?;
        Self::with_key(key.serialize_der(), cluster_id, now_ms)
    }

    /// Creates a CA with an Ed25519 key. Its bytes depend only on the arguments, so that a
    /// simulation can be replayed.
    ///
    /// # Errors
    /// Fails if the certificate cannot be encoded.
    pub fn deterministic(cluster_id: &str, now_ms: u64, random: &Random) -> io::Result<Self> {
        Self::with_key(NodeKey::generate(random).encode(), cluster_id, now_ms)
    }

    fn with_key(key: Vec<u8>, cluster_id: &str, now_ms: u64) -> io::Result<Self> {
        let name = format!("Antiphon CA {cluster_id}");
        let mut params = params(&[], &name, now_ms, AUTHORITY_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let signed = params.self_signed(&key_pair(&key)?);
        Self::from_parts(signed.map_err(io::Error::other)?.pem(), key)
    }

    /// Restores a CA from [`Self::certificate_pem`] and [`Self::private_key`].
    ///
    /// # Errors
    /// Fails if the certificate is not PEM.
    pub fn from_parts(pem: String, key: Vec<u8>) -> io::Result<Self> {
        let der = CertificateDer::from_pem_slice(pem.as_bytes());
        let der = der.map_err(|_| io::Error::other("the CA certificate is malformed"))?;
        Ok(Self { pem, der, key })
    }

    /// Returns the CA's public certificate.
    pub fn certificate_pem(&self) -> &str {
        &self.pem
    }

    /// Returns the CA's private key as unencrypted PKCS #8.
    pub fn private_key(&self) -> &[u8] {
        &self.key
    }

    /// Returns the fingerprint by which a join token identifies this CA.
    pub fn fingerprint(&self) -> Fingerprint {
        fingerprint(&self.der)
    }

    pub(crate) fn der(&self) -> &CertificateDer<'static> {
        &self.der
    }

    /// Issues a server certificate with a new P-256 key for host names and IP addresses. Returns the
    /// chain and the private key as PEM.
    ///
    /// # Errors
    /// Fails if a host name is not ASCII, or if the CA's key is malformed.
    pub fn issue_server(
        &self,
        hosts: &[String],
        now_ms: u64,
        days: u32,
    ) -> io::Result<(String, String)> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(io::Error::other)?;
        let certificate = self.sign(params(hosts, "Antiphon API", now_ms, days)?, &key)?;
        let chain = format!("{}{}", certificate.pem(), self.pem);
        Ok((chain, key.serialize_pem()))
    }

    /// Issues a node's certificate. It names no host, so API clients do not accept it.
    pub(crate) fn issue_node(
        &self,
        name: &NodeName,
        key: &NodeKey,
        now_ms: u64,
        days: u32,
    ) -> io::Result<CertificateDer<'static>> {
        let mut params = params(&[], &format!("node {}", name.node_id), now_ms, days)?;
        let subject = &mut params.distinguished_name;
        subject.push(DnType::OrganizationName, name.cluster_id.as_str());
        subject.push(DnType::OrganizationalUnitName, name.site.as_str());
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let content = [&name.node_id.to_be_bytes()[..], name.admission.as_bytes()].concat();
        params.custom_extensions =
            vec![CustomExtension::from_oid_content(&NODE_EXTENSION, content)];
        Ok(self.sign(params, &key_pair(&key.encode())?)?.der().clone())
    }

    fn sign(&self, mut params: CertificateParams, key: &KeyPair) -> io::Result<rcgen::Certificate> {
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        params.use_authority_key_identifier_extension = true;
        let issuer = Issuer::from_ca_cert_der(&self.der, key_pair(&self.key)?);
        let issuer = issuer.map_err(io::Error::other)?;
        params.signed_by(key, &issuer).map_err(io::Error::other)
    }
}

pub(crate) fn fingerprint(certificate: &CertificateDer<'_>) -> Fingerprint {
    let mut fingerprint = Fingerprint::default();
    fingerprint.copy_from_slice(digest(&SHA256, certificate.as_ref()).as_ref());
    fingerprint
}

fn key_pair(pkcs8: &[u8]) -> io::Result<KeyPair> {
    KeyPair::try_from(pkcs8).map_err(io::Error::other)
}

/// Returns the certificate and the private key, as PEM, that answer a TLS-ALPN-01 challenge (RFC 8737).
/// `key_authorization_sha256` must have 32 bytes.
///
/// # Errors
/// Fails if the host name is not ASCII.
pub fn acme_challenge(host: &str, key_authorization_sha256: &[u8]) -> io::Result<(String, String)> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(io::Error::other)?;
    let mut params = CertificateParams::new(vec![host.to_owned()]).map_err(io::Error::other)?;
    params.custom_extensions = vec![CustomExtension::new_acme_identifier(key_authorization_sha256)];
    let certificate = params.self_signed(&key).map_err(io::Error::other)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

/// Returns the period in which every certificate of a PEM chain is valid, in Unix milliseconds, or
/// `None` if there is no well-formed certificate.
pub fn validity_ms(chain: &[u8]) -> Option<std::ops::Range<u64>> {
    let to_ms =
        |time: x509_parser::time::ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0) * 1_000;
    let periods = CertificateDer::pem_slice_iter(chain).filter_map(|der| {
        let der = der.ok()?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&der).ok()?;
        Some(to_ms(parsed.validity().not_before)..to_ms(parsed.validity().not_after))
    });
    periods.reduce(|one, other| one.start.max(other.start)..one.end.min(other.end))
}

fn params(hosts: &[String], name: &str, now_ms: u64, days: u32) -> io::Result<CertificateParams> {
    let at = |wall_ms: u64| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(wall_ms / 1_000);
    let mut params = CertificateParams::new(hosts.to_vec()).map_err(io::Error::other)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = at(now_ms.saturating_sub(BACKDATE_DAYS * DAY_MS));
    params.not_after = at(now_ms + u64::from(days.min(AUTHORITY_DAYS)) * DAY_MS);
    Ok(params)
}
