//! Tests for the conversation life cycle, from the first message to the close.

use acd::command::refusal::Refusal;
use acd::command::*;
use acd::conversation::transcript::{ItemKind, NoticeKind, RequeueReason};
use acd::conversation::{Ending, Phase};
use acd::event::Event;
use acd::testing::*;
use types::ids::*;
use types::routing_config::WrapUpMode;

#[test]
fn concurrent_first_messages_create_one_conversation() {
    let mut acd = TestAcd::new();
    let opened: Vec<_> = (0..5)
        .map(|n| {
            let mut open = acd.open_command("zoe");
            open.body = Some(Body::plaintext(&format!("m{n}")));
            acd.opened(open)
        })
        .collect();
    assert!(!opened[0].existing && opened[1..].iter().all(|found| found.existing));
    assert!(opened.iter().all(|found| found.conversation == opened[0].conversation));
    assert_eq!(acd.texts(opened[0].conversation), ["m0", "m1", "m2", "m3", "m4"]);
}

#[test]
fn one_customer_on_two_accounts_has_two_conversations() {
    let mut acd = TestAcd::new();
    assert_ne!(acd.open_on("zoe", "web"), acd.open_on("zoe", "app"));
}

#[test]
fn full_life_cycle_keeps_transcript() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
    let owned = acd.accept(id);
    assert_eq!(owned.owner_epoch, OwnerEpoch(2));
    acd.agent_sends(id, "how can I help");
    acd.customer_sends(id, "like this");
    let by = acd.owner_actor(id);
    acd.close_by(id, by).unwrap();
    assert!(matches!(acd.phase(id), Phase::WrapUp(_)));
    assert_eq!(acd.used_units("ana"), 25, "wrap-up still uses capacity");
    acd.finish_wrap_up(id).unwrap();
    assert!(matches!(acd.phase(id), Phase::Closed(_)));
    assert_eq!(acd.used_units("ana"), 0);
    assert_eq!(acd.texts(id), ["hello", "how can I help", "like this"]);
}

#[test]
fn conversation_can_open_without_message() {
    let mut acd = TestAcd::new();
    let mut open = acd.open_command("zoe");
    open.body = None;
    let opened = acd.opened(open);
    assert_eq!(opened.sequence, None);
    assert_eq!(
        acd.customer_sends(opened.conversation, "hi").sequence,
        Sequence(2),
        "the message follows the greeting notice"
    );
}

#[test]
fn empty_and_oversized_messages_are_refused() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    assert_eq!(acd.try_send(id, Actor::Customer, ""), Err(Refusal::MessageEmpty));
    let long = "x".repeat(64 * 1_024 + 1);
    assert_eq!(
        acd.try_send(id, Actor::Customer, &long),
        Err(Refusal::MessageTooLarge { bytes: 65_537, limit: 65_536 })
    );
}

#[test]
fn unknown_conversation_queue_account_or_agent_is_refused() {
    let mut acd = TestAcd::new();
    let unknown = ConversationId { cell: CELL, index: LogIndex(999) };
    assert_eq!(
        acd.try_send(unknown, Actor::Customer, "hi"),
        Err(Refusal::ConversationNotFound { conversation: unknown })
    );
    let mut open = acd.open_command("zoe");
    open.queue = Some(queue("nowhere"));
    assert_eq!(
        acd.submit(Command::Open(open)),
        Err(Refusal::QueueNotFound { queue: queue("nowhere") })
    );
    let mut open = acd.open_command("zoe");
    open.account = AccountId::new("fax").unwrap();
    assert_eq!(
        acd.submit(Command::Open(open)),
        Err(Refusal::AccountNotFound { account: "fax".into() })
    );
    let id = acd.open("zoe");
    let target = TransferTarget::Agent(AgentTarget::new(agent("nobody"), false));
    assert_eq!(
        acd.transfer(id, supervisor(), target),
        Err(Refusal::AgentNotFound { agent: agent("nobody") })
    );
}

#[test]
fn closed_conversation_refuses_messages_and_next_open_links_to_it() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let first = acd.open_and_accept("zoe");
    let by = acd.owner_actor(first);
    acd.close_by(first, by).unwrap();
    assert_eq!(
        acd.try_send(first, Actor::Customer, "one more"),
        Err(Refusal::ConversationClosed { conversation: first })
    );
    let second = acd.open("zoe");
    assert_eq!(acd.conversation(second).previous, Some(first));
}

#[test]
fn bot_replies_with_the_old_epoch_are_refused_after_hand_off() {
    let mut acd = TestAcd::new();
    let mut open = acd.open_command("zoe");
    open.bot_first = true;
    let id = acd.opened(open).conversation;
    let bot = Actor::Bot { owner_epoch: acd.epoch(id) };
    acd.try_send(id, bot.clone(), "I am a bot").unwrap();
    let hand_off = HandOff {
        conversation: id,
        request_id: rid("h"),
        owner_epoch: acd.epoch(id),
        intake: None,
    };
    acd.submit(Command::HandOff(hand_off)).unwrap();
    assert!(matches!(acd.phase(id), Phase::Queued(_)));
    let late = acd.try_send(id, bot, "too late");
    assert!(matches!(late, Err(Refusal::StaleOwnerEpoch { .. })), "{late:?}");
    assert_eq!(acd.texts(id), ["hello", "I am a bot"]);
}

#[test]
fn bot_answers_a_waiting_customer_only_with_the_new_epoch_and_until_an_agent_accepts() {
    let mut acd = TestAcd::new();
    let mut open = acd.open_command("zoe");
    open.bot_first = true;
    let id = acd.opened(open).conversation;
    let bot = |acd: &TestAcd| Actor::Bot { owner_epoch: acd.epoch(id) };
    let before_hand_off = bot(&acd);
    let hand_off = HandOff {
        conversation: id,
        request_id: rid("h"),
        owner_epoch: acd.epoch(id),
        intake: None,
    };
    acd.submit(Command::HandOff(hand_off)).unwrap();
    assert!(acd.try_send(id, before_hand_off, "too late").is_err());
    acd.try_send(id, bot(&acd), "while you wait").unwrap();
    acd.log_in("ana");
    acd.accept(id);
    assert!(acd.try_send(id, bot(&acd), "after the agent").is_err());
    assert_eq!(acd.texts(id), ["hello", "while you wait"]);
}

#[test]
fn time_with_bot_does_not_count_as_waiting() {
    let mut acd = TestAcd::new();
    let mut open = acd.open_command("zoe");
    open.bot_first = true;
    let id = acd.opened(open).conversation;
    acd.wait_ms(30_000);
    let hand_off = HandOff {
        conversation: id,
        request_id: rid("h"),
        owner_epoch: acd.epoch(id),
        intake: None,
    };
    acd.submit(Command::HandOff(hand_off)).unwrap();
    let found = acd.conversation(id);
    assert_eq!(found.first_queued_at.since_ms(found.created_at), 30_000);
}

#[test]
fn a_stale_owner_epoch_is_refused_and_names_the_owner() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    let old = acd.owner_actor(id);
    let target = TransferTarget::Queue(queue("billing"));
    acd.not_ready("ana");
    acd.transfer(id, old.clone(), target).unwrap();
    acd.log_in("ben");
    assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));
    acd.accept(id);
    let late = acd.try_send(id, old, "I am still here");
    assert_eq!(
        late,
        Err(Refusal::StaleOwnerEpoch {
            given: OwnerEpoch(2),
            current: OwnerEpoch(4),
            owner: Some(agent("ben"))
        })
    );
}

#[test]
fn every_ownership_change_raises_owner_epoch() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    let mut epochs = vec![acd.epoch(id)];
    acd.accept(id);
    epochs.push(acd.epoch(id));
    acd.hold(id).unwrap();
    assert_eq!(acd.epoch(id), epochs[1], "a hold does not change the owner");
    acd.resume(id).unwrap();
    let by = acd.owner_actor(id);
    acd.transfer(id, by, TransferTarget::Queue(queue("billing"))).unwrap();
    epochs.push(acd.epoch(id));
    acd.accept(id);
    epochs.push(acd.epoch(id));
    acd.close_by(id, Actor::Customer).unwrap();
    epochs.push(acd.epoch(id));
    assert!(epochs.windows(2).all(|pair| pair[0] < pair[1]), "{epochs:?}");
}

#[test]
fn full_queue_refuses_with_text_and_retry_hint() {
    let mut acd =
        TestAcd::with(|config| config.queues.get_mut(&queue("sales")).unwrap().waiting_max = 1);
    acd.open("a");
    let open = acd.open_command("b");
    let refused = acd.submit(Command::Open(open));
    let Err(Refusal::QueueFull { limit, text, retry_after_ms, .. }) = refused else {
        panic!("{refused:?}")
    };
    assert_eq!((limit, text.as_str()), (1, "The line is full"));
    assert!(retry_after_ms > 0);
}

#[test]
fn paused_queue_refuses_with_text() {
    let mut acd =
        TestAcd::with(|config| config.queues.get_mut(&queue("sales")).unwrap().paused = true);
    let open = acd.open_command("b");
    let refused = acd.submit(Command::Open(open));
    assert_eq!(
        refused,
        Err(Refusal::QueuePaused {
            queue: queue("sales"),
            text: "Back soon".into(),
            by_config: true,
        })
    );
}

#[test]
fn unstaffed_queue_opens_conversation_with_notice() {
    let mut acd = TestAcd::new();
    let open = acd.open_command("a");
    let opened = acd.opened(open);
    assert_eq!(&*opened.text, "No agent is here yet");
    let last = acd.conversation(opened.conversation).items.last().unwrap();
    assert!(
        matches!(&last.kind, ItemKind::Notice { kind: NoticeKind::NoAgents, text } if **text == *"No agent is here yet")
    );
    let open = Open { staffed_elsewhere: true, ..acd.open_command("c") };
    assert_eq!(&*acd.opened(open).text, "Welcome");
    acd.log_in("ana");
    let open = acd.open_command("b");
    assert_eq!(&*acd.opened(open).text, "Welcome");
}

#[test]
fn agent_who_never_takes_the_channel_does_not_staff_it_from_format_11() {
    let mut acd = TestAcd::with(|config| {
        config.agents.get_mut(&agent("ana")).unwrap().count_max.insert(channel("web"), 0);
        config.agents.get_mut(&agent("ben")).unwrap().capacity = 10;
    });
    let greeting = |acd: &mut TestAcd, customer| {
        let open = acd.open_command(customer);
        acd.opened(open).text.to_string()
    };
    acd.log_in("ana");
    acd.log_in("ben");
    assert_eq!(greeting(&mut acd, "a"), "Welcome");

    acd.submit(Command::RaiseVersion(types::version::VERSION_11)).unwrap();
    assert_eq!(greeting(&mut acd, "b"), "No agent is here yet");

    acd.activate_config(2, test_config());
    assert_eq!(greeting(&mut acd, "c"), "Welcome");
}

#[test]
fn intake_rules_route_by_language_and_topic() {
    let german = LanguageId::new("de").unwrap();
    let rule = |language, topic: Option<&str>, to| types::routing_config::IntakeRule {
        language,
        topic: topic.map(ToOwned::to_owned),
        ..types::routing_config::IntakeRule::catch_all(queue(to))
    };
    let mut acd = TestAcd::with(|config| {
        config.intake = vec![rule(Some(german.clone()), Some("invoice"), "billing")]
    });
    let mut open = acd.open_command("a");
    open.language = Some(german);
    open.topics = vec!["invoice".into()];
    assert_eq!(acd.opened(open).queue, queue("billing"));
    let open = acd.open_command("b");
    assert_eq!(acd.opened(open).queue, queue("sales"));
}

#[test]
fn customer_close_before_accept_abandons_and_cancels_offer() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    acd.close_by(id, Actor::Customer).unwrap();
    let cancelled = acd.last_events.iter().any(|event| {
        matches!(
            event,
            Event::OfferEnded { outcome: acd::state::queue_stats::OfferOutcome::Cancelled, .. }
        )
    });
    assert!(cancelled);
    assert!(
        matches!(acd.phase(id), Phase::Closed(closed) if closed.how == Ending::Abandoned { short: true })
    );
    assert_eq!(acd.used_units("ana"), 0);
}

#[test]
fn wrap_up_has_five_modes() {
    for (mode, requested, wraps, early, times_out) in [
        (WrapUpMode::Optional, false, true, true, true),
        (WrapUpMode::Mandatory, false, true, true, false),
        (WrapUpMode::TimeBoxed, false, true, true, true),
        (WrapUpMode::TimeBoxedWithoutExit, false, true, false, true),
        (WrapUpMode::OnRequest, false, false, true, true),
        (WrapUpMode::OnRequest, true, true, true, true),
    ] {
        let closing = |acd: &mut TestAcd| {
            acd.log_in("ana");
            let id = acd.open_and_accept("zoe");
            let (request_id, by) = (acd.next_request_id(), acd.owner_actor(id));
            let close = Close {
                conversation: id,
                request_id,
                by,
                reason: String::new(),
                wrap_up: requested,
                read_sequence: None,
            };
            acd.submit(Command::Close(close)).unwrap();
            id
        };
        let set = |config: &mut types::routing_config::RoutingConfig| {
            config.queues.get_mut(&queue("sales")).unwrap().wrap_up = mode
        };
        let mut acd = TestAcd::with(set);
        let id = closing(&mut acd);
        assert_eq!(matches!(acd.phase(id), Phase::WrapUp(_)), wraps, "{mode:?}");
        if !wraps {
            continue;
        }
        assert_eq!(acd.finish_wrap_up(id).is_ok(), early, "{mode:?}");
        let mut acd = TestAcd::with(set);
        let id = closing(&mut acd);
        acd.wait_ms(60_000);
        assert_eq!(matches!(acd.phase(id), Phase::Closed(_)), times_out, "{mode:?}");
    }
}

#[test]
fn customer_message_resumes_held_conversation_atomically() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.hold(id).unwrap();
    assert_eq!(acd.used_units("ana"), 0, "a hold frees the capacity");
    acd.customer_sends(id, "back again");
    assert!(matches!(acd.phase(id), Phase::Active(_)));
    assert_eq!(acd.used_units("ana"), 25);
}

#[test]
fn held_conversation_of_full_agent_is_requeued_for_that_agent() {
    let mut acd =
        TestAcd::with(|config| config.agents.get_mut(&agent("ana")).unwrap().capacity = 25);
    acd.log_in("ana");
    let held = acd.open_and_accept("zoe");
    let aged_from = acd.conversation(held).first_queued_at;
    acd.hold(held).unwrap();
    let other = acd.open_and_accept("yan");
    acd.log_in("ben");
    acd.customer_sends(held, "back again");
    let reasons = acd
        .last_items()
        .into_iter()
        .any(|item| matches!(item.kind, ItemKind::Requeued { reason: RequeueReason::AgentBusy }));
    assert!(reasons);
    assert!(
        acd.offered_to(held).is_none(),
        "ben is available, but the conversation is exclusive to ana"
    );
    assert_eq!(acd.conversation(held).first_queued_at, aged_from);
    acd.close_by(other, supervisor()).unwrap();
    acd.finish_wrap_up(other).unwrap();
    assert_eq!(acd.offered_to(held).as_deref(), Some("ana"));
}

#[test]
fn resume_without_capacity_is_refused() {
    let mut acd =
        TestAcd::with(|config| config.agents.get_mut(&agent("ana")).unwrap().capacity = 25);
    acd.log_in("ana");
    let held = acd.open_and_accept("zoe");
    acd.hold(held).unwrap();
    acd.open_and_accept("yan");
    assert_eq!(
        acd.resume(held),
        Err(Refusal::AgentAtCapacity { agent: agent("ana"), free: 0, needed: 25 })
    );
}

#[test]
fn remarks_are_numbered_separately_from_transcript() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    let before = acd.conversation(id).last_sequence();
    let (request_id, author) = (acd.next_request_id(), acd.owner_actor(id));
    let note = Note { conversation: id, request_id, author, body: Body::plaintext("angry") };
    acd.submit(Command::Note(note)).unwrap();
    let found = acd.conversation(id);
    assert_eq!(found.last_sequence(), before);
    assert_eq!((found.remarks[0].number, found.remarks[0].after), (1, before));
    let request_id = acd.next_request_id();
    let note =
        Note { conversation: id, request_id, author: Actor::Customer, body: Body::plaintext("x") };
    assert!(matches!(acd.submit(Command::Note(note)), Err(Refusal::NotAllowed { .. })));
}

#[test]
fn rating_is_accepted_once_after_close() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    let rate = |acd: &mut TestAcd, score| {
        let request_id = acd.next_request_id();
        acd.submit(Command::Rate(Rate {
            conversation: id,
            request_id,
            score,
            comment: "ok".into(),
        }))
    };
    assert!(matches!(rate(&mut acd, 5), Err(Refusal::WrongState { .. })));
    acd.close_by(id, supervisor()).unwrap();
    assert_eq!(rate(&mut acd, 6), Err(Refusal::ScoreOutOfRange { score: 6 }));
    rate(&mut acd, 4).unwrap();
    assert_eq!(acd.conversation(id).rating.as_ref().unwrap().score, 4);
    assert!(matches!(rate(&mut acd, 1), Err(Refusal::NotAllowed { .. })));
}

#[test]
fn a_cursor_ahead_of_the_transcript_is_refused() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    let found = acd.conversation(id);
    assert_eq!(
        found.check_cursor(Sequence(9)),
        Err(Refusal::CursorFromTheFuture { given: Sequence(9), last: Sequence(2) })
    );
    assert_eq!(found.items_after(Sequence(1), 10).len(), 1);
}

#[test]
fn batch_has_the_same_effect_as_separate_messages() {
    let run = |is_batched: bool| {
        let mut acd = TestAcd::new();
        acd.log_in("ana");
        let id = acd.open_and_accept("zoe");
        acd.hold(id).unwrap();
        // The agent's first reply is refused, because only the customer's message ends the hold.
        let owner = acd.owner_actor(id);
        let mut sends = vec![
            acd.send_command(id, owner.clone(), "too early"),
            acd.send_command(id, Actor::Customer, "back"),
            acd.send_command(id, Actor::Customer, "again"),
            acd.send_command(id, owner, "welcome"),
        ];
        sends.push(sends[1].clone());
        let result = if is_batched {
            acd.submit(Command::SendBatch(sends)).unwrap()
        } else {
            let replies = sends.into_iter().map(|it| acd.submit(Command::Send(it)));
            acd::command::reply::CommandResult::Batch(replies.collect())
        };
        (result, acd.texts(id), acd.phase(id).clone())
    };
    let batched = run(true);
    assert_eq!(batched.1, ["hello", "back", "again", "welcome"]);
    assert_eq!(batched, run(false));
}

#[test]
fn open_that_may_only_join_creates_no_conversation() {
    let mut acd = TestAcd::new();
    let conversation = acd.open("zoe");
    let join = Open { joins_only: true, ..acd.open_command("zoe") };
    assert!(acd.opened(join).existing);
    acd.close_by(conversation, Actor::Customer).unwrap();
    let late = Open { joins_only: true, ..acd.open_command("zoe") };
    assert_eq!(acd.submit(Command::Open(late)), Err(Refusal::ConversationClosed { conversation }));
}
