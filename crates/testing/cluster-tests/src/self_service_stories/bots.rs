//! Tests in which a visitor talks to a bot.

use std::time::Duration;

use client::Client;
use client::api::{ConversationState, ErrorReason, OpenRequest, SendRequest};
use platform::memory;
use self_service::bots::v1 as api;
use tokio::time::{sleep, timeout};

use crate::access::visitors::visitor;
use crate::engine::conversations::{WAIT, addresses_leader_last, client_of, formed, texts};

async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(WAIT, waiting).await.expect("the bot acts");
}

/// Opens a conversation, and waits for the bot's greeting.
async fn greeted(visitor: &Client) -> String {
    let open = OpenRequest { text: "Hello".to_owned(), ..OpenRequest::default() };
    let id = visitor.customer().open(open).await.unwrap().conversation_id;
    until(async || texts(visitor, &id).await.len() == 2).await;
    id
}

/// Waits until a conversation is in its queue, and returns its notes.
async fn queued(admin: &Client, id: &str) -> Vec<String> {
    let read = async || admin.supervisor().transcript(id).await.unwrap();
    until(async || read().await.conversation.state() == ConversationState::Queued).await;
    let notes = read().await.notes.into_iter();
    notes.map(|note| note.text).collect()
}

#[tokio::test(start_paused = true)]
async fn bot_collects_a_field_and_hands_off_across_a_leader_change() {
    let env = memory::env(4051);
    let dev = formed(&env, false).await;
    let (order, leader) = addresses_leader_last(&dev).await;
    let admin = client_of(&env, &order[..2]);
    let bot = api::Bot {
        enabled: true,
        fields: vec![api::BotField {
            name: "Booking".to_owned(),
            questions: [("en".to_owned(), "Which booking?".to_owned())].into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let set =
        api::SetBotRequest { account: "web-us".to_owned(), bot: Some(bot), ..Default::default() };
    admin.call(set).await.unwrap();
    let control = || dev.nodes()[leader].store().local_control().0;
    until(async || control().of_kind("bot_account").next().is_some()).await;
    let ann = visitor(&env, &order[..2]).await;
    let bob = visitor(&env, &order[..2]).await;
    let (id, other) = (greeted(&ann).await, greeted(&bob).await);
    let send = |text: &str| SendRequest {
        conversation_id: id.clone(),
        text: text.to_owned(),
        ..SendRequest::default()
    };

    ann.call(send("0")).await.unwrap();
    dev.nodes()[leader].kill().await;
    until(async || texts(&ann, &id).await.len() == 4).await;
    let choices = || api::GetBotChoicesRequest { conversation_id: id.clone() };
    assert_eq!(ann.call(choices()).await.unwrap().choices, ["Skip"]);
    let foreign = bob.call(choices()).await.unwrap_err();
    assert_eq!(foreign.reason, ErrorReason::ConversationNotFound);
    ann.call(send("MT-4711")).await.unwrap();

    let note = "Bot handoff: the customer asked for a person\n\
                Collected, not verified:\n- Booking: MT-4711";
    assert_eq!(queued(&admin, &id).await, [note]);
    assert_eq!(texts(&ann, &id).await.len(), 6);
    let delete = api::DeleteBotRequest { account: "web-us".to_owned(), ..Default::default() };
    admin.call(delete).await.unwrap();
    let note = "Bot handoff: the bot was disabled";
    assert_eq!(queued(&admin, &other).await, [note]);
    for at in [1, 2] {
        dev.nodes()[(leader + at) % 3].kill().await;
    }
}
