//! What a softphone reads, and how a browser joins a call.
//!
//! Invariant: a leg is stored only after Asterisk has accepted its offer, so a bad offer leaves the
//! earlier connection alone.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kit::{
    Address, CONTROL_GROUP, Entity as _, Scan, ServiceContext, Stored, Transaction,
    locate_conversation, not_allowed, principal,
};
use parking_lot::Mutex;
use ports::requests::errors::{RefusalExt as _, not_found, permission_denied, refusal};
use proto_api::v1::{ConversationSummary, ErrorReason, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use tokio::time::Instant;

use crate::asterisk::{ari, servers, sip};
use crate::call::{call_of_consultation, call_of_thread, cell_of, conversation_key};
use crate::flow::actions;
use crate::lines::{self, dialing};
use crate::stored::leg::Role;
use crate::stored::{AgentPhone, Call, Leg};
use crate::v1::participation::Role as Part;
use crate::view::View;
use crate::{Service, v1};

/// The number of calls that `ListCalls` returns.
const LISTED_CALLS_MAX: usize = 20;
/// The shortest time between two test calls of a user through one node.
const TEST_CALL_INTERVAL: Duration = Duration::from_secs(2);
/// The smallest number of a browser's leg. The controller counts its own legs from 1.
const BROWSER_SERIAL_MIN: u32 = 1 << 30;

kit::entity!(|phone| AgentPhone { kind: "agent_phone", id: phone.agent.clone() });

kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::GetSoftphoneRequest => get_softphone(&service.context, call),
    v1::SetSoftphoneRequest => set_softphone(service, request, call).await,
    v1::StartTestCallRequest => start_test_call(service, request, call).await,
    v1::ListCallsRequest => list_calls(&service.context, request, call).await,
    v1::JoinCallRequest where cell = cell_of(&request.call_id).ok()
        => join(service, request, call).await,
    v1::MonitorCallRequest where cell = cell_of(&request.call_id).ok()
        => monitor(service, request, call).await,
});

/// When each user made their latest test call.
#[derive(Default)]
pub(crate) struct TestCalls(Mutex<BTreeMap<String, Instant>>);

impl TestCalls {
    fn admit(&self, user: &str) -> Result<(), Refusal> {
        let mut latest = self.0.lock();
        latest.retain(|_, at| at.elapsed() < TEST_CALL_INTERVAL);
        if latest.contains_key(user) {
            let refused = refusal(ErrorReason::RateLimited, "a test call has just started");
            return Err(refused.retry(TEST_CALL_INTERVAL.as_secs() * 1_000));
        }
        latest.insert(user.to_owned(), Instant::now());
        Ok(())
    }
}

/// Returns the number on which an agent takes calls, or an empty string for the browser. The
/// forwarding ends with the access of the user who chose the number.
pub(crate) fn phone_of(context: &ServiceContext, agent: &str) -> Result<String, Refusal> {
    let Some(stored) = context.store.local_control().get::<AgentPhone>(agent)? else {
        return Ok(String::new());
    };
    let phone = stored.value;
    let has_ended = context.password_history(&phone.user)?.ends_shared(phone.credential_generation);
    Ok(if has_ended { String::new() } else { phone.number })
}

/// Returns the agent that a user works as.
pub(crate) fn agent_of(user: &Principal) -> Result<&str, Refusal> {
    match user.agent.as_str() {
        "" => Err(not_allowed("only a user who works as an agent can take or make calls")),
        agent => Ok(agent),
    }
}

fn get_softphone(
    context: &ServiceContext,
    call: &ForwardCall,
) -> Result<v1::GetSoftphoneResponse, Refusal> {
    let user = principal(call)?;
    let accounts = lines::accounts(context);
    if servers::all(context)?.is_empty() {
        return Ok(v1::GetSoftphoneResponse { accounts, ..Default::default() });
    }
    Ok(v1::GetSoftphoneResponse {
        enabled: true,
        ice_servers: servers::ice_servers(context)?,
        phone: phone_of(context, &user.agent)?,
        lines: lines::outbound(context, user)?,
        accounts,
    })
}

async fn set_softphone(
    service: &Service,
    request: &v1::SetSoftphoneRequest,
    call: &ForwardCall,
) -> Result<v1::SetSoftphoneResponse, Refusal> {
    let context = &service.context;
    let user = principal(call)?;
    let agent = agent_of(user)?;
    let rule = || async {
        let mut writes = Transaction::default();
        if request.phone.trim().is_empty() {
            writes.delete::<AgentPhone>(agent);
        } else {
            let number = dialing::check_number(service, "phone", &request.phone).await?;
            writes.put(&AgentPhone {
                agent: agent.to_owned(),
                number,
                user: user.name.clone(),
                credential_generation: user.credential_generation,
            });
        }
        Ok((writes, ()))
    };
    context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let shown =
        context.store.read_back(context.store.get::<AgentPhone>(CONTROL_GROUP, agent)).await?;
    Ok(v1::SetSoftphoneResponse {
        phone: shown.map(|stored| stored.value.number).unwrap_or_default(),
    })
}

async fn start_test_call(
    service: &Service,
    request: &v1::StartTestCallRequest,
    call: &ForwardCall,
) -> Result<v1::StartTestCallResponse, Refusal> {
    sip::check_offer(&request.offer_sdp)?;
    service.test_calls.admit(&principal(call)?.name)?;
    let (server, _) = servers::choose(service, "").await?;
    let answer = sip::relay_offer(service, &server, ari::ECHO_EXTENSION, &request.offer_sdp);
    Ok(v1::StartTestCallResponse { answer_sdp: answer.await? })
}

/// Returns the cell that has a conversation's calls. It differs from the conversation's own only if
/// its region moved while the caller was in the menu.
pub(crate) fn cell_of_calls(conversation: &ConversationSummary) -> Result<u32, Refusal> {
    match call_of_thread(&conversation.thread).and_then(|id| cell_of(id).ok()) {
        Some(cell) => Ok(cell),
        None => Ok(locate_conversation(&conversation.conversation_id)?.0),
    }
}

async fn list_calls(
    context: &ServiceContext,
    request: &v1::ListCallsRequest,
    call: &ForwardCall,
) -> Result<v1::ListCallsResponse, Refusal> {
    let user = principal(call)?;
    let asked = context.api.conversation_as_caller(&request.conversation_id, call).await?;
    let has_phone = !phone_of(context, &user.agent)?.is_empty();
    let mut calls = Vec::new();
    if let Some(call_id) = call_of_consultation(&asked.thread) {
        let loaded = Loaded::read(context, call_id).await?;
        // An integration can open a conversation in any thread.
        if loaded.read.value.identity() == Address::of(&asked) {
            calls.push(loaded.view().describe(user, has_phone));
        }
    } else {
        let scan = Scan::index_key(Call::KIND, &conversation_key(&asked.conversation_id));
        let mut found = context.store.scan_all::<Call>(cell_of_calls(&asked)?, scan).await?;
        found.sort_by_key(|read| read.value.started_wall_ms);
        for read in &found[found.len().saturating_sub(LISTED_CALLS_MAX)..] {
            let view = View { call: &read.value, conversation: &asked, consultation: None };
            calls.push(view.describe(user, has_phone));
        }
    }
    Ok(v1::ListCallsResponse { calls, wall_ms: context.now_ms() })
}

/// A call that a client has named, with its conversations.
pub(crate) struct Loaded {
    pub(crate) read: Stored<Call>,
    pub(crate) conversation: ConversationSummary,
    consultation: Option<ConversationSummary>,
}

impl Loaded {
    /// # Errors
    /// Returns `NOT_FOUND` unless the call exists and has a conversation.
    pub(crate) async fn read(context: &ServiceContext, call_id: &str) -> Result<Self, Refusal> {
        let read = context.store.existing::<Call>(cell_of(call_id)?, call_id).await?;
        if read.value.conversation_id.is_empty() {
            return Err(not_found(Call::KIND, call_id));
        }
        let conversation = context.api.conversation_as_system(&read.value.conversation_id).await?;
        let mut consultation = None;
        if let Some(party) =
            read.value.consultation.as_ref().filter(|party| !party.agent.is_empty())
        {
            consultation = Some(context.api.conversation_as_system(&party.conversation_id).await?);
        }
        Ok(Self { read, conversation, consultation })
    }

    pub(crate) fn view(&self) -> View<'_> {
        View {
            call: &self.read.value,
            conversation: &self.conversation,
            consultation: self.consultation.as_ref(),
        }
    }

    /// Returns the transaction that replaces the call.
    pub(crate) fn update(&self, call: &Call) -> Transaction {
        let mut writes = Transaction::default();
        writes.update(&self.read, call).use_reserve();
        writes
    }
}

/// Returns a leg for a browser, whose number no other leg of its call will have.
pub(crate) fn browser_leg(context: &ServiceContext, role: Role, party: &str) -> Leg {
    let random = context.env.random.below(BROWSER_SERIAL_MIN.into());
    Leg {
        serial: BROWSER_SERIAL_MIN + u32::try_from(random).unwrap_or_default(),
        role: role.into(),
        party: party.to_owned(),
        added_wall_ms: context.now_ms(),
        ..Leg::default()
    }
}

/// Relays an offer and stores its leg. `admit` returns the leg's role and party, or refuses the
/// user. Returns the answer and the leg's number.
async fn connect<'a>(
    service: &Service,
    call_id: &str,
    offer_sdp: &str,
    rpc: &ForwardCall,
    admit: impl Fn(&Loaded) -> Result<(Role, &'a str), Refusal>,
) -> Result<(String, u32), Refusal> {
    let context = &service.context;
    sip::check_offer(offer_sdp)?;
    let loaded = Loaded::read(context, call_id).await?;
    let (role, party) = admit(&loaded)?;
    let leg = browser_leg(context, role, party);
    let mut call = loaded.read.value;
    actions::join(&mut call, leg.clone())?;

    // The relay needs no barrier. Its channel hears nothing until the leg is stored, which a deposed
    // leader cannot do.
    let server = servers::of_site(context, &call.site)?;
    let answer = sip::relay_offer(service, &server, &call.extension(leg.serial), offer_sdp).await?;

    let rule = || async {
        let loaded = Loaded::read(context, call_id).await?;
        let mut call = loaded.read.value.clone();
        let (role, _) = admit(&loaded)?;
        let queue = loaded.conversation.queue.clone();
        actions::join(&mut call, Leg { role: role.into(), queue, ..leg.clone() })?;
        Ok((loaded.update(&call), ()))
    };
    let () = context.store.write(rpc, cell_of(call_id)?, &context.env.random.uuid(), rule).await?;
    Ok((answer, leg.serial))
}

async fn join(
    service: &Service,
    request: &v1::JoinCallRequest,
    call: &ForwardCall,
) -> Result<v1::JoinCallResponse, Refusal> {
    let user = principal(call)?;
    let admit = |loaded: &Loaded| match loaded.view().part_of(user) {
        Some((Part::Agent, _)) => Ok((Role::Agent, user.agent.as_str())),
        Some((Part::Consulted, _)) => Ok((Role::ThirdParty, user.agent.as_str())),
        _ => Err(not_on_call()),
    };
    let (answer_sdp, leg) =
        connect(service, &request.call_id, &request.offer_sdp, call, admit).await?;
    Ok(v1::JoinCallResponse { answer_sdp, leg })
}

/// Returns the refusal for a user who has no part in a call, or no longer.
pub(crate) fn not_on_call() -> Refusal {
    refusal(ErrorReason::NotOwner, "the call is over, or another agent has it")
}

async fn monitor(
    service: &Service,
    request: &v1::MonitorCallRequest,
    call: &ForwardCall,
) -> Result<v1::MonitorCallResponse, Refusal> {
    let user = principal(call)?;
    let role = if request.whisper { Role::Whisperer } else { Role::Listener };
    let admit = |loaded: &Loaded| {
        if !service.context.manages(user, &loaded.conversation) {
            return Err(permission_denied("only a supervisor of its queue can monitor a call"));
        }
        match loaded.view().part_of(user) {
            Some((Part::Agent | Part::Consulted, _)) => Err(not_allowed("you are on this call")),
            _ => Ok((role, user.name.as_str())),
        }
    };
    let (answer_sdp, leg) =
        connect(service, &request.call_id, &request.offer_sdp, call, admit).await?;
    Ok(v1::MonitorCallResponse { answer_sdp, leg })
}
