//! Records calls in the audit log, and names the actor in their requests.
//!
//! Invariant: a call of a user or an API key is recorded unless the RPC's `access` option says
//! otherwise. The calls of customers and anonymous callers are never recorded here.
//!
//! An entry takes its target and details only from the fields listed here, so a new request field
//! never reaches the audit log by accident.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use cell::handlers::{actor_name, acts_as_self};
use futures::FutureExt as _;
use ports::requests::errors::{audit_buffer_full, internal, message_malformed};
use ports::requests::shared_records::customer_records::identity_id;
use ports::requests::{normalize, validate};
use ports::{AuditEvent, AuditLog, CallResult, Caller};
use prost_reflect::{DynamicMessage, Kind, Value};
use proto_api::rpc::{Audit, RpcInfo, Schema};
use proto_api::v1::{AuditMode, ErrorReason, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;

use super::RequestTypes;
use super::request_types::split_fields;

const AGENT_SERVICE: &str = "/antiphon.api.v1.AgentService/";
const AUDIT_SERVICE: &str = "/antiphon.audit.v1.AuditService/";
const BACKUP_SERVICE: &str = "/antiphon.backup.v1.BackupService/";
const CLUSTER_SERVICE: &str = "/antiphon.api.v1.ClusterService/";
/// The field that decides which cell stores an entry.
const CONVERSATION_FIELD: &str = "conversation_id";
const GET_CUSTOMER: &str = "/antiphon.customers.v1.CustomerService/GetCustomer";
const GET_TICKET: &str = "/antiphon.tickets.v1.TicketService/GetTicket";
const SEARCH_CUSTOMERS: &str = "/antiphon.customers.v1.CustomerService/SearchCustomers";
/// The number of profile IDs that fit one detail of an entry.
const FOUND_PER_DETAIL: usize = 6;
/// The request fields that name who acts. The server sets them.
const ACTOR_FIELDS: &[&str] = &["requested_by", "supervisor"];
/// The fields that identify an object. The first one that is set is the entry's target.
const TARGET_FIELDS: &[&str] = &[
    "ticket_id",
    "article_id",
    "survey_id",
    "review_id",
    "training_id",
    CONVERSATION_FIELD,
    "call_id",
    "customer_id",
    "merged_customer_id",
    "incident_id",
    "backup_id",
    "import_id",
    "name",
    "id",
    "webhook_id",
    "agent",
    "queue",
    "node",
    "site",
    "cell",
    "account",
    URL_FIELD,
];
/// The field of which only the origin is recorded, because the rest of a URL can hold a secret.
const URL_FIELD: &str = "url";
/// The other fields that are recorded.
const DETAIL_FIELDS: &[&str] = &[
    "accept_data_loss",
    "action",
    "always_allow",
    "clean_up",
    "disabled",
    "disposition",
    "dry_run",
    "duration_ms",
    "enabled",
    "event_id",
    "event_types",
    "expected_version",
    "filter",
    "index",
    "into_ticket_id",
    "macro_id",
    "message_id",
    "pool",
    "prefetch",
    "queues",
    "ready",
    "restore",
    "retire_old_keys",
    "role",
    "scopes",
    "second_factor_roles",
    "shared",
    "shortcut",
    "sites",
    "successor",
    "team",
    "ticket_ids",
    "to_agent",
    "to_queue",
    "to_site",
    "to_version",
    "ttl_ms",
    "user",
    "users",
    "version",
    "whisper",
];
/// The message fields whose own fields are considered too.
const NESTED_FIELDS: &[&str] =
    &["assign", "hello", "playbook", "reply", "server", "start", "status", "target", "user"];
/// The services whose `reason` field justifies an action. Elsewhere it can be a customer's text.
const REASON_SERVICES: &[&str] = &[
    CLUSTER_SERVICE,
    "/antiphon.api.v1.SupervisorService/",
    "/antiphon.customers.v1.CustomerService/",
    "/antiphon.channels.v1.ChannelService/",
];
/// Maximum recorded length of a reason, in bytes.
const REASON_BYTES_MAX: usize = 160;
/// Maximum number of recorded items of a list.
const LIST_ITEMS_MAX: usize = 32;

/// The start of the responses of [`GET_CUSTOMER`], [`GET_TICKET`] and [`SEARCH_CUSTOMERS`].
#[derive(Clone, PartialEq, prost::Message)]
struct Found {
    #[prost(message, repeated, tag = "1")]
    objects: Vec<FoundObject>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct FoundObject {
    #[prost(string, tag = "1")]
    id: String,
}

/// Names the objects that a read has returned. Its request may name them only by an address or by
/// search words, which must not outlive the customer's erasure.
fn name_found(event: &mut AuditEvent, path: &str, response: &[u8]) {
    if ![GET_CUSTOMER, GET_TICKET, SEARCH_CUSTOMERS].contains(&path) {
        return;
    }
    let found = <Found as prost::Message>::decode(response).unwrap_or_default();
    let mut ids = Vec::from_iter(found.objects.into_iter().map(|object| object.id));
    if path == SEARCH_CUSTOMERS {
        // A list in which only the order has changed is a repeat.
        ids.sort();
        let details = ids.chunks(FOUND_PER_DETAIL).map(|ids| ("found".to_owned(), ids.join(",")));
        event.details.extend(details);
    } else if let Some(id) = ids.pop() {
        event.target = id;
    }
}

/// What the edge records of an RPC's calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Policy {
    /// Each call, in the log entry of its change.
    Atomic,
    /// Each call, through the node's buffer.
    Change,
    /// Identical calls once per period. A call is refused while the log has no room.
    Read,
    /// Like [`Self::Read`], for a write, which continues after reads are refused.
    Periodic,
    /// Like [`Self::Periodic`], and only the calls in the name of an agent or a customer.
    Delegated,
    /// Only refusals, because the handler records the changes.
    Refusals,
}

impl Policy {
    /// Returns `None` if the edge records nothing.
    fn of(rpc: &RpcInfo) -> Option<Self> {
        let Audit::Recorded(mode) = rpc.audit else {
            return None;
        };
        let is_read = rpc.read_only || rpc.streaming;
        Some(match mode {
            AuditMode::Atomic => Self::Atomic,
            AuditMode::Periodic => Self::Periodic,
            AuditMode::Delegated => Self::Delegated,
            AuditMode::Handler if is_read => return None,
            AuditMode::Handler => Self::Refusals,
            AuditMode::Unspecified if is_read => Self::Read,
            AuditMode::Unspecified => Self::Change,
        })
    }

    fn is_periodic(self) -> bool {
        matches!(self, Self::Read | Self::Periodic | Self::Delegated)
    }

    /// Returns true if the calls of `principal` to the RPC at `path` may be recorded.
    fn applies_to(self, path: &str, principal: Option<&Principal>) -> bool {
        match self {
            // These are recorded even if a service makes them.
            Self::Atomic => true,
            Self::Change if path.starts_with(CLUSTER_SERVICE) => true,
            Self::Delegated if acts_as_self(principal) => false,
            _ => principal.is_some_and(is_accountable),
        }
    }
}

/// The audit log and the RPCs whose calls it records.
pub struct CallAudit {
    log: Arc<dyn AuditLog>,
    rpcs: BTreeMap<&'static str, Policy>,
}

impl CallAudit {
    /// Audits the RPCs of `schemas` that are not declared exempt.
    pub fn new(log: Arc<dyn AuditLog>, schemas: impl IntoIterator<Item = &'static Schema>) -> Self {
        let rpcs = schemas.into_iter().flat_map(|schema| schema.rpcs);
        let rpcs = rpcs.filter_map(|rpc| Some((rpc.path, Policy::of(rpc)?))).collect();
        Self { log, rpcs }
    }

    /// Records that a user's role or an API key's scopes do not allow the RPC at `path`.
    pub(crate) fn record_denial(&self, path: &str, caller: &Caller) {
        let Some(principal) =
            caller.principal.as_ref().filter(|principal| is_accountable(principal))
        else {
            return;
        };
        let event = AuditEvent {
            principal: principal.label(),
            address: caller.address.map(|ip| ip.to_string()).unwrap_or_default(),
            action: AuditEvent::action_of(path),
            refusal: Some(ErrorReason::PermissionDenied),
            is_periodic: true,
            ..AuditEvent::default()
        };
        self.log.record(event).now_or_never();
    }

    /// Starts to audit a call, and sets the actor in its request. Returns `None` if the call is not
    /// audited.
    ///
    /// # Errors
    /// Returns `MESSAGE_MALFORMED` if the request cannot be decoded, or `RESOURCE_EXHAUSTED` for a
    /// call that the log has no room for.
    pub(super) fn begin(
        &self,
        call: &mut ForwardCall,
        types: &RequestTypes,
    ) -> Result<Option<AuditedCall<'_>>, Refusal> {
        let Some((&path, &policy)) = self.rpcs.get_key_value(call.method.as_str()) else {
            return Ok(None);
        };
        if !policy.applies_to(path, call.principal.as_deref()) {
            return Ok(None);
        }
        let principal = call.principal.as_deref();
        let label = principal.map_or_else(|| Principal::default().label(), Principal::label);
        if self.lacks_room(path, policy, &label) {
            return Err(audit_buffer_full());
        }
        let method = types.method(path).ok_or_else(|| internal("the RPC has no descriptor"))?;
        let request_type = method.input();
        let request = DynamicMessage::decode(request_type.clone(), call.payload.clone())
            .map_err(|_| message_malformed())?;
        let mut actor_fields = ACTOR_FIELDS.iter();
        let actor_field = actor_fields.find_map(|name| request_type.get_field_by_name(name));
        if let (Some(field), Some(principal)) = (actor_field, principal) {
            // The last occurrence of a field wins. The request was decoded above, so it does not
            // end in an incomplete field that could swallow this one.
            let mut payload = call.payload.to_vec();
            prost::encoding::string::encode(field.number(), &actor_name(principal), &mut payload);
            call.payload = payload.into();
        }
        let mut details = Vec::new();
        collect(&request, true, &mut details);
        details.extend(
            given_reason(&call.method, &request).map(|reason| ("reason".to_owned(), reason)),
        );
        if policy == Policy::Delegated && !keep_delegation(path, principal, &mut details) {
            return Ok(None);
        }
        let identity = named_identity(&request);
        let event = AuditEvent {
            group: AuditEvent::ANY_CELL,
            principal: label,
            address: call.client_address.clone(),
            action: AuditEvent::action_of(&call.method),
            target: identity
                .as_ref()
                .map(|(account, id)| identity_id(account, id))
                .unwrap_or_default(),
            refusal: None,
            details,
            is_periodic: policy.is_periodic(),
        };
        let conversation = method.output().get_field_by_name(CONVERSATION_FIELD);
        let conversation_field = conversation.map(|field| field.number());
        let log = &*self.log;
        Ok(Some(AuditedCall {
            log,
            path,
            policy,
            conversation_field,
            identity,
            event: Some(event),
        }))
    }

    /// Returns true if a call must be refused for lack of room in the node's buffer.
    fn lacks_room(&self, path: &str, policy: Policy, principal: &str) -> bool {
        // An operator needs these to find and end what has filled the buffer, and to save the data.
        let for_operators = [CLUSTER_SERVICE, AUDIT_SERVICE, BACKUP_SERVICE];
        if for_operators.iter().any(|service| path.starts_with(service)) {
            return false;
        }
        match policy {
            Policy::Read => !self.log.has_room_for_read(principal),
            Policy::Change | Policy::Periodic => !self.log.has_room_for_change(principal),
            Policy::Atomic | Policy::Delegated | Policy::Refusals => false,
        }
    }

    /// Like [`Self::begin`], for the stream at `path` whose first message is `payload`.
    pub(super) fn begin_stream(
        &self,
        path: &str,
        payload: Bytes,
        caller: &Caller,
        types: &RequestTypes,
    ) -> Result<Option<AuditedCall<'_>>, Refusal> {
        let mut call = ForwardCall {
            method: path.to_owned(),
            payload,
            principal: caller.principal.clone().map(Box::new),
            client_address: caller.address.map(|ip| ip.to_string()).unwrap_or_default(),
            ..ForwardCall::default()
        };
        self.begin(&mut call, types)
    }
}

/// Reduces `details` to the agent or the channel account in whose name a call is made. Returns false
/// if the agent is the caller's own.
///
/// A person's entry also keeps the conversation. A program's does not, so that the number of entries
/// does not grow with its traffic.
fn keep_delegation(
    path: &str,
    principal: Option<&Principal>,
    details: &mut Vec<(String, String)>,
) -> bool {
    let Some(principal) = principal else {
        return false;
    };
    let is_person = principal.role() == Role::Admin && !principal.is_built_in();
    let is_for_agent = path.starts_with(AGENT_SERVICE);
    let represented = if is_for_agent { "agent" } else { "account" };
    details.retain(|(name, _)| name == represented || (is_person && name == CONVERSATION_FIELD));
    let is_other_agent =
        |(name, agent): &(String, String)| name == "agent" && *agent != principal.agent;
    !is_for_agent || details.iter().any(is_other_agent)
}

/// Moves the detail that identifies the call's object to the target, and chooses the entry's cell.
fn with_target(mut event: AuditEvent) -> AuditEvent {
    let details = &mut event.details;
    // An entry about a conversation stays within the data residency of its cell.
    let conversation = details.iter().find(|(name, _)| name == CONVERSATION_FIELD);
    if let Some(id) = conversation.and_then(|(_, id)| validate::conversation(id).ok()) {
        event.group = id.cell.0;
    }
    let position = |field: &&str| details.iter().position(|(name, _)| name == field);
    if let Some(index) = TARGET_FIELDS.iter().find_map(position) {
        event.target = details.remove(index).1;
    }
    event
}

/// Returns true for a user or an API key, and false for a customer or a service of this node.
fn is_accountable(principal: &Principal) -> bool {
    !principal.is_service() && !matches!(principal.role(), Role::Customer | Role::Unspecified)
}

/// Returns the account and the address that a request names. An entry has only their hash, which may
/// outlast an erasure.
fn named_identity(request: &DynamicMessage) -> Option<(String, String)> {
    let field = request.get_field_by_name("identity")?;
    let identity = field.as_message()?;
    let account = identity.get_field_by_name("account")?;
    let address = identity.get_field_by_name("address")?;
    let customer = normalize::customer(address.as_str().filter(|text| !text.is_empty())?);
    Some((account.as_str()?.to_owned(), customer))
}

/// Returns the start of the reason that a supervisor or an operator gave for the call to `path`.
fn given_reason(path: &str, request: &DynamicMessage) -> Option<String> {
    let is_recorded = REASON_SERVICES.iter().any(|prefix| path.starts_with(*prefix));
    let value = request.get_field_by_name("reason").filter(|_| is_recorded)?;
    let reason = value.as_str().filter(|reason| !reason.is_empty())?;
    Some(reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned())
}

/// Appends the fields of `message` that are set and may be recorded.
fn collect(message: &DynamicMessage, is_request: bool, details: &mut Vec<(String, String)>) {
    for (field, value) in message.fields() {
        let name = field.name();
        match value {
            Value::Message(inner) if is_request && NESTED_FIELDS.contains(&name) => {
                collect(inner, false, details);
            }
            Value::List(items) if name == "tickets" => {
                let id_of = |item: &Value| {
                    let id = item.as_message()?.get_field_by_name("ticket_id")?;
                    id.as_str().map(str::to_owned)
                };
                let ids = Vec::from_iter(items.iter().take(LIST_ITEMS_MAX).filter_map(id_of));
                match ids.as_slice() {
                    [] => {}
                    [id] => details.push(("ticket_id".to_owned(), id.clone())),
                    _ => details.push(("ticket_ids".to_owned(), ids.join(","))),
                }
            }
            Value::String(address) if name == URL_FIELD => {
                let origin = url::Url::parse(address).map(|url| url.origin().ascii_serialization());
                details.extend(origin.ok().map(|origin| (name.to_owned(), origin)));
            }
            _ if TARGET_FIELDS.contains(&name) || DETAIL_FIELDS.contains(&name) => {
                details.extend(text(&field.kind(), value).map(|text| (name.to_owned(), text)));
            }
            _ => {}
        }
    }
}

fn text(kind: &Kind, value: &Value) -> Option<String> {
    Some(match value {
        Value::String(text) => text.clone(),
        Value::Bool(flag) => flag.to_string(),
        Value::U32(number) => number.to_string(),
        Value::U64(number) => number.to_string(),
        Value::EnumNumber(number) => kind.as_enum()?.get_value(*number)?.name().to_owned(),
        Value::List(items) => {
            let items = items.iter().take(LIST_ITEMS_MAX);
            let items: Vec<_> = items.filter_map(|item| text(kind, item)).collect();
            items.join(",")
        }
        _ => return None,
    })
}

/// An audited call in progress.
pub(super) struct AuditedCall<'a> {
    log: &'a dyn AuditLog,
    path: &'static str,
    policy: Policy,
    /// The number of the response's [`CONVERSATION_FIELD`], if it has one.
    conversation_field: Option<u32>,
    /// The account and the address that the request names.
    identity: Option<(String, String)>,
    /// The entry, before [`with_target`]. `None` once the call has finished.
    event: Option<AuditEvent>,
}

impl AuditedCall<'_> {
    /// Hashes the request's identity in the form of its account, so that all spellings of an address
    /// have one target.
    pub(super) async fn convert_identity(&mut self) {
        if let Some((account, address)) = self.identity.take()
            && let Some(customer) = self.log.customer_id(&account, &address).await
            && let Some(event) = &mut self.event
        {
            event.target = identity_id(&account, &customer);
        }
    }

    /// Makes a call to `group` carry the entry, if it commits together with the change.
    pub(super) fn attach(&self, group: u32, call: &mut ForwardCall) {
        if let Some(event) = self.event.as_ref().filter(|_| self.policy == Policy::Atomic) {
            // A service may have attached writes of its own. Two encoded messages in a row are their union.
            let entry = self.log.attachment(&AuditEvent { group, ..with_target(event.clone()) });
            call.attached_txn = [&entry[..], &call.attached_txn[..]].concat().into();
        }
    }

    /// Records the result of a unary call, and waits until the entry is on the node's disk.
    pub(super) async fn finish(mut self, result: &CallResult) {
        let Some(event) = self.entry_for(result.as_deref()) else {
            return;
        };
        if self.policy == Policy::Delegated {
            // Chat messages must not wait for the disk.
            self.log.record(event).now_or_never();
        } else {
            self.log.record(event).await;
        }
    }

    /// Records that a stream has started, or why it has not.
    pub(super) fn finish_stream(mut self, refused: Option<&Refusal>) {
        let no_response: &[u8] = &[];
        if let Some(event) = self.entry_for(refused.map_or(Ok(no_response), Err)) {
            self.log.record(event).now_or_never();
        }
    }

    /// Returns the entry to buffer for a result, if it needs one.
    fn entry_for(&mut self, result: Result<&[u8], &Refusal>) -> Option<AuditEvent> {
        let mut event = self.event.take()?;
        let is_recorded = match result {
            Ok(_) => !matches!(self.policy, Policy::Atomic | Policy::Refusals),
            // Honest clients often ask for what does not exist, or is not there yet.
            Err(refused) if self.policy.is_periodic() => {
                refused.reason() == ErrorReason::PermissionDenied
            }
            Err(refused) if refused.reason() == ErrorReason::OutcomeUnknown => {
                self.policy == Policy::Change
            }
            // A temporary refusal is not recorded, because the client will retry.
            Err(refused) => refused.retry_after_ms == 0,
        };
        if !is_recorded {
            return None;
        }
        event.refusal = result.err().map(Refusal::reason);
        let Ok(response) = result else {
            return Some(with_target(event));
        };
        let names_conversation = event.details.iter().any(|(name, _)| name == CONVERSATION_FIELD);
        if self.policy == Policy::Change && !names_conversation {
            let started = self.conversation_in(response);
            event.details.extend(started.map(|id| (CONVERSATION_FIELD.to_owned(), id)));
        }
        let mut event = with_target(event);
        name_found(&mut event, self.path, response);
        Some(event)
    }

    /// Returns the ID of the conversation that a change has started.
    fn conversation_in(&self, response: &[u8]) -> Option<String> {
        let number = self.conversation_field?;
        let field = split_fields(response)?.into_iter().find(|field| field.number == number)?;
        String::from_utf8(field.value.to_vec()).ok()
    }
}

/// Records a call that the client canceled, because it may still take effect.
impl Drop for AuditedCall<'_> {
    fn drop(&mut self) {
        if let Some(mut event) = self.event.take().filter(|_| self.policy == Policy::Change) {
            event.refusal = Some(ErrorReason::OutcomeUnknown);
            self.log.record(with_target(event)).now_or_never();
        }
    }
}

#[cfg(test)]
mod audited_test;
