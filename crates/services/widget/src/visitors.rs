//! Stores what the widget reports about the visitor of each conversation.
//!
//! The engine decides who may see a conversation, so each handler first reads it as the caller. The
//! details are kept for as long as transcripts.

use std::collections::BTreeMap;

use proto_api::v1::{GetTranscriptRequest, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::field_invalid;
use requests::validate;
use serde_json::{Value, json};
use service_kit::{
    DataSubject, Entity as _, PersonalData, ServiceContext, Transaction, locate_conversation,
};

use crate::stored::Visitor;
use crate::{Widgets, v1};

const PAGE_URL_BYTES_MAX: usize = 1024;

service_kit::entity!(|visitor| Visitor {
    kind: "visitor_details",
    id: visitor.conversation_id.clone(),
    expires_at_ms: visitor.expires_wall_ms,
});

#[async_trait::async_trait]
impl PersonalData for Widgets {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let export = |(_, visitor): (u32, Visitor)| {
            let value = json!({
                "conversationId": visitor.conversation_id, "email": visitor.email,
                "timeZone": visitor.time_zone, "pageUrl": visitor.page_url,
            });
            (Visitor::KIND, value)
        };
        let visitors = self.context.store.get_by_conversation(&subject.conversation_ids).await?;
        Ok(visitors.into_iter().map(export).collect())
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let mut by_cell: BTreeMap<u32, Transaction> = BTreeMap::new();
        for id in &subject.conversation_ids {
            let cell = validate::conversation(id)?.cell.0;
            by_cell.entry(cell).or_default().delete::<Visitor>(id);
        }
        for (cell, writes) in by_cell {
            self.context.store.commit(cell, writes).await?;
        }
        Ok(())
    }
}

pub(crate) async fn set(
    context: &ServiceContext,
    request: &v1::SetVisitorDetailsRequest,
    call: &ForwardCall,
) -> Result<v1::SetVisitorDetailsResponse, Refusal> {
    let id = validate::conversation(&request.conversation_id)?;
    let details = request.details.clone().unwrap_or_default();
    check(&details)?;
    let visitor = Visitor {
        conversation_id: id.to_string(),
        page_url: page_address(&details.page_url)?,
        email: details.email,
        time_zone: details.time_zone,
        expires_wall_ms: context.expiry_after_archive_ms(0),
    };
    let read = GetTranscriptRequest {
        conversation_id: id.to_string(),
        page_size: 1,
        ..GetTranscriptRequest::default()
    };
    context.api.call_as_caller(&read, call).await?;
    let rule = || async {
        let mut writes = Transaction::default();
        writes.put(&visitor);
        Ok((writes, v1::SetVisitorDetailsResponse {}))
    };
    let target = (id.cell.0, request.request_id.as_str());
    context.store.write(call, target, rule).await
}

pub(crate) async fn get(
    context: &ServiceContext,
    request: &v1::GetVisitorDetailsRequest,
    call: &ForwardCall,
) -> Result<v1::GetVisitorDetailsResponse, Refusal> {
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    context.api.conversation_as_caller(&id, call).await?;
    let stored = context.store.get::<Visitor>(cell, &id);
    let details = stored.await?.map(|stored| v1::VisitorDetails {
        email: stored.value.email,
        time_zone: stored.value.time_zone,
        page_url: stored.value.page_url,
    });
    Ok(v1::GetVisitorDetailsResponse { details })
}

fn check(details: &v1::VisitorDetails) -> Result<(), Refusal> {
    let email = &details.email;
    let zone = &details.time_zone;
    let is_email = email.trim_matches('@').contains('@')
        && !email.contains(|character: char| character.is_whitespace() || character.is_control());
    if !email.is_empty() && !is_email {
        return Err(field_invalid("details.email", "is not an email address"));
    }
    // A browser can know newer zones than this build, so only the syntax is checked.
    let is_zone_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"/_-+:".contains(&byte);
    if !zone.bytes().all(is_zone_byte) {
        let problem = "is not a time zone such as Europe/Berlin";
        return Err(field_invalid("details.time_zone", problem));
    }
    Ok(())
}

/// Returns a page's address without the parts that can hold secrets.
fn page_address(text: &str) -> Result<String, Refusal> {
    if text.is_empty() {
        return Ok(String::new());
    }
    let field = "details.page_url";
    let url = url::Url::parse(text).ok();
    let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or_else(|| field_invalid(field, "is not an HTTP or HTTPS address"))?;
    let address = url.origin().ascii_serialization() + url.path();
    validate::max_bytes(field, &address, PAGE_URL_BYTES_MAX)?;
    Ok(address)
}
