//! The apps that are registered with Google and Microsoft, and the sign-in through them.
//!
//! The caller keeps the state of a sign-in, so any node can continue it, and an abandoned one leaves
//! nothing behind.
//!
//! Invariant: that state is encrypted, opens only for the same caller, and expires after an hour.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use channel_mail::{Consent, Hosting};
use kit::token::TokenPurpose;
use kit::{
    CONTROL_GROUP, HOUR_MS, ProviderSignIn, SealedValue, Transaction, authorize_private_host,
    not_allowed, principal, require,
};
use ports::requests::errors::{RefusalExt as _, field_invalid, internal};
use prost::Message as _;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::accounts::mailboxes::explain;
use crate::service::Channels;
use crate::stored::{MailSignIn, SignInAttempt};
use crate::v1::{self, MailApp, MailProvider};

const ATTEMPT: TokenPurpose = TokenPurpose::MailAttempt;
const SIGN_IN: TokenPurpose = TokenPurpose::MailSignIn;

kit::declare_handlers!(|service: &Arc<Channels>, request, call| {
    v1::ListMailAppsRequest => list_apps(service).await,
    v1::SetMailAppRequest => set_app(service, request, call).await,
    v1::StartMailSignInRequest => start(service, request, call).await,
    v1::FinishMailSignInRequest => finish(service, request, call).await,
});

fn expired() -> Refusal {
    not_allowed("the sign-in has expired; sign in to the mailbox again").with("cause", "signIn")
}

/// Returns the scope that limits a token to one caller.
fn scope_of(call: &ForwardCall) -> Result<String, Refusal> {
    let caller = principal(call)?;
    Ok(format!("{}/{}", caller.role, caller.name))
}

fn app_name(provider: MailProvider) -> String {
    format!("mail-app/{}", provider.as_str_name())
}

impl Channels {
    fn wrap(
        &self,
        call: &ForwardCall,
        purpose: TokenPurpose,
        value: &[u8],
    ) -> Result<String, Refusal> {
        let expires_wall_ms = self.context.now_ms() + HOUR_MS;
        Ok(self.context.sign_private_token(
            purpose.within(&scope_of(call)?),
            value,
            expires_wall_ms,
        ))
    }

    fn open(
        &self,
        call: &ForwardCall,
        purpose: TokenPurpose,
        text: &str,
    ) -> Result<Vec<u8>, Refusal> {
        let token = self.context.verify_private_token(purpose.within(&scope_of(call)?), text);
        token.map(|token| token.payload).map_err(|_| expired())
    }

    /// Encrypts a sign-in for the caller.
    pub(crate) fn seal_sign_in(
        &self,
        call: &ForwardCall,
        sign_in: &MailSignIn,
    ) -> Result<String, Refusal> {
        self.wrap(call, SIGN_IN, &sign_in.encode_to_vec())
    }

    /// Decrypts a sign-in. Returns `NOT_ALLOWED` if it is forged, expired or another caller's.
    pub(crate) fn open_sign_in(
        &self,
        call: &ForwardCall,
        text: &str,
    ) -> Result<MailSignIn, Refusal> {
        MailSignIn::decode(self.open(call, SIGN_IN, text)?.as_slice()).map_err(|_| expired())
    }
}

async fn stored_app(
    service: &Channels,
    provider: MailProvider,
) -> Result<Option<MailApp>, Refusal> {
    let name = app_name(provider);
    let Some(sealed) = service.context.store.get::<SealedValue>(CONTROL_GROUP, &name).await? else {
        return Ok(None);
    };
    let bytes = service.context.vault.open(&sealed.value)?;
    MailApp::decode(bytes.as_slice()).map(Some).map_err(|_| internal("a mail app is corrupt"))
}

async fn list_apps(service: &Channels) -> Result<v1::ListMailAppsResponse, Refusal> {
    let mut apps = Vec::new();
    for provider in [MailProvider::Google, MailProvider::Microsoft] {
        if let Some(app) = stored_app(service, provider).await? {
            apps.push(MailApp { client_secret: String::new(), ..app });
        }
    }
    Ok(v1::ListMailAppsResponse { apps })
}

async fn set_app(
    service: &Channels,
    request: &v1::SetMailAppRequest,
    call: &ForwardCall,
) -> Result<v1::SetMailAppResponse, Refusal> {
    let context = &service.context;
    let app = &request.app.clone().unwrap_or_default();
    authorize_private_host(call, app.allow_private_host, false)?;
    let is_name = app.tenant.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-'));
    require(is_name, "tenant", "must be a directory's ID or domain")?;
    if !app.authorization_url.is_empty() {
        context.check_url("authorization_url", &app.authorization_url, true).await?;
    }
    for name in app.options.keys() {
        let specs = channel_mail::SPEC.options;
        let is_public = specs.iter().any(|spec| spec.name == name.as_str() && !spec.secret);
        require(is_public, "options", "must name options of the adapter that are not secret")?;
    }
    let rule = || async {
        let mut writes = Transaction::default();
        writes.put(&context.vault.seal(&app_name(app.provider()), &app.encode_to_vec()));
        writes.audit_detail("provider", app.provider().as_str_name().to_owned());
        Ok((writes, ()))
    };
    context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let shown = context.store.read_back(list_apps(service)).await?;
    Ok(v1::SetMailAppResponse {
        app: shown.apps.into_iter().find(|shown| shown.provider == app.provider),
    })
}

async fn consent_for(
    service: &Channels,
    request: &v1::StartMailSignInRequest,
) -> Result<Consent, Refusal> {
    let app = stored_app(service, request.provider()).await?;
    let app = app.ok_or_else(|| not_allowed("register an app with this provider first"))?;
    let hosting = match request.provider() {
        MailProvider::Microsoft if request.use_imap => Hosting::MicrosoftImap,
        MailProvider::Microsoft => Hosting::MicrosoftGraph,
        _ => Hosting::Google,
    };
    let mut consent = Consent::new(hosting, &app.tenant);
    if !app.authorization_url.is_empty() {
        consent.authorization_url = app.authorization_url;
    }
    consent.allows_private_host = app.allow_private_host;
    consent.options.extend(app.options);
    if hosting != Hosting::MicrosoftGraph {
        consent.options.remove("graph_url");
    }
    consent.options.insert("oauth_client_id".to_owned(), app.client_id);
    consent.options.insert("oauth_client_secret".to_owned(), app.client_secret);
    Ok(consent)
}

async fn start(
    service: &Channels,
    request: &v1::StartMailSignInRequest,
    call: &ForwardCall,
) -> Result<v1::StartMailSignInResponse, Refusal> {
    let is_address = request.shared_address.is_empty() || request.shared_address.contains('@');
    require(is_address, "shared_address", "must be an email address")?;
    let address = &request.redirect_url;
    service.context.check_return_address("redirect_url", ProviderSignIn::Mailbox, address)?;
    let consent = consent_for(service, request).await?;
    let random_text = || {
        let mut bytes = [0; 32];
        service.context.env.random.fill(&mut bytes);
        URL_SAFE_NO_PAD.encode(bytes)
    };
    let attempt = SignInAttempt {
        request: Some(request.clone()),
        state: random_text(),
        verifier: random_text(),
    };
    let url = consent.url(&request.redirect_url, &attempt.state, &attempt.verifier);
    Ok(v1::StartMailSignInResponse {
        url: url.ok_or_else(|| field_invalid("authorization_url", "must be a URL"))?,
        attempt: service.wrap(call, ATTEMPT, &attempt.encode_to_vec())?,
    })
}

async fn finish(
    service: &Channels,
    request: &v1::FinishMailSignInRequest,
    call: &ForwardCall,
) -> Result<v1::FinishMailSignInResponse, Refusal> {
    let bytes = service.open(call, ATTEMPT, &request.attempt)?;
    let attempt = SignInAttempt::decode(bytes.as_slice()).map_err(|_| expired())?;
    if attempt.state != request.state {
        return Err(expired());
    }
    let started = attempt.request.unwrap_or_default();
    let consent = consent_for(service, &started).await?;
    let redeemed = consent.redeem(
        &service.context.env,
        &request.code,
        &started.redirect_url,
        &attempt.verifier,
        &started.shared_address,
    );
    let granted = match redeemed.await {
        Ok(granted) => granted,
        Err(error) => {
            let problem = Some(explain(&error, false));
            return Ok(v1::FinishMailSignInResponse { problem, ..Default::default() });
        }
    };
    let address = granted.options.get("address").cloned().unwrap_or_default();
    let sign_in = MailSignIn {
        options: granted.options.into_iter().collect(),
        allow_private_host: consent.allows_private_host,
        access_token: granted.access_token,
        end_cursor: String::new(),
    };
    let sign_in = service.seal_sign_in(call, &sign_in)?;
    Ok(v1::FinishMailSignInResponse { problem: None, sign_in, address })
}
