//! Passwords and OAuth2 access tokens (RFC 6749, sections 4.4 and 6).

use std::sync::Arc;
use std::time::Duration;

use channel_adapter::{OptionError, Options, ProviderError};
use outbound::address_guard::AddressPolicy;
use platform::Env;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::settings::is_loopback;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 64 * 1024;
/// The errors of RFC 6749, section 5.2. No other part of a response is shown to staff.
const ERROR_CODES: [&str; 6] = [
    "invalid_request",
    "invalid_client",
    "invalid_grant",
    "unauthorized_client",
    "unsupported_grant_type",
    "invalid_scope",
];

/// What the adapter signs in with.
pub(crate) struct Credentials {
    pub username: String,
    pub secret: Secret,
}

#[derive(Clone)]
pub(crate) enum Secret {
    Password(String),
    OAuth(Arc<OAuth>),
}

impl Credentials {
    /// Discards the cached access token after a server has refused it.
    pub async fn forget_token(&self) {
        if let Secret::OAuth(oauth) = &self.secret {
            oauth.tokens.lock().await.access = None;
        }
    }
}

/// A client of a token endpoint, which IMAP and SMTP share.
pub(crate) struct OAuth {
    client: reqwest::Client,
    url: reqwest::Url,
    /// The form fields that are the same in every request.
    fields: Vec<(&'static str, String)>,
    tokens: Mutex<Tokens>,
}

struct Tokens {
    /// Empty for the client credentials grant.
    refresh: String,
    /// The access token, and when to renew it.
    access: Option<(String, Instant)>,
}

impl OAuth {
    /// Validates the `oauth_*` options.
    pub async fn new(options: &Options, env: &Env) -> Result<Self, OptionError> {
        let url: reqwest::Url = options.parse("oauth_token_url", "an https URL")?;
        let is_local = url.scheme() == "http" && url.host_str().is_some_and(is_loopback);
        if url.scheme() != "https" && !is_local {
            return Err(OptionError::new("oauth_token_url", "must be an https URL"));
        }
        let id = options.get("oauth_client_id");
        let secret = options.get("oauth_client_secret");
        let refresh = options.get("oauth_refresh_token").to_owned();
        if id.is_empty() {
            return Err(OptionError::new("oauth_client_id", "is required with OAuth2"));
        }
        if secret.is_empty() && refresh.is_empty() {
            return Err(OptionError::new(
                "oauth_client_secret",
                "is required without a refresh token",
            ));
        }
        let policy = AddressPolicy::of(options.allows_private_host());
        let builder =
            outbound::http::client(env, ("ca_file", options.get("ca_file")), policy).await;
        let client = builder
            .ok()
            .and_then(|builder| builder.timeout(REQUEST_TIMEOUT).build().ok())
            .ok_or_else(|| OptionError::new("ca_file", "must be a readable PEM file"))?;
        let fields =
            [("client_id", id), ("client_secret", secret), ("scope", options.get("oauth_scope"))];
        let fields = fields.into_iter().filter(|(_, value)| !value.is_empty());
        Ok(Self {
            client,
            url,
            fields: fields.map(|(name, value)| (name, value.to_owned())).collect(),
            tokens: Mutex::new(Tokens { refresh, access: None }),
        })
    }

    /// Returns an access token. It is cached for nine tenths of its lifetime.
    pub async fn access_token(&self) -> Result<String, ProviderError> {
        let mut tokens = self.tokens.lock().await;
        if let Some((token, renew_at)) = &tokens.access
            && Instant::now() < *renew_at
        {
            return Ok(token.clone());
        }
        let grant = self.request(&tokens.refresh).await?;
        let token = grant["access_token"].as_str();
        let token = token
            .filter(|token| !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic()))
            .ok_or_else(|| failure("returned no access token"))?;
        let lifetime_s = grant["expires_in"].as_u64().unwrap_or(300).min(86_400);
        let renew_at = Instant::now() + Duration::from_millis(lifetime_s * 900);
        tokens.access = Some((token.to_owned(), renew_at));
        if let Some(rotated) = grant["refresh_token"].as_str()
            && !rotated.is_empty()
            && !tokens.refresh.is_empty()
        {
            rotated.clone_into(&mut tokens.refresh);
        }
        Ok(token.to_owned())
    }

    async fn request(&self, refresh_token: &str) -> Result<Value, ProviderError> {
        let mut form = self.fields.clone();
        if refresh_token.is_empty() {
            form.push(("grant_type", "client_credentials".into()));
        } else {
            form.push(("grant_type", "refresh_token".into()));
            form.push(("refresh_token", refresh_token.into()));
        }
        let response = self.client.post(self.url.clone()).form(&form).send().await;
        let response = response.map_err(|_| failure("is unreachable"))?;
        let status = response.status();
        let body = outbound::http::read_body(response, RESPONSE_BYTES_MAX).await;
        let body = body.map_err(|_| failure("sent an unreadable response"))?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        match ERROR_CODES.into_iter().find(|code| body["error"] == *code) {
            Some(code) => Err(failure(&format!("refused the credentials ({code})"))),
            None if status.is_success() => Ok(body),
            None => Err(failure(&format!("responded with {status}"))),
        }
    }
}

fn failure(problem: &str) -> ProviderError {
    ProviderError::Unavailable(format!("the OAuth2 token endpoint {problem}"))
}
