//! Proptest strategies for every serialized type, used by this crate's tests.
//!
//! They generate every command variant and every optional field. The submodules cover `Open`
//! commands, routing configurations and remote agent requests.

mod claims;
mod opens;
mod plans;

use std::fmt::Debug;
use std::str::FromStr;
use std::sync::Arc;

use domain::cell::across::{ClaimAnswer, SlotEnd};
use domain::cell::agent::Shift;
use domain::cell::archive::ArchivedUpto;
use domain::cell::checkpoint::{Digest, Mark};
use domain::cell::command::{
    Accept, Actor, AgentAway, AgentTarget, Assign, ClaimAnswered, Close, Command, CustomerPresence,
    Decline, Entry, GiveAgents, Group, HandOff, Instance, Intent, LeaderStarted, Lease, LeaseState,
    LogIn, LogOut, Note, OfferRef, OwnerAct, QueueAct, Rate, Release, Requeue, Reserve, Send,
    SetGroup, SetIntent, SetShift, Settle, StartClaim, TakeRegion, Target, Tick, Transfer,
    WidenQueue,
};
use domain::cell::homes::{BucketSet, HeldBuckets, SET_BYTES};
use domain::cell::version::NEWEST_VERSION;
use domain::ids::{
    Body, CellId, CellTime, ConversationId, IdError, LogIndex, OfferId, OwnerEpoch, PlanVersion,
    RequestId, Session,
};
use domain::plan::{Level, VersionedPlan};
use proptest::collection::vec;
use proptest::prelude::*;

use claims::{choices, needs};
use opens::opening_commands;
pub(crate) use plans::{empty_plan, plans};
use plans::{pools, residencies, urgencies};

/// Generates realistic but awkward IDs, with non-Latin scripts, dots, spaces and quotes.
pub(crate) fn names<T: FromStr<Err = IdError> + Debug>() -> impl Strategy<Value = T> {
    let parse = |text: String| text.parse().expect("well formed");
    prop_oneof![
        "[a-z]{1,8}(-[a-z0-9]{1,4})?",
        "[a-zäöü客服\"'. #=\\[\\]]{1,8}",
        "[0-9]{1,4}"
    ]
    .prop_map(parse)
}

pub(crate) fn texts() -> impl Strategy<Value = String> {
    prop_oneof![
        "[a-z ]{0,12}",
        "\\PC{0,12}",
        Just("two\nlines \"and\" 引号".to_owned())
    ]
}

fn request_ids() -> impl Strategy<Value = RequestId> {
    let uuid = "[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}";
    prop_oneof![uuid, "[!-~]{1,36}"].prop_map(|text| RequestId::new(&text).expect("well formed"))
}

fn conversations() -> impl Strategy<Value = ConversationId> {
    (any::<u32>(), any::<u64>()).prop_map(|(cell, index)| ConversationId {
        cell: CellId(cell),
        index: LogIndex(index),
    })
}

fn bodies() -> impl Strategy<Value = Body> {
    (0_u32..3, vec(any::<u8>(), 0..64)).prop_map(|(key_id, bytes)| Body {
        key_id,
        bytes: Arc::from(bytes),
    })
}

fn actors() -> impl Strategy<Value = Actor> {
    prop_oneof![
        Just(Actor::Customer),
        (names(), any::<u64>(), any::<u64>()).prop_map(|(agent, session, owner_epoch)| {
            Actor::Agent {
                agent,
                session: Session(session),
                owner_epoch: OwnerEpoch(owner_epoch),
            }
        }),
        any::<u64>().prop_map(|owner_epoch| Actor::Bot {
            owner_epoch: OwnerEpoch(owner_epoch)
        }),
        names().prop_map(|staff| Actor::Staff { staff }),
    ]
}

fn instances() -> impl Strategy<Value = Option<Instance>> {
    proptest::option::of(
        (names(), any::<u64>()).prop_map(|(device, counter)| Instance { device, counter }),
    )
}

fn intents() -> impl Strategy<Value = Intent> {
    prop_oneof![
        Just(Intent::Ready),
        texts().prop_map(|reason| Intent::NotReady { reason })
    ]
}

fn offers() -> impl Strategy<Value = OfferRef> {
    (
        any::<u32>(),
        any::<u32>(),
        any::<u64>(),
        names(),
        any::<u64>(),
    )
        .prop_map(|(cell, agent_cell, n, agent, session)| OfferRef {
            offer: OfferId {
                cell: CellId(cell),
                agent_cell: CellId(agent_cell),
                n,
            },
            agent,
            session: Session(session),
        })
}

fn sends() -> impl Strategy<Value = Send> {
    (
        conversations(),
        request_ids(),
        actors(),
        bodies(),
        any::<u64>(),
        instances(),
    )
        .prop_map(
            |(conversation, request_id, author, body, sent_ms, instance)| Send {
                conversation,
                request_id,
                author,
                body,
                sent_ms,
                instance,
            },
        )
}

fn owner_acts() -> impl Strategy<Value = OwnerAct> {
    (conversations(), request_ids(), actors()).prop_map(|(conversation, request_id, by)| OwnerAct {
        conversation,
        request_id,
        by,
    })
}

fn set_intents() -> impl Strategy<Value = SetIntent> {
    let staff = proptest::option::of(names());
    (
        names(),
        request_ids(),
        any::<Option<u64>>(),
        staff,
        intents(),
        texts(),
    )
        .prop_map(
            |(agent, request_id, session, staff, intent, why)| SetIntent {
                agent,
                request_id,
                session: session.map(Session),
                staff,
                intent,
                why,
            },
        )
}

fn transfers() -> impl Strategy<Value = Transfer> {
    let target = prop_oneof![
        (names(), any::<bool>(), any::<Option<u32>>()).prop_map(|(agent, wait, cell)| {
            let cell = cell.map(CellId);
            Target::Agent(AgentTarget { agent, wait, cell })
        }),
        names().prop_map(Target::Queue),
    ];
    (owner_acts(), target, proptest::option::of(bodies())).prop_map(|(act, target, note)| {
        Transfer {
            conversation: act.conversation,
            request_id: act.request_id,
            by: act.by,
            target,
            note,
        }
    })
}

fn conversation_commands() -> impl Strategy<Value = Command> {
    prop_oneof![
        opening_commands(),
        sends().prop_map(Command::Send),
        (conversations(), any::<bool>(), any::<bool>()).prop_map(
            |(conversation, attached, our_fault)| {
                Command::CustomerPresence(CustomerPresence {
                    conversation,
                    attached,
                    our_fault,
                })
            }
        ),
        (owner_acts(), texts(), any::<bool>()).prop_map(|(act, reason, wrap_up)| Command::Close(
            Close {
                conversation: act.conversation,
                request_id: act.request_id,
                by: act.by,
                reason,
                wrap_up,
            }
        )),
        (conversations(), request_ids(), any::<u32>(), texts()).prop_map(
            |(conversation, request_id, score, comment)| Command::Rate(Rate {
                conversation,
                request_id,
                score,
                comment
            })
        ),
        (conversations(), request_ids(), any::<u64>()).prop_map(
            |(conversation, request_id, epoch)| {
                Command::HandOff(HandOff {
                    conversation,
                    request_id,
                    owner_epoch: OwnerEpoch(epoch),
                })
            }
        ),
        (owner_acts(), bodies()).prop_map(|(act, body)| Command::Note(Note {
            conversation: act.conversation,
            request_id: act.request_id,
            author: act.by,
            body,
        })),
        owner_acts().prop_map(Command::Hold),
        owner_acts().prop_map(Command::Resume),
        owner_acts().prop_map(Command::FinishWrapUp),
        transfers().prop_map(Command::Transfer),
        (any::<(u64, u64, u32, u32)>(), any::<[u8; 16]>()).prop_map(|(numbers, digest)| {
            Command::ArchivedUpto(ArchivedUpto {
                upto: LogIndex(numbers.0),
                count: numbers.1,
                day: numbers.2,
                keep_from_day: numbers.3,
                digest: Digest(digest),
            })
        }),
        (any::<u64>(), any::<[u8; 16]>(), any::<[u8; 16]>()).prop_map(|(index, log, machine)| {
            Command::Checkpoint(Mark {
                index: LogIndex(index),
                log: Digest(log),
                machine: Digest(machine),
            })
        }),
    ]
}

fn staff_commands() -> impl Strategy<Value = Command> {
    let of_conversation = || (conversations(), request_ids(), names(), texts());
    let of_queue = || {
        (names(), request_ids(), names(), texts()).prop_map(|(queue, request_id, staff, reason)| {
            QueueAct {
                queue,
                request_id,
                staff,
                reason,
            }
        })
    };
    prop_oneof![
        of_conversation().prop_map(|(conversation, request_id, staff, reason)| {
            Command::Release(Release {
                conversation,
                request_id,
                staff,
                reason,
            })
        }),
        of_conversation().prop_map(|(conversation, request_id, staff, reason)| {
            Command::Requeue(Requeue {
                conversation,
                request_id,
                staff,
                reason,
            })
        }),
        (of_conversation(), names(), any::<bool>()).prop_map(|(of, agent, wait)| {
            Command::Assign(Assign {
                conversation: of.0,
                request_id: of.1,
                staff: of.2,
                to: AgentTarget::new(agent, wait),
                reason: of.3,
            })
        }),
        of_queue().prop_map(Command::PauseQueue),
        of_queue().prop_map(Command::ResumeQueue),
        (names(), 0_u8..3, vec(names(), 0..3)).prop_map(|(agent, shift, too_long)| {
            let shift = [Shift::On, Shift::Ending, Shift::Over][usize::from(shift)];
            Command::SetShift(SetShift {
                agent,
                shift,
                too_long,
            })
        }),
        (names(), any::<u64>(), any::<u8>(), residencies()).prop_map(|widened| {
            let (queue, plan, steps, within) = widened;
            Command::WidenQueue(WidenQueue {
                queue,
                plan: PlanVersion(plan),
                steps,
                within,
            })
        }),
    ]
}

fn lease_states() -> impl Strategy<Value = LeaseState> {
    prop_oneof![
        Just(LeaseState::Alive),
        Just(LeaseState::Suspect),
        Just(LeaseState::Lost),
        Just(LeaseState::Gone),
    ]
}

fn offer_ids() -> impl Strategy<Value = OfferId> {
    offers().prop_map(|named| named.offer)
}

pub(crate) fn slot_ends() -> impl Strategy<Value = SlotEnd> {
    prop_oneof![
        Just(SlotEnd::Released),
        Just(SlotEnd::Missed),
        any::<bool>().prop_map(|handled| SlotEnd::Answered { handled }),
    ]
}

fn claim_answers() -> impl Strategy<Value = ClaimAnswer> {
    prop_oneof![
        (names(), any::<u64>(), any::<u32>()).prop_map(|(agent, session, units)| {
            ClaimAnswer::Reserved {
                agent,
                session: Session(session),
                units,
                others: Arc::default(),
            }
        }),
        Just(ClaimAnswer::NobodyFree),
        Just(ClaimAnswer::NotThere),
        Just(ClaimAnswer::Settled),
        Just(ClaimAnswer::InLine),
    ]
}

fn claim_commands() -> impl Strategy<Value = Command> {
    let away = (
        names(),
        any::<u64>(),
        vec(offer_ids(), 0..4),
        lease_states(),
    );
    prop_oneof![
        (conversations(), any::<u32>(), choices()).prop_map(|(conversation, cell, choice)| {
            Command::StartClaim(StartClaim {
                conversation,
                agent_cell: CellId(cell),
                in_line: cell % 2 == 0,
                choice: choice.map(Arc::new),
            })
        }),
        (offer_ids(), claim_answers())
            .prop_map(|(offer, answer)| Command::ClaimAnswered(ClaimAnswered { offer, answer })),
        offer_ids().prop_map(Command::AbandonClaim),
        offer_ids().prop_map(Command::ClaimSettled),
        (offer_ids(), any::<u64>(), needs()).prop_map(|(offer, settled_below, needs)| {
            Command::Reserve(Reserve {
                offer,
                settled_below,
                needs,
            })
        }),
        (offer_ids(), slot_ends()).prop_map(|(offer, end)| Command::Settle(Settle { offer, end })),
        (away, any::<u64>(), any::<[bool; 2]>()).prop_map(
            |((agent, session, offers, state), silent_ms, [our_fault, off_shift])| {
                Command::AgentAway(AgentAway {
                    agent,
                    session: Session(session),
                    offers,
                    state,
                    silent_ms,
                    our_fault,
                    off_shift,
                })
            }
        ),
    ]
}

fn set_groups() -> impl Strategy<Value = SetGroup> {
    let pool = proptest::option::of(pools());
    let skills = proptest::collection::btree_map(names(), (0_u8..6).prop_map(Level), 0..3);
    let group = (texts(), pool, skills);
    let group = group.prop_map(|(team, pool, skills)| Group { team, pool, skills });
    (names(), request_ids(), names(), group, texts()).prop_map(
        |(agent, request_id, staff, group, why)| SetGroup {
            agent,
            request_id,
            staff,
            group,
            why,
        },
    )
}

fn agent_commands() -> impl Strategy<Value = Command> {
    let states = lease_states();
    prop_oneof![
        (
            names(),
            request_ids(),
            names(),
            any::<Option<u64>>(),
            intents(),
            names(),
            any::<u64>()
        )
            .prop_map(|(agent, request_id, device, session, intent, site, seat)| {
                Command::LogIn(LogIn {
                    agent,
                    request_id,
                    device,
                    session: session.map(Session),
                    intent,
                    site,
                    seat: LogIndex(seat),
                })
            }),
        (
            names(),
            request_ids(),
            any::<u64>(),
            proptest::option::of(names())
        )
            .prop_map(
                |(agent, request_id, session, device)| Command::LogOut(LogOut {
                    agent,
                    request_id,
                    session: Session(session),
                    device,
                })
            ),
        set_intents().prop_map(Command::SetIntent),
        set_intents().prop_map(Command::SetNextStatus),
        set_groups().prop_map(Command::SetGroup),
        (names(), any::<u64>(), states, any::<bool>()).prop_map(
            |(agent, session, state, our_fault)| {
                Command::Lease(Lease {
                    agent,
                    session: Session(session),
                    state,
                    our_fault,
                })
            }
        ),
        offers().prop_map(Command::OfferShown),
        (request_ids(), offers(), any::<u64>()).prop_map(|(request_id, offer, epoch)| {
            Command::Accept(Accept {
                request_id,
                offer,
                owner_epoch: OwnerEpoch(epoch),
            })
        }),
        (request_ids(), offers(), texts()).prop_map(
            |(request_id, offer, reason)| Command::Decline(Decline {
                request_id,
                offer,
                reason
            })
        ),
    ]
}

fn held_buckets() -> impl Strategy<Value = HeldBuckets> {
    let sets = vec(any::<u8>(), SET_BYTES)
        .prop_map(|bytes| BucketSet::from_bytes(bytes.try_into().expect("the length is SET_BYTES")));
    let regions = proptest::collection::btree_map(names(), sets, 0..3);
    (regions, any::<bool>()).prop_map(|(regions, others)| HeldBuckets { regions, others })
}

fn move_commands() -> impl Strategy<Value = Command> {
    let customers = vec((names(), names()), 0..3);
    let taken = (names(), any::<u32>(), customers, any::<bool>());
    let seats = vec((names(), any::<u64>().prop_map(LogIndex)), 0..3);
    prop_oneof![
        names().prop_map(Command::GiveRegion),
        taken.prop_map(|(region, from, customers, whole)| {
            Command::TakeRegion(Arc::new(TakeRegion {
                region,
                from: CellId(from),
                customers,
                whole,
            }))
        }),
        seats.prop_map(|agents| Command::GiveAgents(GiveAgents { agents })),
    ]
}

fn leader_commands() -> impl Strategy<Value = Command> {
    prop_oneof![
        vec(names(), 0..4).prop_map(|unreachable| Command::Tick(Tick { unreachable })),
        Just(Command::MatchMore),
        (any::<u64>(), any::<u64>(), any::<bool>()).prop_map(
            |(wall_ms, without_leader_ms, after_restart_of_all)| {
                Command::LeaderStarted(LeaderStarted {
                    wall_ms,
                    without_leader_ms,
                    after_restart_of_all,
                })
            }
        ),
        Just(Command::RaiseVersion(NEWEST_VERSION)),
        held_buckets().prop_map(|held| Command::HoldBuckets(Arc::new(held))),
        move_commands(),
        (any::<u64>(), plans()).prop_map(|(version, plan)| {
            Command::AdoptPlan(VersionedPlan {
                version: PlanVersion(version),
                plan: Arc::new(plan),
            })
        }),
    ]
}

/// Generates log entries with any command.
pub(crate) fn entries() -> impl Strategy<Value = Entry> {
    let commands = prop_oneof![
        conversation_commands(),
        agent_commands(),
        claim_commands(),
        staff_commands(),
        leader_commands()
    ];
    (any::<u64>(), any::<u64>(), commands).prop_map(|(at, wall_ms, command)| Entry {
        at: CellTime(at),
        wall_ms,
        command,
    })
}
