//! One-time codes, which prove that a conversation's customer also owns another identity.

use std::sync::Arc;

use proto_api::v1::transcript_item::Content;
use proto_api::v1::{ConversationSummary, Refusal, SupervisorServiceGetTranscriptRequest, author};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::field_invalid;
use requests::validate;
use service_kit::{Address, Stored, Transaction, locales, not_allowed, principal};

use crate::access::require_may_verify;
use crate::model::{address_of, cell_of, hash_of};
use crate::profiles::require_member;
use crate::stored::{Code, Profile};
use crate::{Service, v1};

const LIFETIME_MS: u64 = 10 * 60 * 1_000;
const ATTEMPTS_MAX: u32 = 5;
/// How often one code is sent. There is no new code until it expires.
const SENDS_MAX: usize = 3;
/// The number of items at the end of a transcript in which the customer's code is looked for.
const RECENT_ITEMS: u64 = 50;

service_kit::entity!(|code| Code {
    kind: "customer_code",
    id: code.id.clone(),
    expires_at_ms: code.expires_wall_ms,
});

service_kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::SendVerificationCodeRequest => send(service, request, call).await,
    v1::ConfirmVerificationCodeRequest => confirm(service, request, call).await,
});

fn code_id(profile: &Profile, identity: &Address) -> String {
    format!("{}/{}", profile.id, hash_of(identity))
}

async fn send(
    service: &Service,
    request: &v1::SendVerificationCodeRequest,
    call: &ForwardCall,
) -> Result<v1::SendVerificationCodeResponse, Refusal> {
    validate::request_id(&request.request_id)?;
    let identity = address_of(request.identity.as_ref())?;
    let profile = service.visible(&request.customer_id, call).await?.value;
    require_member(&profile, &identity)?;
    let channels = service.context.links.channels.get()?;
    if channels.info(&identity.account).is_none() {
        return Err(not_allowed("the identity's account has no adapter"));
    }
    let cell = cell_of(&profile.id)?;
    let id = code_id(&profile, &identity);
    let before = service.context.store.get::<Code>(cell, &id).await?;
    let live = before.as_ref().map(|before| before.value.clone());
    let live = live.filter(|code| service.context.now_ms() < code.expires_wall_ms);
    let mut code = live.unwrap_or_else(|| Code {
        id,
        digits: format!("{:06}", service.context.env.random.below(1_000_000)),
        expires_wall_ms: service.context.now_ms() + LIFETIME_MS,
        ..Code::default()
    });
    if !code.request_ids.contains(&request.request_id) {
        if code.request_ids.len() >= SENDS_MAX || code.attempts >= ATTEMPTS_MAX {
            let message = "too many attempts to verify this identity; try again in ten minutes";
            return Err(not_allowed(message));
        }
        code.request_ids.push(request.request_id.clone());
        let mut writes = Transaction::default();
        writes.create_or_update(before.as_ref(), &code);
        service.commit(cell, writes).await?;
    }
    let values = [("code", code.digits.as_str())];
    let text =
        locales::format(&profile.details().language, "server.customers.verificationCode", &values);
    let key = format!("code-{}", request.request_id);
    channels.send(&identity, &key, &text).await?;
    Ok(v1::SendVerificationCodeResponse {})
}

/// Returns true if a recent message from the customer contains the code, with any separators.
async fn has_written(
    service: &Service,
    conversation: &ConversationSummary,
    code: &str,
    call: &ForwardCall,
) -> Result<bool, Refusal> {
    let read = SupervisorServiceGetTranscriptRequest {
        conversation_id: conversation.conversation_id.clone(),
        after_sequence: conversation.last_sequence.saturating_sub(RECENT_ITEMS),
        ..Default::default()
    };
    let page = service.context.api.call_as_caller(&read, call).await?;
    Ok(page.items.into_iter().any(|item| match item.content {
        Some(Content::Message(message)) => {
            let digits = message.text.replace(|character: char| !character.is_ascii_digit(), "");
            let author = message.author.unwrap_or_default();
            author.kind() == author::Kind::Customer && digits.contains(code)
        }
        _ => false,
    }))
}

/// Returns the identity of the open conversation in which the customer gave the code.
async fn witness(
    service: &Service,
    request: &v1::ConfirmVerificationCodeRequest,
    call: &ForwardCall,
) -> Result<Address, Refusal> {
    let api = &service.context.api;
    let conversation = api.conversation_as_caller(&request.conversation_id, call).await?;
    if conversation.ended_wall_ms != 0 {
        return Err(not_allowed("the conversation has ended"));
    }
    // With a forged sender, a stranger could link their own phone to the victim's address.
    let channels = service.context.links.channels.get()?;
    if (channels.info(&conversation.account)).is_some_and(|channel| channel.is_email) {
        return Err(not_allowed(
            "an email does not prove its sender; send the code to the email address, and ask for it on another channel",
        ));
    }
    // Otherwise an agent could send the code to their own phone, and link that to the customer.
    if require_may_verify(principal(call)?).is_err()
        && !has_written(service, &conversation, request.code.trim(), call).await?
    {
        return Err(not_allowed("the customer has not written this code in the conversation"));
    }
    Ok(Address::of(&conversation))
}

async fn confirm(
    service: &Service,
    request: &v1::ConfirmVerificationCodeRequest,
    call: &ForwardCall,
) -> Result<v1::ConfirmVerificationCodeResponse, Refusal> {
    let identity = &address_of(request.identity.as_ref())?;
    let rule = |found: Stored<Profile>| async move {
        let mut profile = found.value.clone();
        require_member(&profile, identity)?;
        let witness = witness(service, request, call).await?;
        if profile.member(&witness).is_none() {
            let problem = "is not a conversation of this customer";
            return Err(field_invalid("conversation_id", problem));
        }
        let wrong = || field_invalid("code", "is wrong or has expired");
        let cell = cell_of(&profile.id)?;
        let id = code_id(&profile, identity);
        let before = service.context.store.get::<Code>(cell, &id).await?;
        let before = before.ok_or_else(wrong)?;
        let mut code = before.value.clone();
        if code.attempts >= ATTEMPTS_MAX || code.expires_wall_ms <= service.context.now_ms() {
            return Err(wrong());
        }
        // The attempt counts before the comparison, so that concurrent guesses are limited too.
        code.attempts += 1;
        let mut count = Transaction::default();
        count.update(&before, &code);
        service.commit(cell, count).await?;
        if code.digits != request.code.trim() {
            return Err(wrong());
        }
        let unused_group = service.context.env.random.uuid();
        profile.prove(&[identity.clone(), witness], &unused_group);
        let mut writes = service.save(Some(&found), profile)?;
        writes.delete::<Code>(&id);
        Ok((writes, v1::ConfirmVerificationCodeResponse {}))
    };
    let target = (request.customer_id.as_str(), request.request_id.as_str());
    service.change(call, target, rule).await
}
