//! The rules that a call must pass, whether the dialogue, a language model or staff ask for it.
//!
//! Invariants: a run's identity comes from its conversation or ticket, never from a value. A change
//! needs a proven identity, and a person's confirmation of exactly its values. Work that staff
//! create allows no run until the customer writes in it.

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use kit::{Address, short_hash};
use proto_api::v1::{Refusal, Role};

use super::template;
use crate::bots::Service;
use crate::bots::stored::{Call, Definition, Proof, Proposal, Run};
use crate::bots::turn::Turn;
use crate::bots::understanding::fields;
use crate::bots::v1::{Procedure, RunProcedureRequest, RunState};

/// Why a call is not made.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Denial {
    /// It is unknown, disabled, or not allowed for this bot.
    NotOffered,
    /// The value with this name is missing, unknown or invalid.
    Invalid(String),
    /// It needs a verified customer.
    Unverified,
    /// Only the confirmation of this call, whose values are in their canonical form, is missing.
    Unconfirmed(Call),
    /// The procedure does not allow it to the staff user's role, for this reason.
    Forbidden(&'static str),
    /// It cannot be made for this reason.
    Unavailable(&'static str),
}

impl fmt::Display for Denial {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotOffered => formatter.write_str("the action is not offered"),
            Self::Invalid(name) => write!(formatter, "the value of {name} is missing or invalid"),
            Self::Unverified => formatter.write_str("the customer's identity is not verified"),
            Self::Unconfirmed(_) => formatter.write_str("the customer has not confirmed it"),
            Self::Forbidden(reason) | Self::Unavailable(reason) => formatter.write_str(reason),
        }
    }
}

/// What the gate needs to know about a procedure or an MCP tool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ToolRules {
    pub(crate) changes: bool,
    pub(crate) needs_verified: bool,
}

/// The customer that a call is for, and where it was requested.
#[derive(Debug, Clone, Default)]
pub(super) struct Subject {
    pub(super) customer: Address,
    pub(super) proof: Proof,
    pub(super) language: String,
    pub(super) conversation_id: String,
    pub(super) ticket_id: String,
    /// The conversations of that ticket.
    pub(super) ticket_conversation_ids: Vec<String>,
    pub(super) is_synthetic: bool,
    /// True if the staff user who asks may act for the customer. See [`tickets::CustomerAccess`].
    pub(super) may_act: bool,
}

/// Who asks for a call.
#[derive(Clone, Copy)]
pub(super) enum Requester<'a> {
    /// A bot, with the proposal that the customer has just confirmed, if any.
    Bot(&'a Turn, Option<&'a Proposal>),
    /// A staff user, whose request is the confirmation.
    Staff { user: &'a str, role: Role, request: &'a RunProcedureRequest },
}

/// Returns a procedure's call with every value in its canonical form.
fn canonical(procedure: &Procedure, call: &Call) -> Result<Call, Denial> {
    let mut values = HashMap::new();
    for field in &procedure.fields {
        let value = call.values.get(&field.name).and_then(|value| fields::validate(field, value));
        let value = value.ok_or_else(|| Denial::Invalid(field.name.clone()))?;
        values.insert(field.name.clone(), value);
    }
    match call.values.keys().filter(|name| !values.contains_key(*name)).min() {
        Some(unknown) => Err(Denial::Invalid(kit::one_line(unknown, 64))),
        None => Ok(Call { name: call.name.clone(), server: String::new(), values }),
    }
}

/// Checks that a staff user with this role may run a procedure for a subject.
fn authorize_staff(procedure: &Procedure, subject: &Subject, role: Role) -> Result<(), Denial> {
    if !subject.may_act {
        return Err(Denial::Unavailable(
            "staff have created this request, and the customer has not written in it",
        ));
    }
    if !procedure.is_runnable_by(role) {
        return Err(Denial::Forbidden("your role may not run this procedure"));
    }
    if subject.proof == Proof::Vouched && !procedure.allows_vouching_by(role) {
        return Err(Denial::Forbidden(
            "your role may run this procedure only for a verified customer",
        ));
    }
    Ok(())
}

impl Service {
    /// Returns the enabled procedures, ordered by name, from the local replica.
    fn enabled_procedures(&self) -> Result<Vec<Procedure>, Refusal> {
        let all = self.context.store.local_control().all::<Definition>()?;
        let all = all.into_iter().filter_map(|stored| stored.value.procedure);
        Ok(all.filter(|procedure| procedure.enabled).collect())
    }

    /// Returns true if an account's data may go to a procedure's server. By listing an account, an
    /// admin states that the server is within its residency.
    fn is_within_residency(&self, procedure: &Procedure, account: &str) -> bool {
        let config = self.context.channel_account(account);
        procedure.accounts.iter().any(|listed| listed == account)
            || config.is_ok_and(|config| config.residency.is_anywhere())
    }

    /// Returns the procedures that staff can run for the customers of an account.
    pub(super) fn runnable_procedures(&self, account: &str) -> Result<Vec<Procedure>, Refusal> {
        let mut all = self.enabled_procedures()?;
        all.retain(|procedure| self.is_within_residency(procedure, account));
        Ok(all)
    }

    /// Returns the procedures that an account's bot offers, ordered by name.
    pub(crate) fn offered_procedures(&self, account: &str) -> Result<Vec<Procedure>, Refusal> {
        let mut all = self.runnable_procedures(account)?;
        all.retain(|procedure| {
            let listed = &procedure.accounts;
            listed.is_empty() || listed.iter().any(|listed| listed == account)
        });
        Ok(all)
    }

    /// Returns the run of a bot's call, which is not stored yet. `confirmed` is the proposal that the
    /// customer's own message has confirmed.
    pub(crate) fn admit(
        &self,
        turn: &Turn,
        language: &str,
        call: &Call,
        confirmed: Option<&Proposal>,
    ) -> Result<Run, Denial> {
        let conversation = &turn.conversation;
        let subject = Subject {
            customer: Address::of(conversation),
            proof: if turn.offer.is_verified { Proof::Verified } else { Proof::Unspecified },
            language: language.to_owned(),
            conversation_id: conversation.conversation_id.clone(),
            is_synthetic: conversation.synthetic,
            ..Subject::default()
        };
        self.gate(&subject, Requester::Bot(turn, confirmed), call)
    }

    /// Applies every rule, and returns the run that may be started.
    pub(super) fn gate(
        &self,
        subject: &Subject,
        requester: Requester<'_>,
        call: &Call,
    ) -> Result<Run, Denial> {
        let (rules, procedure) = self.resolve(&subject.customer.account, requester, call)?;
        if let Requester::Staff { role, .. } = requester {
            authorize_staff(procedure.as_ref().ok_or(Denial::NotOffered)?, subject, role)?;
        }
        if (rules.changes || rules.needs_verified) && subject.proof == Proof::Unspecified {
            return Err(Denial::Unverified);
        }
        let call = match &procedure {
            Some(procedure) => canonical(procedure, call)?,
            None => call.clone(),
        };
        let run = Run {
            run_id: self.run_id(subject, requester, &call),
            conversation_id: subject.conversation_id.clone(),
            ticket_id: subject.ticket_id.clone(),
            call: Some(call.clone()),
            changes: rules.changes,
            account: subject.customer.account.clone(),
            customer: subject.customer.customer.clone(),
            proof: subject.proof.into(),
            user: match requester {
                Requester::Bot(..) => String::new(),
                Requester::Staff { user, .. } => user.to_owned(),
            },
            language: subject.language.clone(),
            procedure,
            state: RunState::Running.into(),
            ..Run::default()
        };
        if let Some(procedure) = &run.procedure {
            template::fill_url(&procedure.url, &|name| run.value(name)).map_err(Denial::Invalid)?;
        }
        if subject.is_synthetic {
            return Err(Denial::Unavailable("test traffic makes no real calls"));
        }
        if self.context.store.is_outbound_paused() {
            return Err(Denial::Unavailable("outbound calls are paused after a restore"));
        }
        let is_confirmed = match requester {
            Requester::Bot(_, confirmed) => confirmed.is_some_and(|shown| shown.call == run.call),
            Requester::Staff { .. } => true,
        };
        if run.changes && !is_confirmed {
            return Err(Denial::Unconfirmed(call));
        }
        Ok(run)
    }

    /// Returns the rules of what a call names, and its definition unless it is a tool.
    fn resolve(
        &self,
        account: &str,
        requester: Requester<'_>,
        call: &Call,
    ) -> Result<(ToolRules, Option<Procedure>), Denial> {
        let procedures = match (requester, call.server.is_empty()) {
            (Requester::Bot(turn, _), false) => return Ok((self.tool_rules(turn, call)?, None)),
            (Requester::Staff { .. }, false) => return Err(Denial::NotOffered),
            (Requester::Bot(..), true) => self.offered_procedures(account),
            (Requester::Staff { .. }, true) => self.runnable_procedures(account),
        };
        let procedures = procedures.map_err(|_| Denial::Unavailable("a procedure is corrupt"))?;
        let found = procedures.into_iter().find(|procedure| procedure.name == call.name);
        let found = found.ok_or(Denial::NotOffered)?;
        let rules = ToolRules { changes: found.changes, needs_verified: found.needs_verified() };
        Ok((rules, Some(Procedure { examples: Vec::new(), accounts: Vec::new(), ..found })))
    }

    /// Returns an ID that is the same whenever the same request is handled again.
    pub(super) fn run_id(
        &self,
        subject: &Subject,
        requester: Requester<'_>,
        call: &Call,
    ) -> String {
        let mut ticket_id = String::new();
        let cause = match requester {
            Requester::Staff { user, request, .. } => {
                // The subject's ticket changes with a merge, and the request's does not.
                ticket_id = request.ticket_id.to_ascii_uppercase();
                short_hash(&[user, &request.request_id])
            }
            Requester::Bot(turn, confirmed) => {
                let sequence = confirmed.map_or(turn.sequence, |shown| shown.sequence).to_string();
                let mut parts = vec![sequence.as_str(), &call.server, &call.name];
                for (name, value) in BTreeMap::from_iter(&call.values) {
                    parts.extend([name.as_str(), value.as_str()]);
                }
                short_hash(&parts)
            }
        };
        let cluster_id = &self.context.cluster_id;
        short_hash(&[cluster_id, &subject.conversation_id, &ticket_id, &cause])
    }
}
