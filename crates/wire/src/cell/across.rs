//! Protobuf conversions for cross-cell routing: remote agent requests, reservations and remote
//! agents.
//!
//! Every value round-trips unchanged, and decoding validates every field. The types are documented
//! in the `cross_cell` module of the `acd` crate.

use std::collections::BTreeMap;
use std::sync::Arc;

use ::pb::store::v1 as pb;
use domain::cell::across::{
    Claim, ClaimAnswer, ClaimsOn, Guest, InLine, Needs, Place, Ranges, Slot, SlotEnd, SlotsFor,
    Stage, Who,
};
use domain::cell::choice::Choice;
use domain::cell::command::{AgentAway, AgentTarget, ClaimAnswered, Reserve, Settle, StartClaim};
use domain::ids::{CellId, CellTime, LogIndex, PlanVersion, Session};

use super::from_wire::lease_state;
use super::receipts::{choice, choice_to_wire, others, others_to_wire};
use super::to_wire::lease_state as lease_state_to_wire;
use crate::error::WireError;
use crate::ids::{
    bad_enum, conversation, conversation_to_wire, name, need, offer, offer_to_wire, optional_name,
    small,
};

use crate::plan::from_wire::urgency;
use crate::plan::to_wire::urgency as urgency_to_wire;
use crate::plan::{residency, residency_to_wire};
use crate::snapshot::cell_from_wire::line_place;
use crate::snapshot::cell_to_wire::line_place as line_place_to_wire;

type Read<T> = Result<T, WireError>;

pub(super) fn start_claim_to_wire(act: &StartClaim) -> pb::StartClaim {
    pb::StartClaim {
        conversation: Some(conversation_to_wire(act.conversation)),
        agent_cell: act.agent_cell.0,
        in_line: act.in_line,
        choice: act.choice.as_deref().map(choice_to_wire),
    }
}

pub(super) fn start_claim(stored: &pb::StartClaim) -> Read<StartClaim> {
    Ok(StartClaim {
        conversation: conversation(stored.conversation.as_ref())?,
        agent_cell: CellId(stored.agent_cell),
        in_line: stored.in_line,
        choice: shared_choice(stored.choice.as_ref())?,
    })
}

fn shared_choice(stored: Option<&pb::CellChoice>) -> Read<Option<Arc<Choice>>> {
    let choice = stored.map(choice).transpose()?;
    Ok(choice.map(Arc::new))
}

pub(super) fn claim_answered_to_wire(said: &ClaimAnswered) -> pb::ClaimAnswered {
    pb::ClaimAnswered {
        offer: Some(offer_to_wire(said.offer)),
        answer: Some(claim_answer_to_wire(&said.answer)),
    }
}

pub(super) fn claim_answered(stored: &pb::ClaimAnswered) -> Read<ClaimAnswered> {
    Ok(ClaimAnswered {
        offer: offer(stored.offer.as_ref())?,
        answer: claim_answer(need(stored.answer.as_ref(), "reply")?)?,
    })
}

/// Encodes the response to a remote agent request, for log entries, snapshots and RPCs between cell
/// leaders.
pub fn claim_answer_to_wire(answer: &ClaimAnswer) -> pb::ClaimAnswer {
    use pb::claim_answer::Answer;
    let answer = match answer {
        ClaimAnswer::Reserved {
            agent,
            session,
            units,
            others,
        } => Answer::Reserved(pb::SlotReserved {
            agent: agent.to_string(),
            session: session.0,
            units: *units,
            others: Some(others_to_wire(others)),
        }),
        ClaimAnswer::NobodyFree => Answer::NobodyFree(pb::NobodyFree {}),
        ClaimAnswer::NotThere => Answer::NotThere(pb::AgentNotThere {}),
        ClaimAnswer::Settled => Answer::Settled(pb::SettledBefore {}),
        ClaimAnswer::InLine => Answer::InLine(pb::ClaimWaits {}),
    };
    pb::ClaimAnswer {
        answer: Some(answer),
    }
}

/// Decodes the response to a remote agent request.
///
/// # Errors
/// Fails if a field is missing or invalid.
pub fn claim_answer(stored: &pb::ClaimAnswer) -> Read<ClaimAnswer> {
    use pb::claim_answer::Answer;
    Ok(match need(stored.answer.as_ref(), "reply")? {
        Answer::Reserved(reserved) => ClaimAnswer::Reserved {
            agent: name(&reserved.agent, "reply.agent")?,
            session: Session(reserved.session),
            units: reserved.units,
            others: Arc::new(others(reserved.others.as_ref())?),
        },
        Answer::NobodyFree(_) => ClaimAnswer::NobodyFree,
        Answer::NotThere(_) => ClaimAnswer::NotThere,
        Answer::Settled(_) => ClaimAnswer::Settled,
        Answer::InLine(_) => ClaimAnswer::InLine,
    })
}

/// Encodes the target agent of a transfer or assignment, for log entries and RPCs between cell
/// leaders.
pub fn agent_target_to_wire(to: &AgentTarget) -> pb::AgentTarget {
    pb::AgentTarget {
        agent: to.agent.to_string(),
        wait: to.wait,
        cell: to.cell.map(|cell| cell.0),
    }
}

/// Decodes the target agent of a transfer or assignment.
///
/// # Errors
/// Fails if a field is missing or invalid.
pub fn agent_target(stored: &pb::AgentTarget) -> Read<AgentTarget> {
    Ok(AgentTarget {
        agent: name(&stored.agent, "target.agent")?,
        wait: stored.wait,
        cell: stored.cell.map(CellId),
    })
}

/// Encodes a request to reserve a remote agent, for log entries and RPCs between cell leaders.
pub fn reserve_to_wire(asked: &Reserve) -> pb::Reserve {
    let needs = &asked.needs;
    let who = match &needs.who {
        Who::Anybody => None,
        Who::Named(agent) => Some(pb::reserve::Who::Named(agent.to_string())),
        Who::Owner(agent) => Some(pb::reserve::Who::Owner(agent.to_string())),
    };
    pb::Reserve {
        offer: Some(offer_to_wire(asked.offer)),
        settled_below: asked.settled_below,
        conversation: Some(conversation_to_wire(needs.conversation)),
        queue: needs.queue.to_string(),
        channel: needs.channel.to_string(),
        plan: needs.plan.0,
        widened: needs.widened.into(),
        who,
        prefer: needs.prefer.as_ref().map(ToString::to_string),
        passed_over: needs.passed_over.iter().map(ToString::to_string).collect(),
        residency: residency_to_wire(&needs.residency),
        place: needs.place.map(|place| pb::PlaceElsewhere {
            urgency: urgency_to_wire(place.urgency).into(),
            waited_ms: place.waited_ms,
        }),
        worth_ms: needs.worth_ms,
    }
}

/// Decodes a request to reserve a remote agent.
///
/// # Errors
/// Fails if a field is missing or invalid.
pub fn reserve(stored: &pb::Reserve) -> Read<Reserve> {
    let passed = stored.passed_over.iter();
    Ok(Reserve {
        offer: offer(stored.offer.as_ref())?,
        settled_below: stored.settled_below,
        needs: Needs {
            conversation: conversation(stored.conversation.as_ref())?,
            queue: name(&stored.queue, "reserve_agent.queue")?,
            channel: name(&stored.channel, "reserve_agent.channel")?,
            plan: PlanVersion(stored.plan),
            widened: small(stored.widened, "reserve_agent.overflow_level")?,
            residency: residency(&stored.residency)?,
            who: match &stored.who {
                None => Who::Anybody,
                Some(pb::reserve::Who::Named(agent)) => Who::Named(name(agent, "reserve_agent.named")?),
                Some(pb::reserve::Who::Owner(agent)) => Who::Owner(name(agent, "reserve_agent.owner")?),
            },
            prefer: optional_name(stored.prefer.as_ref(), "reserve_agent.preferred_agent")?,
            passed_over: passed
                .map(|agent| name(agent, "reserve_agent.excluded_agents"))
                .collect::<Read<_>>()?,
            place: match &stored.place {
                None => None,
                Some(place) => Some(Place {
                    urgency: urgency(place.urgency)?,
                    waited_ms: place.waited_ms,
                }),
            },
            worth_ms: stored.worth_ms,
        },
    })
}

/// Encodes the release of a reservation, for log entries and RPCs between cell leaders.
pub fn settle_to_wire(said: Settle) -> pb::Settle {
    pb::Settle {
        offer: Some(offer_to_wire(said.offer)),
        end: slot_end_to_wire(said.end).into(),
    }
}

/// Decodes the release of a reservation.
///
/// # Errors
/// Fails if a field is missing or invalid.
pub fn settle(stored: &pb::Settle) -> Read<Settle> {
    Ok(Settle {
        offer: offer(stored.offer.as_ref())?,
        end: slot_end(stored.end)?,
    })
}

pub(super) fn slot_end_to_wire(end: SlotEnd) -> pb::SlotEnd {
    match end {
        SlotEnd::Released => pb::SlotEnd::Released,
        SlotEnd::Missed => pb::SlotEnd::Missed,
        SlotEnd::Answered { handled: false } => pb::SlotEnd::Answered,
        SlotEnd::Answered { handled: true } => pb::SlotEnd::Handled,
    }
}

fn slot_end(stored: i32) -> Read<SlotEnd> {
    match pb::SlotEnd::try_from(stored) {
        Ok(pb::SlotEnd::Released) => Ok(SlotEnd::Released),
        Ok(pb::SlotEnd::Missed) => Ok(SlotEnd::Missed),
        Ok(pb::SlotEnd::Answered) => Ok(SlotEnd::Answered { handled: false }),
        Ok(pb::SlotEnd::Handled) => Ok(SlotEnd::Answered { handled: true }),
        Ok(pb::SlotEnd::Unspecified) | Err(_) => Err(bad_enum("outcome", stored)),
    }
}

/// Encodes a notice that a remote agent is unavailable, for log entries and RPCs between cell
/// leaders.
pub fn agent_away_to_wire(away: &AgentAway) -> pb::AgentAway {
    pb::AgentAway {
        agent: away.agent.to_string(),
        session: away.session.0,
        offers: away.offers.iter().copied().map(offer_to_wire).collect(),
        state: lease_state_to_wire(away.state).into(),
        silent_ms: away.silent_ms,
        our_fault: away.our_fault,
        off_shift: away.off_shift,
    }
}

/// Decodes a notice that a remote agent is unavailable.
///
/// # Errors
/// Fails if a field is missing or invalid.
pub fn agent_away(stored: &pb::AgentAway) -> Read<AgentAway> {
    let offers = stored.offers.iter();
    Ok(AgentAway {
        agent: name(&stored.agent, "remote_agent_presence.agent")?,
        session: Session(stored.session),
        offers: offers
            .map(|found| offer(Some(found)))
            .collect::<Read<_>>()?,
        state: lease_state(stored.state)?,
        silent_ms: stored.silent_ms,
        our_fault: stored.our_fault,
        off_shift: stored.off_shift,
    })
}

pub(crate) fn claims_to_wire(cell: CellId, claims: &ClaimsOn) -> pb::ClaimsOn {
    use pb::claim::Stage as Stored;
    let live = claims.live.iter().map(|(n, claim)| pb::Claim {
        n: *n,
        conversation: claim.conversation.0,
        since_ms: claim.since.0,
        stage: Some(match &claim.stage {
            Stage::Asked {
                only,
                in_line,
                choice,
            } => Stored::Asked(pb::ClaimAsked {
                only: only.as_ref().map(ToString::to_string),
                in_line: *in_line,
                choice: choice.as_deref().map(choice_to_wire),
            }),
            Stage::Held => Stored::Held(pb::ClaimHeld {}),
            Stage::Settling(end) => Stored::Settling(slot_end_to_wire(*end).into()),
        }),
    });
    pb::ClaimsOn {
        agent_cell: cell.0,
        last: claims.last,
        live: live.collect(),
    }
}

pub(crate) fn claims(stored: &pb::ClaimsOn) -> Read<(CellId, ClaimsOn)> {
    use pb::claim::Stage as Stored;
    let mut live = BTreeMap::new();
    for row in &stored.live {
        let stage = match need(row.stage.as_ref(), "remote_request.stage")? {
            Stored::Asked(asked) => Stage::Asked {
                only: optional_name(asked.only.as_ref(), "remote_request.only_agent")?,
                in_line: asked.in_line,
                choice: shared_choice(asked.choice.as_ref())?,
            },
            Stored::Held(_) => Stage::Held,
            Stored::Settling(end) => Stage::Settling(slot_end(*end)?),
        };
        let claim = Claim {
            conversation: LogIndex(row.conversation),
            since: CellTime(row.since_ms),
            stage,
        };
        once("remote_requests", row.n, live.insert(row.n, claim))?;
    }
    let claims = ClaimsOn {
        last: stored.last,
        live,
    };
    Ok((CellId(stored.agent_cell), claims))
}

fn once<T>(field: &'static str, n: u64, before: Option<T>) -> Read<()> {
    match before {
        None => Ok(()),
        Some(_) => Err(WireError::Repeated {
            field,
            key: n.to_string(),
        }),
    }
}

pub(super) fn slot_to_wire(n: u64, slot: &Slot) -> pb::Slot {
    pb::Slot {
        n,
        agent: slot.agent.to_string(),
        session: slot.session.0,
        conversation: Some(conversation_to_wire(slot.conversation)),
        queue: slot.queue.to_string(),
        channel: slot.channel.to_string(),
        units: slot.units,
        since_ms: slot.since.0,
        others: Some(others_to_wire(&slot.others)),
    }
}

fn slot(stored: &pb::Slot) -> Read<Slot> {
    Ok(Slot {
        agent: name(&stored.agent, "reservation.agent")?,
        session: Session(stored.session),
        conversation: conversation(stored.conversation.as_ref())?,
        queue: name(&stored.queue, "reservation.queue")?,
        channel: name(&stored.channel, "reservation.channel")?,
        units: stored.units,
        since: CellTime(stored.since_ms),
        others: Arc::new(others(stored.others.as_ref())?),
    })
}

pub(crate) fn slots_to_wire(cell: CellId, slots: &SlotsFor) -> pb::SlotsFor {
    let live = slots.live.iter();
    pb::SlotsFor {
        cell: cell.0,
        settled_below: slots.settled_below,
        live: live.map(|(n, slot)| slot_to_wire(*n, slot)).collect(),
        settled: slots
            .settled
            .iter()
            .flat_map(|(first, last)| [first, last])
            .collect(),
        in_line: slots.in_line.iter().map(in_line_to_wire).collect(),
    }
}

pub(super) fn in_line_to_wire((n, place): (&u64, &InLine)) -> pb::ClaimInLine {
    pb::ClaimInLine {
        n: *n,
        conversation: Some(conversation_to_wire(place.conversation)),
        queue: place.queue.to_string(),
        channel: place.channel.to_string(),
        plan: place.plan.0,
        widened: place.widened.into(),
        passed_over: place.passed_over.iter().map(ToString::to_string).collect(),
        place: Some(line_place_to_wire(place.key)),
        heard_at_ms: place.heard_at.0,
        residency: residency_to_wire(&place.residency),
        only: place.only.as_ref().map(ToString::to_string),
    }
}

fn in_line(stored: &pb::ClaimInLine) -> Read<InLine> {
    let passed = stored.passed_over.iter();
    Ok(InLine {
        conversation: conversation(stored.conversation.as_ref())?,
        queue: name(&stored.queue, "queued.queue")?,
        channel: name(&stored.channel, "queued.channel")?,
        plan: PlanVersion(stored.plan),
        widened: small(stored.widened, "queued.overflow_level")?,
        residency: residency(&stored.residency)?,
        only: optional_name(stored.only.as_ref(), "queued.only_agent")?,
        passed_over: passed
            .map(|agent| name(agent, "queued.excluded_agents"))
            .collect::<Read<_>>()?,
        key: line_place(need(stored.place.as_ref(), "queued.sort_key")?)?,
        heard_at: CellTime(stored.heard_at_ms),
    })
}

pub(crate) fn slots(stored: &pb::SlotsFor) -> Read<(CellId, SlotsFor)> {
    let mut live = BTreeMap::new();
    for row in &stored.live {
        once("reservations", row.n, live.insert(row.n, slot(row)?))?;
    }
    let mut settled = Ranges::default();
    let mut next = 0;
    for pair in stored.settled.chunks(2) {
        let bad = |value| WireError::BadValue {
            field: "reservations.released_ranges",
            value,
        };
        let [first, last] = *pair else {
            return Err(bad(pair[0]));
        };
        if first < next || first > last {
            return Err(bad(first));
        }
        settled.add_range(first, last);
        next = last.saturating_add(2);
    }
    let mut waiting = BTreeMap::new();
    for row in &stored.in_line {
        once("queued", row.n, waiting.insert(row.n, in_line(row)?))?;
    }
    let slots = SlotsFor {
        settled_below: stored.settled_below,
        live,
        settled,
        in_line: waiting,
    };
    Ok((CellId(stored.cell), slots))
}

pub(crate) fn guest_to_wire(conversation: LogIndex, guest: &Guest) -> pb::Guest {
    pb::Guest {
        conversation: conversation.0,
        cell: guest.cell.0,
        agent: guest.agent.to_string(),
        session: guest.session.0,
        claim: guest.claim,
    }
}

pub(crate) fn guest(stored: &pb::Guest) -> Read<(LogIndex, Guest)> {
    let guest = Guest {
        cell: CellId(stored.cell),
        agent: name(&stored.agent, "remote_agent.agent")?,
        session: Session(stored.session),
        claim: stored.claim,
    };
    Ok((LogIndex(stored.conversation), guest))
}
