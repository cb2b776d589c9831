//! Encodes a conversation into its protobuf form.
//!
//! Every persistent field is written, and derived data is omitted. The reverse conversion is in
//! `conversation_from_wire`.

use acd::conversation::transcript::{
    Author, HoldReason, Item, ItemKind, Message, NoticeKind, RemarkItem, RequeueReason,
};
use acd::conversation::{
    Active, Closed, Conversation, Ending, Exclusivity, Offer, Offered, Phase, Rating, WrapUp,
};
use acd::matching::routing_decisions::{RoutingDecision, RoutingDirective, RoutingMethod};
use mutants::mutant;
use proto_internal::store::v1 as pb;
use types::routing_config::Strategy;

use super::cell_to_wire::{idempotency_record, offer_outcome};
use crate::cell::routing_decision::{cell_selection_to_wire, considered_to_wire, excluded_to_wire};
use crate::ids::{
    attributes_to_wire, body_to_wire, conversation_to_wire, instance_to_wire, offer_to_wire,
    request_id_to_wire,
};
use crate::routing_config::to_wire::{optional_priority, priority, requirements, wrap_up};

pub(crate) fn conversation(value: &Conversation) -> pb::Conversation {
    let skipped_agents = value.skipped_agents.iter().map(|skipped| pb::AgentCooldown {
        agent: skipped.agent.to_string(),
        until_ms: skipped.until.0,
    });
    let decisions = value.routing_decisions.iter().map(|value| routing_decision(value));
    pb::Conversation {
        id: Some(conversation_to_wire(value.id)),
        tenant: value.tenant.to_string(),
        account: value.account.to_string(),
        customer: value.customer.to_string(),
        display_name: value.display_name.to_string(),
        channel: value.channel.to_string(),
        site: value.site.to_string(),
        language: value.language.as_ref().map(ToString::to_string),
        topics: value.topics.iter().map(ToString::to_string).collect(),
        attributes: attributes_to_wire(&value.attributes),
        unclassified: value.unclassified,
        synthetic: value.synthetic,
        asynchronous: value.asynchronous,
        thread: value.thread.as_ref().map(ToString::to_string),
        left_message: value.left_message,
        outgoing_call: value.outgoing_call,
        verified: value.verified,
        previous: value.previous.map(conversation_to_wire),
        created_at_ms: value.created_at.0,
        created_wall_ms: value.created_wall_ms,
        aged_from_ms: value.first_queued_at.0,
        entered_at_ms: value.entered_at.0,
        queue: value.queue.to_string(),
        pinned_config_version: value.pinned.0,
        matching_config_version: value.class_config_version.0,
        overflow_level: value.overflow_steps.into(),
        inherited_requirements: requirements(
            value.carried_requirements.as_deref().unwrap_or_default(),
        ),
        last_agent: value.last_agent.as_ref().map(ToString::to_string),
        routing: crate::cell::ticket::routing_to_wire(&value.routing),
        requested_priority: optional_priority(value.requested_priority).into(),
        priority: priority(value.priority).into(),
        boost_ms: value.boost_ms,
        phase: Some(phase(&value.phase)),
        owner_epoch: value.owner_epoch.0,
        quarantined: value.quarantined.map(|index| index.0),
        disconnected_at_ms: value.disconnect.map(|gone| gone.at.0),
        disconnected_by_outage: value.disconnect.is_some_and(|gone| gone.our_fault),
        answered: value.answered,
        first_response_at_ms: value.first_response_at.map(|at| at.0),
        handled_ms: value.handled_ms,
        agent_cooldowns: skipped_agents.collect(),
        items: value.items.iter().map(|value| item(&value)).collect(),
        notes: value.remarks.iter().map(|value| remark(value)).collect(),
        messages: value.messages,
        message_bytes: value.message_bytes,
        redactions: value.redactions,
        requests: if mutant!(DropDedupFromSnapshot) {
            Vec::new()
        } else {
            value.requests.iter().map(idempotency_record).collect()
        },
        routing_decisions: decisions.collect(),
        rating: value.rating.as_deref().map(rating),
        deadline_ms: value.deadline.map(|deadline| deadline.0),
        attached_once: value.attached_once,
        requested_boost_ms: value.requested_boost_ms,
        returned_at_ms: value.returned_at.0,
    }
}

pub(crate) fn rating(rating: &Rating) -> pb::Rating {
    pb::Rating { score: rating.score, comment: rating.comment.to_string(), at_ms: rating.at.0 }
}

pub(crate) fn phase(phase: &Phase) -> pb::conversation::Phase {
    use pb::conversation::Phase as Stored;
    match phase {
        Phase::Bot => Stored::Bot(pb::PhaseBot {}),
        Phase::Queued(waiting) => Stored::Queued(pb::PhaseQueued {
            preferred_agent: waiting.prefer.as_ref().map(ToString::to_string),
            restriction: exclusivity(waiting.exclusivity),
        }),
        Phase::Offered(value) => Stored::Offered(offered(value)),
        Phase::Active(value) => Stored::Active(active(value)),
        Phase::OnHold(hold) => Stored::OnHold(pb::PhaseOnHold {
            agent: hold.agent.to_string(),
            since_ms: hold.since.0,
            reason: hold_reason(hold.reason).into(),
            replied: hold.replied,
            first_reply_spent_ms: hold.first_reply_spent_ms,
            first_reply_warned: hold.first_reply_warned,
            during_call: hold.during_call,
        }),
        Phase::WrapUp(value) => Stored::WrapUp(wrap_up_phase(value)),
        Phase::Closed(value) => Stored::Closed(closed(value)),
    }
}

fn exclusivity(exclusivity: Exclusivity) -> Option<pb::phase_queued::Restriction> {
    use pb::phase_queued::Restriction as Stored;
    match exclusivity {
        Exclusivity::No => None,
        Exclusivity::Withheld => Some(Stored::Withheld(pb::Withheld {})),
        Exclusivity::For { since, ms } => {
            Some(Stored::PreferredWait(pb::PreferredAgentWait { since_ms: since.0, period_ms: ms }))
        }
        Exclusivity::PersonalQueue => Some(Stored::PersonalQueue(pb::PersonalQueue {})),
    }
}

/// Encodes the offered phase. The first offer is stored inline, and any simultaneous offers in a
/// separate list.
fn offered(offered: &Offered) -> pb::PhaseOffered {
    let mut to = offered.to.iter().map(offer_record);
    let first = to.next().unwrap_or_default();
    pb::PhaseOffered {
        id: first.id,
        agent: first.agent,
        session: first.session,
        made_at_ms: offered.made_at.0,
        period_ms: offered.period_ms,
        shown_at_ms: first.shown_at_ms,
        units: first.units,
        preferred_agent: offered.prefer.as_ref().map(ToString::to_string),
        additional_offers: to.collect(),
    }
}

fn offer_record(offer: &Offer) -> pb::AdditionalOffer {
    pb::AdditionalOffer {
        id: Some(offer_to_wire(offer.id)),
        agent: offer.agent.to_string(),
        session: offer.session.0,
        shown_at_ms: offer.shown_at.map(|at| at.0),
        units: offer.units,
    }
}

fn active(active: &Active) -> pb::PhaseActive {
    pb::PhaseActive {
        agent: active.agent.to_string(),
        since_ms: active.since.0,
        units: active.units,
        replied: active.replied,
        awaiting_customer_ms: active.awaiting_customer.map(|since| since.0),
        first_reply_spent_ms: active.first_reply_spent_ms,
        first_reply_warned: active.first_reply_warned,
        idle_warned: active.silence_warned,
        lost_handled: active.lost_handled,
    }
}

fn wrap_up_phase(value: &WrapUp) -> pb::PhaseWrapUp {
    pb::PhaseWrapUp {
        agent: value.agent.to_string(),
        since_ms: value.since.0,
        units: value.units,
        mode: wrap_up(value.mode).into(),
        limit_ms: value.limit_ms,
    }
}

pub(crate) fn ending(how: Ending) -> pb::EndReason {
    match how {
        Ending::Closed => pb::EndReason::Closed,
        Ending::Abandoned { short: false } => pb::EndReason::Abandoned,
        Ending::Abandoned { short: true } => pb::EndReason::AbandonedShort,
        Ending::HoldTimedOut => pb::EndReason::HoldTimeout,
    }
}

fn closed(closed: &Closed) -> pb::PhaseClosed {
    pb::PhaseClosed {
        at_ms: closed.at.0,
        reason: ending(closed.how).into(),
        by: Some(author(&closed.by)),
        agent: closed.agent.as_ref().map(ToString::to_string),
        sealed: closed.sealed.map(|index| index.0),
    }
}

fn author(author: &Author) -> pb::Principal {
    use pb::principal::Kind;
    let who = match author {
        Author::Customer => Kind::Customer(pb::PrincipalCustomer {}),
        Author::Agent(agent) => Kind::Agent(agent.to_string()),
        Author::Bot => Kind::Bot(pb::PrincipalBot {}),
        Author::Supervisor(supervisor) => Kind::Supervisor(supervisor.to_string()),
        Author::System => Kind::Machine(pb::PrincipalMachine {}),
    };
    pb::Principal { kind: Some(who) }
}

fn hold_reason(reason: HoldReason) -> pb::HoldReason {
    match reason {
        HoldReason::ByAgent => pb::HoldReason::ByAgent,
        HoldReason::CustomerSilent => pb::HoldReason::CustomerIdle,
        HoldReason::AgentLost => pb::HoldReason::AgentLost,
    }
}

fn requeue_reason(reason: RequeueReason) -> pb::RequeueReason {
    match reason {
        RequeueReason::AgentLost => pb::RequeueReason::AgentLost,
        RequeueReason::AgentLeft => pb::RequeueReason::AgentLeft,
        RequeueReason::NoFirstReply => pb::RequeueReason::NoFirstReply,
        RequeueReason::AgentBusy => pb::RequeueReason::AgentBusy,
        RequeueReason::Quarantined => pb::RequeueReason::Quarantined,
        RequeueReason::BySupervisor => pb::RequeueReason::BySupervisor,
    }
}

pub(crate) fn item(item: &Item) -> pb::TranscriptItem {
    use pb::transcript_item::Kind;
    let kind = match &item.kind {
        ItemKind::Message(value) => Kind::Message(message(value)),
        ItemKind::Joined { agent, display_name } => Kind::Joined(pb::ItemJoined {
            agent: agent.to_string(),
            display_name: display_name.to_string(),
        }),
        ItemKind::Requeued { reason } => {
            Kind::Requeued(pb::ItemRequeued { reason: requeue_reason(*reason).into() })
        }
        ItemKind::Held { reason } => {
            Kind::Held(pb::ItemHeld { reason: hold_reason(*reason).into() })
        }
        ItemKind::Resumed => Kind::Resumed(pb::ItemResumed {}),
        ItemKind::TransferredToQueue { queue } => Kind::TransferredToQueue(queue.to_string()),
        ItemKind::TransferredToAgent { agent } => Kind::TransferredToAgent(agent.to_string()),
        ItemKind::Notice { kind, text } => {
            let kind = match kind {
                NoticeKind::Greeting => pb::NoticeKind::Greeting,
                NoticeKind::NoAgents => pb::NoticeKind::NoAgents,
                NoticeKind::Closed => pb::NoticeKind::Closed,
                NoticeKind::Posted => pb::NoticeKind::Posted,
            };
            Kind::Notice(pb::ItemNotice { kind: kind.into(), text: text.to_string() })
        }
        ItemKind::Closed { by, .. } => Kind::Closed(author(by)),
    };
    let (closed_reason, closed_read_sequence) = match &item.kind {
        ItemKind::Closed { reason, read_sequence, .. } => {
            (reason.as_deref().map(str::to_owned), read_sequence.map(|read| read.0))
        }
        _ => (None, None),
    };
    pb::TranscriptItem {
        closed_reason,
        closed_read_sequence,
        sequence: item.sequence.0,
        at_ms: item.at.0,
        wall_ms: item.wall_ms,
        kind: Some(kind),
    }
}

fn message(message: &Message) -> pb::ItemMessage {
    pb::ItemMessage {
        id: Some(request_id_to_wire(&message.id)),
        author: Some(author(&message.author)),
        body: Some(body_to_wire(&message.body)),
        sent_ms: message.sent_ms,
        instance: message.instance.as_deref().map(instance_to_wire),
    }
}

pub(crate) fn remark(remark: &RemarkItem) -> pb::InternalNote {
    pb::InternalNote {
        number: remark.number,
        after: remark.after.0,
        at_ms: remark.at.0,
        wall_ms: remark.wall_ms,
        author: Some(author(&remark.author)),
        body: Some(body_to_wire(&remark.body)),
        request_id: remark.request_id.as_ref().map(request_id_to_wire),
    }
}

pub(crate) fn routing_decision(routing_decision: &RoutingDecision) -> pb::RoutingDecision {
    let value = match routing_decision.method {
        RoutingMethod::ByStrategy(strategy) => by_strategy(strategy),
        RoutingMethod::Preferred => pb::RoutingRule::Preferred,
        RoutingMethod::Named => pb::RoutingRule::DirectTransfer,
        RoutingMethod::Assigned => pb::RoutingRule::Assigned,
        RoutingMethod::ToQueue => pb::RoutingRule::ToQueue,
        RoutingMethod::ToPersonalQueue => pb::RoutingRule::ToPersonalQueue,
        RoutingMethod::Requeued => pb::RoutingRule::Requeued,
        RoutingMethod::Unquarantined => pb::RoutingRule::Unquarantined,
        RoutingMethod::Ended => pb::RoutingRule::Ended,
        RoutingMethod::ByFirstMessage => pb::RoutingRule::FirstMessage,
        RoutingMethod::UnknownDetailsDropped => pb::RoutingRule::UnknownAttributesDropped,
        RoutingMethod::RemoteCell(_) => pb::RoutingRule::RemoteCell,
    };
    pb::RoutingDecision {
        index: routing_decision.index.0,
        at_ms: routing_decision.at.0,
        config_version: routing_decision.config_version.0,
        overflow_level: routing_decision.overflow_steps.into(),
        waited_ms: routing_decision.waited_ms,
        candidates: routing_decision.candidates,
        considered: considered_to_wire(&routing_decision.considered),
        chosen: routing_decision.chosen.as_ref().map(ToString::to_string).unwrap_or_default(),
        rule: value.into(),
        remote_cell: match routing_decision.method {
            RoutingMethod::RemoteCell(cell) => cell.0,
            _ => 0,
        },
        excluded: excluded_to_wire(&routing_decision.excluded),
        excluded_omitted: routing_decision.excluded_more,
        decline_reason: routing_decision.declined.as_deref().map(str::to_owned),
        outcome: routing_decision.outcome.map_or(0, |how| offer_outcome(how).into()),
        manual: routing_decision.directive.as_deref().map(routing_directive),
        choice: routing_decision.selection.as_deref().map(cell_selection_to_wire),
    }
}

fn by_strategy(strategy: Strategy) -> pb::RoutingRule {
    match strategy {
        Strategy::LongestIdle => pb::RoutingRule::LongestIdle,
        Strategy::LeastLoad => pb::RoutingRule::LeastLoad,
        Strategy::RoundRobin => pb::RoutingRule::RoundRobin,
        Strategy::BestSkill => pb::RoutingRule::BestSkill,
        Strategy::TierOrder => pb::RoutingRule::TierOrder,
        Strategy::Weighted => pb::RoutingRule::Weighted,
    }
}

fn routing_directive(routing_directive: &RoutingDirective) -> pb::ManualDecision {
    pb::ManualDecision {
        by: Some(author(&routing_directive.by)),
        reason: routing_directive.reason.to_string(),
        to_queue: routing_directive.to.as_ref().map(ToString::to_string),
        take_over: routing_directive.take_over,
    }
}
