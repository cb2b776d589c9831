//! Encodes the reply and events of an applied entry, as input to the state machine's hash chain.
//!
//! Invariant: equal replies and events encode to equal bytes in every release that supports the
//! same state machine version. `event.proto` gives the rules for changing the encoding.
//! `hash_chain` hashes the bytes, and nothing decodes them.

mod cross_cell;

use acd::conversation::{Conversation, Phase};
use acd::event::{
    Alarm, CounterDelta, DeadlineSubject, Event, IdempotencyScope, OfferMade, Warning,
};
use acd::refusal::Refusal;
use acd::reply::Reply;
use acd::transcript::Item;
use bytes::Bytes;
use prost::Message;
use proto_internal::store::v1::{self as pb, applied_event::Kind};
use types::ids::{CellTime, ConversationId, OwnerEpoch, QueueId, RoutingConfigVersion};
use types::routing_config::VersionedRoutingConfig;

use cross_cell::cross_cell_event;

use super::migration::take_region_to_wire;
use super::to_wire::{archived_upto, give_region, owned_buckets};
use crate::ids::{
    attributes_to_wire, checkpoint_to_wire, conversation_to_wire as id, offer_to_wire,
};
use crate::routing_config::to_wire::{optional_priority, priority};
use crate::snapshot::cell_to_wire::{
    agent, command_result, idempotency_record, offer_outcome, queue_override, queue_sort_key,
};
use crate::snapshot::conversation_to_wire::{
    conversation, ending, item, phase, rating, remark, routing_decision,
};

/// The protobuf tag of `AppliedEvent.item_added`: field 2, length-delimited.
const ITEM_ADDED_KEY: u8 = 2 << 3 | 2;

fn reply(reply: &Reply) -> pb::AppliedReply {
    match reply {
        Ok(found) => pb::AppliedReply {
            done: Some(pb::IdempotencyRecord {
                done: Some(command_result(found)),
                ..pb::IdempotencyRecord::default()
            }),
            refused: 0,
        },
        Err(refusal) => pb::AppliedReply {
            done: None,
            refused: refusal_code(refusal),
        },
    }
}

/// Returns the stable numeric code of a refusal. Its other fields derive from the state, which the
/// events already cover.
fn refusal_code(refusal: &Refusal) -> u32 {
    match refusal {
        Refusal::ConversationNotFound { .. } => 1,
        Refusal::ConversationClosed { .. } => 2,
        Refusal::WrongState { .. } => 3,
        Refusal::MessageEmpty => 4,
        Refusal::MessageTooLarge { .. } => 5,
        Refusal::ScoreOutOfRange { .. } => 6,
        Refusal::QueueNotFound { .. } => 7,
        Refusal::QueuePaused { .. } => 8,
        Refusal::QueueFull { .. } => 9,
        Refusal::AccountNotFound { .. } => 10,
        Refusal::AgentNotFound { .. } => 11,
        Refusal::AgentNotLoggedIn { .. } => 12,
        Refusal::AgentNotReady { .. } => 13,
        Refusal::AgentUnreachable { .. } => 14,
        Refusal::AgentAtCapacity { .. } => 15,
        Refusal::AgentNotSkilled { .. } => 16,
        Refusal::AgentOutsideResidency { .. } => 41,
        Refusal::StaleSession { .. } => 17,
        Refusal::StaleOwnerEpoch { .. } => 18,
        Refusal::OfferNotFound { .. } => 19,
        Refusal::OfferEnded { .. } => 20,
        Refusal::OfferNotYours { .. } => 21,
        Refusal::RequestIdReused { .. } => 22,
        Refusal::TooManyRequests { .. } => 23,
        Refusal::CursorFromTheFuture { .. } => 24,
        Refusal::MachineDefect { .. } => 25,
        Refusal::RoutingConfigBehind { .. } => 26,
        Refusal::WrongCell { .. } => 27,
        Refusal::CellFull { .. } => 28,
        Refusal::WrapUpNotOver { .. } => 29,
        Refusal::NotOwner { .. } => 30,
        Refusal::NotAllowed { .. } => 31,
        Refusal::LeaseTooEarly { .. } => 32,
        Refusal::FieldTooLong { .. } => 33,
        Refusal::ArchiveBehind { .. } => 34,
        Refusal::JustArchived { .. } => 35,
        Refusal::ArchiveMismatch { .. } => 36,
        Refusal::QueueAlreadyPaused { .. } => 37,
        Refusal::QueueNotPaused { .. } => 38,
        Refusal::TooManyRemoteRequests { .. } => 39,
        Refusal::QueueClosed { .. } => 40,
        Refusal::TeamOrSkillNotFound { .. } => 42,
        Refusal::ContractFull { .. } => 43,
    }
}

/// Appends the encoding of `event` to `bytes`.
pub(super) fn encode_event(event: &Event, bytes: &mut Vec<u8>) {
    let encoded = match event {
        // Fast path for the most common event. It avoids building an `AppliedEvent`, which is as
        // large as its largest variant.
        Event::ItemAdded { conversation, item } => {
            bytes.push(ITEM_ADDED_KEY);
            item_added(*conversation, item).encode_length_delimited(bytes)
        }
        _ => applied_event(event).encode(bytes),
    };
    encoded.expect("a Vec grows as needed");
}

/// Appends the encoding of a reply to `bytes`.
pub(super) fn encode_reply(done: &Reply, bytes: &mut Vec<u8>) {
    reply(done).encode(bytes).expect("a Vec grows as needed");
}

fn applied_event(event: &Event) -> pb::AppliedEvent {
    let kind = conversation_event(event)
        .or_else(|| offer_event(event))
        .or_else(|| work_event(event))
        .or_else(|| supervisor_event(event))
        .or_else(|| cross_cell_event(event))
        .or_else(|| cell_event(event));
    pb::AppliedEvent { kind }
}

fn item_added(conversation: ConversationId, added: &Item) -> pb::ItemAdded {
    pb::ItemAdded {
        conversation: Some(id(conversation)),
        item: Some(item(added)),
    }
}

fn conversation_event(event: &Event) -> Option<Kind> {
    Some(match event {
        Event::Opened {
            conversation: opened,
        } => Kind::Opened(conversation(opened)),
        Event::DetailsUpdated { conversation } => Kind::Described(details_updated(conversation)),
        Event::ItemAdded {
            conversation,
            item: added,
        } => Kind::ItemAdded(item_added(*conversation, added)),
        Event::RemarkAdded {
            conversation,
            remark: added,
        } => Kind::RemarkAdded(pb::RemarkAdded {
            conversation: Some(id(*conversation)),
            remark: Some(remark(added)),
        }),
        Event::PhaseChanged {
            conversation,
            phase,
            owner_epoch,
        } => Kind::PhaseChanged(phase_changed(*conversation, phase, *owner_epoch)),
        Event::OwnerChanged {
            conversation,
            before,
            owner,
            owner_epoch,
        } => Kind::OwnerChanged(pb::OwnerChanged {
            conversation: Some(id(*conversation)),
            before: before.as_ref().map(ToString::to_string),
            owner: owner.as_ref().map(ToString::to_string),
            owner_epoch: owner_epoch.0,
        }),
        Event::QueueEntered {
            conversation,
            queue,
            pinned,
            priority: class,
            boost_ms,
            first,
            at,
        } => Kind::QueueEntered(pb::QueueEntered {
            conversation: Some(id(*conversation)),
            queue: queue.to_string(),
            pinned: pinned.0,
            urgency: i32::from(priority(*class)).unsigned_abs(),
            boost_ms: *boost_ms,
            first: *first,
            at_ms: at.0,
        }),
        Event::CustomerPresence {
            conversation,
            disconnect,
        } => Kind::CustomerPresence(pb::PresenceChanged {
            conversation: Some(id(*conversation)),
            gone_at_ms: disconnect.map(|disconnect| disconnect.at.0),
            our_fault: disconnect.is_some_and(|disconnect| disconnect.our_fault),
        }),
        _ => return None,
    })
}

/// Encodes the customer's details and the resulting priority and boost. The rest of the
/// conversation is omitted, because its transcript may be long.
fn details_updated(known: &Conversation) -> pb::Conversation {
    pb::Conversation {
        id: Some(id(known.id)),
        display_name: known.display_name.to_string(),
        language: known.language.as_ref().map(ToString::to_string),
        topics: known.topics.iter().map(ToString::to_string).collect(),
        attributes: attributes_to_wire(&known.attributes),
        unclassified: known.unclassified,
        requested_priority: optional_priority(known.requested_priority).into(),
        priority: priority(known.priority).into(),
        requested_boost_ms: known.requested_boost_ms,
        boost_ms: known.boost_ms,
        ..pb::Conversation::default()
    }
}

fn phase_changed(found: ConversationId, now: &Phase, owner_epoch: OwnerEpoch) -> pb::Conversation {
    pb::Conversation {
        id: Some(id(found)),
        phase: Some(phase(now)),
        owner_epoch: owner_epoch.0,
        ..pb::Conversation::default()
    }
}

fn offer_event(event: &Event) -> Option<Kind> {
    Some(match event {
        Event::OfferMade(made) => Kind::OfferMade(offer_made(made)),
        Event::OfferAcked {
            conversation,
            offer,
            at,
        } => Kind::OfferShown(pb::OfferShown {
            conversation: Some(id(*conversation)),
            offer: Some(offer_to_wire(*offer)),
            at_ms: at.0,
        }),
        Event::OfferEnded {
            offer,
            conversation,
            queue,
            site,
            agent,
            outcome,
            at,
        } => Kind::OfferEnded(pb::OfferEnded {
            ended: Some(pb::EndedOffer {
                id: Some(offer_to_wire(*offer)),
                conversation: Some(id(*conversation)),
                agent: agent.to_string(),
                outcome: offer_outcome(*outcome).into(),
                at_ms: at.0,
            }),
            queue: queue.to_string(),
            site: site.to_string(),
        }),
        Event::AgentSkipped {
            conversation,
            skipped,
            reason,
        } => Kind::PassedOver(pb::AgentPassedOver {
            conversation: Some(id(*conversation)),
            passed: Some(pb::AgentCooldown {
                agent: skipped.agent.to_string(),
                until_ms: skipped.until.0,
            }),
            reason: reason.to_string(),
        }),
        Event::Overflowed {
            conversation,
            steps,
        } => Kind::Widened(pb::ConversationWidened {
            conversation: Some(id(*conversation)),
            steps: (*steps).into(),
        }),
        Event::SkipsExpired { conversation, upto } => Kind::PassesLapsed(pb::PassesLapsed {
            conversation: Some(id(*conversation)),
            upto_ms: upto.0,
        }),
        _ => return None,
    })
}

fn offer_made(made: &OfferMade) -> pb::OfferMade {
    pb::OfferMade {
        offer: Some(offer_to_wire(made.offer)),
        agent: made.agent.to_string(),
        conversation: Some(id(made.conversation)),
        queue: made.queue.to_string(),
        site: made.site.to_string(),
        owner_epoch: made.owner_epoch.0,
        expires_at_ms: made.expires_at.0,
        waited_ms: made.waited_ms,
        receipt: Some(routing_decision(&made.decision)),
    }
}

fn work_event(event: &Event) -> Option<Kind> {
    Some(match event {
        Event::Sealed { conversation, .. } => Kind::Sealed(id(*conversation)),
        Event::Warned {
            conversation,
            agent,
            warning,
        } => Kind::Warned(pb::Warned {
            conversation: Some(id(*conversation)),
            agent: agent.to_string(),
            warning: match warning {
                Warning::FirstReply => 1,
                Warning::CustomerSilent => 2,
                Warning::OwnerLost => 3,
            },
        }),
        Event::Counted { queue, site, delta } => {
            Kind::Counted(counted((queue.to_string(), site.to_string()), *delta))
        }
        Event::WorkEnded { conversation, ms } => Kind::WorkEnded(pb::WorkEnded {
            conversation: Some(id(*conversation)),
            ms: *ms,
        }),
        Event::Ended { conversation, how } => Kind::Ended(pb::ConversationEnded {
            conversation: Some(id(*conversation)),
            how: ending(*how).into(),
        }),
        Event::Continued { from, to } => Kind::Continued(pb::ConversationContinued {
            from: Some(id(*from)),
            to: Some(id(*to)),
        }),
        Event::Rated {
            conversation,
            rating: given,
        } => Kind::Rated(pb::ConversationRated {
            conversation: Some(id(*conversation)),
            rating: Some(rating(given)),
        }),
        Event::Quarantined {
            conversation,
            index,
        } => Kind::Quarantined(pb::ConversationQuarantined {
            conversation: Some(id(*conversation)),
            index: index.0,
        }),
        Event::Unquarantined { conversation } => Kind::Released(id(*conversation)),
        Event::AgentChanged { agent: changed } => Kind::AgentChanged(agent(changed)),
        Event::ReplyRecorded { object, row } => {
            Kind::Remembered(request_remembered(object, idempotency_record(row)))
        }
        Event::DeadlineRescheduled { subject: whose } => Kind::DeadlinePutBack(subject(whose)),
        Event::DeadlineDropped { subject: whose } => Kind::DeadlineDropped(subject(whose)),
        _ => return None,
    })
}

fn counted((queue, site): (String, String), tally: CounterDelta) -> pb::Counted {
    let (refusal_code, amount, within, special) = match tally {
        CounterDelta::Entered => (1, 0, false, false),
        CounterDelta::Answered { wait_ms, within } => (2, wait_ms, within, false),
        CounterDelta::Abandoned {
            wait_ms,
            within,
            short,
        } => (3, wait_ms, within, short),
        CounterDelta::Requeued => (4, 0, false, false),
        CounterDelta::Transferred => (5, 0, false, false),
        CounterDelta::Worked { ms, wrap_up } => (6, ms, false, wrap_up),
        CounterDelta::Handled => (7, 0, false, false),
        CounterDelta::FirstResponse { ms } => (8, ms, false, false),
        CounterDelta::Rated { score } => (9, u64::from(score), false, false),
    };
    pb::Counted {
        queue,
        site,
        tally: refusal_code,
        amount,
        within,
        special,
    }
}

fn request_remembered(
    object: &IdempotencyScope,
    row: pb::IdempotencyRecord,
) -> pb::RequestRemembered {
    let mut stored = pb::RequestRemembered {
        row: Some(row),
        ..pb::RequestRemembered::default()
    };
    match object {
        IdempotencyScope::Conversation(conversation) => {
            stored.conversation = Some(id(*conversation))
        }
        IdempotencyScope::Agent(agent) => stored.agent = agent.to_string(),
        IdempotencyScope::Queue(queue) => stored.queue = queue.to_string(),
        IdempotencyScope::Customer(account, customer) => {
            stored.account = account.to_string();
            stored.customer = customer.to_string();
        }
    }
    stored
}

fn subject(subject: &DeadlineSubject) -> pb::DeadlineSubject {
    match subject {
        DeadlineSubject::Agent(agent) => pb::DeadlineSubject {
            agent: agent.to_string(),
            conversation: 0,
        },
        DeadlineSubject::Conversation(index) => pb::DeadlineSubject {
            agent: String::new(),
            conversation: index.0,
        },
    }
}

fn spike(queue: &QueueId, since: Option<CellTime>) -> pb::SpikeChanged {
    pb::SpikeChanged {
        queue: queue.to_string(),
        since_ms: since.map(|since| since.0),
    }
}

fn leader_counted(
    (series, full): (u32, bool),
    (without_leader_ms, moved_ms): (u64, u64),
) -> pb::LeaderCounted {
    pb::LeaderCounted {
        series,
        full,
        without_leader_ms,
        moved_ms,
    }
}

/// Encodes cell-level events. The match is exhaustive, because every event must have an encoding.
fn cell_event(event: &Event) -> Option<Kind> {
    Some(match event {
        Event::VersionRaised { version } => Kind::VersionRaised(version.0),
        Event::BucketsAssigned { buckets } => Kind::BucketsHeld(owned_buckets(buckets)),
        Event::RegionGiven { region } => Kind::RegionGiven(give_region(region)),
        Event::RegionTaken(taken) => Kind::RegionTaken(take_region_to_wire(taken)),
        Event::RoutingConfigActivated { config } => {
            Kind::PlanAdopted(routing_config_activated(config))
        }
        Event::RoutingClassesUpdated {
            conversations,
            config,
        } => Kind::Reclassed(moved(conversations, *config)),
        Event::Repinned {
            conversations,
            config,
        } => Kind::Repinned(moved(conversations, *config)),
        Event::LeaderStarted {
            series,
            full,
            without_leader_ms,
            moved_ms,
        } => Kind::LeaderStarted(leader_counted(
            (*series, *full),
            (*without_leader_ms, *moved_ms),
        )),
        Event::SpikeChanged { queue, since } => Kind::SpikeChanged(spike(queue, *since)),
        Event::Alarm(raised) => Kind::Alarm(alarm(raised)),
        Event::Checkpointed { hashes } => Kind::Checkpointed(checkpoint_to_wire(*hashes)),
        Event::Archived(next) => Kind::Archived(archived_upto(next)),
        // Listed explicitly, so that a new event causes a compile error instead of being left out
        // of the hash chain.
        Event::Opened { .. }
        | Event::DetailsUpdated { .. }
        | Event::ItemAdded { .. }
        | Event::RemarkAdded { .. }
        | Event::PhaseChanged { .. }
        | Event::OwnerChanged { .. }
        | Event::QueueEntered { .. }
        | Event::CustomerPresence { .. }
        | Event::OfferMade(_)
        | Event::OfferAcked { .. }
        | Event::OfferEnded { .. }
        | Event::AgentSkipped { .. }
        | Event::SkipsExpired { .. }
        | Event::Overflowed { .. }
        | Event::Sealed { .. }
        | Event::Warned { .. }
        | Event::Counted { .. }
        | Event::WorkEnded { .. }
        | Event::Ended { .. }
        | Event::Continued { .. }
        | Event::Rated { .. }
        | Event::Quarantined { .. }
        | Event::Unquarantined { .. }
        | Event::AgentChanged { .. }
        | Event::ReplyRecorded { .. }
        | Event::DeadlineRescheduled { .. }
        | Event::DeadlineDropped { .. }
        | Event::RoutingDecided { .. }
        | Event::QueueOverridden { .. }
        | Event::QueueOverflowed { .. }
        | Event::ParkingChanged { .. }
        | Event::RemoteRequestStarted { .. }
        | Event::RemoteAgentReserved { .. }
        | Event::RemoteRequestEnded { .. }
        | Event::RemoteRequestReleased { .. }
        | Event::ReservationAnswered { .. }
        | Event::RemoteRequestQueued { .. }
        | Event::ReservationReleased { .. } => return None,
    })
}

fn supervisor_event(event: &Event) -> Option<Kind> {
    Some(match event {
        Event::RoutingDecided {
            conversation,
            decision: decided,
        } => Kind::Decided(pb::ConversationDecided {
            conversation: Some(id(*conversation)),
            receipt: Some(routing_decision(decided)),
        }),
        Event::QueueOverridden {
            queue,
            queue_override: done,
        } => Kind::QueueSteered(pb::QueueSteered {
            queue: queue.to_string(),
            steered: Some(queue_override(done)),
        }),
        Event::QueueOverflowed { queue, steps } => Kind::QueueWidened(pb::QueueWidened {
            queue: queue.to_string(),
            steps: (*steps).into(),
        }),
        Event::ParkingChanged { queue, from } => Kind::StoodAside(pb::QueueStoodAside {
            queue: queue.to_string(),
            from: from.map(queue_sort_key),
        }),
        _ => return None,
    })
}

/// Encodes the configuration's version and a hash of its content, which can be up to 1 MiB.
fn routing_config_activated(plan: &VersionedRoutingConfig) -> pb::PlanAdopted {
    let content = crate::routing_config::plan_to_wire(&plan.plan).encode_to_vec();
    pb::PlanAdopted {
        version: plan.version.0,
        content: Bytes::copy_from_slice(&super::hash_chain::truncated_hash(&content).0),
    }
}

fn moved(conversations: &[ConversationId], plan: RoutingConfigVersion) -> pb::ConversationsMoved {
    pb::ConversationsMoved {
        conversations: conversations.iter().map(|moved| moved.index.0).collect(),
        plan: plan.0,
    }
}

fn alarm(alarm: &Alarm) -> pb::AlarmRaised {
    let (refusal_code, queue, numbers) = match alarm {
        Alarm::LeaderUnstable { starts } => (1, None, vec![u64::from(*starts)]),
        Alarm::OfferExpirySpike {
            queue,
            expired,
            ended,
        } => (2, Some(queue), vec![u64::from(*expired), u64::from(*ended)]),
        Alarm::NoEligibleAgents { queue } => (3, Some(queue), Vec::new()),
        Alarm::Defect { index } => (4, None, vec![index.0]),
    };
    pb::AlarmRaised {
        alarm: refusal_code,
        queue: queue.map(ToString::to_string).unwrap_or_default(),
        numbers,
    }
}

#[cfg(test)]
mod tests {
    use acd::transcript::{Author, ItemKind, Message as TranscriptMessage};
    use types::ids::{Body, CellId, LogIndex, RequestId, Sequence};

    use super::*;

    #[test]
    fn item_fast_path_matches_schema_encoding() {
        let item = Item {
            sequence: Sequence(7),
            at: CellTime(11),
            wall_ms: 13,
            kind: ItemKind::Message(TranscriptMessage {
                id: RequestId::new("order-17").unwrap(),
                author: Author::Customer,
                body: Body::plaintext("hello"),
                sent_ms: 17,
                instance: None,
            }),
        };
        let event = Event::ItemAdded {
            conversation: ConversationId {
                cell: CellId(1),
                index: LogIndex(3),
            },
            item: item.into(),
        };
        let mut encoded = Vec::new();
        encode_event(&event, &mut encoded);
        assert_eq!(encoded, applied_event(&event).encode_to_vec());
    }
}
