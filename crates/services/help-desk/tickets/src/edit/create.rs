//! Creates tickets for clients and other services. Sync creates those of conversations.

use customers::CustomerRequests as _;
use kit::{CELL_WAIT, Entity as _, not_allowed, principal, require, retry_on_conflict, truncate};
use ports::requests::errors::{RefusalExt as _, no_routing_config, permission_denied, refusal};
use ports::requests::{limits, normalize, validate};
use proto_api::v1::{ConversationSummary, ErrorReason, Principal, Priority, Refusal};
use proto_internal::raft::v1::ForwardCall;
use tokio::time::timeout;
use types::text::is_blank;

use crate::edit::messages::Comment;
use crate::edit::{Actor, Edit, update};
use crate::model::check::{self, COMMENT_BYTES_MAX, SUBJECT_BYTES_MAX};
use crate::model::entities::cause_key;
use crate::model::policy::{self, Policy, one_line};
use crate::model::start::{DEFAULT_SUBJECT, from_identity};
use crate::stored::TicketRecord;
use crate::v1::{self, NotificationKind, Ticket, TicketChanges, TicketChannel, TicketSource};
use crate::{NewTicket, Shared, TicketOrigin, Tickets};

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::CreateTicketRequest where cell = likely_cell(service, request)
        => Box::pin(create(service, request, call)).await,
});

/// Returns the cell that [`origin`] finds, unless a customer's address or account has changed.
fn likely_cell(service: &Tickets, request: &v1::CreateTicketRequest) -> Option<u32> {
    let cluster = &service.context.cluster;
    if !request.conversation_id.is_empty() {
        kit::conversation_cell(&request.conversation_id)
    } else if !request.parent_id.is_empty() {
        service.cell_of(&request.parent_id)
    } else if request.problem {
        cluster.first_cell()
    } else {
        cluster.cell_for_customer(&request.account, &normalize::customer(&request.customer)).ok()
    }
}

/// How much of its customer's profile a new ticket needs.
#[derive(Clone, Copy)]
pub(crate) enum ProfileRead {
    Whole,
    /// Only the level and the tags, which need no quorum.
    LevelAndTags,
}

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

/// Returns the cell of a requested ticket, and the values that it takes from its origin.
async fn origin(
    service: &Tickets,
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
        let identity = service
            .customers
            .parse_identity("customer", &request.account, &request.customer)
            .await?;
        if policy.routing.is_some() && policy.account(&identity.account).is_none() {
            let message = "the channel account is not in the routing configuration";
            return Err(
                refusal(ErrorReason::AccountNotFound, message).with("account", &request.account)
            );
        }
        service.check_contact(principal(call)?, &identity).await?;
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
            customer_tags: parent.customer_tags,
            organization: parent.organization,
            language: parent.language,
            queue: parent.queue,
            site: parent.site,
            parent_id: parent.ticket_id,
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

/// Refuses a message to the customer from an API key that may only file tickets, such as a form's.
fn check_may_describe(
    request: &v1::CreateTicketRequest,
    caller: &Principal,
) -> Result<(), Refusal> {
    let is_public = request.description.as_ref().is_some_and(|comment| comment.public);
    if is_public && caller.has_scope("tickets:create") && !caller.has_scope("tickets:edit") {
        return Err(permission_denied("a public description needs the scope tickets:edit"));
    }
    Ok(())
}

async fn create(
    service: &Tickets,
    request: &v1::CreateTicketRequest,
    call: &ForwardCall,
) -> Result<v1::CreateTicketResponse, Refusal> {
    if let Some(earlier) = service.repeated(call, &request.request_id).await? {
        return Ok(v1::CreateTicketResponse { ticket: earlier.ticket });
    }
    let caller = principal(call)?;
    check_may_describe(request, caller)?;
    let policy = service.policy()?;
    let changes = request.changes.clone().unwrap_or_default();
    let mut changes = update::checked(service, changes, call).await?;
    let (home, mut ticket) = origin(service, &policy, request, call).await?;
    let cell =
        service.context.cell_for_request(call, &request.request_id, &ticket.account, home).await?;
    if ticket.queue.is_empty() {
        ticket.queue = policy.default_queue(&ticket.account);
    }
    ticket.subject.clone_from(&request.subject);
    ticket.external_id.clone_from(&request.external_id);
    ticket.internal |= request.internal;

    // `origin` has checked that the caller may contact a customer that they name. A parent or a
    // conversation can be a forged mail, which must show nothing of the profile.
    let identity = ticket.identity();
    let shows_customer =
        !identity.customer.is_empty() && Box::pin(service.sees_customer(caller, &identity)).await;
    if shows_customer || !request.customer.is_empty() {
        service.personalize(&mut ticket, &request.customer_name, &request.language).await;
    } else {
        set_name_and_language(&mut ticket, &request.customer_name, &request.language);
    }

    service.connect(&mut ticket)?;
    service.look_up_reach(&mut ticket).await;
    let message = Box::pin(service.admit_message(request, &mut ticket, home, caller)).await?;
    // A conversation has passed the routing rules already, and a sub-task follows its parent.
    if message.is_none() && !request.customer.is_empty() {
        let text = request.description.as_ref().map_or("", |comment| comment.text.as_str());
        Box::pin(service.route_as_arrival(&policy, &mut ticket, cell, &changes, text)).await;
    }

    // A sub-task stays in its parent's private queue, unless the caller names another.
    if policy.is_private(&ticket.queue) {
        changes.queue.get_or_insert(ticket.queue.clone());
    }
    update::check_fit(&policy, &ticket, &changes, caller)?;
    // A form sends an empty description.
    let description = request.description.as_ref();
    let description = description
        .filter(|comment| !comment.text.is_empty() || !comment.attachment_ids.is_empty());
    let rule = || async {
        let mut record = service.new_record(cell, &ticket).await?;
        record.shows_customer = shows_customer;
        record.staff_creator = caller.label();
        let mut comment = None;
        if let Some(given) = description {
            comment = Some(service.checked_comment(record.ticket(), given, false, caller).await?);
        }
        let file_ids = request.customer_message.as_ref().map(|given| &given.attachment_ids[..]);
        let files =
            service.checked_files(record.ticket(), file_ids.unwrap_or_default(), caller).await?;
        let claim = service.claim_external_id(cell, &request.external_id, caller).await?;
        let actor = Actor::of(caller, &policy);
        let mut edit = Edit::create(&policy, record, &changes, actor);
        edit.writes.append(claim);
        edit.writes.audit_detail("ticket_id", edit.ticket.ticket_id.clone());
        if let Some(message) = &message {
            edit.record_message(message, files);
        }
        if let Some(given) = description {
            policy.check_mentions(given, &edit.ticket.queue)?;
        }
        comment.iter().for_each(|comment| edit.describe(comment));
        service.finish(edit)
    };
    let ticket = service.write_ticket(call, cell, &request.request_id, rule).await?;
    Ok(v1::CreateTicketResponse { ticket: Some(ticket) })
}

/// Sets the customer's name and language, except for one that is empty.
fn set_name_and_language(ticket: &mut Ticket, name: &str, language: &str) {
    for (value, given) in [(&mut ticket.customer_name, name), (&mut ticket.language, language)] {
        if !given.is_empty() {
            *value = one_line(given, limits::SHORT_BYTES_MAX);
        }
    }
}

/// Returns a service's description of a ticket as a note, unless it is blank.
fn note_of(new: &NewTicket) -> Option<Comment> {
    let text = truncate(&new.description, COMMENT_BYTES_MAX).to_owned();
    (!is_blank(&text)).then(|| Comment { text, ..Comment::default() })
}

impl Tickets {
    async fn new_record(&self, cell: u32, ticket: &Ticket) -> Result<TicketRecord, Refusal> {
        let ticket = Ticket { ticket_id: self.next_id(cell).await?, ..ticket.clone() };
        Ok(TicketRecord { ticket: Some(ticket), ..TicketRecord::default() })
    }

    /// Sets how the customer of a ticket without its own conversation is reached.
    fn connect(&self, ticket: &mut Ticket) -> Result<(), Refusal> {
        if !ticket.customer.is_empty() {
            let adapter = self.channels.info(&ticket.account);
            let is_phone = self.context.is_phone_line(&ticket.account);
            let channel = if is_phone { TicketChannel::Phone } else { TicketChannel::Unspecified };
            ticket.connect(adapter.as_ref(), channel);
        }
        Ok(())
    }

    /// Sets the name and the language that are given. The customer's profile supplies a
    /// language and a level that the ticket lacks.
    pub(crate) async fn personalize(&self, ticket: &mut Ticket, name: &str, language: &str) {
        set_name_and_language(ticket, name, language);
        let language = self.add_level_and_tags(ticket, ProfileRead::Whole).await;
        if ticket.language.is_empty() && !ticket.internal {
            ticket.language = language;
        }
    }

    /// Gives a new ticket its customer's tags and organization, and their level unless it has one. Returns their
    /// language, which is empty if it is unknown. A slow answer is left out.
    ///
    /// The ticket waits for the CRM only if a rule or an SLA policy depends on the answer.
    pub(crate) async fn add_level_and_tags(
        &self,
        ticket: &mut Ticket,
        read: ProfileRead,
    ) -> String {
        let identity = ticket.identity();
        if identity.customer.is_empty() {
            return String::new();
        }

        let asks_crm = self.policy().is_ok_and(|policy| policy.depends_on_level_or_tags());
        let lookup = Box::pin(async {
            match read {
                _ if asks_crm => self.customers.find_with_crm(&identity).await,
                ProfileRead::Whole => self.customers.find(&identity).await,
                ProfileRead::LevelAndTags => self.customers.find_level_and_tags(&identity).await,
            }
        });
        let Ok(Ok(profile)) = timeout(CELL_WAIT, lookup).await else {
            return String::new();
        };

        // A first mail comes before its sender's profile.
        let profile = profile.unwrap_or_default();
        ticket.organization = (profile.organization)
            .unwrap_or_else(|| self.customers.organization_of_address(&identity.customer));
        if ticket.customer_level.is_empty() {
            ticket.customer_level = profile.level;
        }
        ticket.customer_tags = profile.tags;
        profile.language
    }

    /// Creates the ticket that another service asks for, and returns its ID.
    pub(crate) async fn create_for_service(&self, new: &NewTicket) -> Result<String, Refusal> {
        validate::name("account", &new.customer.account)?;
        validate::customer_id(&new.customer.customer)?;
        if new.origin == TicketOrigin::Bot && !new.conversation_id.is_empty() {
            return self.keep_for_bot(new).await;
        }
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
        ticket.subject = one_line(&new.subject, SUBJECT_BYTES_MAX);
        if is_blank(&ticket.subject) {
            DEFAULT_SUBJECT.clone_into(&mut ticket.subject);
        }
        match new.origin {
            TicketOrigin::Bot => ticket.set_source(TicketSource::Bot),
            TicketOrigin::Survey => {
                // The key `survey/ID` or `survey/ID#N` can name the ticket that the survey is about.
                if let Some(id) =
                    new.key.strip_prefix("survey/").and_then(|name| name.split('#').next())
                    && let Some((_, surveyed)) = self.find(id).await?
                {
                    ticket.site.clone_from(&surveyed.value.ticket().site);
                }
                ticket.queue.clone_from(&new.queue);
                ticket.set_source(TicketSource::Survey);
                (ticket.internal, ticket.with_supervisor) = (true, true);
                changes.set_priority(Priority::High);
                changes.r#type = Some("complaint".to_owned());
                changes.r#type.take_if(|key| check::type_key(&policy, key).is_err());
            }
        }
        self.personalize(&mut ticket, &new.customer_name, &new.language).await;
        self.connect(&mut ticket)?;
        self.create_once(new, &ticket, &changes).await
    }

    /// Keeps the ticket of a bot's conversation open for staff, and returns its ID.
    async fn keep_for_bot(&self, new: &NewTicket) -> Result<String, Refusal> {
        let id = self.ticket_of(&new.conversation_id).await?;
        let id = id.ok_or_else(|| not_allowed("the conversation cannot have a ticket"))?;
        let cause = policy::hash(&["service", &new.key]);
        let note = note_of(new);
        let keep = |edit: &mut Edit| {
            let is_change = edit.keep_open(&cause, TicketSource::Bot);
            note.iter().filter(|_| is_change).for_each(|note| edit.describe(note));
            Ok(is_change)
        };
        self.change_as(Actor::system(), &id, keep).await?;
        Ok(id)
    }

    /// Creates a ticket unless its customer has one with the same key, and returns its ID.
    async fn create_once(
        &self,
        new: &NewTicket,
        ticket: &Ticket,
        changes: &TicketChanges,
    ) -> Result<String, Refusal> {
        let store = &self.context.store;
        let cell = self.context.cluster.cell_for_customer(&ticket.account, &ticket.customer)?;
        let cause = cause_key(&new.customer, &format!("service/{}", new.key));
        retry_on_conflict!({
            for cell in self.cells_of(&new.customer)? {
                if let Some(found) = store.find::<TicketRecord>(cell, &cause).await? {
                    return Ok(found.value.id());
                }
            }
            let mut record = self.new_record(cell, ticket).await?;
            record.cause.clone_from(&cause);
            record.mark_requested();
            let policy = self.policy()?;
            let mut edit = Edit::create(&policy, record, changes, Actor::system());
            note_of(new).iter().for_each(|note| edit.describe(note));
            if ticket.source() == TicketSource::Survey {
                edit.notify_supervisors(NotificationKind::SurveyFollowUp);
            }
            let (writes, created) = self.finish(edit)?;
            if store.commit(cell, writes).await?.is_some() {
                return Ok(created.ticket_id);
            }
        })
    }
}
