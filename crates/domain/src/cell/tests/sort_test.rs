//! Tests for conversations that open without a message and are classified when the customer first
//! writes.

use super::support::*;
use crate::cell::command::{Command, Open, OutOfHours, Says, Sort, Target};
use crate::cell::version::RETURNS_SINCE;
use crate::ids::{ConversationId, PlanVersion};
use crate::plan::{FloorPlan, IntakeRule, Sticky, StickyIf, Urgency, WordRule};

/// Returns a cell that routes messages mentioning an invoice to `billing` with emergency priority.
fn floor() -> Floor {
    floor_with(|_| {})
}

fn floor_with(change: impl FnOnce(&mut FloorPlan)) -> Floor {
    Floor::with(|plan| {
        change(plan);
        let words = WordRule {
            keywords: vec!["invoice".into()],
            ..WordRule::default()
        };
        plan.intake = vec![IntakeRule {
            words: Some(Box::new(words)),
            urgency: Some(Urgency::Emergency),
            ..IntakeRule::to(queue("billing"))
        }];
    })
}

fn without_a_word(floor: &mut Floor, customer: &str) -> ConversationId {
    let mut open = floor.open_command(customer);
    open.body = None;
    floor.opened(open).conversation
}

/// Sends a customer message about an invoice, followed by the leader's classification of it.
fn writes(floor: &mut Floor, id: ConversationId) {
    writes_and(floor, id, |_| {});
}

/// Like `send_and_classify`, but lets the caller add to what the leader determined.
fn writes_and(floor: &mut Floor, id: ConversationId, finds: impl FnOnce(&mut Open)) {
    floor.customer_says(id, "my invoice is wrong");
    let mut open = floor.open_command("anybody");
    open.body = None;
    open.says = Some(Box::new(Says {
        plan: PlanVersion(1),
        rows: vec![0],
    }));
    finds(&mut open);
    let open = Box::new(open);
    let sort = Sort {
        conversation: id,
        open,
    };
    floor.ask(Command::Sort(sort)).unwrap();
}

fn queue_of(floor: &Floor, id: ConversationId) -> String {
    floor.conversation(id).queue.to_string()
}

#[test]
fn first_message_selects_queue_and_wait_counts_from_open() {
    let mut floor = floor();
    let zoe = without_a_word(&mut floor, "zoe");
    let opened_at = floor.conversation(zoe).aged_from;
    floor.wait_ms(5_000);
    let max = floor.open_in("max", "billing");
    assert_eq!(queue_of(&floor, zoe), "sales");
    writes(&mut floor, zoe);
    let found = floor.conversation(zoe);
    assert_eq!(found.queue, queue("billing"));
    assert_eq!(
        (found.aged_from, found.urgency),
        (opened_at, Urgency::Emergency)
    );
    assert_eq!(floor.line("billing"), [zoe, max]);
    assert!(floor.line("sales").is_empty());
}

#[test]
fn first_message_reroutes_offered_but_not_accepted_conversation() {
    let mut floor = floor();
    floor.log_in("ana");
    let offered = without_a_word(&mut floor, "zoe");
    assert!(floor.offered_to(offered).is_some());
    writes(&mut floor, offered);
    assert_eq!(queue_of(&floor, offered), "billing");
    floor.accept(offered);
    let accepted = without_a_word(&mut floor, "yan");
    floor.accept(accepted);
    writes(&mut floor, accepted);
    assert_eq!(queue_of(&floor, accepted), "sales");
    assert_eq!(floor.owner(accepted).as_deref(), Some("ana"));
}

#[test]
fn supervisor_transfer_disables_classification() {
    let mut floor = floor();
    let id = without_a_word(&mut floor, "zoe");
    let to = Target::Queue(queue("billing"));
    floor.transfer(id, supervisor(), to).unwrap();
    let to = Target::Queue(queue("sales"));
    floor.transfer(id, supervisor(), to).unwrap();
    writes(&mut floor, id);
    assert_eq!(queue_of(&floor, id), "sales");
}

#[test]
fn classification_into_paused_queue_stays_and_records_reason() {
    let mut floor = Floor::with(|plan| {
        plan.intake = vec![IntakeRule {
            words: Some(Box::new(WordRule {
                keywords: vec!["invoice".into()],
                ..WordRule::default()
            })),
            ..IntakeRule::to(queue("billing"))
        }];
        plan.queues.get_mut(&queue("billing")).unwrap().paused = true;
    });
    let id = without_a_word(&mut floor, "zoe");
    writes(&mut floor, id);
    assert_eq!(floor.line("sales"), [id]);
    let receipt = floor.conversation(id).receipts.last().unwrap();
    let why = &receipt.ordered.as_ref().unwrap().why;
    assert_eq!(**why, *"queue billing is paused");
}

#[test]
fn classification_into_closed_queue_stays_and_records_reason() {
    let mut floor = floor();
    let id = without_a_word(&mut floor, "zoe");
    writes_and(&mut floor, id, |open| {
        open.closed = Some(Box::new(OutOfHours {
            queue: queue("billing"),
            opens_wall_ms: 1_767_229_200_000,
        }));
    });
    assert_eq!(floor.line("sales"), [id]);
    let receipt = floor.conversation(id).receipts.last().unwrap();
    let why = &receipt.ordered.as_ref().unwrap().why;
    assert_eq!(**why, *"queue billing is closed at this hour");
}

/// Returns a cell in which returning customers wait a minute for their last agent in the given
/// queues. Ana is on a break and ben is available.
fn known_to_ana(queues: &[&str]) -> Floor {
    let mut floor = floor_with(|plan| {
        for name in queues {
            plan.queues.get_mut(&queue(name)).unwrap().sticky = Some(Sticky {
                within_ms: 86_400_000,
                wait_ms: 60_000,
                only_if: StickyIf::LoggedIn,
            });
        }
    });
    floor.log_in("ana");
    floor.not_ready("ana");
    floor.log_in("ben");
    floor
}

fn by_ana(open: &mut Open) {
    open.served_by = Some(agent("ana"));
}

#[test]
fn classification_applies_last_agent_routing() {
    for (is_raised, asked) in [(true, None), (false, Some("ben"))] {
        let mut floor = known_to_ana(&["billing"]);
        if is_raised {
            floor.apply(Command::RaiseVersion(RETURNS_SINCE));
        }
        let id = without_a_word(&mut floor, "zoe");
        assert_eq!(floor.offered_to(id).as_deref(), Some("ben"));
        writes_and(&mut floor, id, by_ana);
        assert_eq!(queue_of(&floor, id), "billing");
        assert_eq!(floor.offered_to(id).as_deref(), asked);
        floor.wait_ms(60_000 * u64::from(is_raised));
        assert_eq!(floor.offered_to(id).as_deref(), Some("ben"));
    }
}

/// Returns a conversation that opened without a message and waits for ana, its last agent. Both
/// queues use last-agent routing.
fn waits_for_ana() -> (Floor, ConversationId) {
    let mut floor = known_to_ana(&["sales", "billing"]);
    floor.apply(Command::RaiseVersion(RETURNS_SINCE));
    let mut open = floor.open_command("zoe");
    open.body = None;
    by_ana(&mut open);
    let id = floor.opened(open).conversation;
    (floor, id)
}

#[test]
fn classification_does_not_restart_last_agent_wait() {
    let (mut floor, id) = waits_for_ana();
    floor.wait_ms(50_000);
    writes_and(&mut floor, id, by_ana);
    assert_eq!(queue_of(&floor, id), "billing");
    floor.wait_ms(9_999);
    assert_eq!(floor.conversation(id).kept_for(), Some(&agent("ana")));
    floor.wait_ms(1);
    assert_eq!(floor.offered_to(id).as_deref(), Some("ben"));
}

#[test]
fn classification_does_not_repeat_expired_last_agent_wait() {
    let (mut floor, id) = waits_for_ana();
    floor.wait_ms(60_000);
    assert_eq!(floor.offered_to(id).as_deref(), Some("ben"));
    writes_and(&mut floor, id, by_ana);
    assert_eq!(queue_of(&floor, id), "billing");
    assert_eq!(floor.offered_to(id).as_deref(), Some("ben"));
}

#[test]
fn later_open_updates_customer_details() {
    let mut floor = floor();
    let id = without_a_word(&mut floor, "zoe");
    let mut open = floor.open_command("zoe");
    open.display_name = "Zoe".into();
    open.topics = vec!["refund".into()];
    assert!(floor.opened(open).existing);
    let again = floor.open_command("zoe");
    assert!(floor.opened(again).existing);
    let found = floor.conversation(id);
    assert_eq!(*found.display_name, *"Zoe");
    let topic: Box<str> = "refund".into();
    assert_eq!(*found.topics, [topic]);
}
