//! Sends messages to browsers through their push services.
//!
//! The protocol is RFC 8030. A message is encrypted for one subscription (RFC 8291), so the push
//! service cannot read it. The request is signed with the sender's key (VAPID, RFC 8292).
//!
//! `ring` accepts only its own random generator for keys, so the simulation cannot run this module.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use reqwest::header::{AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE};
use ring::error::Unspecified;
use ring::rand::{SecureRandom as _, SystemRandom};
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use ring::{aead, agreement, hkdf};

use crate::outbound::address_guard::parse_url;
use crate::outbound::http::root_cause;

/// The longest message that every push service takes (RFC 8291, section 4).
const MESSAGE_BYTES_MAX: usize = 3_993;
const RECORD_BYTES: u32 = 4_096;
const AUTH_SECRET_BYTES: usize = 16;
/// Ends the content of the last record (RFC 8188, section 2).
const LAST_RECORD: u8 = 2;
/// How long a signature is valid. RFC 8292 allows 24 hours, and clocks differ.
const SIGNATURE_TTL_S: u64 = 12 * 3_600;
/// How long the push service keeps a message for a device that is offline.
const MESSAGE_TTL_S: u64 = 24 * 3_600;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A browser's subscription, as its `PushSubscription.toJSON` returns it.
#[derive(Clone, Copy)]
pub struct Subscription<'a> {
    /// The push service's URL for this subscription.
    pub endpoint: &'a str,
    /// The browser's P-256 public key, in URL-safe Base64.
    pub p256dh: &'a str,
    /// The authentication secret, in URL-safe Base64.
    pub auth: &'a str,
}

/// What became of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The push service has taken it.
    Accepted,
    /// The subscription has ended, and must not be used again.
    Expired,
    /// Repeating the request cannot help, for this reason.
    Refused(String),
    /// The request may succeed after the delay that the push service has asked for, which may be
    /// zero. The reason never contains the endpoint.
    Unavailable(String, Duration),
}

impl Outcome {
    /// Returns the shortest time before a retry, or `None` if there is nothing to retry.
    pub fn asked_delay(&self) -> Option<Duration> {
        match self {
            Self::Unavailable(_, delay) => Some(*delay),
            Self::Accepted | Self::Expired | Self::Refused(_) => None,
        }
    }

    fn of(status: u16, delay: Duration) -> Self {
        let reason = format!("the push service answered with HTTP status {status}");
        match status {
            200..=299 => Self::Accepted,
            404 | 410 => Self::Expired,
            408 | 429 | 500.. => Self::Unavailable(reason, delay),
            _ => Self::Refused(reason),
        }
    }
}

impl Subscription<'_> {
    /// Returns true if a message can be encrypted with the subscription's keys.
    pub fn has_valid_keys(&self) -> bool {
        self.encrypt(b"").is_ok()
    }

    /// Returns the body of a request, with a new key and a new salt.
    fn encrypt(&self, message: &[u8]) -> Result<Vec<u8>, Unspecified> {
        let random = SystemRandom::new();
        let mut salt = [0; 16];
        random.fill(&mut salt)?;
        let private_key = agreement::EphemeralPrivateKey::generate(&agreement::ECDH_P256, &random)?;
        let public_key = private_key.compute_public_key()?;
        let receiver =
            agreement::UnparsedPublicKey::new(&agreement::ECDH_P256, decode(self.p256dh)?);
        agreement::agree_ephemeral(private_key, &receiver, |shared_secret| {
            self.seal(shared_secret, public_key.as_ref(), &salt, message)
        })?
    }

    /// Returns the header and the only record of the content coding `aes128gcm`.
    fn seal(
        &self,
        shared_secret: &[u8],
        public_key: &[u8],
        salt: &[u8],
        message: &[u8],
    ) -> Result<Vec<u8>, Unspecified> {
        let auth_secret = decode(self.auth)?;
        if auth_secret.len() != AUTH_SECRET_BYTES || message.len() > MESSAGE_BYTES_MAX {
            return Err(Unspecified);
        }
        let mut key_info = b"WebPush: info\0".to_vec();
        key_info.extend(decode(self.p256dh)?);
        key_info.extend_from_slice(public_key);
        let material = derive(&auth_secret, shared_secret, &key_info)?;
        let key = derive(salt, &material, b"Content-Encoding: aes128gcm\0")?;
        let key = aead::UnboundKey::new(&aead::AES_128_GCM, &key[..aead::AES_128_GCM.key_len()])?;
        let nonce = derive(salt, &material, b"Content-Encoding: nonce\0")?;
        let nonce = aead::Nonce::try_assume_unique_for_key(&nonce[..aead::NONCE_LEN])?;

        let mut record = message.to_vec();
        record.push(LAST_RECORD);
        let key = aead::LessSafeKey::new(key);
        key.seal_in_place_append_tag(nonce, aead::Aad::empty(), &mut record)?;
        let mut body = salt.to_vec();
        body.extend(RECORD_BYTES.to_be_bytes());
        body.push(public_key.len() as u8);
        body.extend_from_slice(public_key);
        body.extend(record);
        Ok(body)
    }
}

fn decode(text: &str) -> Result<Vec<u8>, Unspecified> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).map_err(|_| Unspecified)
}

/// Computes HKDF with SHA-256. A shorter output is a prefix of the result.
fn derive(salt: &[u8], secret: &[u8], info: &[u8]) -> Result<[u8; 32], Unspecified> {
    let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(secret);
    let mut output = [0; 32];
    extracted.expand(&[info], hkdf::HKDF_SHA256)?.fill(&mut output)?;
    Ok(output)
}

/// The sender of messages. A subscription works only with the key that it was made for.
pub struct Sender {
    key: EcdsaKeyPair,
    contact: String,
}

impl Sender {
    /// Generates a private key in PKCS #8, or returns `None` if the system has no randomness.
    pub fn generate_key() -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).ok()?;
        Some(key.as_ref().to_vec())
    }

    /// Creates a sender, or returns `None` if the key is corrupt. `contact` is an `https` or a
    /// `mailto` URL at which a push service can reach the operator.
    pub fn new(key: &[u8], contact: &str) -> Option<Self> {
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, key, &random).ok()?;
        Some(Self { key, contact: contact.to_owned() })
    }

    /// Returns the `applicationServerKey` with which browsers subscribe, in URL-safe Base64.
    pub fn public_key(&self) -> String {
        URL_SAFE_NO_PAD.encode(self.key.public_key().as_ref())
    }

    /// Returns the `Authorization` header for the push service at `origin`.
    fn authorization(&self, origin: &str, now_s: u64) -> Result<String, Unspecified> {
        let expires_s = now_s + SIGNATURE_TTL_S;
        // `Debug` quotes a URL as JSON does.
        let claims = format!(r#"{{"aud":{origin:?},"exp":{expires_s},"sub":{:?}}}"#, self.contact);
        let header = URL_SAFE_NO_PAD.encode(r#"{"typ":"JWT","alg":"ES256"}"#);
        let signed = format!("{header}.{}", URL_SAFE_NO_PAD.encode(claims));
        let signature = self.key.sign(&SystemRandom::new(), signed.as_bytes())?;
        let signature = URL_SAFE_NO_PAD.encode(signature.as_ref());
        Ok(format!("vapid t={signed}.{signature}, k={}", self.public_key()))
    }

    /// Makes one attempt to send a message of at most 3,993 bytes, which takes up to 10 seconds.
    /// `now_s` is the Unix time in seconds.
    pub async fn send(
        &self,
        client: &reqwest::Client,
        to: Subscription<'_>,
        message: &[u8],
        now_s: u64,
    ) -> Outcome {
        let Ok(url) = parse_url(to.endpoint) else {
            return Outcome::Refused("the subscription has no valid URL".to_owned());
        };
        let authorization = self.authorization(&url.origin().ascii_serialization(), now_s);
        let (Ok(authorization), Ok(body)) = (authorization, to.encrypt(message)) else {
            return Outcome::Refused("the message cannot be encrypted".to_owned());
        };
        let request = client
            .post(url)
            .timeout(REQUEST_TIMEOUT)
            .header(AUTHORIZATION, authorization)
            .header(CONTENT_ENCODING, "aes128gcm")
            .header(CONTENT_TYPE, "application/octet-stream")
            .header("ttl", MESSAGE_TTL_S)
            // Android holds back other messages while the screen is off.
            .header("urgency", "high")
            .body(body);
        match crate::outbound::http::send("provider push", request).await {
            Ok(response) => Outcome::of(
                response.status().as_u16(),
                crate::outbound::http::asked_delay(&response, now_s),
            ),
            Err(error) => Outcome::Unavailable(root_cause(&error.without_url()), Duration::ZERO),
        }
    }
}

#[cfg(test)]
mod tests {
    use ring::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};

    use super::*;

    /// The subscription of RFC 8291, section 5.
    const EXAMPLE: Subscription<'static> = Subscription {
        endpoint: "https://push.example.net/push/JzLQ3raZJfFBR0aqvOMsLrt54w4rJUsV",
        p256dh: "BCVxsr7N_eNgVRqvHtD0zTZsEc6-VV-JvLexhqUzORcx\
                 aOzi6-AYWXvTBHm4bjyPjs7Vd8pZGH6SRpkNtoIAiw4",
        auth: "BTBZMqHH6r4Tts7J_aSIgg",
    };

    #[test]
    fn encryption_gives_the_example_of_rfc_8291() {
        let shared_secret = decode("kyrL1jIIOHEzg3sM2ZWRHDRB62YACZhhSlknJ672kSs").unwrap();
        let public_key = "BP4z9KsN6nGRTbVYI_c7VJSPQTBtkgcy27mlmlMoZIIg\
                          Dll6e3vCYLocInmYWAmS6TlzAC8wEqKK6PBru3jl7A8";
        let salt = decode("DGv6ra1nlYgDCS1FRnbzlw").unwrap();
        let message = b"When I grow up, I want to be a watermelon";
        let body = EXAMPLE.seal(&shared_secret, &decode(public_key).unwrap(), &salt, message);
        assert_eq!(
            URL_SAFE_NO_PAD.encode(body.unwrap()),
            "DGv6ra1nlYgDCS1FRnbzlwAAEABBBP4z9KsN6nGRTbVYI_c7VJSPQTBtkgcy27ml\
             mlMoZIIgDll6e3vCYLocInmYWAmS6TlzAC8wEqKK6PBru3jl7A_yl95bQpu6cVPT\
             pK4Mqgkf1CXztLVBSt2Ks3oZwbuwXPXLWyouBWLVWGNWQexSgSxsj_Qulcy4a-fN"
        );
    }

    #[test]
    fn keys_must_be_a_point_on_the_curve_and_16_bytes() {
        assert!(EXAMPLE.has_valid_keys());
        let other_point = EXAMPLE.p256dh.replace("aOzi", "aOzj");
        assert!(!Subscription { p256dh: &other_point, ..EXAMPLE }.has_valid_keys());
        assert!(!Subscription { auth: "AAAA", ..EXAMPLE }.has_valid_keys());
    }

    #[test]
    fn token_names_the_push_service_and_is_signed_with_the_public_key() {
        let sender = Sender::new(&Sender::generate_key().unwrap(), "https://help.example").unwrap();
        let header = sender.authorization("https://push.example.net", 1_000).unwrap();
        let (token, key) = header.strip_prefix("vapid t=").unwrap().split_once(", k=").unwrap();
        let (signed, signature) = token.rsplit_once('.').unwrap();
        let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, decode(key).unwrap());
        key.verify(signed.as_bytes(), &decode(signature).unwrap()).unwrap();
        assert_eq!(
            String::from_utf8(decode(signed.split_once('.').unwrap().1).unwrap()).unwrap(),
            r#"{"aud":"https://push.example.net","exp":44200,"sub":"https://help.example"}"#
        );
    }

    #[test]
    fn only_a_missing_subscription_has_expired() {
        let delay = Duration::from_secs(90);
        let outcome = |status| Outcome::of(status, delay);
        assert_eq!([404, 410].map(outcome), [Outcome::Expired, Outcome::Expired]);
        assert!(matches!(outcome(429), Outcome::Unavailable(_, asked) if asked == delay));
        assert!(matches!(outcome(403), Outcome::Refused(_)));
    }
}
