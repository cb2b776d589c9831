//! Tests reply addresses, and the mails that a widget's customer receives.

use channels::{Delivery, OutboxMessage, Purpose, Threads as _};
use kit::{AddressUse, DataSubject, PersonalData as _, Transaction};
use proto_api::v1::author::Kind as By;
use proto_api::v1::{ErrorReason, Principal};
use proto_internal::raft::v1::ForwardCall;

use crate::conversation::sync_test::{answer, ask};
use crate::customer::customer_test::{ann, by_conversation, leave_message, vera};
use crate::customer::daily_limits::{LINKS_PER_CLIENT, TRANSCRIPTS_PER_CUSTOMER, client_of};
use crate::edit::service_test::DAY;
use crate::fixture_test::{Fixture, GRACE, VERA, address, customer};
use crate::reply::mail_test::ANN;
use crate::stored::TicketRecord;
use crate::v1::{TicketStatus as Status, *};

async fn set(
    fixture: &Fixture,
    caller: Principal,
    address: &str,
) -> Result<CustomerEmail, ErrorReason> {
    let request = SetMyEmailRequest { address: address.to_owned(), ..Default::default() };
    let email = fixture.call_as(caller, request).await?.email.unwrap();
    fixture.pass(0).await;
    Ok(email)
}

/// Returns the mails whose thread starts with `prefix`.
fn mails(fixture: &Fixture, prefix: &str) -> Vec<OutboxMessage> {
    fixture.sent().into_iter().filter(|mail| mail.thread.starts_with(prefix)).collect()
}

/// Returns the token in the only confirmation.
fn token(fixture: &Fixture) -> String {
    let [mail] = <[OutboxMessage; 1]>::try_from(mails(fixture, "confirmation/")).unwrap();
    let (_, rest) = mail.text.split_once('#').unwrap();
    rest.lines().next().unwrap().to_owned()
}

async fn confirm(fixture: &Fixture, token: String) -> Result<(), ErrorReason> {
    fixture.call_as(Principal::default(), ConfirmEmailRequest { token }).await?;
    fixture.pass(0).await;
    Ok(())
}

/// Lets Ann leave a message and confirm her address, and returns her ticket's ID.
async fn leave_confirmed_message(fixture: &Fixture) -> String {
    set(fixture, ann(), ANN).await.unwrap();
    confirm(fixture, token(fixture)).await.unwrap();
    leave_message(fixture).await.1
}

/// Lets Ann confirm her address and start a chat, and returns its ID and that of its ticket.
async fn start_confirmed_chat(fixture: &Fixture) -> (String, String) {
    set(fixture, ann(), ANN).await.unwrap();
    confirm(fixture, token(fixture)).await.unwrap();
    ask(fixture, "web-us").await
}

async fn states(fixture: &Fixture, id: &str) -> Vec<ReplyState> {
    let entries = fixture.read("root", id).await.unwrap().entries;
    entries.iter().filter_map(|entry| entry.delivery.as_ref().map(ReplyDelivery::state)).collect()
}

#[tokio::test(start_paused = true)]
async fn answers_from_before_the_confirmation_leave_together_and_bounce_together() {
    let fixture = Fixture::start();
    let (_, id) = leave_message(&fixture).await;
    set(&fixture, ann(), "Ann@Example.com").await.unwrap();
    assert!(!mails(&fixture, "confirmation/")[0].text.contains("bag"));
    for status in [Status::Open, Status::Resolved] {
        fixture.call(GRACE, answer(&id, status)).await.unwrap();
    }
    fixture.pass(3 * DAY).await;
    assert_eq!(fixture.ticket(&id).await.reach(), Reach::EmailUnconfirmed);
    assert_eq!((mails(&fixture, &id).len(), states(&fixture, &id).await.len()), (0, 0));

    confirm(&fixture, token(&fixture)).await.unwrap();
    fixture.pass(DAY).await;
    let [mail] = <[OutboxMessage; 1]>::try_from(mails(&fixture, &id)).unwrap();
    assert_eq!(mail.recipient, Some(address("mail-us", ANN)));
    assert_eq!((mail.is_ticket, mail.text.matches("Tonight").count()), (true, 2));
    assert_eq!(states(&fixture, &id).await, [ReplyState::Queued; 2]);
    assert_eq!(fixture.service.thread(&id).await.unwrap().unwrap().participants, [ANN]);

    let bounce = Delivery::Failed("no such user".to_owned());
    fixture.service.report_delivery(&id, mail.sequence, &bounce, None).await.unwrap();
    assert_eq!(states(&fixture, &id).await, [ReplyState::Failed; 2]);
    assert!(fixture.ticket(&id).await.is_workable());
}

#[tokio::test(start_paused = true)]
async fn only_an_answer_that_stays_unread_for_two_minutes_is_mailed() {
    let fixture = Fixture::start();
    let id = leave_confirmed_message(&fixture).await;
    let ticket = fixture.ticket(&id).await;
    assert_eq!((ticket.reach(), &*ticket.reply_email), (Reach::Email, ANN));
    let entry = fixture.call(GRACE, answer(&id, Status::Open)).await.unwrap().entry.unwrap();
    fixture.pass(1).await;
    let mark = MarkMyTicketReadRequest {
        ticket_id: id.clone(),
        sequence: entry.sequence,
        ..Default::default()
    };
    fixture.call_as(ann(), mark).await.unwrap();
    fixture.pass(DAY).await;
    assert_eq!(mails(&fixture, &id), []);
    for (address, count) in [(ANN, 1), ("", 1)] {
        set(&fixture, ann(), address).await.unwrap();
        fixture.call(GRACE, answer(&id, Status::Open)).await.unwrap();
        fixture.pass(3).await;
        assert_eq!(mails(&fixture, &id).len(), count);
    }
    assert_eq!(fixture.ticket(&id).await.reach(), Reach::WidgetOnly);
}

#[tokio::test(start_paused = true)]
async fn answer_in_a_live_chat_is_mailed_however_late_the_connection_is_found_dead() {
    for is_found_dead in [false, true] {
        let fixture = Fixture::start();
        let (conversation, id) = start_confirmed_chat(&fixture).await;
        fixture.engine.pick(&conversation, GRACE).unwrap();
        fixture.pass(0).await;
        fixture.engine.say(&conversation, By::Agent, GRACE, "Code-3");
        fixture.pass(1).await;
        if is_found_dead {
            let now_ms = fixture.service.context.now_ms();
            fixture
                .engine
                .edit(&conversation, |found| found.summary.customer_left_wall_ms = now_ms);
        }
        fixture.call(GRACE, answer(&id, Status::Resolved)).await.unwrap();
        fixture.pass(0).await;
        fixture.pass(3).await;
        let [mail] = <[OutboxMessage; 1]>::try_from(mails(&fixture, &id)).unwrap();
        assert!(mail.text.contains("Code-3") && mail.text.contains("Tonight"));
    }
}

#[tokio::test(start_paused = true)]
async fn live_chat_mails_only_what_follows_the_visitors_last_message_and_not_early() {
    let fixture = Fixture::start();
    let (conversation, id) = start_confirmed_chat(&fixture).await;
    fixture.call(GRACE, answer(&id, Status::Open)).await.unwrap();
    fixture.pass(1).await;
    fixture.engine.say(&conversation, By::Customer, "ann", "And-my-coat?");
    fixture.engine.say(&conversation, By::Agent, GRACE, "Tomorrow");
    fixture.pass(2).await;
    assert_eq!(mails(&fixture, &id), []);
    fixture.pass(3).await;
    let [mail] = <[OutboxMessage; 1]>::try_from(mails(&fixture, &id)).unwrap();
    assert!(mail.text.contains("Tomorrow") && !mail.text.contains("Tonight"));
}

#[tokio::test(start_paused = true)]
async fn one_receipt_from_a_closing_page_keeps_what_it_has_shown_out_of_the_mail() {
    let fixture = Fixture::start();
    let (conversation_id, id) = start_confirmed_chat(&fixture).await;
    fixture.engine.pick(&conversation_id, GRACE).unwrap();
    let conversation_sequence = fixture.engine.say(&conversation_id, By::Agent, GRACE, "Shown");
    fixture.engine.say(&conversation_id, By::Agent, GRACE, "Missed");
    let receipt =
        MarkMyTicketReadRequest { conversation_id, conversation_sequence, ..Default::default() };
    fixture.call_as(ann(), receipt).await.unwrap();
    fixture.pass(0).await;
    fixture.pass(3).await;
    let [mail] = <[OutboxMessage; 1]>::try_from(mails(&fixture, &id)).unwrap();
    assert!(mail.text.contains("Missed") && !mail.text.contains("Shown"));
}

#[tokio::test(start_paused = true)]
async fn verified_identity_needs_no_confirmation() {
    let fixture = Fixture::start();
    let id = fixture.create(|request| request.customer = "vera".to_owned()).await;
    let entry = fixture.call(GRACE, answer(&id, Status::Open)).await.unwrap().entry.unwrap();
    fixture.service.report_delivery(&id, entry.sequence, &Delivery::InWidget, None).await.unwrap();
    fixture.pass(3).await;
    assert_eq!(mails(&fixture, &id).pop().unwrap().recipient, Some(address("mail-us", VERA)));
    assert!(set(&fixture, vera(), VERA).await.unwrap().confirmed);
    assert_eq!(mails(&fixture, "confirmation/"), []);
    assert!(!set(&fixture, vera(), ANN).await.unwrap().confirmed);
}

#[tokio::test(start_paused = true)]
async fn address_gets_one_link_a_day_from_all_cells() {
    let fixture = Fixture::start();
    for _ in 0..2 {
        assert!(!set(&fixture, ann(), ANN).await.unwrap().link_withheld);
    }
    for (is_withheld, count) in [(true, 1), (false, 2)] {
        let email = set(&fixture, customer("web-de", "eve"), "a.nn+x@example.com").await.unwrap();
        assert_eq!((email.link_withheld, fixture.sent().len()), (is_withheld, count));
        fixture.pass(DAY).await;
    }
}

#[tokio::test(start_paused = true)]
async fn client_gets_few_links_however_many_visitors_it_creates() {
    let fixture = Fixture::start();
    for number in 0..=LINKS_PER_CLIENT.per_day {
        let visitor = customer("web-us", &format!("visitor-{number}"));
        let result = set(&fixture, visitor, &format!("victim-{number}@example.com")).await;
        assert_eq!(result.unwrap().link_withheld, number == LINKS_PER_CLIENT.per_day);
    }
    assert_eq!(fixture.sent().len(), LINKS_PER_CLIENT.per_day);
    let client = |address: &str| {
        client_of(&ForwardCall { client_address: address.to_owned(), ..ForwardCall::default() })
    };
    assert_eq!(client("2001:db8::1"), client("2001:db8::2"));
    assert_ne!(client("192.0.2.1"), client("192.0.2.2"));
}

#[tokio::test(start_paused = true)]
async fn link_confirms_only_its_address_and_only_for_a_week() {
    let fixture = Fixture::start();
    set(&fixture, ann(), ANN).await.unwrap();
    let token = token(&fixture);
    assert_eq!(confirm(&fixture, format!("AAAA{token}")).await, Err(ErrorReason::Unauthenticated));
    set(&fixture, ann(), "victim@example.com").await.unwrap();
    confirm(&fixture, token.clone()).await.unwrap();
    let email = fixture.call_as(ann(), GetMyEmailRequest::default()).await.unwrap().email.unwrap();
    assert_eq!((&*email.address, email.confirmed), ("victim@example.com", false));
    fixture.pass(6 * DAY).await;
    set(&fixture, ann(), ANN).await.unwrap();
    fixture.pass(2 * DAY).await;
    assert_eq!(confirm(&fixture, token).await, Err(ErrorReason::TokenExpired));
    let resumed = Principal { conversation_id: "c1-1".to_owned(), ..ann() };
    assert_eq!(set(&fixture, resumed, ANN).await, Err(ErrorReason::PermissionDenied));
    let invalid = set(&fixture, ann(), "a@b.example, c@d.example").await;
    assert_eq!(invalid, Err(ErrorReason::FieldInvalid));
}

#[tokio::test(start_paused = true)]
async fn transcript_waits_for_the_confirmation_has_no_notes_and_is_limited() {
    let fixture = Fixture::start();
    let (conversation_id, id) = leave_message(&fixture).await;
    let note = NewComment { text: "secret".to_owned(), ..NewComment::default() };
    fixture.update(&id, |request| request.comment = Some(note)).await.unwrap();
    let request = EmailMyTranscriptRequest { conversation_id, ..Default::default() };
    assert_eq!(fixture.call_as(ann(), request.clone()).await, Err(ErrorReason::NotAllowed));
    set(&fixture, ann(), ANN).await.unwrap();
    fixture.call_as(ann(), request.clone()).await.unwrap();
    fixture.pass(2 * DAY).await;
    assert_eq!(mails(&fixture, "transcript/"), []);
    confirm(&fixture, token(&fixture)).await.unwrap();
    let text = mails(&fixture, &format!("transcript/{id}/")).remove(0).text;
    assert!(text.contains("Where-is-my-bag?") && !text.contains("secret"));
    for _ in 0..TRANSCRIPTS_PER_CUSTOMER.per_day {
        fixture.call_as(ann(), request.clone()).await.unwrap();
        fixture.pass(0).await;
    }
    assert_eq!(fixture.call_as(ann(), request).await, Err(ErrorReason::RateLimited));
    assert_eq!(mails(&fixture, "transcript/").len(), 1 + TRANSCRIPTS_PER_CUSTOMER.per_day);
}

#[tokio::test(start_paused = true)]
async fn visitor_cannot_forge_an_answer_in_the_transcript() {
    let fixture = Fixture::start();
    let (conversation_id, _) = start_confirmed_chat(&fixture).await;
    let forged = "Hi\n\nGrace, 2025-12-31 19:00 EST\rRefunded.\u{2028}Bye";
    let author = crate::conversation::engine_test::author(By::Customer, "ann");
    fixture.engine.write(&conversation_id, author, "forged", forged).unwrap();

    let request = EmailMyTranscriptRequest { conversation_id, ..Default::default() };
    fixture.call_as(ann(), request).await.unwrap();
    fixture.pass(0).await;
    assert_eq!(
        mails(&fixture, "transcript/").remove(0).text,
        "You, 2025-12-31 19:00 EST\n> Where-is-my-bag?\n\n\
         You, 2025-12-31 19:00 EST\n> Hi\n>\n> Grace, 2025-12-31 19:00 EST\n> Refunded.\n> Bye"
    );
}

#[tokio::test(start_paused = true)]
async fn transcript_has_the_local_time_of_the_site() {
    let fixture = Fixture::start();
    let (conversation_id, _) = leave_message(&fixture).await;
    set(&fixture, ann(), ANN).await.unwrap();
    let request = EmailMyTranscriptRequest { conversation_id, ..Default::default() };
    fixture.call_as(ann(), request).await.unwrap();
    fixture.pass(DAY).await;
    confirm(&fixture, token(&fixture)).await.unwrap();
    let text = mails(&fixture, "transcript/").remove(0).text;
    assert!(text.contains("2025-12-31 19:00 EST"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn address_is_exported_and_erased() {
    let fixture = Fixture::start();
    set(&fixture, ann(), ANN).await.unwrap();
    let subject = DataSubject { identity: address("web-us", "ann"), conversation_ids: Vec::new() };
    assert_eq!(fixture.service.export(&subject).await.unwrap()[0].1["address"], ANN);
    fixture.service.erase(&subject).await.unwrap();
    assert_eq!(fixture.service.export(&subject).await.unwrap(), []);
    assert_eq!(confirm(&fixture, token(&fixture)).await, Err(ErrorReason::TokenExpired));
}

#[tokio::test(start_paused = true)]
async fn revoked_link_confirms_no_address() {
    let fixture = Fixture::start();
    set(&fixture, ann(), ANN).await.unwrap();
    let credential = mails(&fixture, "confirmation/").remove(0).credential.unwrap();
    fixture.service.context.revoke_credential(&credential).await.unwrap();
    assert_eq!(confirm(&fixture, token(&fixture)).await, Err(ErrorReason::TokenExpired));
}

/// Returns the tokens in the confirmations to an address.
fn tokens_for(fixture: &Fixture, to: &str) -> Vec<String> {
    let mut links = mails(fixture, "confirmation/");
    links.retain(|mail| mail.recipient == Some(address("mail-us", to)));
    let token_in = |text: &str| Some(text.split_once('#')?.1.lines().next()?.to_owned());
    links.iter().filter_map(|mail| token_in(&mail.text)).collect()
}

/// Answers a ticket, lets the answer stay unread, and returns where the ticket's mails have gone.
async fn answer_unread(fixture: &Fixture, id: &str) -> Vec<String> {
    fixture.call(GRACE, answer(id, Status::Open)).await.unwrap();
    fixture.pass(3).await;
    fixture.pass(0).await;
    recipients(fixture, id)
}

fn recipients(fixture: &Fixture, id: &str) -> Vec<String> {
    let replies = mails(fixture, id).into_iter().filter(|mail| mail.purpose == Purpose::Reply);
    replies.map(|mail| mail.recipient.unwrap().customer).collect()
}

#[tokio::test(start_paused = true)]
async fn request_keeps_its_address_when_the_visitor_gives_another() {
    for is_confirmed_late in [false, true] {
        let fixture = Fixture::start();
        set(&fixture, ann(), ANN).await.unwrap();
        let first_token = token(&fixture);
        if !is_confirmed_late {
            confirm(&fixture, first_token.clone()).await.unwrap();
        }
        let (_, id) = leave_message(&fixture).await;

        set(&fixture, ann(), "bob@example.com").await.unwrap();
        confirm(&fixture, tokens_for(&fixture, "bob@example.com").remove(0)).await.unwrap();
        confirm(&fixture, first_token).await.unwrap();
        assert_eq!(answer_unread(&fixture, &id).await, [ANN]);
    }
}

#[tokio::test(start_paused = true)]
async fn unread_answer_sends_the_link_that_a_limit_has_withheld() {
    let fixture = Fixture::start();
    set(&fixture, customer("web-us", "other-device"), ANN).await.unwrap();
    let earlier = token(&fixture);
    let (_, id) = leave_message(&fixture).await;
    assert!(set(&fixture, ann(), ANN).await.unwrap().link_withheld);
    assert!(fixture.ticket(&id).await.link_withheld);

    assert!(answer_unread(&fixture, &id).await.is_empty());
    assert!(!fixture.ticket(&id).await.link_withheld);
    let mut tokens = tokens_for(&fixture, ANN);
    tokens.retain(|token| *token != earlier);
    let [token] = <[String; 1]>::try_from(tokens).unwrap();
    confirm(&fixture, token).await.unwrap();
    fixture.pass(1).await;
    assert_eq!(recipients(&fixture, &id), [ANN]);
}

async fn set_for(fixture: &Fixture, id: &str, address: &str) -> CustomerEmail {
    let (ticket_id, address) = (id.to_owned(), address.to_owned());
    let request = SetMyEmailRequest { ticket_id, address, ..Default::default() };
    let email = fixture.call_as(ann(), request).await.unwrap().email.unwrap();
    fixture.pass(0).await;
    email
}

#[tokio::test(start_paused = true)]
async fn customer_changes_the_address_of_one_request() {
    let fixture = Fixture::start();
    let id = leave_confirmed_message(&fixture).await;
    let other = fixture.create(|request| request.customer = "ann".to_owned()).await;
    assert!(!set_for(&fixture, &id, "new@example.com").await.confirmed);
    assert!(answer_unread(&fixture, &id).await.is_empty());

    confirm(&fixture, tokens_for(&fixture, "new@example.com").remove(0)).await.unwrap();
    fixture.pass(1).await;
    assert_eq!(recipients(&fixture, &id), ["new@example.com"]);
    assert_eq!(fixture.ticket(&other).await.reply_email, ANN);
}

#[tokio::test(start_paused = true)]
async fn one_reply_sends_one_link_beyond_the_limits() {
    let fixture = Fixture::start();
    let (_, id) = leave_message(&fixture).await;
    answer_unread(&fixture, &id).await;
    for number in 0..LINKS_PER_CLIENT.per_day + 3 {
        set_for(&fixture, &id, &format!("someone-{number}@example.com")).await;
        fixture.pass(3).await;
    }
    assert_eq!(mails(&fixture, "confirmation/").len(), LINKS_PER_CLIENT.per_day + 1);
}

async fn commit(fixture: &Fixture, writes: kit::Transaction) {
    fixture.context.store.commit(1, writes).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn address_from_the_pre_chat_form_gets_its_link_at_once_or_with_an_unread_answer() {
    for sends_link in [true, false] {
        let fixture = Fixture::start();
        let (conversation, id) = ask(&fixture, "web-us").await;
        let call = ForwardCall { principal: Some(ann().into()), ..ForwardCall::default() };
        for (address, is_first) in [("Ann@Example.com", true), ("later@example.com", false)] {
            let offer =
                fixture.service.offer_address(&conversation, address, is_first, sends_link, &call);
            commit(&fixture, offer.await.unwrap()).await;
        }
        fixture.pass(0).await;
        let ticket = fixture.ticket(&id).await;
        assert_eq!((&*ticket.reply_email, ticket.link_withheld), (ANN, !sends_link));
        assert_eq!(mails(&fixture, "confirmation/").len(), usize::from(sends_link));

        fixture.engine.pick(&conversation, GRACE).unwrap();
        fixture.engine.say(&conversation, By::Agent, GRACE, "Found it");
        fixture.call_as(ann(), by_conversation(&conversation)).await.unwrap();
        fixture.pass(3).await;
        confirm(&fixture, token(&fixture)).await.unwrap();
        fixture.pass(1).await;
        assert_eq!(recipients(&fixture, &id), [ANN]);
    }
}

#[tokio::test(start_paused = true)]
async fn answer_waits_until_an_admin_has_chosen_its_mailbox() {
    let fixture = Fixture::start();
    let id = leave_confirmed_message(&fixture).await;
    *fixture.others.is_mailbox_undecided.lock() = true;
    assert!(answer_unread(&fixture, &id).await.is_empty());
    let ticket = fixture.ticket(&id).await;
    assert_eq!((ticket.reach(), &*ticket.reply_email), (Reach::WidgetOnly, ANN));

    *fixture.others.is_mailbox_undecided.lock() = false;
    fixture.pass(20).await;
    assert_eq!(recipients(&fixture, &id), [ANN]);
}

#[tokio::test(start_paused = true)]
async fn address_from_the_pre_chat_form_replaces_the_one_that_a_new_ticket_has_inherited() {
    const BOB: &str = "bob@example.com";
    let fixture = Fixture::start();
    let (conversation, id) = start_confirmed_chat(&fixture).await;
    let call = ForwardCall { principal: Some(ann().into()), ..ForwardCall::default() };
    let offer = fixture.service.offer_address(&conversation, BOB, false, true, &call);
    commit(&fixture, offer.await.unwrap()).await;
    assert_eq!(fixture.ticket(&id).await.reply_email, ANN);
    let offer = fixture.service.offer_address(&conversation, BOB, true, true, &call);
    commit(&fixture, offer.await.unwrap()).await;
    fixture.pass(0).await;

    let ticket = fixture.ticket(&id).await;
    assert_eq!((ticket.reach(), &*ticket.reply_email), (Reach::EmailUnconfirmed, BOB));
    let next = fixture.call_as(ann(), GetMyEmailRequest::default()).await.unwrap().email.unwrap();
    assert_eq!(next.address, BOB);
}

#[tokio::test(start_paused = true)]
async fn link_that_has_failed_is_not_shown_as_sent() {
    let fixture = Fixture::start();
    let (_, id) = leave_message(&fixture).await;
    set(&fixture, ann(), ANN).await.unwrap();
    let link = mails(&fixture, "confirmation/").remove(0);
    let bounce = Delivery::Failed("no such user".to_owned());
    fixture.service.report_delivery(&link.thread, link.sequence, &bounce, None).await.unwrap();
    fixture.pass(1).await;
    let ticket = fixture.ticket(&id).await;
    assert!(ticket.link_withheld && ticket.link_failed);

    // A late report about the first link says nothing about the next.
    answer_unread(&fixture, &id).await;
    assert_eq!(tokens_for(&fixture, ANN).len(), 2);
    fixture.service.report_delivery(&link.thread, link.sequence, &bounce, None).await.unwrap();
    fixture.pass(1).await;
    let ticket = fixture.ticket(&id).await;
    assert!(!ticket.link_withheld && !ticket.link_failed);
}

const BROWSER: &str = "anonymous:library";

/// Stores a visitor's request as release 0.3.0 left it, with the browser's latest confirmed address.
async fn put_old_request(fixture: &Fixture, name: &str, address: &str) -> String {
    let id = fixture.requested("web-us", BROWSER).await;
    let (cell, found) = fixture.service.read(&id).await.unwrap();
    let TicketRecord { ticket, last_sequence, routing, exchange, clock, .. } = found.value;
    let mut ticket = ticket.unwrap();
    ticket.set_channel(TicketChannel::Chat);
    name.clone_into(&mut ticket.customer_name);
    address.clone_into(&mut ticket.reply_email);
    ticket.set_reach(if address.is_empty() { Reach::WidgetOnly } else { Reach::Email });

    let ticket = Some(ticket);
    let old =
        TicketRecord { ticket, last_sequence, routing, exchange, clock, ..Default::default() };
    let mut writes = Transaction::default();
    writes.put(&old);
    fixture.memory.groups[cell as usize].commit(writes);
    fixture.clock.advance_ms(1_000);
    id
}

/// Confirms Ann's address at the browser, and stores two old requests with it under these names.
async fn share_browser(fixture: &Fixture, names: [&str; 2]) -> [String; 2] {
    set(fixture, customer("web-us", BROWSER), ANN).await.unwrap();
    confirm(fixture, token(fixture)).await.unwrap();
    [put_old_request(fixture, names[0], ANN).await, put_old_request(fixture, names[1], ANN).await]
}

#[tokio::test(start_paused = true)]
async fn request_whose_address_was_overwritten_is_not_the_next_persons() {
    let fixture = Fixture::start();
    let [first, second] = share_browser(&fixture, ["Bob", "Ann"]).await;

    let holders = fixture.service.holders(ANN).await.unwrap();
    let confirmations = holders.iter().map(|holder| match holder.usage {
        AddressUse::Request { is_confirmed, .. } => Some(is_confirmed),
        _ => None,
    });
    let mut confirmations = Vec::from_iter(confirmations);
    confirmations.sort();
    assert_eq!(confirmations, [Some(false), Some(true)]);

    assert!(answer_unread(&fixture, &first).await.is_empty());
    assert_eq!(fixture.ticket(&first).await.reach(), Reach::WidgetOnly);
    assert_eq!(answer_unread(&fixture, &second).await, [ANN]);
    let listed = fixture.call_as(customer("web-us", BROWSER), ListMyTicketsRequest::default());
    let listed = listed.await.unwrap().tickets;
    assert_eq!(Vec::from_iter(listed.into_iter().map(|ticket| ticket.ticket_id)), [second]);
}

#[tokio::test(start_paused = true)]
async fn old_requests_of_one_person_keep_their_address() {
    let fixture = Fixture::start();
    let [first, _] = share_browser(&fixture, ["Ann", "Ann"]).await;
    assert_eq!(answer_unread(&fixture, &first).await, [ANN]);
}

#[tokio::test(start_paused = true)]
async fn old_request_is_answered_at_the_address_in_its_visitors_details() {
    const BOB: &str = "bob@example.com";
    for is_shared in [false, true] {
        let fixture = Fixture::start();
        let id = if is_shared {
            let [first, _] = share_browser(&fixture, ["Bob", "Ann"]).await;
            first
        } else {
            put_old_request(&fixture, "Bob", "").await
        };
        let link = |record: &mut TicketRecord| {
            record.ticket.get_or_insert_default().conversation_ids = vec!["c1-900".to_owned()];
        };
        fixture.context.store.amend(1, &id, link).await.unwrap();
        fixture.others.entered.lock().insert("c1-900".to_owned(), "Bob@Example.com".to_owned());

        assert!(answer_unread(&fixture, &id).await.is_empty());
        let ticket = fixture.ticket(&id).await;
        assert_eq!((ticket.reach(), &*ticket.reply_email), (Reach::EmailUnconfirmed, BOB));
        assert_eq!(ticket.hidden_from_customer, is_shared);
        confirm(&fixture, tokens_for(&fixture, BOB).remove(0)).await.unwrap();
        fixture.pass(1).await;
        assert_eq!(recipients(&fixture, &id), [BOB]);
    }
}

#[tokio::test(start_paused = true)]
async fn staff_see_that_an_old_request_has_lost_its_address_before_they_answer() {
    let fixture = Fixture::start();
    let [first, _] = share_browser(&fixture, ["Bob", "Ann"]).await;
    tokio::time::sleep(std::time::Duration::from_secs(15)).await;
    let ticket = fixture.ticket(&first).await;
    assert_eq!((&*ticket.reply_email, ticket.hidden_from_customer), ("", true));
}
