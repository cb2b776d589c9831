//! JSON Web Tokens in compact form (RFC 7519), signed with HS256, RS256 or ES256 (RFC 7518).
//!
//! Invariant: the verifier's key determines the algorithm, and the header only has to agree with it.
//! The claims are reachable only through a successful verification.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::{digest, hmac, signature};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

/// Maximum length of a token. ID tokens with hundreds of groups fit.
const TOKEN_BYTES_MAX: usize = 32 * 1024;

/// Encodes bytes in unpadded, URL-safe Base64.
pub(crate) fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Decodes the output of [`encode`].
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text).ok()
}

/// Returns the encoded SHA-256 hash of `bytes`.
pub(crate) fn sha256(bytes: impl AsRef<[u8]>) -> String {
    encode(digest::digest(&digest::SHA256, bytes.as_ref()))
}

/// Compares two secrets without revealing how long their common prefix is.
pub(crate) fn secrets_match(a: impl AsRef<[u8]>, b: impl AsRef<[u8]>) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, &[]);
    hmac::verify(&key, a.as_ref(), hmac::sign(&key, b.as_ref()).as_ref()).is_ok()
}

/// Signs `claims` with HS256, as a company's backend does.
#[cfg(test)]
pub(crate) fn sign(key_id: &str, key: &[u8], claims: &impl serde::Serialize) -> String {
    let header = serde_json::json!({"alg": "HS256", "kid": key_id}).to_string();
    let claims = serde_json::to_vec(claims).expect("claims have only string keys");
    let message = format!("{}.{}", encode(header), encode(claims));
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), message.as_bytes());
    format!("{message}.{}", encode(tag))
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// Extensions that the verifier must understand. None are supported.
    crit: Option<IgnoredAny>,
}

/// A public key of an identity provider (RFC 7517).
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Jwk {
    kty: String,
    kid: Option<String>,
    #[serde(rename = "use")]
    purpose: Option<String>,
    crv: String,
    n: String,
    e: String,
    x: String,
    y: String,
}

/// A well-formed token that has not been verified.
pub struct Unverified<'a> {
    header: Header,
    message: &'a str,
    claims: &'a str,
    signature: Vec<u8>,
}

impl<'a> Unverified<'a> {
    /// Splits a token. Returns `None` if it is malformed.
    pub fn parse(token: &'a str) -> Option<Self> {
        if token.len() > TOKEN_BYTES_MAX {
            return None;
        }
        let (message, signature) = token.rsplit_once('.')?;
        let (header, claims) = message.split_once('.')?;
        let header: Header = parse_object(header)?;
        header.crit.is_none().then_some(Self {
            header,
            message,
            claims,
            signature: decode(signature)?,
        })
    }

    /// Returns the claims if the token is signed with HS256 and `key`.
    pub fn verify_hs256<C: DeserializeOwned>(&self, key: &[u8]) -> Option<C> {
        let key = hmac::Key::new(hmac::HMAC_SHA256, key);
        hmac::verify(&key, self.message.as_bytes(), &self.signature).ok()?;
        (self.header.alg == "HS256").then(|| self.claims())?
    }

    /// Returns the claims if the token is signed with RS256 or ES256 and `key`.
    pub(crate) fn verify_public<C: DeserializeOwned>(&self, key: &Jwk) -> Option<C> {
        let is_named = self.header.kid.is_none() || self.header.kid == key.kid;
        if !is_named || key.purpose.as_ref().is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let message = self.message.as_bytes();
        let verified = match (key.kty.as_str(), self.header.alg.as_str()) {
            ("RSA", "RS256") => {
                let n = decode(&key.n)?;
                let e = decode(&key.e)?;
                // Some providers prepend a sign byte to the modulus.
                let n = n.strip_prefix(&[0]).unwrap_or(&n);
                let key = signature::RsaPublicKeyComponents { n, e: e.as_slice() };
                key.verify(&signature::RSA_PKCS1_2048_8192_SHA256, message, &self.signature)
            }
            ("EC", "ES256") if key.crv == "P-256" => {
                // An uncompressed point (SEC 1, section 2.3.3).
                let point = [vec![4], decode(&key.x)?, decode(&key.y)?].concat();
                signature::UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, point)
                    .verify(message, &self.signature)
            }
            _ => return None,
        };
        verified.ok().and_then(|()| self.claims())
    }

    fn claims<C: DeserializeOwned>(&self) -> Option<C> {
        parse_object(self.claims)
    }
}

/// Decodes a header or a set of claims. Both must be objects, although serde also reads a struct from
/// an array.
fn parse_object<T: DeserializeOwned>(encoded: &str) -> Option<T> {
    let json = decode(encoded)?;
    if !json.trim_ascii_start().starts_with(b"{") {
        return None;
    }
    serde_json::from_slice(&json).ok()
}

/// Converts a JWT's time, in seconds since the Unix epoch, to milliseconds. It saturates.
pub(crate) fn wall_ms(seconds: f64) -> u64 {
    (seconds * 1_000.0) as u64
}

/// Returns true if a token's `nbf` claim is more than a minute ahead of this node's clock.
pub(crate) fn is_premature(not_before: Option<f64>, now_ms: u64) -> bool {
    not_before.is_some_and(|seconds| wall_ms(seconds) > now_ms + 60_000)
}
