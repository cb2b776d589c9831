//! Decodes a conversation from its protobuf form.
//!
//! Every field is validated, and transcript items must have consecutive sequence numbers. The `acd`
//! crate rebuilds derived indexes. The reverse conversion is in `conversation_to_wire`.

use std::sync::Arc;

use acd::conversation::items::Items;
use acd::conversation::transcript::{
    Author, HoldReason, Item, ItemKind, Message, NoticeKind, RemarkItem, RequeueReason,
};
use acd::conversation::{
    Active, Closed, Conversation, CustomerDisconnect, Ending, Exclusivity, Offer, Offered, OnHold,
    Phase, Rating, SkippedAgent, Waiting, WrapUp,
};
use acd::matching::routing_decisions::{RoutingDecision, RoutingDirective, RoutingMethod};
use mutants::mutant;
use proto_internal::store::v1 as pb;
use types::ids::{CellId, CellTime, LogIndex, OwnerEpoch, RoutingConfigVersion, Sequence, Session};
use types::routing_config::{Requirement, Strategy};

use super::cell_from_wire::{DecodeResult, idempotency_record, outcome};
use super::chunks::corrupt_snapshot;
use crate::cell::routing_decision::{cell_selection, considered, excluded};
use crate::ids::{
    attributes, bad_enum, body, conversation as conversation_id, instance, name, narrow_u8, offer,
    optional_conversation, optional_name, request_id, required,
};
use crate::routing_config::from_wire::{optional_priority, priority, requirements, wrap_up};

pub(crate) fn conversation(stored: &pb::Conversation) -> DecodeResult<Conversation> {
    let items = items(&stored.items)?;
    let has_customer_written = items.iter().any(|item| item.is_customer_message());
    let skipped_agents = stored.agent_cooldowns.iter().map(skipped_agent);
    Ok(Conversation {
        id: conversation_id(stored.id.as_ref())?,
        tenant: name(&stored.tenant, "conversation.tenant")?,
        account: name(&stored.account, "conversation.account")?,
        customer: name(&stored.customer, "conversation.customer")?,
        display_name: Box::from(stored.display_name.as_str()),
        channel: name(&stored.channel, "conversation.channel")?,
        site: name(&stored.site, "conversation.site")?,
        language: optional_name(stored.language.as_ref(), "conversation.language")?,
        topics: stored.topics.iter().map(|topic| Box::from(topic.as_str())).collect(),
        attributes: attributes(&stored.attributes)?.into(),
        unclassified: stored.unclassified,
        synthetic: stored.synthetic,
        asynchronous: stored.asynchronous,
        thread: optional_name(stored.thread.as_ref(), "conversation.thread")?,
        left_message: stored.left_message,
        outgoing_call: stored.outgoing_call,
        verified: stored.verified,
        previous: optional_conversation(stored.previous.as_ref()),
        created_at: CellTime(stored.created_at_ms),
        created_wall_ms: stored.created_wall_ms,
        first_queued_at: CellTime(stored.aged_from_ms),
        entered_at: CellTime(stored.entered_at_ms),
        queue: name(&stored.queue, "conversation.queue")?,
        pinned: RoutingConfigVersion(stored.pinned_config_version),
        class_config_version: RoutingConfigVersion(stored.matching_config_version),
        overflow_steps: narrow_u8(stored.overflow_level, "conversation.overflow_level")?,
        carried_requirements: inherited_requirements(&stored.inherited_requirements)?,
        last_agent: optional_name(stored.last_agent.as_ref(), "conversation.last_agent")?,
        routing: crate::cell::ticket::routing(stored.routing.as_ref())?,
        requested_priority: optional_priority(stored.requested_priority)?,
        priority: priority(stored.priority)?,
        requested_boost_ms: stored.requested_boost_ms,
        boost_ms: stored.boost_ms,
        phase: phase(required(stored.phase.as_ref(), "conversation.phase")?)?,
        owner_epoch: OwnerEpoch(stored.owner_epoch),
        quarantined: stored.quarantined.map(LogIndex),
        disconnect: customer_disconnect(stored),
        returned_at: CellTime(stored.returned_at_ms),
        attached_once: stored.attached_once,
        answered: stored.answered,
        first_response_at: stored.first_response_at_ms.map(CellTime),
        handled_ms: stored.handled_ms,
        skipped_agents: skipped_agents.collect::<DecodeResult<_>>()?,
        items,
        has_customer_written,
        remarks: remarks(&stored.notes)?,
        messages: stored.messages,
        message_bytes: stored.message_bytes,
        redactions: stored.redactions,
        requests: stored
            .requests
            .iter()
            .filter(|_| !mutant!(ForgetDedupAfterSnapshot))
            .map(idempotency_record)
            .collect::<DecodeResult<_>>()?,
        routing_decisions: stored
            .routing_decisions
            .iter()
            .map(|found| routing_decision(found).map(Arc::new))
            .collect::<DecodeResult<_>>()?,
        rating: stored.rating.as_ref().map(rating),
        deadline: stored.deadline_ms.map(CellTime),
    })
}

fn inherited_requirements(stored: &[pb::Requirement]) -> DecodeResult<Option<Arc<[Requirement]>>> {
    let inherited_requirements = requirements(stored)?;
    Ok((!inherited_requirements.is_empty()).then(|| inherited_requirements.into()))
}

fn rating(stored: &pb::Rating) -> Box<Rating> {
    Box::new(Rating {
        score: stored.score,
        comment: Box::from(stored.comment.as_str()),
        at: CellTime(stored.at_ms),
    })
}

fn customer_disconnect(stored: &pb::Conversation) -> Option<CustomerDisconnect> {
    let our_fault = stored.disconnected_by_outage;
    stored.disconnected_at_ms.map(|at| CustomerDisconnect { at: CellTime(at), our_fault })
}

fn skipped_agent(stored: &pb::AgentCooldown) -> DecodeResult<SkippedAgent> {
    Ok(SkippedAgent {
        agent: name(&stored.agent, "agent_cooldowns.agent")?,
        until: CellTime(stored.until_ms),
    })
}

fn phase(stored: &pb::conversation::Phase) -> DecodeResult<Phase> {
    use pb::conversation::Phase as Stored;
    Ok(match stored {
        Stored::Bot(_) => Phase::Bot,
        Stored::Queued(queued) => Phase::Queued(Waiting {
            prefer: optional_name(queued.preferred_agent.as_ref(), "queued.preferred_agent")?,
            exclusivity: exclusivity(queued.restriction.as_ref()),
        }),
        Stored::Offered(found) => Phase::Offered(offered(found)?),
        Stored::Active(found) => Phase::Active(active(found)?),
        Stored::OnHold(hold) => Phase::OnHold(OnHold {
            agent: name(&hold.agent, "on_hold.agent")?,
            since: CellTime(hold.since_ms),
            reason: hold_reason(hold.reason)?,
            replied: hold.replied,
            first_reply_spent_ms: hold.first_reply_spent_ms,
            first_reply_warned: hold.first_reply_warned,
            during_call: hold.during_call,
        }),
        Stored::WrapUp(found) => Phase::WrapUp(WrapUp {
            agent: name(&found.agent, "wrap_up.agent")?,
            since: CellTime(found.since_ms),
            units: found.units,
            mode: wrap_up(found.mode)?,
            limit_ms: found.limit_ms,
        }),
        Stored::Closed(found) => Phase::Closed(closed(found)?),
    })
}

fn exclusivity(stored: Option<&pb::phase_queued::Restriction>) -> Exclusivity {
    use pb::phase_queued::Restriction as Stored;
    match stored {
        None => Exclusivity::No,
        Some(Stored::PreferredWait(exclusivity)) => {
            Exclusivity::For { since: CellTime(exclusivity.since_ms), ms: exclusivity.period_ms }
        }
        Some(Stored::PersonalQueue(_)) => Exclusivity::PersonalQueue,
        Some(Stored::Withheld(_)) => Exclusivity::Withheld,
    }
}

fn offered(stored: &pb::PhaseOffered) -> DecodeResult<Offered> {
    let first = Offer {
        id: offer(stored.id.as_ref())?,
        agent: name(&stored.agent, "offered.agent")?,
        session: Session(stored.session),
        shown_at: stored.shown_at_ms.map(CellTime),
        units: stored.units,
    };
    let additional = stored.additional_offers.iter().map(|stored| {
        Ok(Offer {
            id: offer(stored.id.as_ref())?,
            agent: name(&stored.agent, "offered.additional_offers.agent")?,
            session: Session(stored.session),
            shown_at: stored.shown_at_ms.map(CellTime),
            units: stored.units,
        })
    });
    Ok(Offered {
        made_at: CellTime(stored.made_at_ms),
        period_ms: stored.period_ms,
        prefer: optional_name(stored.preferred_agent.as_ref(), "offered.preferred_agent")?,
        to: std::iter::once(Ok(first)).chain(additional).collect::<DecodeResult<_>>()?,
    })
}

fn active(stored: &pb::PhaseActive) -> DecodeResult<Active> {
    Ok(Active {
        agent: name(&stored.agent, "active.agent")?,
        since: CellTime(stored.since_ms),
        units: stored.units,
        replied: stored.replied,
        awaiting_customer: stored.awaiting_customer_ms.map(CellTime),
        first_reply_spent_ms: stored.first_reply_spent_ms,
        first_reply_warned: stored.first_reply_warned,
        silence_warned: stored.idle_warned,
        lost_handled: stored.lost_handled,
    })
}

fn closed(stored: &pb::PhaseClosed) -> DecodeResult<Closed> {
    let how = match stored.reason() {
        pb::EndReason::Closed => Ending::Closed,
        pb::EndReason::Abandoned => Ending::Abandoned { short: false },
        pb::EndReason::AbandonedShort => Ending::Abandoned { short: true },
        pb::EndReason::HoldTimeout => Ending::HoldTimedOut,
        pb::EndReason::Unspecified => return Err(bad_enum("closed.reason", stored.reason)),
    };
    Ok(Closed {
        at: CellTime(stored.at_ms),
        how,
        by: author(stored.by.as_ref())?,
        agent: optional_name(stored.agent.as_ref(), "closed.agent")?,
        sealed: stored.sealed.map(LogIndex),
    })
}

fn author(stored: Option<&pb::Principal>) -> DecodeResult<Author> {
    use pb::principal::Kind;
    let who = required(stored.and_then(|found| found.kind.as_ref()), "author")?;
    Ok(match who {
        Kind::Customer(_) => Author::Customer,
        Kind::Agent(agent) => Author::Agent(name(agent, "author.agent")?),
        Kind::Bot(_) => Author::Bot,
        Kind::Supervisor(supervisor) => Author::Supervisor(name(supervisor, "author.supervisor")?),
        Kind::Machine(_) => Author::System,
    })
}

fn hold_reason(stored: i32) -> DecodeResult<HoldReason> {
    match pb::HoldReason::try_from(stored) {
        Ok(pb::HoldReason::ByAgent) => Ok(HoldReason::ByAgent),
        Ok(pb::HoldReason::CustomerIdle) => Ok(HoldReason::CustomerSilent),
        Ok(pb::HoldReason::AgentLost) => Ok(HoldReason::AgentLost),
        Ok(pb::HoldReason::Unspecified) | Err(_) => Err(bad_enum("hold.reason", stored)),
    }
}

fn requeue_reason(stored: i32) -> DecodeResult<RequeueReason> {
    match pb::RequeueReason::try_from(stored) {
        Ok(pb::RequeueReason::AgentLost) => Ok(RequeueReason::AgentLost),
        Ok(pb::RequeueReason::AgentLeft) => Ok(RequeueReason::AgentLeft),
        Ok(pb::RequeueReason::NoFirstReply) => Ok(RequeueReason::NoFirstReply),
        Ok(pb::RequeueReason::AgentBusy) => Ok(RequeueReason::AgentBusy),
        Ok(pb::RequeueReason::Quarantined) => Ok(RequeueReason::Quarantined),
        Ok(pb::RequeueReason::BySupervisor) => Ok(RequeueReason::BySupervisor),
        Ok(pb::RequeueReason::Unspecified) | Err(_) => Err(bad_enum("requeued.reason", stored)),
    }
}

/// Decodes the transcript. A missing item is an error.
fn items(stored: &[pb::TranscriptItem]) -> DecodeResult<Items> {
    let sequences = stored.iter().map(|item| item.sequence);
    let mut pairs = std::iter::once(0).chain(sequences.clone()).zip(sequences);
    let gapless = pairs.all(|(last, next)| records::Era::follows(last, next));
    if !gapless {
        return Err(corrupt_snapshot("a transcript has a gap in its sequence numbers"));
    }
    stored.iter().map(item).collect()
}

fn item(stored: &pb::TranscriptItem) -> DecodeResult<Item> {
    use pb::transcript_item::Kind;
    let kind = match required(stored.kind.as_ref(), "item.kind")? {
        Kind::Message(found) => ItemKind::Message(message(found)?),
        Kind::Joined(joined) => ItemKind::Joined {
            agent: name(&joined.agent, "joined.agent")?,
            display_name: Arc::from(joined.display_name.as_str()),
        },
        Kind::Requeued(requeued) => ItemKind::Requeued { reason: requeue_reason(requeued.reason)? },
        Kind::Held(exclusivity) => ItemKind::Held { reason: hold_reason(exclusivity.reason)? },
        Kind::Resumed(_) => ItemKind::Resumed,
        Kind::TransferredToQueue(queue) => {
            ItemKind::TransferredToQueue { queue: name(queue, "transferred_to_queue")? }
        }
        Kind::TransferredToAgent(agent) => {
            ItemKind::TransferredToAgent { agent: name(agent, "transferred_to_agent")? }
        }
        Kind::Notice(notice) => {
            let kind = match notice.kind() {
                pb::NoticeKind::Greeting => NoticeKind::Greeting,
                pb::NoticeKind::NoAgents => NoticeKind::NoAgents,
                pb::NoticeKind::Closed => NoticeKind::Closed,
                pb::NoticeKind::Posted => NoticeKind::Posted,
                pb::NoticeKind::Unspecified => return Err(bad_enum("notice.kind", notice.kind)),
            };
            ItemKind::Notice { kind, text: Arc::from(notice.text.as_str()) }
        }
        Kind::Closed(by) => ItemKind::Closed {
            by: author(Some(by))?,
            reason: stored.closed_reason.as_deref().map(Box::from),
            read_sequence: stored.closed_read_sequence.map(Sequence),
        },
    };
    Ok(Item {
        sequence: Sequence(stored.sequence),
        at: CellTime(stored.at_ms),
        wall_ms: stored.wall_ms,
        kind,
    })
}

fn message(stored: &pb::ItemMessage) -> DecodeResult<Message> {
    Ok(Message {
        id: request_id(stored.id.as_ref())?,
        author: author(stored.author.as_ref())?,
        body: body(required(stored.body.as_ref(), "message.body")?),
        sent_ms: stored.sent_ms,
        instance: instance(stored.instance.as_ref())?.map(Box::new),
    })
}

fn remarks(stored: &[pb::InternalNote]) -> DecodeResult<Vec<Arc<RemarkItem>>> {
    stored.iter().map(|found| remark(found).map(Arc::new)).collect()
}

fn remark(stored: &pb::InternalNote) -> DecodeResult<RemarkItem> {
    Ok(RemarkItem {
        number: stored.number,
        after: Sequence(stored.after),
        at: CellTime(stored.at_ms),
        wall_ms: stored.wall_ms,
        author: author(stored.author.as_ref())?,
        body: body(required(stored.body.as_ref(), "note.body")?),
        request_id: stored.request_id.as_ref().map(|id| request_id(Some(id))).transpose()?,
    })
}

fn routing_decision(stored: &pb::RoutingDecision) -> DecodeResult<RoutingDecision> {
    let method = match stored.rule() {
        pb::RoutingRule::LongestIdle => RoutingMethod::ByStrategy(Strategy::LongestIdle),
        pb::RoutingRule::LeastLoad => RoutingMethod::ByStrategy(Strategy::LeastLoad),
        pb::RoutingRule::RoundRobin => RoutingMethod::ByStrategy(Strategy::RoundRobin),
        pb::RoutingRule::BestSkill => RoutingMethod::ByStrategy(Strategy::BestSkill),
        pb::RoutingRule::TierOrder => RoutingMethod::ByStrategy(Strategy::TierOrder),
        pb::RoutingRule::Weighted => RoutingMethod::ByStrategy(Strategy::Weighted),
        pb::RoutingRule::Preferred => RoutingMethod::Preferred,
        pb::RoutingRule::DirectTransfer => RoutingMethod::Named,
        pb::RoutingRule::Assigned => RoutingMethod::Assigned,
        pb::RoutingRule::ToQueue => RoutingMethod::ToQueue,
        pb::RoutingRule::ToPersonalQueue => RoutingMethod::ToPersonalQueue,
        pb::RoutingRule::Requeued => RoutingMethod::Requeued,
        pb::RoutingRule::Unquarantined => RoutingMethod::Unquarantined,
        pb::RoutingRule::Ended => RoutingMethod::Ended,
        pb::RoutingRule::FirstMessage => RoutingMethod::ByFirstMessage,
        pb::RoutingRule::UnknownAttributesDropped => RoutingMethod::UnknownDetailsDropped,
        pb::RoutingRule::RemoteCell => RoutingMethod::RemoteCell(CellId(stored.remote_cell)),
        pb::RoutingRule::Unspecified => return Err(bad_enum("routing_decision.rule", stored.rule)),
    };
    let choice = stored.choice.as_ref().map(cell_selection).transpose()?;
    let chosen = Some(&stored.chosen).filter(|chosen| !chosen.is_empty());
    let outcome = match stored.outcome {
        0 => None,
        how => Some(
            outcome(stored.outcome()).ok_or_else(|| bad_enum("routing_decision.outcome", how))?,
        ),
    };
    Ok(RoutingDecision {
        index: LogIndex(stored.index),
        at: CellTime(stored.at_ms),
        config_version: RoutingConfigVersion(stored.config_version),
        overflow_steps: narrow_u8(stored.overflow_level, "routing_decision.overflow_level")?,
        waited_ms: stored.waited_ms,
        candidates: stored.candidates,
        considered: considered(&stored.considered)?,
        chosen: optional_name(chosen, "routing_decision.chosen")?,
        method,
        excluded: excluded(&stored.excluded)?,
        excluded_more: stored.excluded_omitted,
        declined: stored.decline_reason.as_deref().map(Box::from),
        outcome,
        directive: stored.manual.as_ref().map(routing_directive).transpose()?,
        selection: choice.map(Arc::new),
    })
}

fn routing_directive(stored: &pb::ManualDecision) -> DecodeResult<Box<RoutingDirective>> {
    Ok(Box::new(RoutingDirective {
        by: author(stored.by.as_ref())?,
        reason: stored.reason.as_str().into(),
        to: optional_name(stored.to_queue.as_ref(), "order.to_queue")?,
        take_over: stored.take_over,
    }))
}
