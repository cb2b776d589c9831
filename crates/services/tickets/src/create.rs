//! Creates tickets for clients, rules and other services.

use proto_api::v1::{ConversationSummary, ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{RefusalExt as _, no_routing_config, permission_denied, refusal};
use requests::{limits, normalize, validate};
use service_kit::{
    Address, CELL_WAIT, Entity as _, NewTicket, TicketOrigin, TicketSummary, Tickets, contended,
    not_allowed, principal, require, truncate,
};
use text::is_blank;
use tokio::time::timeout;

use crate::check::{self, COMMENT_BYTES_MAX, SUBJECT_BYTES_MAX};
use crate::edit::{Actor, Comment, Edit};
use crate::model::{self, ID_NUMBERS, Policy, one_line};
use crate::stored::TicketRecord;
use crate::update::{self, ATTEMPTS_MAX};
use crate::v1::{self, NotificationKind, Ticket, TicketChanges, TicketPriority, TicketSource};
use crate::{Service, Shared};

service_kit::declare_handlers!(|service: &Shared, request, call| {
    v1::CreateTicketRequest => create(service, request, call).await,
});

/// Returns the values that a ticket takes from a conversation.
pub(crate) fn from_conversation(policy: &Policy, found: ConversationSummary) -> Ticket {
    let mut attributes = found.attributes.into_iter();
    let level = attributes.find(|attribute| attribute.name == policy.settings.level_attribute);
    Ticket {
        account: found.account,
        customer: found.customer,
        customer_name: found.customer_display_name,
        language: found.language,
        customer_level: level.map(|attribute| attribute.value).unwrap_or_default(),
        conversation_ids: vec![found.conversation_id],
        queue: found.queue,
        site: found.site,
        source: TicketSource::Conversation.into(),
        ..Ticket::default()
    }
}

/// Returns the values of a ticket for a customer without a conversation.
fn from_identity(policy: &Policy, identity: &Address) -> Ticket {
    let site = policy.account(&identity.account).map(|account| account.site.to_string());
    Ticket {
        account: identity.account.clone(),
        customer: identity.customer.clone(),
        site: site.unwrap_or_default(),
        ..Ticket::default()
    }
}

/// Returns the cell of a requested ticket, and the values that it takes from its origin.
async fn origin(
    service: &Service,
    policy: &Policy,
    request: &v1::CreateTicketRequest,
    call: &ForwardCall,
) -> Result<(u32, Ticket), Refusal> {
    let has_identity = !request.account.is_empty() || !request.customer.is_empty();
    let has_conversation = !request.conversation_id.is_empty();
    let has_parent = !request.parent_id.is_empty();
    let origins = [has_identity, has_conversation, has_parent, request.problem];
    let problem = "or account with customer, or parent_id, or problem must be set, and only one";
    require(origins.iter().filter(|is_set| **is_set).count() == 1, "conversation_id", problem)?;
    let cluster = &service.context.cluster;
    let mut ticket = Ticket::default();
    if has_conversation {
        let found =
            service.context.api.conversation_as_caller(&request.conversation_id, call).await?;
        let cell = cluster.cell_for_customer(&found.account, &found.customer)?;
        return Ok((cell, from_conversation(policy, found)));
    }
    let cell = if has_identity {
        let identity = Address {
            account: request.account.clone(),
            customer: normalize::customer(&request.customer),
        };
        validate::name("account", &identity.account)?;
        validate::customer_id(&identity.customer)?;
        if policy.routing.is_some() && policy.account(&identity.account).is_none() {
            let message = "the channel account is not in the routing configuration";
            return Err(
                refusal(ErrorReason::AccountNotFound, message).with("account", &request.account)
            );
        }
        ticket = from_identity(policy, &identity);
        cluster.cell_for_customer(&identity.account, &identity.customer)?
    } else if has_parent {
        let (cell, parent) = service.visible(&request.parent_id, principal(call)?).await?;
        let parent = parent.value.ticket.unwrap_or_default();
        if !parent.parent_id.is_empty() || !parent.is_active() {
            return Err(not_allowed(
                "only an active ticket that is not a sub-task can have sub-tasks",
            ));
        }
        ticket = Ticket {
            account: parent.account,
            customer: parent.customer,
            customer_name: parent.customer_name,
            customer_level: parent.customer_level,
            language: parent.language,
            queue: parent.queue,
            site: parent.site,
            parent_id: parent.ticket_id,
            department: parent.department,
            ..ticket
        };
        cell
    } else {
        cluster.first_cell().ok_or_else(no_routing_config)?
    };
    ticket.set_source(TicketSource::Manual);
    ticket.problem = request.problem;
    ticket.internal = !has_identity;
    Ok((cell, ticket))
}

async fn create(
    service: &Service,
    request: &v1::CreateTicketRequest,
    call: &ForwardCall,
) -> Result<v1::CreateTicketResponse, Refusal> {
    let caller = principal(call)?;
    let policy = service.policy()?;
    let changes = request.changes.clone().unwrap_or_default();
    let mut changes = update::checked(service, changes, call).await?;
    let (cell, mut ticket) = origin(service, &policy, request, call).await?;
    // A sub-task stays in its parent's private department, unless the caller names another.
    if (policy.department(&ticket.department)).is_some_and(|department| department.private) {
        changes.department.get_or_insert(ticket.department.clone());
    }
    ticket.subject.clone_from(&request.subject);
    ticket.internal |= request.internal;
    service.personalize(&mut ticket, &request.customer_name, &request.language).await;
    if !policy.shows(caller, &service.new_record(cell, &ticket)) {
        return Err(permission_denied("you cannot create tickets for this customer"));
    }
    update::check_fit(&policy, &ticket, &changes)?;
    // A form sends an empty description.
    let description = request.description.as_ref();
    let description = description
        .filter(|comment| !comment.text.is_empty() || !comment.attachment_ids.is_empty());
    let rule = || async {
        let record = service.new_record(cell, &ticket);
        // The description's files need the ticket's ID.
        let description = service.checked_comment(record.ticket(), description, false).await?;
        let actor = Actor::of(caller, &policy);
        let mut edit = Edit::create(&policy, record, &changes, actor);
        description.iter().for_each(|comment| edit.describe(comment));
        let (writes, ticket) = edit.finish();
        Ok((writes, v1::CreateTicketResponse { ticket: Some(ticket) }))
    };
    let target = (cell, request.request_id.as_str());
    service.context.store.write(call, target, rule).await
}

/// A ticket that a rule or a service creates.
pub(crate) struct Automatic {
    /// Identifies the cause. A customer has one ticket for each key.
    pub(crate) key: String,
    pub(crate) ticket: Ticket,
    pub(crate) changes: TicketChanges,
    pub(crate) actor: Actor,
    pub(crate) description: String,
    /// True if the description is the customer's own text, which they may therefore see.
    pub(crate) is_by_customer: bool,
    /// When its offline message was left, in Unix milliseconds, or 0 if it has another cause.
    pub(crate) offline_wall_ms: u64,
}

impl Service {
    fn new_record(&self, cell: u32, ticket: &Ticket) -> TicketRecord {
        let first = self.context.store.era().number() + ID_NUMBERS.start;
        let random = &self.context.env.random;
        let number = first + random.below(ID_NUMBERS.end - ID_NUMBERS.start);
        let ticket_id = model::format_id(cell, number);
        TicketRecord {
            ticket: Some(Ticket { ticket_id, ..ticket.clone() }),
            ..TicketRecord::default()
        }
    }

    /// Sets the name and the language that are given. The customer's profile supplies a
    /// language and a level that the ticket lacks.
    async fn personalize(&self, ticket: &mut Ticket, name: &str, language: &str) {
        for (value, given) in [(&mut ticket.customer_name, name), (&mut ticket.language, language)]
        {
            if !given.is_empty() {
                *value = one_line(given, limits::SHORT_BYTES_MAX);
            }
        }
        let lacks_language = ticket.language.is_empty() && !ticket.internal;
        let lacks_level = ticket.customer_level.is_empty() && !ticket.customer.is_empty();
        if (lacks_language || lacks_level)
            && let Ok(Some(profile)) = self.profile(&ticket.identity()).await
        {
            if lacks_language {
                ticket.language = profile.language;
            }
            if lacks_level {
                ticket.customer_level = profile.level;
            }
        }
    }

    /// Returns the ticket that a follow-up's key `survey/ID` names, if it exists.
    async fn surveyed(&self, key: &str) -> Result<Option<Ticket>, Refusal> {
        let id = key.strip_prefix("survey/");
        match id.filter(|id| model::parse_id(id).is_ok()) {
            Some(id) => self.find(id).await,
            None => Ok(None),
        }
    }

    /// Returns a ticket if it exists, without an access check.
    async fn find(&self, id: &str) -> Result<Option<Ticket>, Refusal> {
        match self.read(id).await {
            Ok((_, found)) => Ok(found.value.ticket),
            Err(refused) if refused.reason() == ErrorReason::NotFound => Ok(None),
            Err(refused) => Err(refused),
        }
    }

    /// Creates a ticket unless its customer has one with the same key, and returns its ID.
    pub(crate) async fn create_once(&self, mut new: Automatic) -> Result<String, Refusal> {
        let store = &self.context.store;
        let cluster = &self.context.cluster;
        let ticket = &mut new.ticket;
        let cell = cluster.cell_for_customer(&ticket.account, &ticket.customer)?;
        let cause = format!("k{}", model::hash(&[&ticket.account, &ticket.customer, &new.key]));
        ticket.subject = one_line(&ticket.subject, SUBJECT_BYTES_MAX);
        if is_blank(&ticket.subject) {
            "Request".clone_into(&mut ticket.subject);
        }
        let description = Comment {
            text: truncate(&new.description, COMMENT_BYTES_MAX).to_owned(),
            is_public: new.is_by_customer && !ticket.internal,
            attachments: Vec::new(),
        };
        for _ in 0..ATTEMPTS_MAX {
            for cell in [vec![cell], cluster.previous_cells(&ticket.account)].concat() {
                if let Some(found) = store.find::<TicketRecord>(cell, &cause).await? {
                    return Ok(found.value.id());
                }
            }
            let policy = self.policy()?;
            let mut record = self.new_record(cell, ticket);
            record.cause.clone_from(&cause);
            record.offline_wall_ms = new.offline_wall_ms;
            let mut edit = Edit::create(&policy, record, &new.changes, new.actor.clone());
            if !is_blank(&description.text) {
                if new.is_by_customer {
                    edit.actor = Actor::customer();
                }
                edit.describe(&description);
                edit.actor = new.actor.clone();
            }
            if ticket.source() == TicketSource::Survey {
                edit.notify_supervisors(NotificationKind::SurveyFollowUp);
            }
            let (writes, created) = edit.finish();
            if store.commit(cell, writes).await?.is_some() {
                return Ok(created.ticket_id);
            }
        }
        Err(contended())
    }
}

#[async_trait::async_trait]
impl Tickets for Service {
    async fn create(&self, new: &NewTicket) -> Result<String, Refusal> {
        validate::name("account", &new.customer.account)?;
        validate::customer_id(&new.customer.customer)?;
        let policy = self.policy()?;
        let mut ticket = from_identity(&policy, &new.customer);
        if !new.conversation_id.is_empty() {
            let conversation_id = validate::conversation(&new.conversation_id)?.to_string();
            ticket.conversation_ids.push(conversation_id.clone());
            let read = self.context.api.conversation_as_system(&conversation_id);
            // The conversation only adds details, so the ticket does not wait long for it.
            if let Ok(Ok(found)) = timeout(CELL_WAIT, read).await {
                ticket = Ticket {
                    account: ticket.account,
                    customer: ticket.customer,
                    ..from_conversation(&policy, found)
                };
            }
        }
        let mut changes = TicketChanges::default();
        ticket.subject.clone_from(&new.subject);
        match new.origin {
            TicketOrigin::Bot => ticket.set_source(TicketSource::Bot),
            TicketOrigin::Survey => {
                if let Some(surveyed) = self.surveyed(&new.key).await? {
                    (ticket.queue, ticket.site) = (surveyed.queue, surveyed.site);
                }
                ticket.set_source(TicketSource::Survey);
                (ticket.internal, ticket.with_supervisor) = (true, true);
                changes.set_priority(TicketPriority::High);
                changes.r#type = Some("complaint".to_owned());
                changes.r#type.take_if(|key| check::type_key(&policy, key).is_err());
            }
        }
        self.personalize(&mut ticket, &new.customer_name, &new.language).await;
        let automatic = Automatic {
            key: format!("service/{}", new.key),
            ticket,
            changes,
            actor: Actor::system(),
            description: new.description.clone(),
            is_by_customer: false,
            offline_wall_ms: 0,
        };
        self.create_once(automatic).await
    }

    async fn get(&self, id: &str) -> Result<Option<TicketSummary>, Refusal> {
        Ok(self.find(id).await?.map(|ticket| TicketSummary {
            customer: ticket.identity(),
            customer_name: ticket.customer_name,
            language: ticket.language,
            assignee: ticket.assignee,
        }))
    }

    async fn comment(&self, request_id: &str, id: &str, text: &str) -> Result<(), Refusal> {
        let request = v1::UpdateTicketRequest {
            request_id: request_id.to_owned(),
            ticket_id: id.to_owned(),
            comment: Some(v1::NewComment { text: text.to_owned(), ..v1::NewComment::default() }),
            ..v1::UpdateTicketRequest::default()
        };
        self.context.api.call_as_system(&request).await.map(drop)
    }
}
