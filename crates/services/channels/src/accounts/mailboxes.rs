//! The RPCs that check, test and connect a mailbox.
//!
//! Invariant: mail that arrives after a mailbox's first successful check becomes a request, however
//! long the admin then takes to connect it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use channel_adapter::{Cause, OptionError, Options, ProviderError, Retry};
use channel_mail::{MailClient, SPEC, suggest_servers};
use kit::wording::locales;
use kit::{CONTROL_GROUP, authorize_private_host, not_allowed, require};
use ports::requests::errors::{RefusalExt as _, field_invalid};
use ports::requests::validate;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use tokio::time::timeout;

use crate::accounts::grants::StoredTokens;
use crate::accounts::problems::to_problem;
use crate::accounts::settings::change;
use crate::model::{hash, secret_name};
use crate::service::{Channels, no_adapter, value_or_default};
use crate::stored::{Account, MailSignIn};
use crate::v1::{self, ChannelSettings, MailboxSource};

/// How long a server may take. It leaves time to respond within a call's deadline.
const SERVER_TIMEOUT: Duration = Duration::from_secs(8);
const _: () =
    assert!(SERVER_TIMEOUT.as_millis() < ports::requests::limits::UNARY_DEADLINE.as_millis());
const REFERENCE_CHARS: usize = 8;
/// Starts a reference. Without it, a caller could find the digits of any subject one by one.
const REFERENCE_PREFIX: &str = "check-";
/// The options that decide which folder of which mailbox a cursor belongs to.
const MAILBOX_OPTIONS: [&str; 3] = ["address", "imap_host", "graph_url"];
/// The options that a new sign-in to the same mailbox keeps.
const KEPT_OPTIONS: [&str; 3] = ["subject", "size_max_mib", "imap_mailbox"];

kit::declare_handlers!(|service: &Arc<Channels>, request, call| {
    v1::SuggestMailServersRequest => suggest(service, request, call).await,
    v1::CheckMailboxRequest => Box::pin(check(service, request, call)).await,
    v1::SendTestMailRequest => Box::pin(send_test(service, request, call)).await,
    v1::FindTestMailRequest => Box::pin(find_test(service, request, call)).await,
    v1::ConnectMailboxRequest => Box::pin(connect(service, request, call)).await,
    v1::ListUndeliveredStaffMailRequest => service.undelivered_staff_mail().await,
    v1::SetStaffMailboxRequest => service.set_staff_mailbox(request, call).await,
    v1::PreviewAcknowledgmentRequest => Ok(service.preview_acknowledgment(request)),
});

/// Describes a failure to send, or else one to receive or to sign in.
pub(crate) fn explain(error: &ProviderError, outgoing: bool) -> v1::MailProblem {
    v1::MailProblem { problem: Some(to_problem(error)), outgoing }
}

fn invalid_option(error: OptionError) -> Refusal {
    field_invalid(&format!("options.{}", error.name), error.problem)
}

fn options_of(sign_in: &MailSignIn) -> Result<Options, Refusal> {
    let given = sign_in.options.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let options = Options::new(SPEC.options, given).map_err(invalid_option)?;
    Ok(options.with_private_host(sign_in.allow_private_host))
}

/// Returns a client for a mailbox, and its sign-in unless the mailbox is connected.
async fn client_for(
    service: &Channels,
    source: Option<&MailboxSource>,
    call: &ForwardCall,
) -> Result<(MailClient, Option<MailSignIn>), Refusal> {
    let source = source.ok_or_else(|| field_invalid("mailbox", "is required"))?;
    let sign_in = if !source.sign_in.is_empty() {
        service.open_sign_in(call, &source.sign_in)?
    } else if !source.account.is_empty() {
        return Ok((connected_client(service, &source.account).await?, None));
    } else {
        authorize_private_host(call, source.allow_private_host, false)?;
        // The check could use up a refresh token that nothing stores yet.
        let has_token = source.options.contains_key("oauth_refresh_token");
        require(!has_token, "options.oauth_refresh_token", "can be given only to SetChannel")?;
        MailSignIn {
            options: source.options.clone(),
            allow_private_host: source.allow_private_host,
            ..MailSignIn::default()
        }
    };
    let options = options_of(&sign_in)?;
    let client = MailClient::new(&options, &service.context.env, &sign_in.access_token).await;
    Ok((client.map_err(invalid_option)?, Some(sign_in)))
}

async fn connected_client(service: &Channels, name: &str) -> Result<MailClient, Refusal> {
    let context = &service.context;
    if context.store.is_outbound_paused() {
        return Err(not_allowed("channels are paused after a restore"));
    }
    // Both records come from one snapshot, so that the secrets belong to these servers.
    let control = context.store.local_control();
    let account = control.get::<Account>(name)?.ok_or_else(|| no_adapter(name))?.value;
    let settings = account.settings();
    require(settings.adapter == SPEC.name, "account", "must use the adapter `email`")?;
    let mut stored = MailSignIn {
        options: settings.options,
        allow_private_host: settings.allow_private_host,
        ..MailSignIn::default()
    };
    stored.options.extend(service.secrets(control.get(&secret_name(name))?)?);
    let tokens = Arc::new(StoredTokens::new(context, &account));
    let options = options_of(&stored)?.with_token_store(tokens);
    MailClient::new(&options, &context.env, "").await.map_err(invalid_option)
}

async fn in_time<T>(
    call: impl Future<Output = Result<T, ProviderError>>,
) -> Result<T, ProviderError> {
    let late = |_| {
        Err(ProviderError::account(
            Cause::Unreachable,
            Retry::Backoff,
            "the server did not respond",
        ))
    };
    timeout(SERVER_TIMEOUT, call).await.unwrap_or_else(late)
}

async fn suggest(
    service: &Channels,
    request: &v1::SuggestMailServersRequest,
    call: &ForwardCall,
) -> Result<v1::SuggestMailServersResponse, Refusal> {
    authorize_private_host(call, request.allow_private_host, false)?;
    let env = &service.context.env;
    let found = suggest_servers(env, &request.address, request.allow_private_host).await;
    let found = found.ok_or_else(|| field_invalid("address", "must be an email address"))?;
    let mut options = HashMap::new();
    for (protocol, server) in [("imap", found.incoming), ("smtp", found.outgoing)] {
        options.insert(format!("{protocol}_host"), server.host);
        options.insert(format!("{protocol}_port"), server.port.to_string());
        options.insert(format!("{protocol}_security"), server.security.to_owned());
    }
    Ok(v1::SuggestMailServersResponse { options, guessed: found.is_guess })
}

async fn check(
    service: &Channels,
    request: &v1::CheckMailboxRequest,
    call: &ForwardCall,
) -> Result<v1::CheckMailboxResponse, Refusal> {
    let (client, sign_in) = client_for(service, request.mailbox.as_ref(), call).await?;
    let checks = futures::join!(in_time(client.inspect()), in_time(client.check_sending()));
    let mut response = v1::CheckMailboxResponse::default();
    match checks {
        (Err(error), _) => response.problem = Some(explain(&error, false)),
        (_, Err(error)) => response.problem = Some(explain(&error, true)),
        (Ok(contents), Ok(())) => {
            response.unread_count = contents.unread_count;
            if let Some(mut sign_in) = sign_in {
                if sign_in.end_cursor.is_empty() {
                    sign_in.end_cursor = contents.end_cursor;
                }
                response.sign_in = service.seal_sign_in(call, &sign_in)?;
            }
        }
    }
    Ok(response)
}

async fn send_test(
    service: &Channels,
    request: &v1::SendTestMailRequest,
    call: &ForwardCall,
) -> Result<v1::SendTestMailResponse, Refusal> {
    validate::request_id(&request.request_id)?;
    let (client, _) = client_for(service, request.mailbox.as_ref(), call).await?;
    let mut digits = hash(&[request.request_id.as_str()]);
    digits.truncate(REFERENCE_CHARS);
    let reference = format!("{REFERENCE_PREFIX}{digits}");
    let values = [("reference", reference.as_str()), ("address", client.address())];
    let subject = locales::format(&request.language, "server.channels.testSubject", &values);
    let text = locales::format(&request.language, "server.channels.testText", &values);
    let recipient = match request.address.as_str() {
        "" => client.address(),
        address => address,
    };
    let sent = in_time(client.send_test(recipient, &subject, &text)).await;
    let problem = sent.err().map(|error| explain(&error, true));
    Ok(v1::SendTestMailResponse { problem, reference })
}

async fn find_test(
    service: &Channels,
    request: &v1::FindTestMailRequest,
    call: &ForwardCall,
) -> Result<v1::FindTestMailResponse, Refusal> {
    let reference = &request.reference;
    let digits = reference.strip_prefix(REFERENCE_PREFIX).unwrap_or_default();
    let is_valid =
        digits.len() == REFERENCE_CHARS && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    require(is_valid, "reference", "must come from SendTestMail")?;
    let (client, _) = client_for(service, request.mailbox.as_ref(), call).await?;
    let mut response = v1::FindTestMailResponse::default();
    match in_time(client.find_test(reference)).await {
        Ok(Some(arrival)) => {
            response.arrived = true;
            response.signed = arrival.is_signed;
        }
        Ok(None) => {}
        // The caller looks again.
        Err(error) if error.is_throttling() => {}
        Err(error) => response.problem = Some(explain(&error, false)),
    }
    Ok(response)
}

fn option_of(options: &HashMap<String, String>, name: &str) -> String {
    options.get(name).map(|value| value.to_ascii_lowercase()).unwrap_or_default()
}

/// Replaces the servers and the credentials. Returns true if the mailbox is still the same.
fn apply_sign_in(settings: &mut ChannelSettings, sign_in: &MailSignIn) -> bool {
    let mut before = std::mem::replace(&mut settings.options, sign_in.options.clone());
    let is_equal = |name: &str| option_of(&before, name) == option_of(&sign_in.options, name);
    let is_same = settings.adapter == SPEC.name && MAILBOX_OPTIONS.into_iter().all(is_equal);
    if is_same {
        before.retain(|name, _| KEPT_OPTIONS.contains(&name.as_str()));
        for (name, value) in before {
            settings.options.entry(name).or_insert(value);
        }
    }
    // An empty value removes a stored secret.
    for secret in SPEC.options.iter().filter(|spec| spec.secret) {
        settings.options.entry(secret.name.to_owned()).or_default();
    }
    SPEC.name.clone_into(&mut settings.adapter);
    settings.allow_private_host = sign_in.allow_private_host;
    is_same
}

/// Refuses a mailbox that another account reads, because each mail would become two requests.
fn check_unused(service: &Channels, account: &str, sign_in: &MailSignIn) -> Result<(), Refusal> {
    let address = option_of(&sign_in.options, "address");
    for other in service.context.store.local_control().all::<Account>()? {
        let is_same = option_of(&other.value.settings().options, "address") == address;
        if is_same && other.value.name != account {
            let refused = not_allowed(format!("another channel already reads {address}"));
            return Err(refused.with("cause", "mailboxInUse"));
        }
    }
    Ok(())
}

async fn connect(
    service: &Channels,
    request: &v1::ConnectMailboxRequest,
    call: &ForwardCall,
) -> Result<v1::ConnectMailboxResponse, Refusal> {
    let store = &service.context.store;
    let name = &request.account;
    service.context.channel_account(name)?;
    let mut sign_in = None;
    if !request.sign_in.is_empty() {
        let opened = service.open_sign_in(call, &request.sign_in)?;
        require(!opened.end_cursor.is_empty(), "sign_in", "must come from CheckMailbox")?;
        check_unused(service, name, &opened)?;
        sign_in = Some(opened);
    }
    let sign_in = sign_in.as_ref();
    let rule = || async {
        let stored = store.get::<Account>(CONTROL_GROUP, name).await?;
        require(stored.is_some() || sign_in.is_some(), "sign_in", "is required")?;
        let before = value_or_default(stored.as_ref());
        let mut settings = before.settings();
        let is_same = sign_in.is_none_or(|sign_in| apply_sign_in(&mut settings, sign_in));
        if settings.adapter == SPEC.name {
            settings.options.insert("sender_name".to_owned(), request.sender_name.clone());
        }
        settings.acknowledgment.clone_from(&request.acknowledgment);
        let (mut account, mut writes) = change(service, call, name, before, &settings).await?;
        if let Some(sign_in) = sign_in.filter(|_| !is_same) {
            account.connected_wall_ms = service.context.now_ms();
            account.start_cursor.clear();
            if !request.read_existing {
                account.start_cursor.clone_from(&sign_in.end_cursor);
            }
        }
        writes.create_or_update(stored.as_ref(), &account);
        Ok((writes, ()))
    };
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    Ok(v1::ConnectMailboxResponse {
        channel: crate::accounts::settings::written(service, name).await?.channel,
    })
}
