//! The stored call: its keys, the names that it has on Asterisk, and small edits.
//!
//! Invariant: a conversation has at most one call in progress, not counting those that are cut off.

use kit::{Address, Entity as _, group_name, owner};
use ports::requests::errors::not_found;
use proto_api::v1::{ConversationSummary, Refusal};

use crate::stored::leg::Role;
use crate::stored::{Call, Leg, Stage};
use crate::v1::call_event::Kind;
use crate::v1::{CallDirection, CallEvent, CallOutcome};

/// The index key of the calls that have not ended.
pub(crate) const LIVE_KEY: &str = "live";
/// The start of the thread of a call's conversation. The call's ID follows.
const CALL_THREAD: &str = "call:";
/// The start of the thread of a consultation. The call's ID, a colon and a unique part follow.
const CONSULTATION_THREAD: &str = "consult:";
/// The start of the IDs that Antiphon gives to channels, bridges, playbacks and recordings.
const NAME_PREFIX: &str = "antiphon-";
const HASH_DIGITS: usize = 24;
const EVENTS_MAX: usize = 100;

/// Returns the index key of a conversation's calls.
pub(crate) fn conversation_key(conversation_id: &str) -> String {
    format!("conversation/{conversation_id}")
}

/// Returns the key of the one call that is in progress in a conversation.
pub(crate) fn current_key(conversation_id: &str) -> String {
    format!("current/{conversation_id}")
}

/// Returns the index key of the calls that a visitor has started from a chat.
pub(crate) fn chat_key(conversation_id: &str) -> String {
    format!("chat/{conversation_id}")
}

/// Returns the prefix of the index keys that order a customer's promised callbacks by age.
pub(crate) fn owed_prefix(identity: &Address) -> String {
    format!("owed/{}/", identity.index_key())
}

kit::entity!(|call| Call {
    kind: "call",
    id: call.id.clone(),
    index_keys: {
        let mut keys = vec![call.identity().index_key()];
        if call.stage() != Stage::Ended {
            keys.push(LIVE_KEY.to_owned());
        }
        if !call.conversation_id.is_empty() {
            keys.push(conversation_key(&call.conversation_id));
        }
        if call.direction() == CallDirection::Web {
            keys.push(chat_key(&call.source_conversation_id));
        }
        if call.is_callback_owed {
            keys.push(format!("{}{:013}", owed_prefix(&call.identity()), call.started_wall_ms));
        }
        keys
    },
    unique_keys: {
        if call.stage() == Stage::Ended || call.is_cut_off {
            return Vec::new();
        }
        let mut conversations = vec![&call.conversation_id];
        if call.direction() == CallDirection::Web {
            conversations.push(&call.source_conversation_id);
        }
        conversations.retain(|id| !id.is_empty());
        conversations.into_iter().map(|id| current_key(id)).collect()
    },
    expires_at_ms: call.expires_wall_ms,
});

/// Returns the ID of a call in `cell`. `hash` comes from [`kit::short_hash`].
pub(crate) fn call_id(cell: u32, hash: &str) -> String {
    format!("{}-{hash}", group_name(cell))
}

/// Returns a call's cell.
///
/// # Errors
/// Returns `NOT_FOUND` if the ID is malformed.
pub(crate) fn cell_of(call_id: &str) -> Result<u32, Refusal> {
    let parse = || {
        let (cell, hash) = call_id.strip_prefix('c')?.split_once('-')?;
        let is_hash = hash.len() == HASH_DIGITS && hash.bytes().all(|b| b.is_ascii_hexdigit());
        cell.parse().ok().filter(|cell| is_hash && *cell != kit::CONTROL_GROUP)
    };
    parse().ok_or_else(|| not_found(Call::KIND, kit::truncate(call_id, 64)))
}

/// Returns the call that a name on Asterisk, or a browser's extension, belongs to.
pub(crate) fn call_of_name(name: &str) -> Option<&str> {
    let name = name.strip_prefix(NAME_PREFIX).unwrap_or(name);
    let (call_id, _) = name.rsplit_once('-')?;
    cell_of(call_id).is_ok().then_some(call_id)
}

/// Returns the call that opened a conversation in this thread.
pub(crate) fn call_of_thread(thread: &str) -> Option<&str> {
    thread.strip_prefix(CALL_THREAD)
}

/// Returns the call that a consultation in this thread is about.
pub(crate) fn call_of_consultation(thread: &str) -> Option<&str> {
    Some(thread.strip_prefix(CONSULTATION_THREAD)?.split_once(':')?.0)
}

/// Returns the thread of the conversation that a call opens.
pub(crate) fn thread_of(call_id: &str) -> String {
    format!("{CALL_THREAD}{call_id}")
}

/// Returns the ARI application of a cell.
pub(crate) fn application(cell: u32) -> String {
    format!("{NAME_PREFIX}{}", group_name(cell))
}

impl Leg {
    /// Returns true if the leg copies another leg's audio.
    pub(crate) fn is_tap(&self) -> bool {
        matches!(self.role(), Role::MonitorTap | Role::CustomerTap | Role::AgentTap)
    }

    pub(crate) fn is_supervisor(&self) -> bool {
        matches!(self.role(), Role::Listener | Role::Whisperer)
    }

    /// Returns true if a node has relayed a browser's offer for the leg.
    pub(crate) fn is_browser(&self) -> bool {
        self.channel_id.is_empty() && self.number.is_empty() && !self.is_tap()
    }
}

impl Call {
    /// Returns the customer.
    pub(crate) fn identity(&self) -> Address {
        Address { account: self.account.clone(), customer: self.customer.clone() }
    }

    /// Returns the thread of the conversation that the call opens.
    pub(crate) fn thread(&self) -> String {
        thread_of(&self.id)
    }

    /// Returns the thread of one of the call's consultations. `unique` has at most 24 characters.
    pub(crate) fn consultation_thread(&self, unique: &str) -> String {
        format!("{CONSULTATION_THREAD}{}:{unique}", self.id)
    }

    /// Returns the ID on Asterisk of a part of the call. `part` contains no hyphen.
    pub(crate) fn name(&self, part: impl std::fmt::Display) -> String {
        format!("{NAME_PREFIX}{}-{part}", self.id)
    }

    /// Returns the extension that a browser's `INVITE` dials.
    pub(crate) fn extension(&self, serial: u32) -> String {
        format!("{}-{serial}", self.id)
    }

    /// Returns true once the call has no audio any more.
    pub(crate) fn is_over(&self) -> bool {
        matches!(self.stage(), Stage::Settling | Stage::Ended)
    }

    /// Returns the agent who may talk to the customer. During a handover, that is the colleague.
    pub(crate) fn agent_in<'a>(&'a self, conversation: &'a ConversationSummary) -> &'a str {
        self.handover.as_ref().map_or_else(|| owner(conversation), |handover| &handover.to_agent)
    }

    pub(crate) fn leg(&self, role: Role) -> Option<&Leg> {
        self.legs.iter().find(|leg| leg.role() == role)
    }

    /// Returns the number of the leg with this role, if it has been answered.
    pub(crate) fn connected(&self, role: Role) -> Option<u32> {
        self.leg(role).filter(|leg| leg.is_up).map(|leg| leg.serial)
    }

    /// Returns true if the customer and the agent hear each other.
    pub(crate) fn is_talking(&self) -> bool {
        self.stage() == Stage::Routed
            && self.connected(Role::Customer).is_some()
            && self.connected(Role::Agent).is_some()
            && !self.is_held
            && self.playback.is_none()
    }

    pub(crate) fn next_serial(&mut self) -> u32 {
        self.serial += 1;
        self.serial
    }

    /// Adds a leg that the controller creates, and gives it a number.
    pub(crate) fn add_leg(&mut self, role: Role, leg: Leg, now_ms: u64) {
        let serial = self.next_serial();
        self.legs.push(Leg { serial, role: role.into(), added_wall_ms: now_ms, ..leg });
    }

    /// Adds a leg to a number.
    pub(crate) fn dial(&mut self, role: Role, party: &str, number: &str, now_ms: u64) {
        let leg = Leg { party: party.to_owned(), number: number.to_owned(), ..Leg::default() };
        self.add_leg(role, leg, now_ms);
    }

    pub(crate) fn drop_legs(&mut self, role: Role) {
        self.legs.retain(|leg| leg.role() != role);
    }

    pub(crate) fn log(&mut self, kind: Kind, detail: &str, now_ms: u64) {
        self.log_outcome(kind, detail, CallOutcome::Unspecified, now_ms);
    }

    /// Adds an event. A full list loses its middle, so that the start and the latest events stay.
    pub(crate) fn log_outcome(
        &mut self,
        kind: Kind,
        detail: &str,
        outcome: CallOutcome,
        now_ms: u64,
    ) {
        if self.events.len() == EVENTS_MAX {
            self.events.remove(EVENTS_MAX / 2);
        }
        self.events.push(CallEvent {
            kind: kind.into(),
            wall_ms: now_ms,
            detail: detail.to_owned(),
            outcome: outcome.into(),
        });
    }
}
