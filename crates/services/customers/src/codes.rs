//! One-time codes, which prove that a conversation's customer also owns another identity.
//!
//! Invariant: the customer has written both the address and the code in their conversation. A staff
//! member who receives a code at their own address cannot link it by having the customer repeat digits.

use std::sync::Arc;

use kit::wording::locales;
use kit::{Address, Credential, Stored, Transaction, not_allowed, retry_on_conflict};
use ports::requests::errors::field_invalid;
use ports::requests::validate;
use proto_api::v1::transcript_item::Content;
use proto_api::v1::{ConversationSummary, Refusal, SupervisorServiceGetTranscriptRequest, author};
use proto_internal::raft::v1::ForwardCall;

use crate::address_form::TWILIO_WHATSAPP;
use crate::model::{cell_of, hash_of};
use crate::profiles::require_member;
use crate::stored::{Code, Profile};
use crate::{CodeMessage, Customers, v1};

const LIFETIME_MS: u64 = 10 * 60 * 1_000;
const ATTEMPTS_MAX: u32 = 5;
/// How often one code is sent. There is no new code until it expires.
const SENDS_MAX: usize = 3;
/// The number of items at the end of a transcript in which the customer's code is looked for.
const RECENT_ITEMS: u64 = 50;
/// How many final digits identify a phone number, which customers write without its country code.
const NUMBER_DIGITS: usize = 9;

/// What precedes the six digits of a verification code in a message. It marks a code that a mail
/// quotes, which staff must not see.
pub const VERIFICATION_CODE_PREFIX: &str = "VERIFY-";

kit::entity!(|code| Code {
    kind: "customer_code",
    id: code.id.clone(),
    expires_at_ms: code.expires_wall_ms,
});

kit::declare_handlers!(|service: &Arc<Customers>, request, call| {
    v1::SendVerificationCodeRequest where cell = service.common_cell(&[&request.customer_id], &[])
        => send(service, request, call).await,
    v1::ConfirmVerificationCodeRequest
        where cell = service.common_cell(&[&request.customer_id], &[])
        => confirm(service, request, call).await,
});

fn code_id(profile: &Profile, identity: &Address) -> String {
    format!("{}/{}", profile.id, hash_of(identity))
}

impl Code {
    pub(crate) fn credential(&self, cell: u32) -> Credential {
        Credential::new(cell, &["verification code", &self.id, &self.expires_wall_ms.to_string()])
    }
}

/// Returns the writes that add a sending to the current code with this ID, or to a new one.
async fn count_send(
    service: &Customers,
    cell: u32,
    id: &str,
    request_id: &str,
) -> Result<Transaction, Refusal> {
    let before = service.context.store.get::<Code>(cell, id).await?;
    let live = before.as_ref().map(|before| before.value.clone());
    let live = live.filter(|code| service.context.now_ms() < code.expires_wall_ms);
    let mut code = live.unwrap_or_else(|| Code {
        id: id.to_owned(),
        digits: format!("{:06}", service.context.env.random.below(1_000_000)),
        expires_wall_ms: service.context.now_ms() + LIFETIME_MS,
        ..Code::default()
    });
    if service.context.is_revoked(&code.credential(cell)).await? {
        return Err(not_allowed(
            "an answer by email has revoked the code; try again in ten minutes",
        ));
    }
    if code.request_ids.len() >= SENDS_MAX || code.attempts >= ATTEMPTS_MAX {
        let message = "too many attempts to verify this identity; try again in ten minutes";
        return Err(not_allowed(message));
    }
    code.request_ids.push(request_id.to_owned());
    let mut writes = Transaction::default();
    writes.create_or_update(before.as_ref(), &code);
    Ok(writes)
}

async fn send(
    service: &Customers,
    request: &v1::SendVerificationCodeRequest,
    call: &ForwardCall,
) -> Result<v1::SendVerificationCodeResponse, Refusal> {
    validate::request_id(&request.request_id)?;
    let identity = service.identity_of(request.identity.as_ref()).await?;
    let profile = service.visible(&request.customer_id, call).await?.value;
    require_member(&profile, &identity)?;
    let channels = service.channels.get()?;
    if channels.info(&identity.account).is_none() {
        return Err(not_allowed("the identity's account has no adapter"));
    }
    let cell = cell_of(&profile.id)?;
    let id = code_id(&profile, &identity);
    let store = &service.context.store;
    let rule = || async { Ok((count_send(service, cell, &id, &request.request_id).await?, ())) };
    store.write(call, cell, &request.request_id, rule).await?;
    // A retry completes the sending, unless its code has been used or has expired.
    let code = store.read_back(store.get::<Code>(cell, &id)).await?.map(|read| read.value);
    let is_own = |code: &Code| {
        code.request_ids.contains(&request.request_id)
            && service.context.now_ms() < code.expires_wall_ms
    };
    let Some(code) = code.filter(is_own) else {
        return Ok(v1::SendVerificationCodeResponse {});
    };
    let credential = &code.credential(cell);
    let marked = format!("{VERIFICATION_CODE_PREFIX}{}", code.digits);
    let values = [("code", marked.as_str())];
    let language = &profile.details().language;
    let text = &locales::format(language, "server.customers.verificationCode", &values);
    let key = &format!("code-{}", request.request_id);
    store.end_leader_reads().await?;
    channels.send(&identity, CodeMessage { key, text, language, credential }).await?;
    Ok(v1::SendVerificationCodeResponse {})
}

fn digits_of(text: &str) -> String {
    text.replace(|character: char| !character.is_ascii_digit(), "")
}

/// Returns true if a text names an address: a number with any separators, or else the whole address.
fn names_address(text: &str, address: &str) -> bool {
    let number = address.trim_start_matches(TWILIO_WHATSAPP).trim_start_matches('+');
    if number.bytes().all(|byte| byte.is_ascii_digit()) {
        return digits_of(text).contains(&number[number.len().saturating_sub(NUMBER_DIGITS)..]);
    }
    let text = text.to_ascii_lowercase();
    let address = address.to_ascii_lowercase();
    let continues =
        |character: char| character.is_ascii_alphanumeric() || "._-+@".contains(character);
    text.match_indices(&address).any(|(at, _)| {
        let after = text[at + address.len()..].trim_start_matches('.');
        !text[..at].ends_with(continues) && !after.starts_with(continues)
    })
}

/// Returns a message without the excerpt that a messenger quotes, which staff may have written.
fn own_words(text: &str) -> &str {
    let quoted = text.strip_prefix("[In reply to: ").and_then(|rest| rest.rsplit_once("]\n"));
    quoted.map_or(text, |(_, own)| own)
}

/// Returns the customer's recent messages.
async fn customer_texts(
    service: &Customers,
    conversation: &ConversationSummary,
    call: &ForwardCall,
) -> Result<Vec<String>, Refusal> {
    let read = SupervisorServiceGetTranscriptRequest {
        conversation_id: conversation.conversation_id.clone(),
        after_sequence: conversation.last_sequence.saturating_sub(RECENT_ITEMS),
        ..Default::default()
    };
    let page = service.context.api.call_as_caller(&read, call).await?;
    let texts = page.items.into_iter().filter_map(|item| match item.content {
        Some(Content::Message(message)) => {
            let author = message.author.unwrap_or_default();
            (author.kind() == author::Kind::Customer).then(|| own_words(&message.text).to_owned())
        }
        _ => None,
    });
    Ok(texts.collect())
}

/// Returns the identity of the open conversation in which the customer gave `identity` and its code.
async fn witness(
    service: &Customers,
    identity: &Address,
    request: &v1::ConfirmVerificationCodeRequest,
    call: &ForwardCall,
) -> Result<Address, Refusal> {
    let api = &service.context.api;
    let conversation = api.conversation_as_caller(&request.conversation_id, call).await?;
    if conversation.ended_wall_ms != 0 {
        return Err(not_allowed("the conversation has ended"));
    }
    // With a forged sender, a stranger could link their own phone to the victim's address.
    let channels = service.channels.get()?;
    let config = service.context.channel_account(&conversation.account)?;
    let is_email = match channels.info(&conversation.account) {
        Some(channel) => channel.is_email,
        // The mailbox may have been disconnected since the mail arrived.
        None => config.channel.as_str().contains("mail"),
    };
    if is_email {
        return Err(not_allowed(
            "an email does not prove its sender; send the code to the email address, and ask for it on another channel",
        ));
    }
    service.require_genuine_senders(&conversation.account)?;
    if channels.info(&conversation.account).is_some_and(|channel| channel.doubts(&conversation)) {
        return Err(not_allowed(
            "the conversation was opened without proof of its sender; ask for the code in a new one",
        ));
    }
    let texts = customer_texts(service, &conversation, call).await?;
    if !texts.iter().any(|text| digits_of(text).contains(request.code.trim())) {
        return Err(not_allowed("the customer has not written this code in the conversation"));
    }
    if !texts.iter().any(|text| names_address(text, &identity.customer)) {
        return Err(not_allowed("the customer has not written this address in the conversation"));
    }
    Ok(Address::of(&conversation))
}

/// Returns the code with this ID if `guess` is right. The caller must commit only if it is unchanged.
///
/// No one learns that a guess is wrong before it has been counted, so concurrent guesses are limited too.
async fn check_guess(
    service: &Customers,
    cell: u32,
    id: &str,
    guess: &str,
) -> Result<Stored<Code>, Refusal> {
    let wrong = || field_invalid("code", "is wrong or has expired");
    let store = &service.context.store;
    retry_on_conflict!({
        let found = store.get::<Code>(cell, id).await?.ok_or_else(wrong)?;
        let code = &found.value;
        if code.attempts >= ATTEMPTS_MAX
            || code.expires_wall_ms <= service.context.now_ms()
            || service.context.is_revoked(&code.credential(cell)).await?
        {
            return Err(wrong());
        }
        if code.digits == guess {
            return Ok(found);
        }

        let mut count = Transaction::default();
        count.update(&found, &Code { attempts: code.attempts + 1, ..code.clone() });
        if store.commit(cell, count).await?.is_some() {
            return Err(wrong());
        }
    })
}

async fn confirm(
    service: &Customers,
    request: &v1::ConfirmVerificationCodeRequest,
    call: &ForwardCall,
) -> Result<v1::ConfirmVerificationCodeResponse, Refusal> {
    let identity = &service.identity_of(request.identity.as_ref()).await?;
    let rule = |found: Stored<Profile>| async move {
        let mut profile = found.value.clone();
        require_member(&profile, identity)?;
        let witness = witness(service, identity, request, call).await?;
        if profile.member(&witness).is_none() {
            let problem = "is not a conversation of this customer";
            return Err(field_invalid("conversation_id", problem));
        }
        let id = code_id(&profile, identity);
        let code = check_guess(service, cell_of(&profile.id)?, &id, request.code.trim()).await?;

        let unused_group = service.context.env.random.uuid();
        profile.prove(&[identity.clone(), witness], &unused_group);
        let mut writes = service.save(Some(&found), profile, &[]).await?;
        writes.require_unchanged(&code).delete::<Code>(&id);
        Ok((writes, ()))
    };
    service.change(call, &request.customer_id, &request.request_id, rule).await?;
    Ok(v1::ConfirmVerificationCodeResponse {
        customer: service.written(&request.customer_id, call).await?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_message_is_not_the_customers_own() {
        assert_eq!(own_words("[In reply to: Is it [1]\n555 010 0199?]\nWhy?"), "Why?");
    }

    #[test]
    fn address_is_named_only_as_a_whole() {
        assert!(names_address("It is (555) 010-0199.", "+15550100199"));
        assert!(!names_address("It is (555) 010-0198.", "+15550100199"));
        assert!(names_address("邮箱是Anna@example.com.", "anna@example.com"));
        for other in ["joanna@example.com", "jo.anna@example.com", "anna@example.com.au"] {
            assert!(!names_address(other, "anna@example.com"), "{other}");
        }
        assert!(!names_address("kim@example.com", "\u{212a}im@example.com"));
    }
}
