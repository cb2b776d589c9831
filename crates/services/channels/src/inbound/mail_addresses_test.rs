//! Tests of mail to several of our addresses, and of mail whose sender or thread is unclear.

use channel_adapter::{Event, InboundMail, InboundMessage, Mailbox, SenderCheck};
use kit::{DAY_MS, HOUR_MS};
use ports::requests::errors::refusal;
use proto_api::v1::ErrorReason;

use crate::Delivery;
use crate::fixture_test::{Fixture, MAIL, SALES, forged, mail, wait};

const ANN: &str = "ann@example.com";
const BOB: &str = "bob@example.com";
const EVE: &str = "eve@example.com";
const BILLING: &str = "billing@acme.example";

fn with(mut message: InboundMessage, change: impl FnOnce(&mut InboundMail)) -> InboundMessage {
    change(message.mail.as_mut().unwrap());
    message
}

fn person(address: &str) -> Mailbox {
    Mailbox { address: address.to_owned(), name: String::new() }
}

fn ticket_count(node: &Fixture) -> usize {
    node.world.tickets.lock().len()
}

/// Delivers a mail, and returns true if it may be answered automatically.
async fn is_acknowledged(node: &Fixture, message: InboundMessage) -> bool {
    node.receive(MAIL, message).await;
    !node.last_envelope().mail.unwrap().is_bulk
}

async fn two_mailboxes() -> Fixture {
    let node = Fixture::start().await;
    node.call(node.setting(SALES, &[])).await.unwrap();
    wait(1).await;
    node
}

#[tokio::test(start_paused = true)]
async fn mail_from_long_before_the_connection_is_not_acknowledged() {
    let node = Fixture::start().await;
    for (sender, age_ms, expected) in [(ANN, 2 * HOUR_MS, false), (BOB, HOUR_MS / 2, true)] {
        let received_ms = node.context.now_ms() - age_ms;
        let old = with(mail(sender, sender, sender), |mail| mail.received_ms = received_ms);
        assert_eq!(is_acknowledged(&node, old).await, expected, "{sender}");
    }
}

#[tokio::test(start_paused = true)]
async fn mail_leaves_only_from_a_listed_alias_and_never_goes_to_one() {
    let node = Fixture::start().await;
    node.configure(MAIL, |settings| settings.aliases = vec![BILLING.to_owned()]).await;
    node.write(MAIL, ANN, "hello").await;
    for (alias, expected) in [(BILLING, BILLING), ("ceo@acme.example", "")] {
        let mut reply = node.draft("T2-1", alias);
        reply.mail.alias = alias.to_owned();
        node.enqueue(reply).await;
        wait(1).await;
        assert_eq!(node.last_sent(MAIL).mail.alias, expected);
    }
    assert!(!is_acknowledged(&node, mail(BILLING, "Form", "help")).await);
    node.reply("T2-2", "to ourselves").await;
    wait(5).await;
    assert!(matches!(node.states("T2-2")[..], [Delivery::Failed(_)]));
}

#[tokio::test(start_paused = true)]
async fn copies_in_two_cells_are_one_request_at_once_and_days_apart() {
    let node = two_mailboxes().await;
    for account in [MAIL, SALES] {
        let copy = InboundMessage { provider_id: account.into(), ..mail(ANN, "Parcel", "where?") };
        node.world.provider(account, |provider| provider.inbox.push(Event::Message(copy)));
    }
    wait(2).await;
    assert_eq!(ticket_count(&node), 1);
    node.receive(SALES, mail(ANN, "Invoice", "wrong")).await;
    node.pass(3 * DAY_MS).await;
    node.receive(MAIL, mail(ANN, "Invoice", "wrong")).await;
    assert_eq!(node.world.envelopes.lock().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn mailbox_with_another_residency_or_a_private_queue_keeps_its_copy() {
    for is_private in [false, true] {
        let node = two_mailboxes().await;
        if is_private {
            let queue = node.context.channel_account(SALES).unwrap().queue;
            node.edit_routing(|routing| {
                routing.queues.get_mut(&queue).unwrap().staff.private = true;
            });
        } else {
            node.restrict_account(SALES, &["fra", "iad", "sha"]);
        }
        for account in [MAIL, SALES] {
            let copy =
                InboundMessage { provider_id: account.into(), ..mail(ANN, "Parcel", "where?") };
            node.receive(account, copy).await;
        }
        assert_eq!(ticket_count(&node), 2, "{is_private}");
    }
}

#[tokio::test(start_paused = true)]
async fn bare_answer_to_two_mailboxes_joins_whichever_reads_it_first() {
    let node = two_mailboxes().await;
    node.configure(MAIL, |settings| settings.aliases = vec![BILLING.to_owned()]).await;
    node.receive(MAIL, mail(ANN, "Parcel", "where?")).await;
    let answer = with(mail(ANN, "RE: Parcel", "any news?"), |mail| mail.cc.push(person(BILLING)));
    node.receive(SALES, answer).await;
    assert_eq!((node.world.envelopes.lock().len(), ticket_count(&node)), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn repeated_message_id_suppresses_nothing() {
    let node = two_mailboxes().await;
    for forged in [
        mail(EVE, "Parcel", "where?"),
        with(mail(ANN, "Parcel", "never mind"), |mail| mail.message_id = "where?".into()),
        with(mail(ANN, "Parcel", "where?"), |mail| mail.cc.push(person(EVE))),
    ] {
        node.receive(SALES, forged).await;
    }
    node.receive(MAIL, mail(ANN, "Parcel", "where?")).await;
    assert_eq!(ticket_count(&node), 4);
}

#[tokio::test(start_paused = true)]
async fn quoted_reference_finds_the_ticket_but_gives_a_stranger_nothing() {
    let node = Fixture::start().await;
    node.receive(MAIL, mail(ANN, "Parcel", "where?")).await;
    node.reply("T2-1", "on its way").await;
    wait(1).await;
    let reference = node.last_sent(MAIL).mail.ticket_reference;
    let quoting = |sender: &str, reference: &str| {
        let answer = mail(sender, "RE: Parcel", reference);
        with(answer, |mail| mail.ticket_references.push(reference.to_owned()))
    };
    node.pass(400 * DAY_MS).await;
    node.receive(MAIL, quoting(ANN, &reference)).await;
    assert_eq!(node.texts("c2-1").len(), 2);

    assert!(!is_acknowledged(&node, quoting(EVE, &reference)).await);
    node.receive(MAIL, quoting(EVE, &forged(&reference))).await;
    let as_token = InboundMessage { reply_tokens: vec![reference], ..mail(EVE, "Hi", "let me in") };
    node.receive(MAIL, as_token).await;
    assert_eq!(ticket_count(&node), 4);
}

#[tokio::test(start_paused = true)]
async fn bare_answer_continues_its_senders_thread_unless_someone_else_could_gain() {
    let answer = mail(ANN, "RE: Parcel", "still missing");
    for (message, expected) in [
        (answer.clone(), 1),
        (mail(ANN, "[EXT] RE: [External] Re: Parcel", "still missing"), 1),
        (mail(ANN, "RE: [Order 2] Parcel", "still missing"), 2),
        (with(answer.clone(), |mail| mail.cc.push(person(BOB))), 1),
        (mail(ANN, "Parcel", "another one"), 2),
        (mail(EVE, "RE: Parcel", "still missing"), 2),
        (with(answer.clone(), |mail| mail.cc.push(person(EVE))), 2),
        (with(answer.clone(), |mail| mail.reply_to = Some(person(EVE))), 2),
        (with(answer, |mail| mail.sender_check = SenderCheck::Inconclusive), 2),
    ] {
        let node = Fixture::start().await;
        let first = with(mail(ANN, "Parcel", "where?"), |mail| mail.cc.push(person(BOB)));
        node.receive(MAIL, first).await;
        node.world.close("c2-1");
        node.pass(10 * DAY_MS).await;
        node.receive(MAIL, message).await;
        assert_eq!((node.world.envelopes.lock().len(), ticket_count(&node)), (2, expected));
    }
}

#[tokio::test(start_paused = true)]
async fn loop_with_a_new_sender_for_each_case_ends_and_loses_no_mail() {
    for round_ms in [0, HOUR_MS, DAY_MS] {
        let node = Fixture::start().await;
        let case = |number: usize| {
            let text = format!("We have opened case #A{number} for you.");
            mail(&format!("case-{number}@c{number}.desk.example"), &text, &text)
        };
        let mut rounds = 1;
        while is_acknowledged(&node, case(rounds)).await {
            rounds += 1;
            assert!(rounds < 10);
            node.pass(round_ms).await;
        }
        assert_eq!(ticket_count(&node), rounds);
        assert!(is_acknowledged(&node, mail("bob@desk.example", "Parcel", "Where is it?")).await);
    }
}

#[tokio::test(start_paused = true)]
async fn people_who_share_a_domain_are_all_acknowledged() {
    let node = Fixture::start().await;
    for letter in 'a'..='z' {
        let same = mail(&format!("user{letter}@gmail.com"), "Parcel", "Where is it?");
        assert!(is_acknowledged(&node, same).await);
        let own = mail(&format!("user{letter}@big.example"), "Parcel", &format!("Size {letter}?"));
        assert!(is_acknowledged(&node, own).await);
    }
}

#[tokio::test(start_paused = true)]
async fn loop_ends_although_its_wording_varies() {
    let node = Fixture::start().await;
    for (round, day) in ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"].into_iter().enumerate() {
        let sender = format!("{}q@one.example", day.to_lowercase());
        let dated = mail(&sender, "Thank you", &format!("We opened your case on {day}."));
        for message in [
            with(dated, |mail| mail.ticket_references.push("their-own".to_owned())),
            mail(&format!("case{round}@two.example"), &format!("[#{round}] Received"), day),
            mail(&format!("help+x{day}@three.example").to_lowercase(), "Re: Parcel", day),
        ] {
            assert_eq!(is_acknowledged(&node, message).await, day != "Sun");
        }
        let unrelated = mail(&format!("ann@shop{round}.co.uk"), "Parcel", "Where is it?");
        assert!(is_acknowledged(&node, unrelated).await);
        node.pass(DAY_MS).await;
    }
}

#[tokio::test(start_paused = true)]
async fn copy_takes_over_the_claim_of_one_that_is_never_delivered() {
    let node = two_mailboxes().await;
    *node.world.queue_refusal.lock() = Some(refusal(ErrorReason::FieldInvalid, "refused"));
    node.receive(SALES, mail(ANN, "Parcel", "where?")).await;
    *node.world.queue_refusal.lock() = None;
    node.receive(MAIL, mail(ANN, "Parcel", "where?")).await;
    assert_eq!(ticket_count(&node), 0);
    wait(180).await;
    assert_eq!(ticket_count(&node), 1);
}

#[tokio::test(start_paused = true)]
async fn mail_is_delivered_while_the_cell_of_its_claim_is_down() {
    let node = two_mailboxes().await;
    node.configure(SALES, |settings| settings.aliases = vec![BILLING.to_owned()]).await;
    node.world.group(1).set_quorum(false);
    let copy = with(mail(ANN, "Parcel", "where?"), |mail| mail.to.push(person(BILLING)));
    node.receive(MAIL, copy).await;
    wait(30).await;
    assert_eq!(ticket_count(&node), 1);
}

#[tokio::test(start_paused = true)]
async fn bare_answer_continues_a_thread_that_staff_have_started() {
    let node = Fixture::start().await;
    node.write(MAIL, ANN, "hello").await;
    let mut first = node.draft("T2-1", "we have found it");
    first.mail.subject = "Your bag".to_owned();
    node.enqueue(first).await;
    wait(1).await;
    node.receive(MAIL, mail(ANN, "RE: Your bag", "thanks")).await;
    assert_eq!((node.world.envelopes.lock().len(), ticket_count(&node)), (2, 1));
}
