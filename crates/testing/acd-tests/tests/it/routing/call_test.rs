//! Tests for phone calls: their timers, the agents kept for them, callbacks, outgoing calls and
//! consultations.

use acd::agent::limits::{Limits, SetLimits};
use acd::command::refusal::Refusal;
use acd::command::reply::Reply;
use acd::command::*;
use acd::conversation::Phase;
use acd::matching::explain::NotOfferedReason;
use acd::matching::routing_decisions::Exclusion;
use acd::testing::*;
use types::ids::*;
use types::routing_config::*;
use types::time_units::HOUR_MS;

use crate::pair::{CellPair, WEST, to_remote_agent};

pub(crate) fn add_email(config: &mut RoutingConfig) {
    let web = &config.channel_accounts[&account("web")];
    let mailbox = ChannelAccountConfig { channel: channel("email"), ..web.clone() };
    config.channel_accounts.insert(account("email"), mailbox);
    config.channels.insert(channel("email"), ChannelConfig::defaults_for("email"));
}

/// Lets only ana serve `sales`, which is the line's queue.
fn sales_needs_skill(config: &mut RoutingConfig) {
    sales(config).requires = vec![Requirement::Skill(skill("law"), Level(1))];
    config.agents.get_mut(&agent("ana")).unwrap().skills.insert(skill("law"), Level(1));
}

fn sales(config: &mut RoutingConfig) -> &mut QueueConfig {
    config.queues.get_mut(&queue("sales")).unwrap()
}

fn account(name: &str) -> AccountId {
    AccountId::new(name).unwrap()
}

fn call_command(acd: &mut TestAcd, customer: &str) -> Open {
    let thread = Some(ThreadId::new(&format!("call:{}", acd.index)).unwrap());
    Open { account: account("voice"), body: None, thread, ..acd.open_command(customer) }
}

fn call(acd: &mut TestAcd, customer: &str) -> ConversationId {
    acd.now_ms += 1;
    let open = call_command(acd, customer);
    acd.opened(open).conversation
}

fn answered_call(acd: &mut TestAcd, customer: &str) -> ConversationId {
    let id = call(acd, customer);
    acd.accept(id);
    id
}

fn outgoing_command(acd: &mut TestAcd, name: &str, cell: Option<CellId>) -> Open {
    let to = Some(Box::new(AgentTarget { cell, ..AgentTarget::new(agent(name), true) }));
    Open { agent: to, outgoing_call: true, asynchronous: true, ..call_command(acd, "zoe") }
}

fn consult(acd: &mut TestAcd, name: &str, cell: Option<CellId>) -> ConversationId {
    let open = Open { asynchronous: false, synthetic: true, ..outgoing_command(acd, name, cell) };
    acd.opened(open).conversation
}

fn pick(
    acd: &mut TestAcd,
    conversation: ConversationId,
    name: &str,
    cell: Option<CellId>,
) -> Reply {
    let request_id = acd.next_request_id();
    let pick = Pick { conversation, request_id, agent: agent(name), session: None, cell };
    acd.submit(Command::Pick(pick))
}

fn keep_waiting(acd: &mut TestAcd, conversation: ConversationId) {
    let request_id = acd.next_request_id();
    acd.submit(Command::KeepWaiting(KeepWaiting { conversation, request_id })).unwrap();
}

fn finish(acd: &mut TestAcd, id: ConversationId) {
    acd.close_by(id, supervisor()).unwrap();
    acd.finish_wrap_up(id).unwrap();
}

fn chats(acd: &mut TestAcd, name: &str, count: usize) -> Vec<ConversationId> {
    acd.log_in(name);
    let chat = |number| {
        let to = Some(Box::new(AgentTarget::new(agent(name), true)));
        let open = Open { agent: to, ..acd.open_command(&format!("{name}-{number}")) };
        let id = acd.opened(open).conversation;
        acd.accept(id);
        id
    };
    (0..count).map(chat).collect()
}

fn deferred(acd: &mut TestAcd, customer: &str, name: &str) -> ConversationId {
    let open = Open { account: account(name), asynchronous: true, ..acd.open_command(customer) };
    acd.opened(open).conversation
}

#[test]
fn former_member_finishes_their_call_and_gets_no_other() {
    let mut acd = TestAcd::new();
    acd.log_in("ben");
    let id = answered_call(&mut acd, "zoe");
    let mut config = test_config();
    sales(&mut config).staff.members.insert("ana".to_owned());
    acd.activate_config(2, config);
    assert_eq!(acd.owner(id).as_deref(), Some("ben"));

    finish(&mut acd, id);
    let next = call(&mut acd, "max");
    assert_eq!(acd.offered_to(next), None);
}

#[test]
fn call_has_no_chat_timers_or_notices() {
    assert!(ChannelConfig::defaults_for("voice-sales").exclusive);
    let mut acd = TestAcd::new();
    let id = call(&mut acd, "zoe");
    acd.wait_ms(HOUR_MS);
    assert!(acd.conversation(id).is_waiting() && acd.conversation(id).items.is_empty());
    acd.log_in("ana");
    acd.accept(id);
    acd.wait_ms(HOUR_MS);
    acd.agent_sends(id, "a link");
    acd.wait_ms(HOUR_MS);
    assert!(matches!(acd.phase(id), Phase::Active(_)));
    assert!(matches!(acd.hold(id), Err(Refusal::NotAllowed { .. })));
}

#[test]
fn call_survives_a_reload_and_is_requeued_when_its_agent_is_lost() {
    for policy in [OnAgentLost::Hold, OnAgentLost::Notify, OnAgentLost::Requeue] {
        let mut acd = TestAcd::with(|config| sales(config).on_agent_lost = policy);
        acd.log_in("ana");
        let id = answered_call(&mut acd, "zoe");
        acd.lease("ana", LeaseState::Suspect).unwrap();
        acd.wait_ms(10_000);
        acd.log_in("ana");
        assert_eq!(acd.owner(id).as_deref(), Some("ana"));
        acd.lease("ana", LeaseState::Lost).unwrap();
        assert!(acd.conversation(id).is_waiting(), "{policy:?}");
    }
}

#[test]
fn call_interrupts_deferred_work_and_blocks_new_work() {
    let mut acd = TestAcd::with(add_email);
    acd.log_in("ana");
    let offered = deferred(&mut acd, "offered", "email");
    let [active, wrapping] = ["a", "b"].map(|customer| deferred(&mut acd, customer, "app"));
    acd.accept(active);
    acd.accept(wrapping);
    acd.close_by(wrapping, supervisor()).unwrap();
    assert!(acd.offered_to(offered).is_some() && matches!(acd.phase(wrapping), Phase::WrapUp(_)));
    answered_call(&mut acd, "zoe");
    let others = [deferred(&mut acd, "c", "email"), acd.open("d"), call(&mut acd, "e")];
    assert!(others.iter().all(|id| acd.conversation(*id).is_waiting()));
}

#[test]
fn call_interrupts_deferred_work_of_another_cell() {
    let mut pair = CellPair::new();
    pair.west.log_in("ana");
    let message = deferred(&mut pair.east, "yan", "app");
    pair.request_agent(message).unwrap();
    pair.exchange();
    pair.east.accept(message);
    let id = call(&mut pair.east, "zoe");
    pair.request_agent(id).unwrap();
    pair.exchange();
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn each_waiting_call_keeps_the_agent_who_is_closest_to_free() {
    let mut acd = TestAcd::new();
    chats(&mut acd, "ana", 3);
    let of_ben = chats(&mut acd, "ben", 1);
    let id = call(&mut acd, "zoe");
    let [first, second] = ["x", "y"].map(|customer| acd.open(customer));
    assert_eq!(acd.offered_to(first).as_deref(), Some("ana"));
    assert_eq!(acd.offered_to(second), None);
    let work = acd.state().explain_idle(&agent("ben")).unwrap().work;
    let chat = work.iter().find(|work| work.first == second).unwrap();
    assert_eq!(chat.reason, NotOfferedReason::Excluded(Exclusion::KeptForCall, None));
    finish(&mut acd, of_ben[0]);
    assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));
}

#[test]
fn kept_agent_gets_chats_again_when_the_caller_hangs_up() {
    let mut acd = TestAcd::new();
    chats(&mut acd, "ana", 1);
    let (id, chat) = (call(&mut acd, "zoe"), acd.open("yan"));
    assert_eq!(acd.offered_to(chat), None);
    acd.close_by(id, Actor::Customer).unwrap();
    assert_eq!(acd.offered_to(chat).as_deref(), Some("ana"));
}

#[test]
fn kept_agent_gets_more_urgent_chats_and_their_own_back_from_hold() {
    let mut acd = TestAcd::with(|config| {
        config.queues.get_mut(&queue("billing")).unwrap().priority = Priority::Urgent;
    });
    let held = chats(&mut acd, "ana", 2)[0];
    acd.hold(held).unwrap();
    call(&mut acd, "zoe");
    let (normal, urgent) = (acd.open("x"), acd.open_in("y", "billing"));
    assert_eq!((acd.offered_to(normal), acd.offered_to(urgent)), (None, Some("ana".into())));
    acd.customer_sends(held, "hello?");
    assert!(matches!(acd.phase(held), Phase::Active(_)));
}

#[test]
fn call_queued_in_another_cell_keeps_an_agent_there_until_its_cell_is_unreachable() {
    let mut pair = CellPair::new();
    chats(&mut pair.west, "ana", 1);
    let id = call(&mut pair.east, "zoe");
    pair.request_agent_or_queue(id, true).unwrap();
    pair.exchange();
    let chat = pair.west.open("yan");
    assert_eq!(pair.west.offered_to(chat), None);
    pair.west.apply(Command::DequeueRemoteRequests(id.cell));
    assert_eq!(pair.west.offered_to(chat).as_deref(), Some("ana"));
}

#[test]
fn call_that_keeps_a_local_agent_keeps_none_in_another_cell() {
    let mut pair = CellPair::new();
    chats(&mut pair.west, "ana", 1);
    chats(&mut pair.east, "ben", 1);
    let id = call(&mut pair.east, "zoe");
    pair.request_agent_or_queue(id, true).unwrap();
    pair.exchange();
    let (west_chat, east_chat) = (pair.west.open("yan"), pair.east.open("xin"));
    assert_eq!(pair.west.offered_to(west_chat).as_deref(), Some("ana"));
    assert_eq!(pair.east.offered_to(east_chat), None);
}

#[test]
fn callback_keeps_its_position_from_every_phase_and_keeps_an_agent() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.log_in("ben");
    let active = answered_call(&mut acd, "a");
    let [offered, queued, live] = ["b", "c", "d"].map(|customer| call(&mut acd, customer));
    for id in [active, offered, queued] {
        keep_waiting(&mut acd, id);
    }
    assert_eq!(acd.owner(active).as_deref(), Some("ana"));
    acd.lease("ana", LeaseState::Lost).unwrap();
    acd.not_ready("ben");
    assert_eq!(acd.queued_ids("sales"), [active, offered, queued, live]);
    assert_eq!(acd.state().position(live), Some(4));
    assert_eq!(acd.state().waiting(&queue("sales")), 1, "only one caller is on the line");

    let mut acd = TestAcd::new();
    chats(&mut acd, "ana", 1);
    let callback = call(&mut acd, "zoe");
    keep_waiting(&mut acd, callback);
    let chat = acd.open("yan");
    assert_eq!(acd.offered_to(chat), None);
}

#[test]
fn requeued_call_goes_before_later_callers() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = answered_call(&mut acd, "zoe");
    acd.not_ready("ana");
    let later = call(&mut acd, "yan");
    acd.requeue(id).unwrap();
    assert_eq!(acd.queued_ids("sales"), [id, later]);
}

#[test]
fn agent_places_a_call_whatever_their_status_and_the_queue() {
    for name in ["ana", "ben"] {
        let mut acd = TestAcd::with(|config| {
            sales_needs_skill(config);
            config.queues.values_mut().for_each(|queue| queue.distribution = Distribution::Push);
        });
        acd.log_in("cem");
        acd.log_in(name);
        acd.not_ready(name);
        let closed = OutOfHours { queue: queue("sales"), opens_wall_ms: 0, opens_local: None };
        let open = Open { closed: Some(closed.into()), ..outgoing_command(&mut acd, name, None) };
        let id = acd.opened(open).conversation;
        assert!(matches!(pick(&mut acd, id, "cem", None), Err(Refusal::NotAllowed { .. })));
        pick(&mut acd, id, name, None).unwrap();
        assert_eq!(acd.owner(id).as_deref(), Some(name));
        let totals = acd.queue_view(acd.conversation(id).queue.as_str()).totals;
        assert!(totals.values().all(|totals| (totals.entered, totals.answered) == (0, 0)));
        // A customer may now be on the line, so any agent can continue the call.
        acd.transfer(id, supervisor(), TransferTarget::Queue(queue("billing"))).unwrap();
        assert_eq!(acd.offered_to(id).as_deref(), Some("cem"));
    }
}

#[test]
fn remote_agent_who_is_not_ready_places_a_call() {
    let mut pair = CellPair::new();
    pair.west.log_in("ben");
    pair.west.not_ready("ben");
    let open = outgoing_command(&mut pair.east, "ben", Some(WEST));
    let id = pair.east.opened(open).conversation;
    pair.request_agent_or_queue(id, true).unwrap();
    pair.exchange();
    pick(&mut pair.east, id, "ben", Some(WEST)).unwrap();
    // The pick withdraws the queued request, so that the router asks again at once.
    assert_eq!(pair.east.state().remote_candidates_by_agent(1), [(id, agent("ben"))]);
    pair.request_agent(id).unwrap();
    pair.exchange();
    assert_eq!(pair.east.owner(id).as_deref(), Some("ben"));
}

#[test]
fn outgoing_call_needs_an_agent_who_is_signed_in() {
    let mut acd = TestAcd::new();
    let open = outgoing_command(&mut acd, "ana", None);
    assert!(matches!(acd.submit(Command::Open(open)), Err(Refusal::AgentNotLoggedIn { .. })));
}

#[test]
fn consultation_ends_instead_of_going_to_another_agent() {
    let endings: [fn(&mut TestAcd, ConversationId); 4] = [
        |acd, id| drop(acd.decline(id)),
        |acd, _| acd.wait_ms(20_000),
        |acd, _| acd.not_ready("ben"),
        |acd, id| {
            acd.accept(id);
            acd.lease("ben", LeaseState::Lost).unwrap();
        },
    ];
    for end in endings {
        let mut acd = TestAcd::new();
        acd.log_in("ben");
        acd.log_in("cem");
        let id = consult(&mut acd, "ben", None);
        let moved = acd.transfer(id, supervisor(), TransferTarget::Queue(queue("billing")));
        assert!(matches!(moved, Err(Refusal::NotAllowed { .. })));
        end(&mut acd, id);
        assert_eq!(acd.offered_to(id), None);
        acd.wait_ms(0);
        assert!(matches!(acd.phase(id), Phase::Closed(_)));
    }
}

#[test]
fn consulted_colleague_gets_the_call_before_older_work() {
    for change in [|_: &mut RoutingConfig| {}, sales_needs_skill] {
        let mut acd = TestAcd::with(change);
        acd.log_in("ana");
        acd.not_ready("ana");
        let older = Open { queue: Some(queue("billing")), ..call_command(&mut acd, "yan") };
        let older = acd.opened(older).conversation;
        let id = call(&mut acd, "zoe");
        pick(&mut acd, id, "ana", None).unwrap();
        acd.log_in("ben");
        acd.not_ready("ben");
        let consultation = consult(&mut acd, "ben", None);
        acd.ready("ben");
        acd.accept(consultation);
        let to_ben = TransferTarget::Agent(AgentTarget::new(agent("ben"), true));
        acd.transfer(id, supervisor(), to_ben).unwrap();
        acd.close_by(consultation, supervisor()).unwrap();
        assert!(matches!(acd.phase(consultation), Phase::Closed(_)), "it has no wrap-up");
        pick(&mut acd, id, "ben", None).unwrap();
        assert!(acd.conversation(older).is_waiting());
        assert_eq!(acd.conversation(id).last_speaker(), Some(agent("ben")));
    }
}

#[test]
fn call_is_handed_to_a_consulted_colleague_in_another_cell() {
    let mut pair = CellPair::with(sales_needs_skill);
    pair.east.log_in("ana");
    pair.west.log_in("ben");
    let id = answered_call(&mut pair.east, "zoe");
    let consultation = consult(&mut pair.east, "ben", Some(WEST));
    pair.request_agent(consultation).unwrap();
    pair.exchange();
    pair.east.accept(consultation);
    let chat = pair.west.open_in("yan", "billing");
    pair.east.transfer(id, supervisor(), to_remote_agent("ben", true)).unwrap();
    pair.request_agent_or_queue(id, true).unwrap();
    pair.exchange();
    pair.east.close_by(consultation, supervisor()).unwrap();
    pair.exchange();
    pick(&mut pair.east, id, "ben", Some(WEST)).unwrap();
    assert_eq!(pair.east.owner(id).as_deref(), Some("ben"));
    assert_eq!(pair.west.offered_to(chat), None);
}

/// Opens a call in ana's personal queue, as a visitor's call from a chat does.
fn web_call(acd: &mut TestAcd) -> ConversationId {
    let to = Some(Box::new(AgentTarget::new(agent("ana"), true)));
    let open = Open { agent: to, ..call_command(acd, "zoe") };
    acd.opened(open).conversation
}

fn assert_both_write_on_hold(acd: &mut TestAcd, chat: ConversationId) {
    acd.agent_sends(chat, "Your booking number?");
    acd.customer_sends(chat, "X4711");
    assert!(matches!(acd.phase(chat), Phase::OnHold(hold) if hold.agent == agent("ana")));
}

#[test]
fn held_chat_stays_with_its_agent_in_every_phase_of_their_call() {
    let mut acd = TestAcd::new();
    let [chat, other] = chats(&mut acd, "ana", 2)[..] else { panic!("ana has two chats") };
    acd.log_in("ben");
    acd.hold(chat).unwrap();
    let id = web_call(&mut acd);
    assert!(acd.conversation(id).is_waiting());
    assert_both_write_on_hold(&mut acd, chat);
    finish(&mut acd, other);
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
    assert_both_write_on_hold(&mut acd, chat);
    acd.accept(id);
    acd.not_ready("ana");
    assert_both_write_on_hold(&mut acd, chat);
    acd.close_by(id, supervisor()).unwrap();
    assert!(matches!(acd.phase(id), Phase::WrapUp(_)));
    assert_both_write_on_hold(&mut acd, chat);
    acd.finish_wrap_up(id).unwrap();
    assert!(matches!(acd.phase(chat), Phase::Active(it) if it.agent == agent("ana") && it.replied));
}

#[test]
fn timers_of_a_held_chat_pause_during_a_call() {
    let mut acd = TestAcd::new();
    let chat = chats(&mut acd, "ana", 1)[0];
    acd.hold(chat).unwrap();
    acd.wait_ms(30_000);
    let id = web_call(&mut acd);
    acd.accept(id);
    acd.wait_ms(25 * HOUR_MS);
    finish(&mut acd, id);
    acd.wait_ms(89_000);
    assert!(matches!(acd.phase(chat), Phase::OnHold(_)), "there was no message to resume it");
    let by = acd.owner_actor(chat);
    let send = acd.send_command(chat, by, "hello");
    assert!(matches!(acd.submit(Command::Send(send)), Err(Refusal::WrongState { .. })));
    acd.wait_ms(1_000);
    assert_eq!(acd.owner(chat), None);
}

#[test]
fn held_chat_continues_when_the_offer_of_a_call_expires() {
    let mut acd = TestAcd::new();
    let chat = chats(&mut acd, "ana", 1)[0];
    acd.hold(chat).unwrap();
    web_call(&mut acd);
    acd.customer_sends(chat, "X4711");
    acd.wait_ms(30_000);
    assert!(matches!(acd.phase(chat), Phase::Active(_)));
}

#[test]
fn held_chat_is_requeued_when_its_agent_is_lost_during_a_call() {
    let mut acd = TestAcd::new();
    let chat = chats(&mut acd, "ana", 1)[0];
    acd.hold(chat).unwrap();
    answered_call(&mut acd, "zoe");
    acd.customer_sends(chat, "X4711");
    assert_eq!(acd.owner(chat).as_deref(), Some("ana"));
    acd.lease("ana", LeaseState::Lost).unwrap();
    acd.wait_ms(HOUR_MS);
    assert_eq!(acd.owner(chat), None);
}

#[test]
fn held_chat_stays_with_an_agent_of_another_cell_during_their_call() {
    let mut pair = CellPair::new();
    pair.west.log_in("ana");
    let chat = pair.active("yan");
    pair.east.hold(chat).unwrap();
    pair.exchange();
    let id = answered_call(&mut pair.west, "zoe");
    pair.east.customer_sends(chat, "hello?");
    pair.exchange();
    pair.east.wait_ms(HOUR_MS);
    pair.exchange();
    assert_both_write_on_hold(&mut pair.east, chat);
    pair.west.not_ready("ana");
    finish(&mut pair.west, id);
    pair.east.wait_ms(acd::state::deadlines::REMOTE_CALL_POLL_MS);
    pair.exchange();
    assert!(matches!(pair.east.phase(chat), Phase::Active(it) if it.agent == agent("ana")));
}

#[test]
fn concurrency_cap_does_not_count_email_against_a_call() {
    for daily_max in [None, Some(1)] {
        let mut acd = TestAcd::with(add_email);
        acd.log_in("ana");
        let limits = Limits { concurrent_max: Some(1), daily_max, day: 1, ..Limits::default() };
        acd.submit(Command::SetLimits(SetLimits { agent: agent("ana"), limits })).unwrap();
        let email = deferred(&mut acd, "yan", "email");
        acd.accept(email);
        let chat = acd.open("max");
        assert_eq!(acd.offered_to(chat), None);
        let id = call(&mut acd, "zoe");
        assert_eq!(acd.offered_to(id).is_some(), daily_max.is_none());
        assert_eq!(pick(&mut acd, id, "ana", None).is_ok(), daily_max.is_none());
    }
}
