//! Fuzzes the tokens that others sign: a customer's JWT, and an identity provider's ID token.

use auth::jwt::Unverified;
use auth::sign_in::id_token::{KeySet, identity, is_valid};
use data_encoding::BASE64URL_NOPAD;
use platform::config::OidcConfig;
use ring::hmac;
use serde_json::{Value, json};

const SECRET: &[u8] = b"the identity secret of an account";
/// A key set, and then an ES256 and an RS256 token that its keys have signed, one on each line.
const PROVIDER: &str = include_str!("fixtures/id_tokens.txt");
const ISSUER: &str = "https://idp.example";
const CLIENT: &str = "antiphon";
const NONCE: &str = "n";
const NOW_MS: u64 = 1_800_000_000_000;

/// Fuzzes a customer's JWT. The input is tried as a whole token, and as a header and claims on two
/// lines, which the account's secret then signs.
pub fn customer_jwt(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else {
        return;
    };
    assert_eq!(verify_hs256(text, SECRET), None, "no input was signed with this secret");
    let Some((header, claims)) = text.split_once('\n') else {
        return;
    };
    let token = sign_hs256(header, claims, SECRET);
    assert_eq!(verify_hs256(&token, b"another secret"), None);
    let Some(verified) = verify_hs256(&token, SECRET) else {
        return;
    };
    assert_eq!(Some(&verified), serde_json::from_str(claims).ok().as_ref());
    if let Ok(header) = serde_json::from_str::<Value>(header) {
        assert_eq!(header["alg"], "HS256");
        assert!(header["crit"].is_null(), "no extension is supported");
    }
}

fn sign_hs256(header: &str, claims: &str, secret: &[u8]) -> String {
    let parts = [header, claims].map(|part| BASE64URL_NOPAD.encode(part.as_bytes()));
    let message = parts.join(".");
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), message.as_bytes());
    format!("{message}.{}", BASE64URL_NOPAD.encode(tag.as_ref()))
}

fn verify_hs256(token: &str, secret: &[u8]) -> Option<Value> {
    Unverified::parse(token)?.verify_hs256(secret)
}

/// Fuzzes what an identity provider sends. The input has four lines: a key set, an ID token, the claims
/// of another token, and a UserInfo response.
pub fn oidc_provider(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else {
        return;
    };
    let mut lines = text.lines();
    let keys = lines.next().unwrap_or_default();
    let token = lines.next().unwrap_or_default();
    if let Some(claims) = verify_id_token(keys, token) {
        assert_eq!(claims, signed_claims(), "the private keys have signed nothing else");
    }
    let mut documents = lines.map(|line| serde_json::from_str::<Value>(line).unwrap_or_default());
    let claims = documents.next().unwrap_or_default();
    let user_info = documents.next().unwrap_or_default();
    if !is_valid(&oidc_config(), &claims, NONCE, NOW_MS) {
        return;
    }
    assert!(claims["iss"] == ISSUER && claims["nonce"] == NONCE, "{claims}");
    assert!(claims["aud"].to_string().contains(&format!("\"{CLIENT}\"")), "{claims}");
    let sources = [&claims, &user_info];
    let user = identity(&oidc_config(), sources);
    assert_eq!(claims["sub"], user.subject, "only the signed token says who the user is");
    if user.role.is_some() {
        assert!(sources.iter().any(|source| source["groups"].to_string().contains("\"leads\"")));
    }
    if !user.verified_email.is_empty() {
        let mut naming = sources.iter().filter(|source| source["email"] == user.verified_email);
        assert!(naming.any(|source| source["email_verified"].to_string().contains("true")));
    }
}

fn verify_id_token(keys: &str, token: &str) -> Option<Value> {
    let keys: KeySet = serde_json::from_str(keys).ok()?;
    keys.verify(&Unverified::parse(token)?)
}

fn oidc_config() -> OidcConfig {
    OidcConfig {
        issuer: ISSUER.to_owned(),
        client_id: CLIENT.to_owned(),
        supervisor_groups: vec!["leads".to_owned()],
        ..OidcConfig::default()
    }
}

/// Returns the claims of the tokens in [`PROVIDER`].
fn signed_claims() -> Value {
    json!({
        "iss": ISSUER, "aud": CLIENT, "exp": 2_000_000_000, "nonce": NONCE, "sub": "1",
        "groups": ["leads"],
    })
}

/// Returns claims under a valid header and under three that must be refused, and a token with another key.
pub fn jwt_seeds() -> Vec<Vec<u8>> {
    let claims =
        r#"{"sub":"jº@example.org","exp":2e9,"name":"Jo","attributes":{"plan":["pro",3]}}"#;
    let headers = [
        r#"{"alg":"HS256","typ":"JWT","kid":"1"}"#,
        r#"{"alg":"none"}"#,
        r#"{"alg":"HS256","crit":["b64"]}"#,
        r#"["HS256",null,null]"#,
    ];
    let mut seeds = Vec::from(headers.map(|header| format!("{header}\n{claims}").into_bytes()));
    seeds.push(sign_hs256(headers[0], claims, b"a guess").into_bytes());
    seeds
}

/// Returns a successful sign-in for each algorithm.
pub fn provider_seeds() -> Vec<Vec<u8>> {
    let mut lines = PROVIDER.lines();
    let keys = lines.next().unwrap_or_default();
    let claims = signed_claims();
    let user_info = json!({"sub": "1", "email": "ada@example.com", "email_verified": "true"});
    lines.map(|token| format!("{keys}\n{token}\n{claims}\n{user_info}").into_bytes()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_reach_the_invariants() {
        let (keys, tokens) = PROVIDER.split_once('\n').unwrap();
        for token in tokens.lines() {
            assert_eq!(verify_id_token(keys, token), Some(signed_claims()));
        }
        assert!(is_valid(&oidc_config(), &signed_claims(), NONCE, NOW_MS));
        let token = sign_hs256(r#"{"alg":"HS256"}"#, "{}", SECRET);
        assert_eq!(verify_hs256(&token, SECRET), Some(json!({})));
    }
}
