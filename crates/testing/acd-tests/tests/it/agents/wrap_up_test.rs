//! Tests that every exit from a conversation applies the wrap-up rules, for local and remote agents.

use acd::command::refusal::Refusal;
use acd::command::reply::Reply;
use acd::command::*;
use acd::conversation::Phase;
use acd::testing::*;
use types::ids::*;
use types::routing_config::*;

use crate::pair::CellPair;

/// Makes wrap-up mandatory in `sales`, and lets Ana take one conversation at a time.
fn mandatory(config: &mut RoutingConfig) {
    relax_first_reply(config);
    config.queues.get_mut(&queue("sales")).unwrap().wrap_up = WrapUpMode::Mandatory;
    config.agents.get_mut(&agent("ana")).unwrap().capacity = 25;
}

#[derive(Debug, Clone, Copy)]
enum Exit {
    AgentCloses,
    CustomerCloses,
    SupervisorCloses,
    ToQueue,
    ToAgent,
    ToPersonalQueue,
    SupervisorTransfers,
    SupervisorRequeues,
    HoldExpires,
}

/// Returns every exit, each with whether the conversation is on hold.
fn exits() -> impl Iterator<Item = (Exit, bool)> {
    use Exit::*;
    let closes = [AgentCloses, CustomerCloses, SupervisorCloses];
    let moves = [ToQueue, ToAgent, ToPersonalQueue, SupervisorTransfers, SupervisorRequeues];
    let all = closes.into_iter().chain(moves);
    let both = all.flat_map(|exit| [(exit, false), (exit, true)]);
    both.chain([(HoldExpires, true)])
}

fn leave(acd: &mut TestAcd, id: ConversationId, exit: Exit) {
    let owner = acd.owner_actor(id);
    let billing = TransferTarget::Queue(queue("billing"));
    let to_ben = |wait| TransferTarget::Agent(AgentTarget::new(agent("ben"), wait));
    acd.log_in("ben");
    let done = match exit {
        Exit::AgentCloses => acd.close_by(id, owner),
        Exit::CustomerCloses => acd.close_by(id, Actor::Customer),
        Exit::SupervisorCloses => acd.close_by(id, supervisor()),
        Exit::ToQueue => acd.transfer(id, owner, billing),
        Exit::ToAgent => acd.transfer(id, owner, to_ben(false)),
        Exit::ToPersonalQueue => {
            acd.not_ready("ben");
            acd.transfer(id, owner, to_ben(true))
        }
        Exit::SupervisorTransfers => acd.transfer(id, supervisor(), billing),
        Exit::SupervisorRequeues => acd.requeue(id),
        Exit::HoldExpires => return acd.wait_ms(86_400_000),
    };
    done.unwrap();
    if acd.offered_to(id).is_some() {
        acd.accept(id);
    }
}

fn finish(acd: &mut TestAcd, id: ConversationId) -> Reply {
    let action = acd.owner_action(id, acd.actor(id, "ana"));
    acd.submit(Command::FinishWrapUp(action))
}

fn handled(acd: &TestAcd) -> u64 {
    acd.state().agent(&agent("ana")).unwrap().handled
}

fn ana_has_conversation(change: fn(&mut RoutingConfig)) -> (TestAcd, ConversationId) {
    let mut acd = TestAcd::with(change);
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    (acd, id)
}

#[test]
fn mandatory_wrap_up_follows_every_exit() {
    for case @ (exit, held) in exits() {
        let (mut acd, id) = ana_has_conversation(mandatory);
        if held {
            acd.hold(id).unwrap();
        }
        leave(&mut acd, id, exit);
        acd.wait_ms(90_000);
        assert_eq!(acd.used_units("ana"), 25, "{case:?}");
        finish(&mut acd, id).unwrap();
        assert_eq!((acd.used_units("ana"), handled(&acd)), (0, 1), "{case:?}");
        let sales = acd.state().queue(&queue("sales")).unwrap();
        assert_eq!(sales.totals[&site("fra")].wrap_up_ms, 90_000, "{case:?}");
    }
}

#[test]
fn mandatory_wrap_up_follows_every_exit_of_remote_agent() {
    for case @ (exit, held) in exits() {
        let mut pair = CellPair::with(mandatory);
        pair.west.log_in("ana");
        let id = pair.active("zoe");
        if held {
            pair.east.hold(id).unwrap();
            pair.exchange();
        }
        leave(&mut pair.east, id, exit);
        pair.exchange();
        pair.reconcile();
        assert_eq!((pair.west.used_units("ana"), pair.repairs), (25, 0), "{case:?}");
        finish(&mut pair.east, id).unwrap();
        pair.exchange();
        let west = &pair.west;
        assert_eq!((west.used_units("ana"), handled(west)), (0, 1), "{case:?}");
        assert!(pair.is_quiescent(), "{case:?}");
    }
}

#[test]
fn wrap_up_after_hold_delays_offers_even_beyond_capacity() {
    let (mut acd, first) = ana_has_conversation(mandatory);
    acd.hold(first).unwrap();
    let second = acd.open_and_accept("yan");
    let third = acd.open("xia");
    for id in [first, second] {
        acd.close_by(id, acd.owner_actor(id)).unwrap();
        assert!(matches!(acd.phase(id), Phase::WrapUp(_)));
    }
    finish(&mut acd, second).unwrap();
    assert_eq!(acd.offered_to(third), None);
    finish(&mut acd, first).unwrap();
    assert_eq!(acd.offered_to(third).as_deref(), Some("ana"));
}

#[test]
fn wrap_up_without_exit_runs_its_full_time_after_transfer() {
    let (mut acd, id) = ana_has_conversation(|config| {
        config.queues.get_mut(&queue("sales")).unwrap().wrap_up = WrapUpMode::TimeBoxedWithoutExit;
    });
    leave(&mut acd, id, Exit::ToAgent);
    acd.wait_ms(59_999);
    assert!(matches!(finish(&mut acd, id), Err(Refusal::WrapUpNotOver { .. })));
    acd.wait_ms(1);
    assert_eq!(acd.used_units("ana"), 0);
}

#[test]
fn wrap_up_after_transfer_outlives_the_archived_conversation() {
    let (mut acd, id) = ana_has_conversation(mandatory);
    let by = acd.owner_actor(id);
    leave(&mut acd, id, Exit::ToQueue);
    acd.close_by(id, Actor::Customer).unwrap();
    acd.wait_ms(3_600_000);
    acd.submit(Command::ArchivedUpto(acd.archived_command())).unwrap();
    assert!(acd.state().conversation(id).is_none());
    let command = Command::FinishWrapUp(acd.owner_action(id, by));
    for _attempt in 0..2 {
        assert!(acd.state().finishes_detached_wrap_up(&command));
        acd.submit(command.clone()).unwrap();
    }
    assert_eq!((acd.used_units("ana"), handled(&acd)), (0, 1));
}

#[test]
fn wrap_up_after_transfer_ends_with_the_session() {
    let (mut acd, id) = ana_has_conversation(mandatory);
    leave(&mut acd, id, Exit::ToQueue);
    acd.lease("ana", LeaseState::Gone).unwrap();
    assert_eq!(acd.used_units("ana"), 0);

    let mut pair = CellPair::with(mandatory);
    pair.west.log_in("ana");
    let id = pair.active("zoe");
    leave(&mut pair.east, id, Exit::ToQueue);
    pair.west.lease("ana", LeaseState::Gone).unwrap();
    pair.exchange();
    pair.exchange();
    assert!(pair.is_quiescent());
    assert_eq!(pair.west.used_units("ana"), 0);
}

#[test]
fn transfer_from_hold_counts_as_handled() {
    let (mut acd, id) = ana_has_conversation(|_| {});
    acd.hold(id).unwrap();
    leave(&mut acd, id, Exit::ToAgent);
    assert_eq!((acd.used_units("ana"), handled(&acd)), (0, 1));
}

#[test]
fn remote_agent_keeps_their_session_after_transfer() {
    let mut pair = CellPair::with(mandatory);
    pair.west.log_in("ana");
    let id = pair.active("zoe");
    let author = pair.east.owner_actor(id);
    leave(&mut pair.east, id, Exit::ToQueue);
    pair.exchange();
    let late = pair.east.try_send(id, author.clone(), "late");
    assert!(matches!(late, Err(Refusal::StaleOwnerEpoch { .. })), "{late:?}");
    let note = Command::Note(Note {
        conversation: id,
        request_id: pair.east.next_request_id(),
        author,
        body: Body::plaintext("asked for a refund"),
    });
    let unverified = pair.east.state().unverified_note_session(&note);
    assert_eq!(unverified, Some((agent("ana"), pair.west.session("ana"))));
    pair.east.submit(note.clone()).unwrap();
    let retry = pair.east.state().unverified_note_session(&note);
    assert_eq!(retry, None, "a retry gets the original result");
}
