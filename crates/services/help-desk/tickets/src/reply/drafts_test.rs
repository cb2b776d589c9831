//! Tests of drafts, and of the audience of a reply that a later mail has crossed.

use kit::{DataSubject, PersonalData as _, Transaction};
use proto_api::v1::ErrorReason;

use crate::conversation::sync_test::answer;
use crate::edit::service_test::list;
use crate::fixture_test::{Fixture, GRACE, address};
use crate::reply::mail_test::{ANN, deliver, mail, person, reply_with, to};
use crate::stored::{DraftRecord, TicketRecord};
use crate::v1::{TicketStatus as Status, *};

const BOB: &str = "bob@example.com";

fn saving(ticket_id: &str, content: &str, saved_wall_ms: u64) -> SaveDraftRequest {
    let draft = Draft {
        ticket_id: ticket_id.to_owned(),
        version_id: "v".to_owned(),
        content: content.to_owned(),
        saved_wall_ms,
        note: false,
    };
    SaveDraftRequest { draft: Some(draft), account: "mail-us".to_owned(), ..Default::default() }
}

async fn listed(fixture: &Fixture, user: &str) -> Vec<String> {
    let drafts = fixture.call(user, ListDraftsRequest::default()).await.unwrap().drafts;
    drafts.into_iter().map(|draft| draft.content).collect()
}

/// Returns a ticket in which Ann has copied Bob.
async fn ask_with_bob(fixture: &Fixture) -> String {
    deliver(fixture, ANN, "mail:a", mail(ANN, "one", |mail| mail.cc = vec![person(BOB)])).await
}

#[tokio::test(start_paused = true)]
async fn draft_is_private_and_a_stale_save_does_not_replace_it() {
    let fixture = Fixture::start();
    let id = ask_with_bob(&fixture).await;
    let revision = fixture.ticket(&id).await.revision;
    let first = fixture.call("root", saving(&id, "one", 0)).await.unwrap().saved_wall_ms;
    fixture.call("root", saving(&id, "two", first)).await.unwrap();
    let stale = fixture.call("root", saving(&id, "stale", first)).await;
    assert_eq!(stale, Err(ErrorReason::Conflict));
    assert_eq!(fixture.read("root", &id).await.unwrap().drafts[0].content, "two");
    assert_eq!(listed(&fixture, "root").await, ["two"]);
    assert_eq!(fixture.read(GRACE, &id).await.unwrap().drafts, []);
    assert!(listed(&fixture, GRACE).await.is_empty());
    assert_eq!(fixture.ticket(&id).await.revision, revision);
    assert_eq!(fixture.call("root", saving("T1-999", "lost", 0)).await, Err(ErrorReason::NotFound));
}

#[tokio::test(start_paused = true)]
async fn sent_draft_does_not_come_back() {
    let fixture = Fixture::start();
    let id = ask_with_bob(&fixture).await;
    let saved = fixture.call("root", saving(&id, "Tonight", 0)).await.unwrap().saved_wall_ms;
    fixture.call("root", answer(&id, Status::Open)).await.unwrap();
    assert_eq!(listed(&fixture, "root").await, ["Tonight"], "another reply leaves it");
    let reply = ReplyToTicketRequest { from_draft: true, ..answer(&id, Status::Open) };
    fixture.call("root", reply).await.unwrap();
    for known in [0, saved] {
        let late = fixture.call("root", saving(&id, "Tonight", known)).await;
        assert_eq!(late, Err(ErrorReason::Conflict));
    }
    assert!(listed(&fixture, "root").await.is_empty());

    fixture.call("root", saving("", "Dear Ann", 0)).await.unwrap();
    let new = SendNewMailRequest {
        account: "mail-us".to_owned(),
        text: "Dear Ann".to_owned(),
        mail: to(&[ANN]).map(|mail| NewMail { subject: "Refund".to_owned(), ..mail }),
        from_draft: true,
        ..Default::default()
    };
    fixture.call("root", new).await.unwrap();
    assert_eq!(listed(&fixture, "root").await, [""]);
}

#[tokio::test(start_paused = true)]
async fn unsent_text_in_a_ticket_does_not_expire() {
    let fixture = Fixture::start();
    let id = ask_with_bob(&fixture).await;
    fixture.call("root", saving(&id, "For Ann", 0)).await.unwrap();
    fixture.pass(60 * kit::DAY_MS).await;
    assert_eq!(listed(&fixture, "root").await, ["For Ann"]);
}

#[tokio::test(start_paused = true)]
async fn drafts_are_erased_with_their_ticket_and_with_a_recipient() {
    let fixture = Fixture::start();
    let id = ask_with_bob(&fixture).await;
    fixture.call("root", saving(&id, "For Ann", 0)).await.unwrap();
    let recipients = list(&["Bob@example.com"]);
    let new_mail = SaveDraftRequest { recipients, ..saving("", "For Bob", 0) };
    fixture.call("root", new_mail).await.unwrap();
    let subject = |who| DataSubject { identity: address("mail-us", who), ..Default::default() };
    fixture.service.erase(&subject(BOB)).await.unwrap();
    assert_eq!(listed(&fixture, "root").await, ["For Ann"]);
    fixture.service.erase(&subject(ANN)).await.unwrap();
    assert_eq!(fixture.records(1).all::<DraftRecord>().unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn draft_that_is_saved_while_its_ticket_is_being_deleted_is_erased() {
    let fixture = Fixture::start();
    let id = ask_with_bob(&fixture).await;
    // The erasure has listed the ticket's parts before the save, and commits after it.
    let mut deletion = Transaction::default();
    deletion.delete::<TicketRecord>(&id);
    fixture.call("root", saving(&id, "Her card ends in 4242", 0)).await.unwrap();
    fixture.service.context.store.commit(1, deletion).await.unwrap();

    let ann = DataSubject { identity: address("mail-us", ANN), ..Default::default() };
    fixture.service.erase(&ann).await.unwrap();
    assert_eq!(fixture.records(1).all::<DraftRecord>().unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn later_mail_neither_redirects_a_reply_nor_is_quoted_by_it() {
    let fixture = Fixture::start();
    let id = ask_with_bob(&fixture).await;
    let seen_sequence = fixture.ticket(&id).await.last_sequence;
    deliver(&fixture, ANN, "mail:a", mail(BOB, "two", |mail| mail.cc = vec![person(ANN)])).await;
    let unaddressed = ReplyToTicketRequest { seen_sequence, ..answer(&id, Status::Open) };
    assert_eq!(fixture.call("root", unaddressed).await, Err(ErrorReason::Conflict));
    assert!(fixture.sent().iter().all(|sent| sent.text != "Tonight"));

    let to_ann = to(&[ANN]).map(|mail| NewMail { answered_sequence: seen_sequence, ..mail });
    let sent = reply_with(&fixture, &id, to_ann).await;
    assert_eq!((sent.to.len(), sent.cc.len()), (0, 0), "it goes to the customer alone");
    assert_eq!(sent.quoted_text, "one");
}
