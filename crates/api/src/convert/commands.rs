//! Converts customer and agent requests into ACD commands.
//!
//! The same request always produces the same command, so the ACD can recognize a retry. Heartbeats
//! and indicators are not logged; `leader` handles them directly.

use std::str::FromStr;

use domain::cell::command::{
    Accept, Actor, AgentTarget, Close, Command, Decline, Instance, Intent, LogIn, LogOut, Note,
    OfferRef, Open, OwnerAct, Rate, Send, SetIntent, Target, Transfer,
};
use domain::ids::{
    AgentId, Body, ConversationId, DeviceId, IdError, LogIndex, OwnerEpoch, Session, SiteId,
    StaffId,
};
use domain::plan::CustomerAttribute;
use pb::api::v1::work_request::Request;
use pb::api::v1::{
    CloseRequest, EndConversationRequest, LogInRequest, OpenRequest, RateRequest, Refusal,
    SendRequest, TransferConversationRequest, transfer_conversation_request,
};

use crate::check;
use crate::errors::field_invalid;

/// Parses a required name, reporting errors against `field`.
pub(super) fn parsed<T: FromStr<Err = IdError>>(
    field: &'static str,
    text: &str,
) -> Result<T, Refusal> {
    text.parse().map_err(|wrong| field_invalid(field, wrong))
}

/// Parses an optional name. Returns `None` if `text` is empty.
fn optional<T: FromStr<Err = IdError>>(
    field: &'static str,
    text: &str,
) -> Result<Option<T>, Refusal> {
    if text.is_empty() {
        Ok(None)
    } else {
        parsed(field, text).map(Some)
    }
}

/// Parses an agent name.
pub fn agent_name(text: &str) -> Result<AgentId, Refusal> {
    parsed("agent", text)
}

fn instance(device_id: &str, counter: u64) -> Result<Option<Instance>, Refusal> {
    let device: Option<DeviceId> = optional("device_id", device_id)?;
    Ok(device.map(|device| Instance { device, counter }))
}

/// Builds the command that opens a conversation. `site` is the site of the edge that received the
/// request.
pub fn open(request: OpenRequest, site: &str) -> Result<Open, Refusal> {
    check::open(&request)?;
    let said = request.attributes.iter().map(attribute);
    let attributes = said.collect::<Result<Vec<_>, Refusal>>()?;
    Ok(Open {
        request_id: check::parsed_request_id(&request.request_id)?,
        account: parsed("account", &request.account)?,
        customer: parsed("customer", &request.customer)?,
        display_name: request.display_name,
        site: parsed::<SiteId>("site", site)?,
        queue: optional("queue", &request.queue)?,
        language: optional("language", &request.language)?,
        topics: request.topics,
        attributes,
        boost_ms: 0,
        bot_first: false,
        body: if request.text.is_empty() {
            None
        } else {
            Some(Body::clear(&request.text))
        },
        sent_ms: request.sent_ms,
        instance: instance(&request.device_id, request.device_counter)?,
        previous: None,
        served_by: None,
        staffed_elsewhere: false,
        free_in: None,
        closed: None,
        says: None,
        decided: None,
    })
}

fn attribute(said: &pb::api::v1::CustomerAttribute) -> Result<CustomerAttribute, Refusal> {
    Ok(CustomerAttribute {
        name: parsed("attributes", &said.name)?,
        value: said.value.as_str().into(),
    })
}

/// Builds the command that adds a customer message to `conversation`.
pub fn send(request: &SendRequest, conversation: ConversationId) -> Result<Command, Refusal> {
    check::text(&request.text)?;
    Ok(Command::Send(Send {
        conversation,
        request_id: check::parsed_request_id(&request.request_id)?,
        author: Actor::Customer,
        body: Body::clear(&request.text),
        sent_ms: request.sent_ms,
        instance: instance(&request.device_id, request.device_counter)?,
    }))
}

/// Builds the command for a customer closing a conversation.
pub fn close(request: CloseRequest) -> Result<Command, Refusal> {
    check::close(&request)?;
    Ok(Command::Close(Close {
        conversation: check::conversation(&request.conversation_id)?,
        request_id: check::parsed_request_id(&request.request_id)?,
        by: Actor::Customer,
        reason: request.reason,
        wrap_up: false,
    }))
}

/// Builds the command for a supervisor ending a conversation.
pub fn end(request: EndConversationRequest) -> Result<Command, Refusal> {
    Ok(Command::Close(Close {
        conversation: check::conversation(&request.conversation_id)?,
        request_id: check::parsed_request_id(&request.request_id)?,
        by: Actor::Staff {
            staff: parsed::<StaffId>("staff", &request.staff)?,
        },
        reason: request.reason,
        wrap_up: false,
    }))
}

/// Builds the command for a customer rating a conversation.
pub fn rate(request: RateRequest) -> Result<Command, Refusal> {
    check::rate(&request)?;
    Ok(Command::Rate(Rate {
        conversation: check::conversation(&request.conversation_id)?,
        request_id: check::parsed_request_id(&request.request_id)?,
        score: request.score,
        comment: request.comment,
    }))
}

/// Builds the command that logs in an agent's device. `site` is the site of the edge that received
/// the request.
pub fn log_in(request: &LogInRequest, site: &str) -> Result<LogIn, Refusal> {
    Ok(LogIn {
        agent: agent_name(&request.agent)?,
        request_id: check::parsed_request_id(&request.request_id)?,
        device: parsed("device_id", &request.device_id)?,
        session: if request.session == 0 {
            None
        } else {
            Some(Session(request.session))
        },
        intent: intent(request.intent.as_ref()),
        site: parsed("site", site)?,
        seat: LogIndex(0),
    })
}

/// The agent performing an action, taken from the stream or, for a unary call, from the request.
#[derive(Debug, Clone)]
pub struct Whose {
    /// The ID of the agent.
    pub agent: AgentId,
    /// The session to use if the action does not specify one.
    pub session: Session,
}

impl Whose {
    fn session(&self, said: u64) -> Session {
        if said == 0 {
            self.session
        } else {
            Session(said)
        }
    }

    fn actor(&self, session: u64, owner_epoch: u64) -> Actor {
        Actor::Agent {
            agent: self.agent.clone(),
            session: self.session(session),
            owner_epoch: OwnerEpoch(owner_epoch),
        }
    }

    fn offer(&self, session: u64, offer_id: &str) -> Result<OfferRef, Refusal> {
        Ok(OfferRef {
            offer: check::offer(offer_id)?,
            agent: self.agent.clone(),
            session: self.session(session),
        })
    }
}

/// Converts an agent action into a command. Returns `None` for heartbeats and indicators, which are
/// not logged.
///
/// `current_status` returns the agent's current status. It is used to cancel a pending next status.
pub fn act(
    request: &Request,
    whose: &Whose,
    present: impl FnOnce() -> Intent,
) -> Result<Option<Command>, Refusal> {
    check::act(request)?;
    let command = match request {
        Request::Hello(_) => {
            return Err(field_invalid(
                "request",
                "must be an agent action, not a login",
            ));
        }
        Request::Heartbeat(_) | Request::Mark(_) => return Ok(None),
        Request::OfferShown(_) | Request::Accept(_) | Request::Decline(_) => {
            offer_act(request, whose)?
        }
        Request::SetIntent(act) => {
            let choice = intent(act.intent.as_ref());
            Command::SetIntent(chosen(whose, &act.request_id, act.session, choice)?)
        }
        Request::SetNextStatus(act) => {
            let choice = act
                .intent
                .as_ref()
                .map_or_else(present, |choice| intent(Some(choice)));
            Command::SetNextStatus(chosen(whose, &act.request_id, act.session, choice)?)
        }
        Request::LogOut(act) => Command::LogOut(LogOut {
            agent: whose.agent.clone(),
            request_id: check::parsed_request_id(&act.request_id)?,
            session: whose.session(act.session),
            device: optional("device_id", &act.device_id)?,
        }),
        _ => conversation_act(request, whose)?,
    };
    Ok(Some(command))
}

/// Converts an action on an offer: accept, decline or acknowledge.
fn offer_act(request: &Request, whose: &Whose) -> Result<Command, Refusal> {
    let command = match request {
        Request::Accept(act) => Command::Accept(Accept {
            request_id: check::parsed_request_id(&act.request_id)?,
            offer: whose.offer(act.session, &act.offer_id)?,
            owner_epoch: OwnerEpoch(act.owner_epoch),
        }),
        Request::Decline(act) => Command::Decline(Decline {
            request_id: check::parsed_request_id(&act.request_id)?,
            offer: whose.offer(act.session, &act.offer_id)?,
            reason: act.reason.clone(),
        }),
        Request::OfferShown(act) => Command::OfferShown(whose.offer(act.session, &act.offer_id)?),
        _ => return Err(field_invalid("request", "is not an action on an offer")),
    };
    Ok(command)
}

/// Converts an action by the assignee on a conversation.
fn conversation_act(request: &Request, whose: &Whose) -> Result<Command, Refusal> {
    macro_rules! owner_act {
        ($kind:ident, $act:expr) => {
            Command::$kind(OwnerAct {
                conversation: check::conversation(&$act.conversation_id)?,
                request_id: check::parsed_request_id(&$act.request_id)?,
                by: whose.actor($act.session, $act.owner_epoch),
            })
        };
    }
    let command = match request {
        Request::Reply(act) => Command::Send(Send {
            conversation: check::conversation(&act.conversation_id)?,
            request_id: check::parsed_request_id(&act.request_id)?,
            author: whose.actor(act.session, act.owner_epoch),
            body: Body::clear(&act.text),
            sent_ms: act.sent_ms,
            instance: None,
        }),
        Request::Note(act) => Command::Note(Note {
            conversation: check::conversation(&act.conversation_id)?,
            request_id: check::parsed_request_id(&act.request_id)?,
            author: whose.actor(act.session, act.owner_epoch),
            body: Body::clear(&act.text),
        }),
        Request::Hold(act) => owner_act!(Hold, act),
        Request::Resume(act) => owner_act!(Resume, act),
        Request::FinishWrapUp(act) => owner_act!(FinishWrapUp, act),
        Request::Transfer(act) => transfer(act, whose)?,
        Request::Close(act) => Command::Close(Close {
            conversation: check::conversation(&act.conversation_id)?,
            request_id: check::parsed_request_id(&act.request_id)?,
            by: whose.actor(act.session, act.owner_epoch),
            reason: act.reason.clone(),
            wrap_up: act.wrap_up,
        }),
        _ => return Err(field_invalid("request", "is not an action on a conversation")),
    };
    Ok(command)
}

fn transfer(act: &TransferConversationRequest, whose: &Whose) -> Result<Command, Refusal> {
    let target = match &act.target {
        Some(transfer_conversation_request::Target::ToAgent(agent)) => {
            Target::Agent(AgentTarget::new(parsed("to_agent", agent)?, act.wait))
        }
        Some(transfer_conversation_request::Target::ToQueue(queue)) => {
            Target::Queue(parsed("to_queue", queue)?)
        }
        None => return Err(field_invalid("target", IdError::Empty)),
    };
    Ok(Command::Transfer(Transfer {
        conversation: check::conversation(&act.conversation_id)?,
        request_id: check::parsed_request_id(&act.request_id)?,
        by: whose.actor(act.session, act.owner_epoch),
        target,
        note: if act.note.is_empty() {
            None
        } else {
            Some(Body::clear(&act.note))
        },
    }))
}

fn chosen(
    whose: &Whose,
    request_id: &str,
    session: u64,
    intent: Intent,
) -> Result<SetIntent, Refusal> {
    Ok(SetIntent {
        agent: whose.agent.clone(),
        request_id: check::parsed_request_id(request_id)?,
        session: Some(whose.session(session)),
        staff: None,
        intent,
        why: String::new(),
    })
}

/// Converts an agent status. A missing status means not ready.
pub(super) fn intent(intent: Option<&pb::api::v1::Intent>) -> Intent {
    match intent {
        Some(intent) if intent.ready => Intent::Ready,
        Some(intent) => Intent::NotReady {
            reason: intent.reason.clone(),
        },
        None => Intent::NotReady {
            reason: String::new(),
        },
    }
}
