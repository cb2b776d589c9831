//! A fake of the engine's conversations, which emits the feed events that Sync follows.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use platform::WallClock;
use proto_api::v1::author::Kind as By;
use proto_api::v1::conversation_change::Kind as Change;
use proto_api::v1::supervisor_service_transfer_conversation_request::Target;
use proto_api::v1::transcript_item::Content;
use proto_api::v1::{self as api, ConversationState as State, ErrorReason, Refusal};
use requests::errors::refusal;
use requests::methods::Handlers;
use service_kit::testing::MemoryStore;
use service_kit::{Event, has_ended, locate_conversation};

/// A queue that every agent can serve.
pub(crate) const QUEUE: &str = "account-en";
/// An agent who has no session, and so cannot pick a conversation.
pub(crate) const OFFLINE_AGENT: &str = "offline";
/// An agent who has no capacity to pick a conversation.
pub(crate) const BUSY_AGENT: &str = "busy";

#[derive(Debug, Clone, Default)]
pub(crate) struct Conversation {
    pub(crate) summary: api::ConversationSummary,
    pub(crate) items: Vec<api::TranscriptItem>,
    /// The agent for which it waits. May be empty.
    pub(crate) preferred: String,
}

pub(crate) struct Engine {
    conversations: Mutex<BTreeMap<String, Conversation>>,
    memory: Arc<MemoryStore>,
    clock: Arc<dyn WallClock>,
}

pub(crate) fn author(kind: By, name: &str) -> api::Author {
    api::Author { kind: kind.into(), name: name.to_owned(), display_name: String::new() }
}

fn change(kind: Change, by: api::Author, text: &str) -> Content {
    Content::Change(api::ConversationChange {
        kind: kind.into(),
        by: Some(by),
        text: text.to_owned(),
    })
}

impl Engine {
    pub(crate) fn new(memory: Arc<MemoryStore>, clock: Arc<dyn WallClock>) -> Self {
        Self { conversations: Mutex::default(), memory, clock }
    }

    pub(crate) fn get(&self, id: &str) -> Conversation {
        self.conversations.lock()[id].clone()
    }

    pub(crate) fn list(&self, are_ended: bool) -> Vec<api::ConversationSummary> {
        let all = self.conversations.lock();
        let summaries = all.values().map(|found| found.summary.clone());
        summaries.filter(|summary| has_ended(summary.state()) == are_ended).collect()
    }

    pub(crate) fn edit(&self, id: &str, change: impl FnOnce(&mut Conversation)) {
        change(self.conversations.lock().get_mut(id).unwrap());
    }

    pub(crate) fn emit(&self, id: &str, kind: &str, facts: &[(&str, &str)]) {
        let summary = self.get(id).summary;
        let mut facts = facts.to_vec();
        facts.extend(summary.asynchronous.then_some(("asynchronous", "true")));
        facts.extend(summary.synthetic.then_some(("synthetic", "true")));
        let event = Event {
            kind: kind.to_owned(),
            subject: id.to_owned(),
            principal: "system".to_owned(),
            data: facts.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect(),
        };
        let (cell, _) = locate_conversation(id).unwrap();
        self.memory.groups[cell as usize].append_event(event, self.clock.now_ms());
    }

    fn append(&self, id: &str, content: Content) -> Result<u64, Refusal> {
        let mut all = self.conversations.lock();
        let found = all.get_mut(id).unwrap();
        if has_ended(found.summary.state()) {
            return Err(refusal(ErrorReason::ConversationClosed, "closed"));
        }
        found.summary.last_sequence += 1;
        found.items.push(api::TranscriptItem {
            sequence: found.summary.last_sequence,
            at_ms: 0,
            wall_ms: self.clock.now_ms(),
            content: Some(content),
        });
        Ok(found.summary.last_sequence)
    }

    /// Opens a conversation in a cell, unless the customer has one in the thread, and returns its ID.
    pub(crate) fn open_in(&self, cell: u32, request: &api::OpenRequest) -> String {
        let is_same = |open: &api::ConversationSummary| {
            (&open.account, &open.customer, &open.thread)
                == (&request.account, &request.customer, &request.thread)
        };
        let id = match self.list(false).into_iter().find(is_same) {
            Some(open) => open.conversation_id,
            None => self.create(cell, request),
        };
        if !request.text.is_empty() {
            let by = author(By::Customer, &request.customer);
            self.write(&id, by, &request.request_id, &request.text).unwrap();
        }
        id
    }

    fn create(&self, cell: u32, request: &api::OpenRequest) -> String {
        let id = format!("c{cell}-{}", self.conversations.lock().len() + 1);
        let summary = api::ConversationSummary {
            conversation_id: id.clone(),
            state: State::Queued.into(),
            queue: if request.queue.is_empty() { QUEUE.to_owned() } else { request.queue.clone() },
            account: request.account.clone(),
            customer: request.customer.clone(),
            thread: request.thread.clone(),
            verified: request.verified,
            language: request.language.clone(),
            attributes: request.attributes.clone(),
            asynchronous: request.asynchronous,
            outbound: request.asynchronous,
            synthetic: request.synthetic,
            opened_wall_ms: self.clock.now_ms(),
            ..Default::default()
        };
        let preferred = request.agent.clone();
        let conversation = Conversation { summary, items: Vec::new(), preferred };
        self.conversations.lock().insert(id.clone(), conversation);
        self.emit(&id, "conversation.opened", &[]);
        id
    }

    /// Adds a message. In a live chat, it has no event.
    pub(crate) fn write(
        &self,
        id: &str,
        by: api::Author,
        message_id: &str,
        text: &str,
    ) -> Result<u64, Refusal> {
        if by.kind() == By::Customer {
            self.edit(id, |found| found.summary.outbound = false);
        }
        let message = api::Message {
            request_id: message_id.to_owned(),
            author: Some(by),
            text: text.to_owned(),
            ..Default::default()
        };
        let sequence = self.append(id, Content::Message(message))?;
        if self.get(id).summary.asynchronous {
            self.emit(id, "message.created", &[]);
        }
        Ok(sequence)
    }

    /// Adds a message whose ID is its text, and returns its sequence number.
    pub(crate) fn say(&self, id: &str, kind: By, name: &str, text: &str) -> u64 {
        self.write(id, author(kind, name), text, text).unwrap()
    }

    pub(crate) fn notice(&self, id: &str, text: &str) {
        self.append(id, change(Change::Notice, api::Author::default(), text)).unwrap();
        self.emit(id, "notice.created", &[]);
    }

    pub(crate) fn pick(&self, id: &str, agent: &str) -> Result<(), Refusal> {
        match self.get(id).summary.agent.as_str() {
            "" if agent == OFFLINE_AGENT => {
                return Err(refusal(ErrorReason::AgentNotLoggedIn, "offline"));
            }
            "" if agent == BUSY_AGENT => return Err(refusal(ErrorReason::AgentAtCapacity, "busy")),
            "" => {}
            owner if owner == agent => return Ok(()),
            _ => return Err(refusal(ErrorReason::NotOwner, "taken")),
        }
        self.append(id, change(Change::Joined, author(By::Agent, agent), ""))?;
        self.edit(id, |found| {
            found.summary.set_state(State::Active);
            agent.clone_into(&mut found.summary.agent);
        });
        self.emit(id, "conversation.assigned", &[]);
        Ok(())
    }

    pub(crate) fn close(&self, id: &str, by: api::Author, reason: &str) -> Result<(), Refusal> {
        self.append(id, change(Change::Closed, by, ""))?;
        self.edit(id, |found| {
            found.summary.set_state(State::Closed);
            found.summary.ended_wall_ms = self.clock.now_ms();
            reason.clone_into(&mut found.summary.close_reason);
        });
        self.emit(id, "conversation.closed", &[]);
        Ok(())
    }

    fn transfer(&self, id: &str, target: Option<Target>) -> Result<(), Refusal> {
        self.append(id, change(Change::Transferred, api::Author::default(), ""))?;
        self.edit(id, |found| {
            found.summary.set_state(State::Queued);
            found.summary.agent.clear();
            match target {
                Some(Target::ToQueue(queue)) => found.summary.queue = queue,
                Some(Target::ToAgent(agent)) => found.preferred = agent,
                _ => {}
            }
        });
        self.emit(id, "conversation.transferred", &[]);
        Ok(())
    }

    fn find(&self, id: &str) -> Result<Conversation, Refusal> {
        let found = self.conversations.lock().get(id).cloned();
        found.ok_or_else(|| refusal(ErrorReason::ConversationNotFound, "unknown"))
    }

    fn transcript(
        &self,
        request: &api::SupervisorServiceGetTranscriptRequest,
    ) -> Result<api::SupervisorServiceGetTranscriptResponse, Refusal> {
        let Conversation { summary, mut items, .. } = self.find(&request.conversation_id)?;
        items.retain(|item| item.sequence > request.after_sequence);
        let has_more = items.len() > 500;
        items.truncate(500);
        Ok(api::SupervisorServiceGetTranscriptResponse {
            conversation: Some(summary),
            items,
            has_more,
            ..Default::default()
        })
    }
}

/// Answers a call with the result, or with an empty response after a success.
macro_rules! answer {
    (empty $result:expr) => {
        answer!($result.map(|_| Default::default()))
    };
    ($result:expr) => {
        Box::pin(std::future::ready($result))
    };
}

pub(crate) fn declare_reads(handlers: &mut Handlers<Arc<Engine>>) {
    handlers.add::<api::SupervisorServiceGetTranscriptRequest>(|engine, request, _| {
        answer!(engine.transcript(request))
    });
    handlers.add::<api::GetConversationRequest>(|engine, request, _| {
        answer!(engine.find(&request.conversation_id).map(|found| api::GetConversationResponse {
            conversation: Some(found.summary),
            ..Default::default()
        }))
    });
    handlers.add::<api::ListConversationsRequest>(|engine, _, _| {
        let conversations = engine.list(false);
        answer!(Ok(api::ListConversationsResponse { conversations, ..Default::default() }))
    });
    handlers.add::<api::SearchArchiveRequest>(|engine, _, _| {
        let conversations = engine.list(true);
        answer!(Ok(api::SearchArchiveResponse { conversations, ..Default::default() }))
    });
}

pub(crate) fn declare_writes(handlers: &mut Handlers<Arc<Engine>>) {
    handlers.add::<api::OpenRequest>(|engine, request, _| {
        let conversation_id = engine.open_in(1, request);
        answer!(Ok(api::OpenResponse { conversation_id, ..Default::default() }))
    });
    handlers.add::<api::SendRequest>(|engine, request, _| {
        let by = author(By::Customer, "");
        answer!(empty engine.write(&request.conversation_id, by, &request.request_id, &request.text))
    });
    handlers.add::<api::ReplyRequest>(|engine, request, _| {
        let by = author(By::Agent, &request.agent);
        answer!(empty engine.write(&request.conversation_id, by, &request.request_id, &request.text))
    });
    handlers.add::<api::BargeRequest>(|engine, request, call| {
        let by = author(By::Supervisor, &call.principal.as_ref().unwrap().name);
        answer!(empty engine.write(&request.conversation_id, by, &request.request_id, &request.text))
    });
    handlers.add::<api::PostNoticeRequest>(|engine, request, _| {
        engine.notice(&request.conversation_id, &request.text);
        answer!(Ok(api::PostNoticeResponse::default()))
    });
    handlers.add::<api::PickConversationRequest>(
        |engine, request, _| answer!(empty engine.pick(&request.conversation_id, &request.agent)),
    );
    handlers.add::<api::EndConversationRequest>(|engine, request, _| {
        let by = author(By::Supervisor, &request.supervisor);
        answer!(empty engine.close(&request.conversation_id, by, &request.reason))
    });
    handlers.add::<api::SupervisorServiceTransferConversationRequest>(|engine, request, _| {
        answer!(empty engine.transfer(&request.conversation_id, request.target.clone()))
    });
}
