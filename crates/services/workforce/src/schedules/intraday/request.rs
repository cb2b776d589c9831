//! The state machine of a request.
//!
//! ```text
//! time off:                     PENDING -approve-> APPLIED
//! swap:      OFFERED -accept->  PENDING -approve-> APPLIED
//! overtime:  OFFERED -accept-------------------->  APPLIED
//! call-in:                                         APPLIED
//! ```
//!
//! An open request can also be declined or canceled, and it expires when its time has passed.

use kit::{DataClass, Event};
use proto_api::v1::Principal;

use crate::schedules::setup::Setup;
use crate::schedules::stored::RequestRecord;
use crate::schedules::v1::{
    ShiftRequest, ShiftRequestAction as Action, ShiftRequestKind as Kind,
    ShiftRequestState as State,
};

/// Returns the index key of the requests in which an agent takes part.
pub(super) fn agent_key(agent: &str) -> String {
    format!("agent/{agent}")
}

/// Returns the index key of the open requests that expire at this time.
pub(super) fn open_key(deadline_ms: u64) -> String {
    format!("open/{deadline_ms:013}")
}

kit::entity!(|request| RequestRecord {
    kind: "shift_request",
    id: request.id.clone(),
    index_keys: {
        let open = request.is_open(0).then(|| open_key(request.deadline_ms()));
        request.agents().map(agent_key).chain(open).collect()
    },
    expires_at_ms: {
        let return_end_ms = request.return_shift.as_ref().map_or(0, |shift| shift.end_wall_ms);
        DataClass::Operations.expiry(request.end_wall_ms.max(return_end_ms))
    },
});

/// Returns the last words of an enum value's name in lower case, such as `time_off`.
pub(super) fn short_name(name: &str) -> String {
    name.splitn(4, '_').last().unwrap_or(name).to_lowercase()
}

impl RequestRecord {
    /// Returns everyone who takes part, each once.
    pub(super) fn agents(&self) -> impl Iterator<Item = &str> {
        let own =
            Some(&self.agent).filter(|agent| !agent.is_empty() && !self.recipients.contains(agent));
        own.into_iter().chain(&self.recipients).map(String::as_str)
    }

    /// Returns when an open request expires. A swap needs both shifts to be in the future.
    fn deadline_ms(&self) -> u64 {
        let starts = self.shift.iter().chain(&self.return_shift);
        (starts.map(|shift| shift.start_wall_ms).min()).unwrap_or(self.end_wall_ms)
    }

    pub(super) fn state_at(&self, now_ms: u64) -> State {
        match self.state() {
            State::Offered | State::Pending if now_ms >= self.deadline_ms() => State::Expired,
            state => state,
        }
    }

    pub(super) fn is_open(&self, now_ms: u64) -> bool {
        matches!(self.state_at(now_ms), State::Offered | State::Pending)
    }

    pub(super) fn involves(&self, caller: &Principal) -> bool {
        self.agents().any(|agent| agent == caller.agent)
    }

    pub(super) fn is_supervised_by(&self, setup: &Setup, caller: &Principal) -> bool {
        self.agents().all(|agent| setup.supervises(caller, agent))
    }

    /// Returns what the caller may do. No supervisor decides a request in which they take part.
    pub(super) fn actions(&self, setup: &Setup, caller: &Principal, now_ms: u64) -> Vec<Action> {
        let is_awaited = self.awaited.contains(&caller.agent);
        let supervises = self.is_supervised_by(setup, caller);
        let is_own = !self.agent.is_empty() && self.agent == caller.agent;
        match (self.state_at(now_ms), self.kind()) {
            (State::Offered, _) if is_awaited => vec![Action::Accept, Action::Decline],
            (State::Pending, _) if supervises && !self.involves(caller) => {
                vec![Action::Approve, Action::Reject]
            }
            (State::Offered | State::Pending, _) if is_own || supervises => vec![Action::Cancel],
            (State::Applied, Kind::CallIn) if is_awaited && now_ms < self.end_wall_ms => {
                vec![Action::Accept]
            }
            (State::Applied, Kind::TimeOff)
                if (is_own || supervises) && now_ms < self.start_wall_ms =>
            {
                vec![Action::Cancel]
            }
            _ => Vec::new(),
        }
    }

    /// Applies one of the caller's [`Self::actions`].
    pub(super) fn answer(&mut self, action: Action, caller: &Principal) {
        let before = self.state();
        if matches!(action, Action::Accept | Action::Decline) {
            self.awaited.retain(|agent| *agent != caller.agent);
        }
        let after = match (action, self.kind()) {
            (Action::Accept, Kind::Swap) => State::Pending,
            (Action::Accept, Kind::Overtime) => {
                self.agent.clone_from(&caller.agent);
                State::Applied
            }
            (Action::Approve, _) => State::Applied,
            (Action::Decline, _) if self.awaited.is_empty() => State::Declined,
            (Action::Reject, _) => State::Declined,
            (Action::Cancel, _) => State::Canceled,
            _ => before,
        };
        self.set_state(after);
        if after != before && after != State::Pending {
            self.closed_by.clone_from(&caller.name);
        }
    }

    /// Returns the event for the request's state. It omits the note, which can be personal.
    pub(super) fn event(&self, caller: &Principal) -> Event {
        let data = [
            ("kind", short_name(self.kind().as_str_name())),
            ("agent", self.agent.clone()),
            ("recipients", self.recipients.join(",")),
            ("startWallMs", self.start_wall_ms.to_string()),
            ("endWallMs", self.end_wall_ms.to_string()),
        ];
        let data = data.into_iter().filter(|(_, value)| !value.is_empty());
        Event {
            kind: format!("shift_request.{}", short_name(self.state().as_str_name())),
            subject: self.id.clone(),
            principal: caller.label(),
            data: data.map(|(name, value)| (name.to_owned(), value)).collect(),
        }
    }

    /// Returns the request as the caller sees it.
    pub(super) fn view(&self, setup: &Setup, caller: &Principal, now_ms: u64) -> ShiftRequest {
        let sees_all = self.kind() == Kind::Swap || self.is_supervised_by(setup, caller);
        let recipients =
            (self.recipients.iter()).filter(|recipient| sees_all || **recipient == caller.agent);
        let actions = self.actions(setup, caller, now_ms);
        let unrestored = self.removed_shifts.iter().filter(|_| self.state() == State::Canceled);
        ShiftRequest {
            id: self.id.clone(),
            kind: self.kind,
            state: self.state_at(now_ms).into(),
            agent: (!self.agent.is_empty()).then(|| setup.describe(&self.agent)),
            recipients: recipients.map(|recipient| setup.describe(recipient)).collect(),
            start_wall_ms: self.start_wall_ms,
            end_wall_ms: self.end_wall_ms,
            return_start_wall_ms: self.return_shift.as_ref().map_or(0, |shift| shift.start_wall_ms),
            return_end_wall_ms: self.return_shift.as_ref().map_or(0, |shift| shift.end_wall_ms),
            note: self.note.clone(),
            created_by: self.created_by.clone(),
            closed_by: self.closed_by.clone(),
            actions: actions.into_iter().map(i32::from).collect(),
            unrestored_start_wall_ms: unrestored.map(|shift| shift.start_wall_ms).collect(),
        }
    }
}
