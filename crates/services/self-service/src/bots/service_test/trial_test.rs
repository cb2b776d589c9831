//! Tests that an admin's test shows the real dialogue, and leaves nothing behind.

use kit::{CONTROL_GROUP, Transaction};
use proto_api::v1::ErrorReason;

use super::{ACCOUNT, Fixture, enabled};
use crate::bots::stored::Definition;
use crate::bots::v1::{self, BotKind, MessageIntent, TestOutcome};

fn request(text: &str, verified: bool) -> v1::TestBotRequest {
    let language = "en".to_owned();
    v1::TestBotRequest { account: ACCOUNT.to_owned(), text: text.to_owned(), language, verified }
}

async fn test(fixture: &Fixture, text: &str, verified: bool) -> v1::TestBotResponse {
    fixture.call(&request(text, verified)).await.unwrap()
}

/// Stores a procedure whose title is its only example.
async fn define(fixture: &Fixture, name: &str, title: &str, changes: bool) {
    let procedure = v1::Procedure {
        name: name.to_owned(),
        titles: [("en".to_owned(), title.to_owned())].into(),
        enabled: true,
        examples: vec![title.to_owned()],
        url: "https://shop.example.com/orders".to_owned(),
        changes,
        ..v1::Procedure::default()
    };
    let mut writes = Transaction::default();
    writes.put(&Definition { procedure: Some(procedure) });
    fixture.context.store.commit(CONTROL_GROUP, writes).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_test_has_the_reply_of_a_real_conversation_and_its_articles() {
    let fixture = Fixture::new(enabled(BotKind::BuiltIn)).await;
    let question = "How many bags can I take?";
    let tested = test(&fixture, question, false).await;
    assert_eq!(tested.outcome(), TestOutcome::Answer);
    assert_eq!(tested.intent(), MessageIntent::Question);
    assert_eq!(tested.answer_threshold_percent, 75);
    assert!((75..100).contains(&tested.articles[0].confidence_percent));
    let real = fixture.say(&fixture.open(), question).await.replies.pop().unwrap();
    assert_eq!(tested.reply, real);

    let blank = fixture.call(&request(" ", false)).await;
    assert_eq!(blank, Err(ErrorReason::FieldInvalid));
}

#[tokio::test(start_paused = true)]
async fn a_test_records_no_unanswered_question() {
    let fixture = Fixture::new(enabled(BotKind::BuiltIn)).await;
    let question = "Which movies do you show on board?";
    assert_eq!(test(&fixture, question, false).await.outcome(), TestOutcome::Reply);
    assert!(fixture.unanswered().await.is_empty());
    fixture.say(&fixture.open(), question).await;
    assert_eq!(fixture.unanswered().await, ["which movies do you show on board"]);
}

#[tokio::test(start_paused = true)]
async fn a_test_stops_before_a_call_and_applies_the_rules_of_verification() {
    let fixture = Fixture::new(enabled(BotKind::BuiltIn)).await;
    define(&fixture, "track", "Track my parcel", false).await;
    define(&fixture, "close", "Close my account", true).await;

    let lookup = test(&fixture, "Track my parcel", true).await;
    assert_eq!((lookup.outcome(), lookup.action.as_str()), (TestOutcome::Call, "Track my parcel"));
    assert_eq!(lookup.procedures[0].example, "Track my parcel");
    let change = test(&fixture, "Close my account", true).await;
    assert_eq!(change.outcome(), TestOutcome::Procedure);
    assert_eq!(change.choices[0], "Yes, confirm");
    let refused = test(&fixture, "Close my account", false).await;
    assert_eq!(refused.handoff_reason, "the customer is not verified");
}

#[tokio::test(start_paused = true)]
async fn failed_tests_leave_the_circuit_closed() {
    let fixture = Fixture::new(enabled(BotKind::Llm)).await;
    for _ in 0..4 {
        let tested = test(&fixture, "About my bag: slow", false).await;
        assert_eq!(tested.outcome(), TestOutcome::Handoff);
    }
    fixture.reconnect_model();
    let replies = fixture.say(&fixture.open(), "About my bag: One is free.").await.replies;
    assert!(replies.last().unwrap().contains("One is free."), "{replies:?}");
}
