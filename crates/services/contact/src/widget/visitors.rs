//! Stores what the widget reports about the visitor of each conversation.
//!
//! The engine decides who may see a conversation, so each handler first reads it as the caller. The
//! details are kept for as long as transcripts.

use customers::{GivenAddress, forget_in_each};
use kit::recovery::erasures::IdentitySearch;
use kit::{
    Address, AddressHolder, AddressUse, DataSubject, Entity as _, PersonalData, Redaction,
    ServiceContext, Stored, Transaction, locate_conversation,
};
use ports::requests::errors::{field_invalid, internal, is_conversation_gone};
use ports::requests::validate;
use prost::Message as _;
use proto_api::v1::{
    ConversationState, CustomerConversationSummary, GetTranscriptRequest, Refusal,
};
use proto_internal::raft::v1::ForwardCall;
use serde_json::{Value, json};

use crate::widget::stored::Visitor;
use crate::widget::{Widgets, pre_chat, v1};

const PAGE_URL_BYTES_MAX: usize = 1024;

impl GivenAddress for Visitor {
    fn given_addresses(&self) -> Vec<&str> {
        vec![&self.email]
    }
}

kit::entity!(|visitor| Visitor {
    kind: "visitor_details",
    id: visitor.conversation_id.clone(),
    index_keys: visitor.address_keys(),
    expires_at_ms: visitor.expires_wall_ms,
});

impl Visitor {
    /// Returns the record that was read, or else an empty one.
    pub(crate) fn or_new(read: Option<&Stored<Self>>, id: &str, context: &ServiceContext) -> Self {
        Self {
            conversation_id: id.to_owned(),
            expires_wall_ms: context.expiry_after_archive_ms(0),
            ..read.map(|read| read.value.clone()).unwrap_or_default()
        }
    }

    /// Adds what the stored form lacks. Its answers and its consent survive any later call, such as
    /// one from another tab.
    fn complete_form(
        &mut self,
        mut appearance: v1::WidgetAppearance,
        form: &v1::PreChatForm,
        now_ms: u64,
    ) -> Result<(), Refusal> {
        let stored = self.decode_form()?.unwrap_or_default();
        let has_consent = !stored.consent.is_empty();
        if has_consent {
            appearance.consent.clear();
        }
        let mut next = pre_chat::accept(&appearance, form, now_ms)?;
        if !stored.answers.is_empty() {
            next.answers.clone_from(&stored.answers);
        }
        if has_consent {
            next = v1::PreChatForm { answers: next.answers, ..stored };
        }
        self.form = next.encode_to_vec().into();
        Ok(())
    }

    pub(crate) fn decode_form(&self) -> Result<Option<v1::PreChatForm>, Refusal> {
        let form = (!self.form.is_empty()).then(|| v1::PreChatForm::decode(&*self.form));
        form.transpose().map_err(|_| internal("a stored pre-chat form is corrupt"))
    }

    fn to_json(&self) -> Result<Value, Refusal> {
        let mut value = json!({
            "conversationId": self.conversation_id, "email": self.email,
            "timeZone": self.time_zone, "pageUrl": self.page_url,
        });
        if let Some(form) = self.decode_form()? {
            let answers = form.answers.iter();
            let answers =
                answers.map(|answer| json!({"label": answer.label, "value": answer.value}));
            value["form"] = json!({
                "answers": Vec::from_iter(answers), "consent": form.consent,
                "consentWallMs": form.consent_wall_ms, "privacyUrl": form.privacy_url,
            });
        }
        Ok(value)
    }
}

#[dyn_async::dyn_async]
impl tickets::VisitorAddresses for Widgets {
    async fn entered_in(&self, conversation_ids: &[String]) -> Result<Vec<String>, Refusal> {
        let visitors = self.context.store.get_by_conversation::<Visitor>(conversation_ids).await?;
        Ok(visitors.into_iter().map(|(_, visitor)| visitor.email).collect())
    }
}

#[dyn_async::dyn_async]
impl PersonalData for Widgets {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let visitors: Vec<(u32, Visitor)> =
            self.context.store.get_by_conversation(&subject.conversation_ids).await?;
        let mut exported = Vec::new();
        for (_, visitor) in visitors {
            exported.push((Visitor::KIND, visitor.to_json()?));
        }
        Ok(exported)
    }

    /// The pre-chat form proves nothing about its address.
    async fn holders(&self, address: &str) -> Result<Vec<AddressHolder>, Refusal> {
        let mut holders = Vec::new();
        for (_, found) in customers::with_address::<Visitor>(&self.context, address).await? {
            let read = self.context.api.conversation_as_system(&found.value.conversation_id);
            let identity = match read.await {
                Ok(conversation) => Address::of(&conversation),
                Err(refused) if is_conversation_gone(&refused) => continue,
                Err(refused) => return Err(refused),
            };
            holders.push(AddressHolder { identity, usage: AddressUse::Unconfirmed });
        }
        Ok(holders)
    }

    async fn forget(&self, address: &str) -> Result<(), Refusal> {
        let without_address =
            |visitor: &Visitor| Visitor { email: String::new(), ..visitor.clone() };
        forget_in_each(&self.context, address, without_address).await
    }

    async fn identify(&self, search: &mut IdentitySearch) -> Result<(), Refusal> {
        customers::identify_addresses::<Visitor>(&self.context, search).await
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let store = &self.context.store;
        let visitors = store.get_by_conversation::<Visitor>(&subject.conversation_ids).await?;
        store.delete_all(visitors).await
    }

    async fn redact(&self, subject: &DataSubject, redaction: &Redaction) -> Result<(), Refusal> {
        let redact = |visitor: &mut Visitor| {
            // A corrupt form fails when it is read.
            if let Ok(Some(mut form)) = visitor.decode_form() {
                form.answers.iter_mut().for_each(|answer| redaction.mask(&mut answer.value));
                visitor.form = prost::Message::encode_to_vec(&form).into();
            }
        };
        for id in &subject.conversation_ids {
            self.context.store.amend(validate::conversation(id)?.cell.0, id, redact).await?;
        }
        Ok(())
    }
}

pub(crate) async fn set(
    widgets: &Widgets,
    request: &v1::SetVisitorDetailsRequest,
    call: &ForwardCall,
) -> Result<v1::SetVisitorDetailsResponse, Refusal> {
    let context = &widgets.context;
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    let details = request.details.clone().unwrap_or_default();
    check(&details)?;
    let page_url = page_address(&details.page_url)?;
    let read = GetTranscriptRequest {
        conversation_id: id.clone(),
        page_size: 1,
        ..GetTranscriptRequest::default()
    };
    let conversation = context.api.call_as_caller(&read, call).await?.conversation;
    let conversation = conversation.unwrap_or_default();

    let rule = || async {
        let read = context.store.get::<Visitor>(cell, &id).await?;
        let mut visitor = Visitor::or_new(read.as_ref(), &id, context);
        visitor.page_url.clone_from(&page_url);
        visitor.time_zone.clone_from(&details.time_zone);

        // Not every page of a site names the visitor.
        let mut writes = Transaction::default();
        if !details.email.is_empty() && details.email != visitor.email {
            let sends_link = is_left_waiting(widgets, &conversation).await;
            let is_first = visitor.email.is_empty();
            writes = widgets
                .tickets
                .offer_address(&id, &details.email, is_first, sends_link, call)
                .await?;
            visitor.email.clone_from(&details.email);
        }
        if let Some(form) = &details.form {
            let appearance = widgets.appearance(&conversation.account)?;
            visitor.complete_form(appearance, form, context.now_ms())?;
        }

        writes.create_or_update(read.as_ref(), &visitor);
        Ok((writes, v1::SetVisitorDetailsResponse {}))
    };
    context.store.write(call, cell, &request.request_id, rule).await
}

/// Returns true if nobody is ready to answer a visitor, who will therefore leave before the answer.
async fn is_left_waiting(widgets: &Widgets, conversation: &CustomerConversationSummary) -> bool {
    if conversation.asynchronous || conversation.state() != ConversationState::Queued {
        return conversation.asynchronous;
    }
    let widget = widgets.get(&v1::GetWidgetRequest { account: conversation.account.clone() }).await;
    widget.is_ok_and(|widget| widget.availability() != v1::Availability::Online)
}

pub(crate) async fn get(
    context: &ServiceContext,
    request: &v1::GetVisitorDetailsRequest,
    call: &ForwardCall,
) -> Result<v1::GetVisitorDetailsResponse, Refusal> {
    let (cell, id) = locate_conversation(&request.conversation_id)?;
    context.api.conversation_as_caller(&id, call).await?;
    let Some(stored) = context.store.get::<Visitor>(cell, &id).await? else {
        return Ok(v1::GetVisitorDetailsResponse::default());
    };
    let details = v1::VisitorDetails {
        form: stored.value.decode_form()?,
        email: stored.value.email,
        time_zone: stored.value.time_zone,
        page_url: stored.value.page_url,
    };
    Ok(v1::GetVisitorDetailsResponse { details: Some(details) })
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
    let mut address = url.origin().ascii_serialization() + url.path();
    // Some single-page apps have their path in the fragment.
    let fragment = url.fragment().and_then(|fragment| fragment.split(['?', '&', '=']).next());
    if let Some(path) = fragment.filter(|path| path.trim_start_matches('!').starts_with('/')) {
        address = format!("{address}#{path}");
    }
    validate::max_bytes(field, &address, PAGE_URL_BYTES_MAX)?;
    Ok(address)
}
