//! The one format of the tokens that the cluster signs, and its one verifier.
//!
//! ```text
//! "ant1" base32(MAC, key ID, expiry, payload)
//! ```
//!
//! The MAC is HMAC-SHA-256 of the rest, cut to 128 bits, with a key that is derived for the token's
//! purpose. A token has only lowercase letters and digits and exactly one spelling, so it fits
//! into a URL, a chat message and a mail's Message-ID. The MAC comes first, so that hiding the start
//! of a token destroys it even if a mail program has wrapped the line.
//!
//! Invariant: a token is valid until it expires or its key is retired. A rotation alone ends none.
//! A restore ends it too, unless its reader asks for [`Keyring::verify_across_restores`].

use std::ops::Range;
use std::sync::LazyLock;

use data_encoding::{Encoding, Specification};
use prost::encoding::{decode_varint, encode_varint};
use ring::hmac;

use crate::Random;

pub use crate::keyring::purpose::{ScopedPurpose, TokenPurpose};
use crate::keyring::{ID_BYTES, Key, KeyId, Keyring, split_id};

/// The start of every token, which includes the version of the format.
pub const PREFIX: &str = "ant1";
/// The expiry of a token that only the retirement of its key ends.
pub const NEVER: u64 = u64::MAX;
/// The length of the longest token that is decoded.
const TOKEN_BYTES_MAX: usize = 64 * 1024;
const MAC_BYTES: usize = 16;
const ALPHABET: &str = "abcdefghijklmnopqrstuvwxyz234567";
/// What follows the MAC in a token's text: the leading zeros of a key ID below 32,768.
const KEY_ID_START: &str = "aaa";
/// What mail programs insert into a long word in HTML.
const HTML_BREAKS: [&str; 3] = ["<wbr>", "<br>", "&gt;"];
/// The longest interruption of a token that [`find_all`] skips.
const GAP_BYTES_MAX: usize = 24;

/// Base32 (RFC 4648) in lowercase and without padding.
static BASE32: LazyLock<Encoding> = LazyLock::new(|| {
    let mut specification = Specification::new();
    specification.symbols.push_str(ALPHABET);
    specification.encoding().expect("the alphabet has 32 distinct symbols")
});

/// The content of a valid token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// What was signed.
    pub payload: Vec<u8>,
    /// When the token expires, in Unix milliseconds, or [`NEVER`].
    pub expires_wall_ms: u64,
}

/// The reason why a token is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// It is malformed, modified, for another purpose or from another cluster.
    #[error("the token is invalid")]
    Invalid,
    /// It is genuine, but its lifetime is over.
    #[error("the token has expired")]
    Expired,
    /// It names a key that was retired, or one from before a restore.
    #[error("the token's key was retired")]
    Retired,
    /// It names a key that this node has not received yet.
    #[error("this node does not have the token's key")]
    UnknownKey,
}

impl Keyring {
    /// Signs `payload` with the active key. The holder of the token can read the payload.
    pub fn sign<'a>(
        &self,
        purpose: impl Into<ScopedPurpose<'a>>,
        payload: &[u8],
        expires_wall_ms: u64,
    ) -> String {
        let (key_id, key) = self.derive_active(&purpose.into().key_name());
        let mut signed = key_id.to_be_bytes().to_vec();
        // Adding one wraps `NEVER` to zero, which takes a single byte.
        encode_varint(expires_wall_ms.wrapping_add(1), &mut signed);
        signed.extend(payload);
        format!("{PREFIX}{}", BASE32.encode(&[mac(&key, &signed), signed].concat()))
    }

    /// Returns the content of a token that [`Self::sign`] has created for the same purpose.
    ///
    /// # Errors
    /// Fails unless the token is genuine, `now_ms` is before its expiry, and its key is neither
    /// retired nor from before a restore.
    pub fn verify<'a>(
        &self,
        purpose: impl Into<ScopedPurpose<'a>>,
        text: &str,
        now_ms: u64,
    ) -> Result<Token, TokenError> {
        let first_own = self.0.read().first_own;
        self.verify_since(self.oldest_accepted().max(first_own), purpose.into(), text, now_ms)
    }

    /// Like [`Self::verify`], but also accepts a token from before a restore.
    ///
    /// This is for what was sent to people who cannot ask for it again, and never for a token that
    /// signs someone in: the backup may hold a key that was stolen and retired after it was made.
    ///
    /// # Errors
    /// Fails unless the token is genuine, `now_ms` is before its expiry and its key is not retired.
    pub fn verify_across_restores<'a>(
        &self,
        purpose: impl Into<ScopedPurpose<'a>>,
        text: &str,
        now_ms: u64,
    ) -> Result<Token, TokenError> {
        self.verify_since(self.oldest_accepted(), purpose.into(), text, now_ms)
    }

    fn verify_since(
        &self,
        oldest: KeyId,
        purpose: ScopedPurpose<'_>,
        text: &str,
        now_ms: u64,
    ) -> Result<Token, TokenError> {
        let bytes = decode(text).ok_or(TokenError::Invalid)?;
        let (given, signed) = bytes.split_at_checked(MAC_BYTES).ok_or(TokenError::Invalid)?;
        let (key_id, token) = parse(signed).ok_or(TokenError::Invalid)?;
        if key_id < oldest {
            return Err(TokenError::Retired);
        }
        let Some(key) = self.derive(key_id, &purpose.key_name()) else {
            let is_newer = key_id > self.active();
            return Err(if is_newer { TokenError::UnknownKey } else { TokenError::Invalid });
        };
        // Comparing MACs of the two values takes a time that reveals nothing about the expected one.
        let blinding = hmac::Key::new(hmac::HMAC_SHA256, &key);
        let expected = hmac::sign(&blinding, &mac(&key, signed));
        hmac::verify(&blinding, given, expected.as_ref()).map_err(|_| TokenError::Invalid)?;
        if token.expires_wall_ms <= now_ms {
            return Err(TokenError::Expired);
        }
        Ok(token)
    }

    /// Like [`Self::sign`], but encrypts the payload, so that the holder cannot read it.
    pub fn sign_private<'a>(
        &self,
        purpose: impl Into<ScopedPurpose<'a>>,
        payload: &[u8],
        expires_wall_ms: u64,
        random: &Random,
    ) -> String {
        let purpose = purpose.into();
        self.sign(purpose, &self.seal(&purpose.name(), payload, random), expires_wall_ms)
    }

    /// Returns the content of a token from [`Self::sign_private`].
    ///
    /// # Errors
    /// See [`Self::verify`].
    pub fn verify_private<'a>(
        &self,
        purpose: impl Into<ScopedPurpose<'a>>,
        text: &str,
        now_ms: u64,
    ) -> Result<Token, TokenError> {
        let purpose = purpose.into();
        let token = self.verify(purpose, text, now_ms)?;
        let payload =
            self.open(&purpose.name(), &token.payload).map_err(|_| TokenError::Invalid)?;
        Ok(Token { payload, ..token })
    }
}

/// Returns what a token claims as its payload, for a reader without the key. Anyone can forge it.
pub fn unverified_payload(text: &str) -> Option<Vec<u8>> {
    let (_, token) = parse(decode(text)?.get(MAC_BYTES..)?)?;
    Some(token.payload)
}

/// Returns the length of a token that never expires and has a payload of this size.
pub const fn length_without_expiry(payload_bytes: usize) -> usize {
    PREFIX.len() + symbols(MAC_BYTES + ID_BYTES + 1 + payload_bytes)
}

/// Finds everything that has the form of a token, in linear time.
///
/// A token may be in uppercase, cut off, or wrapped and quoted by a mail program, so a range can contain
/// line breaks. It ends at the first one after the MAC, because what follows may be other text.
pub fn find_all(data: &[u8]) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut start = 0;
    while start < data.len() {
        match token_end(data, start) {
            Some(end) => {
                found.push(start..end);
                start = end;
            }
            None => start += 1,
        }
    }
    found
}

/// Returns the end of the token that begins at `start`, if there is one.
fn token_end(data: &[u8], start: usize) -> Option<usize> {
    if !data[start].eq_ignore_ascii_case(&PREFIX.as_bytes()[0]) {
        return None;
    }
    // With mixed cases, the Base64 of an attachment would sometimes pass for a token.
    let is_uppercase = data[start].is_ascii_uppercase();
    let is_one_of = |at: usize, allowed: &[u8]| {
        data.get(at).is_some_and(|byte| {
            let has_same_case = byte.is_ascii_digit() || byte.is_ascii_uppercase() == is_uppercase;
            has_same_case && allowed.contains(&byte.to_ascii_lowercase())
        })
    };
    let mac = std::iter::repeat_n(ALPHABET.as_bytes(), symbols(MAC_BYTES));
    let head = PREFIX.as_bytes().chunks(1).chain(mac).chain(KEY_ID_START.as_bytes().chunks(1));
    let mut next = start;
    for allowed in head {
        next = after_gap(data, next);
        if !is_one_of(next, allowed) {
            return None;
        }
        next += 1;
    }
    (next..=data.len()).find(|at| !is_one_of(*at, ALPHABET.as_bytes()))
}

/// Skips line breaks, quote marks and whatever else is neither a letter nor a digit.
fn after_gap(data: &[u8], start: usize) -> usize {
    let mut next = start;
    while next < start + GAP_BYTES_MAX
        && data.get(next).is_some_and(|byte| !byte.is_ascii_alphanumeric())
    {
        let html_break = HTML_BREAKS.iter().find(|text| data[next..].starts_with(text.as_bytes()));
        next += html_break.map_or(1, |text| text.len());
    }
    next
}

/// Returns the number of Base32 symbols for this many bytes.
const fn symbols(bytes: usize) -> usize {
    (bytes * 8).div_ceil(5)
}

fn mac(key: &Key, signed: &[u8]) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), signed).as_ref()[..MAC_BYTES].to_vec()
}

fn decode(text: &str) -> Option<Vec<u8>> {
    if text.len() > TOKEN_BYTES_MAX {
        return None;
    }
    BASE32.decode(text.strip_prefix(PREFIX)?.as_bytes()).ok()
}

fn parse(signed: &[u8]) -> Option<(KeyId, Token)> {
    let (key_id, mut rest) = split_id(signed).ok()?;
    let expires_wall_ms = decode_varint(&mut rest).ok()?.wrapping_sub(1);
    Some((key_id, Token { payload: rest.to_vec(), expires_wall_ms }))
}

#[cfg(test)]
mod tests {
    use super::TokenPurpose::{Bearer, SsoAttempt, SurveyLink};
    use super::*;

    fn keyring(seed: u64) -> Keyring {
        Keyring::generate(&Random::from_seed(seed))
    }

    #[test]
    fn token_is_valid_only_for_its_purpose_cluster_and_lifetime() {
        let ours = keyring(1);
        let text = ours.sign(SurveyLink, b"T1-7", 100);
        let token = Token { payload: b"T1-7".to_vec(), expires_wall_ms: 100 };
        assert_eq!(ours.verify(SurveyLink, &text, 99), Ok(token));
        assert_eq!(ours.verify(SurveyLink, &text, 100), Err(TokenError::Expired));
        assert_eq!(ours.verify(Bearer, &text, 0), Err(TokenError::Invalid));
        assert_eq!(keyring(2).verify(SurveyLink, &text, 0), Err(TokenError::Invalid));
        assert_eq!(
            ours.verify(SurveyLink, &ours.sign(SurveyLink, b"", 0), 0),
            Err(TokenError::Expired)
        );
        assert_eq!(ours.sign(SurveyLink, b"T1-7", NEVER).len(), length_without_expiry(4));
    }

    #[test]
    fn token_has_only_one_spelling() {
        let ours = keyring(1);
        let text = ours.sign(SurveyLink, b"T1-7", NEVER);
        let mut others = vec![text.to_uppercase(), format!("{text}a"), format!("{text}=")];
        for at in 0..text.len() {
            others.push(text[..at].to_owned());
            let symbols = ALPHABET.chars().chain(['A', '见']);
            others.extend(symbols.map(|c| format!("{}{c}{}", &text[..at], &text[at + 1..])));
        }
        for other in others {
            assert_eq!(ours.verify(SurveyLink, &other, 0).is_ok(), other == text, "{other}");
        }
    }

    #[test]
    fn token_outlives_a_rotation_and_ends_with_the_retirement_of_its_key() {
        let random = Random::from_seed(3);
        let ours = keyring(1);
        let old = ours.sign(SurveyLink, b"", NEVER);
        let old_private = ours.sign_private(SsoAttempt, b"secret", NEVER, &random);
        ours.rotate(&random);
        let new = ours.sign(SurveyLink, b"", NEVER);
        assert!(ours.verify(SurveyLink, &old, 0).is_ok());
        assert_eq!(ours.verify_private(SsoAttempt, &old_private, 0).unwrap().payload, b"secret");
        assert_eq!(keyring(1).verify(SurveyLink, &new, 0), Err(TokenError::UnknownKey));

        ours.retire_before(2);
        let restarted = Keyring::decode(&ours.encode()).unwrap();
        assert_eq!(restarted.verify(SurveyLink, &old, 0), Err(TokenError::Retired));
        assert_eq!(restarted.verify_private(SsoAttempt, &old_private, 0), Err(TokenError::Retired));
        assert!(restarted.verify(SurveyLink, &new, 0).is_ok());
    }

    #[test]
    fn backups_key_signs_only_what_may_outlive_a_restore() {
        let restored = keyring(1);
        restored.rotate_for_restore(&Random::from_seed(3));
        let restored = Keyring::decode(&restored.encode()).unwrap();
        let old = keyring(1).sign(SurveyLink, b"", NEVER);
        assert_eq!(restored.verify(SurveyLink, &old, 0), Err(TokenError::Retired));
        assert!(restored.verify_across_restores(SurveyLink, &old, 0).is_ok());
        assert!(restored.verify(SurveyLink, &restored.sign(SurveyLink, b"", NEVER), 0).is_ok());

        restored.retire_before(2);
        assert_eq!(restored.verify_across_restores(SurveyLink, &old, 0), Err(TokenError::Retired));
    }

    fn found_in(text: &str) -> String {
        find_all(text.as_bytes()).into_iter().map(|token| &text[token]).collect()
    }

    #[test]
    fn token_is_found_in_any_surroundings_and_ordinary_words_are_not() {
        let text = keyring(1).sign(SurveyLink, b"T1-7", NEVER);
        for token in [&text[..], &text[..33], &text.to_uppercase()] {
            assert_eq!(found_in(&format!("ant1 %23{token}\nthanks. 为什么?")), token);
        }
        assert_eq!(found_in("tenant1 /restaurant1reservationconfirmationnumberandtime ant"), "");
    }

    #[test]
    fn mac_is_found_wherever_a_mail_program_breaks_the_token() {
        let text = keyring(1).sign(SurveyLink, b"T1-7", NEVER);
        for gap in ["=\r\n", "\r\n> > ", "<wbr>", "<br>\n&gt; ", "\u{200b}"] {
            for at in 1..text.len() {
                let broken = format!("{}{gap}{}", &text[..at], &text[at..]);
                assert!(found_in(&broken).replace(gap, "").starts_with(&text[..30]), "{broken}");
            }
        }
    }
}
