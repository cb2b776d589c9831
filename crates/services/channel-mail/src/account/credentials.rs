//! Passwords and OAuth2 access tokens (RFC 6749, sections 4.4 and 6).
//!
//! Some providers accept each refresh token only once. A node therefore claims a renewal in the
//! [`TokenStore`], and the other nodes use its result. If the store is unavailable, the node renews
//! on its own, so that mail keeps flowing, and stores the result later.
//!
//! Invariant: a renewal runs to its end even if its caller gives up, so no new token is dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use channel_adapter::{
    Cause, OptionError, Options, ProviderError, Retry, Secrets, TokenStore, Tokens,
};
use platform::Env;
use platform::outbound::address_guard::AddressPolicy;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::account::settings::secure_url;
use crate::servers::refusals;
use crate::servers::wire::{fault, unreachable};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 64 * 1024;
/// How long a claim lasts. It covers a request and storing its result.
const CLAIM_MS: u64 = 15_000;
const _: () = assert!(REQUEST_TIMEOUT.as_millis() < CLAIM_MS as u128);
const CLAIM_INTERVAL: Duration = Duration::from_millis(200);
/// Together, the attempts outlast another node's claim.
const CLAIM_ATTEMPTS_MAX: usize = 100;
const _: () = assert!(CLAIM_ATTEMPTS_MAX as u128 * CLAIM_INTERVAL.as_millis() > CLAIM_MS as u128);
const STORE_INTERVAL: Duration = Duration::from_secs(5);
/// Together, the attempts last an hour. The next renewal then starts its own.
const STORE_ATTEMPTS_MAX: usize = 720;
/// How long a failed renewal is reported without asking the provider again, unless it names a delay.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);
/// The delay after throttling, if the response names none, and the longest that it may name.
pub(crate) const THROTTLE_DELAY: Duration = Duration::from_secs(30);
const THROTTLE_DELAY_MAX: Duration = Duration::from_secs(3_600);
/// The lifetime of a token whose response names none. One that ends earlier is renewed when refused.
const LIFETIME_S: u64 = 3_600;
const PROTOCOL: &str = "OAuth2";

/// What the adapter signs in with.
pub(crate) struct Credentials {
    pub username: String,
    pub secret: Secret,
    was_refused: AtomicBool,
}

#[derive(Clone)]
pub(crate) enum Secret {
    Password(String),
    OAuth(Arc<OAuth>),
}

impl Credentials {
    pub fn new(username: String, secret: Secret) -> Self {
        Self { username, secret, was_refused: AtomicBool::new(false) }
    }

    /// Returns true if the server has refused the latest sign-in.
    pub fn was_refused(&self) -> bool {
        self.was_refused.load(Ordering::Relaxed)
    }

    /// Runs a call that presents the credentials. A token can be revoked before it expires, so the
    /// first refusal of one is followed by a second attempt with a new token.
    pub async fn sign_in<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, ProviderError>
    where
        F: Future<Output = Result<T, ProviderError>>,
    {
        let mut is_last = self.was_refused();
        loop {
            let result = attempt().await;
            let cause = result.as_ref().err().map(|error| error.cause);
            self.was_refused.store(cause.is_some_and(Cause::is_sign_in), Ordering::Relaxed);
            let Secret::OAuth(oauth) = &self.secret else {
                return result;
            };
            if cause != Some(Cause::Credentials) || !oauth.fixed_token.is_empty() {
                return result;
            }
            oauth.forget_token();
            if is_last {
                return result;
            }
            is_last = true;
        }
    }
}

/// Returns the delay that a response asks for.
pub(crate) fn retry_after(response: &reqwest::Response, env: &Env) -> Option<Duration> {
    let value = response.headers().get("retry-after")?.to_str().ok()?;
    let delay = platform::outbound::http::parse_retry_after(value, env.clock.now_ms() / 1000)?;
    Some(delay.min(THROTTLE_DELAY_MAX))
}

/// A provider's token endpoint, with the client's credentials.
pub(crate) struct TokenEndpoint {
    /// Reaches only the addresses that the account may reach.
    pub client: reqwest::Client,
    url: reqwest::Url,
    /// The form fields that are the same in every request.
    fields: Vec<(&'static str, String)>,
    pub secrets: Secrets,
    env: Env,
}

impl TokenEndpoint {
    /// Validates the options that describe the client.
    pub async fn new(options: &Options, env: &Env) -> Result<Self, OptionError> {
        let url = secure_url(options, "oauth_token_url")?;
        let id = options.get("oauth_client_id");
        let secret = options.get("oauth_client_secret");
        if id.is_empty() {
            return Err(OptionError::new("oauth_client_id", "is required with OAuth2"));
        }
        if secret.is_empty() && options.get("oauth_refresh_token").is_empty() {
            return Err(OptionError::new(
                "oauth_client_secret",
                "is required without a refresh token",
            ));
        }
        let policy = AddressPolicy::of(options.allows_private_host());
        let builder =
            platform::outbound::http::client(env, "ca_file", options.get("ca_file"), policy).await;
        let client = builder
            .ok()
            .and_then(|builder| builder.build().ok())
            .ok_or_else(|| OptionError::new("ca_file", "must be a readable PEM file"))?;
        let fields =
            [("client_id", id), ("client_secret", secret), ("scope", options.get("oauth_scope"))];
        let fields = fields.into_iter().filter(|(_, value)| !value.is_empty());
        let fields = fields.map(|(name, value)| (name, value.to_owned())).collect();
        Ok(Self { client, url, fields, secrets: options.secrets(), env: env.clone() })
    }

    /// Presents a grant. Returns the response, which has a valid `access_token`.
    pub async fn request(&self, grant: &[(&'static str, &str)]) -> Result<Value, ProviderError> {
        let mut form = self.fields.clone();
        let mut secrets = self.secrets.clone();
        for (name, value) in grant {
            if matches!(*name, "refresh_token" | "code") {
                secrets = secrets.and(value);
            }
            form.push((*name, (*value).to_owned()));
        }
        let request = self.client.post(self.url.clone()).timeout(REQUEST_TIMEOUT).form(&form);
        let response = request.send().await;
        let response = response.map_err(|error| {
            unreachable(PROTOCOL, &platform::outbound::http::root_cause(&error))
        })?;
        let status = response.status().as_u16();
        let delay = retry_after(&response, &self.env);
        let body = platform::outbound::http::read_body(response, RESPONSE_BYTES_MAX).await;
        let body = body.map_err(|_| failure("sent an unreadable response"))?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let error = text(&body, "error");
        if !(200..300).contains(&status) || !error.is_empty() {
            let description = text(&body, "error_description");
            let (cause, retry) = match (status, delay) {
                (429, _) | (503, Some(_)) => {
                    (Cause::RateLimit, Retry::After(delay.unwrap_or(THROTTLE_DELAY)))
                }
                _ => refusals::of_token(error, description)
                    .filter(|_| status < 500)
                    .unwrap_or((Cause::ProviderFault, Retry::Backoff)),
            };
            let code = if error.is_empty() { format!("HTTP {status}") } else { error.to_owned() };
            let refusal = ProviderError::account(cause, retry, "the OAuth2 server issued no token");
            return Err(refusal.with_reply(code, description, &secrets));
        }
        let token = text(&body, "access_token");
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(failure("returned no access token"));
        }
        Ok(body)
    }
}

/// Returns a string member of a JSON object, which is empty if there is none.
pub(crate) fn text<'v>(object: &'v Value, name: &str) -> &'v str {
    object[name].as_str().unwrap_or_default()
}

/// The tokens of one account, which all of its connections share.
pub(crate) struct OAuth {
    pub endpoint: TokenEndpoint,
    env: Env,
    store: Option<Arc<dyn TokenStore>>,
    /// If not empty, this access token is always used, and nothing is renewed.
    fixed_token: String,
    state: Arc<Mutex<State>>,
}

struct State {
    tokens: Tokens,
    /// Why the last renewal failed, and when the next may begin.
    failure: Option<(ProviderError, Instant)>,
}

impl OAuth {
    /// Validates the `oauth_*` options. `fixed_token` may be empty.
    pub async fn new(options: &Options, env: &Env, fixed_token: &str) -> Result<Self, OptionError> {
        let refresh = options.get("oauth_refresh_token").to_owned();
        let tokens = Tokens { refresh, ..Tokens::default() };
        Ok(Self {
            endpoint: TokenEndpoint::new(options, env).await?,
            env: env.clone(),
            store: options.token_store(),
            fixed_token: fixed_token.to_owned(),
            state: Arc::new(Mutex::new(State { tokens, failure: None })),
        })
    }

    /// Discards the cached access token, unless it is being replaced already.
    fn forget_token(&self) {
        if let Ok(mut state) = self.state.try_lock() {
            state.tokens.access.clear();
        }
    }

    /// Returns an access token. It is cached for nine tenths of its lifetime.
    pub async fn access_token(self: &Arc<Self>) -> Result<String, ProviderError> {
        if !self.fixed_token.is_empty() {
            return Ok(self.fixed_token.clone());
        }
        let mut state = self.state.clone().lock_owned().await;
        if self.is_fresh(&state.tokens) {
            return Ok(state.tokens.access.clone());
        }
        if let Some((error, next_attempt)) = &state.failure
            && Instant::now() < *next_attempt
        {
            return Err(error.clone());
        }
        let oauth = self.clone();
        let renewal = async move {
            let renewed = oauth.renew(&mut state.tokens).await;
            state.failure = renewed.clone().err().map(|error| {
                let pause =
                    if let Retry::After(delay) = error.retry { delay } else { FAILURE_PAUSE };
                (error, Instant::now() + pause)
            });
            renewed.map(|()| state.tokens.access.clone())
        };
        let finished = self.env.edge.spawn("OAuth2 renewal", renewal).await;
        finished.unwrap_or_else(|_| Err(failure("was interrupted")))
    }

    fn is_fresh(&self, tokens: &Tokens) -> bool {
        !tokens.access.is_empty() && self.env.clock.now_ms() < tokens.renew_wall_ms
    }

    async fn renew(&self, tokens: &mut Tokens) -> Result<(), ProviderError> {
        let Some(store) = &self.store else {
            return self.request(tokens).await;
        };
        self.claim(store.as_ref(), tokens).await;
        if self.is_fresh(tokens) {
            return Ok(());
        }
        let renewed = self.request(tokens).await;
        // After a failure too, because that ends the claim.
        let is_stored = publish(store.as_ref(), tokens).await;
        if renewed.is_ok() && !is_stored {
            let task = publish_later(store.clone(), tokens.clone());
            self.env.edge.spawn("OAuth2 tokens", task).detach();
        }
        renewed
    }

    /// Takes over newer tokens from the store. Unless they are fresh, waits for the right to renew.
    async fn claim(&self, store: &dyn TokenStore, tokens: &mut Tokens) {
        for _ in 0..CLAIM_ATTEMPTS_MAX {
            let Ok((stored, revision)) = store.load().await else {
                return;
            };
            let now_ms = self.env.clock.now_ms();
            let is_claimed = now_ms < stored.claimed_until_wall_ms;
            if stored.generation > tokens.generation {
                *tokens = Tokens { claimed_until_wall_ms: 0, ..stored };
            }
            if self.is_fresh(tokens) {
                return;
            }
            let claimed = Tokens { claimed_until_wall_ms: now_ms + CLAIM_MS, ..tokens.clone() };
            if !is_claimed && store.replace(revision, &claimed).await != Ok(false) {
                return;
            }
            sleep(CLAIM_INTERVAL).await;
        }
    }

    async fn request(&self, tokens: &mut Tokens) -> Result<(), ProviderError> {
        let grant = match tokens.refresh.as_str() {
            "" => vec![("grant_type", "client_credentials")],
            refresh => vec![("grant_type", "refresh_token"), ("refresh_token", refresh)],
        };
        let response = self.endpoint.request(&grant).await?;
        // Microsoft's older endpoint sends the number as a string.
        let lifetime_s = response["expires_in"].as_u64();
        let lifetime_s = lifetime_s.or_else(|| text(&response, "expires_in").parse().ok());
        let lifetime_s = lifetime_s.unwrap_or(LIFETIME_S).min(86_400);
        tokens.generation += 1;
        tokens.renew_wall_ms = self.env.clock.now_ms() + lifetime_s * 900;
        text(&response, "access_token").clone_into(&mut tokens.access);
        let rotated = text(&response, "refresh_token");
        if !rotated.is_empty() && !tokens.refresh.is_empty() {
            rotated.clone_into(&mut tokens.refresh);
        }
        Ok(())
    }
}

/// Stores tokens, unless newer ones are stored. Returns false if that must be repeated.
async fn publish(store: &dyn TokenStore, tokens: &Tokens) -> bool {
    let Ok((stored, revision)) = store.load().await else {
        return false;
    };
    if stored.generation > tokens.generation {
        return true;
    }
    store.replace(revision, tokens).await.unwrap_or_else(|error| error.cause == Cause::SignedOut)
}

async fn publish_later(store: Arc<dyn TokenStore>, tokens: Tokens) {
    for _ in 0..STORE_ATTEMPTS_MAX {
        sleep(STORE_INTERVAL).await;
        if publish(store.as_ref(), &tokens).await {
            return;
        }
    }
    tracing::warn!("failed to store a mailbox's renewed tokens; it may need a new sign-in");
}

pub(crate) fn failure(problem: &str) -> ProviderError {
    fault(PROTOCOL, problem)
}
