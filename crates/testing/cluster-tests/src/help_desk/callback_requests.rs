//! Tests in which visitors ask for a callback instead of waiting.

use std::time::Duration;

use client::api::{ErrorReason, OpenRequest};
use contact::callbacks::v1 as api;
use platform::memory;
use tokio::time::{sleep, timeout};

use crate::access::visitors::visitor;
use crate::engine::conversations::{WAIT, client_of, formed_with, slow_heartbeat_options, texts};

#[tokio::test(start_paused = true)]
async fn visitors_ask_for_a_call_with_and_without_a_waiting_conversation() {
    let env = memory::env(381);
    let dev = formed_with(&env, slow_heartbeat_options()).await;
    let addresses = &dev.api_addresses()[..1];
    let admin = client_of(&env, addresses);
    let settings = api::SetCallbackSettingsRequest {
        account: "web-us".to_owned(),
        settings: Some(api::CallbackSettings { phone: true }),
        ..Default::default()
    };
    admin.call(settings).await.unwrap();
    let ann = visitor(&env, addresses).await;
    let bob = visitor(&env, addresses).await;
    let offered = async {
        let ask = api::GetCallbackOfferRequest::default;
        while !ann.call(ask()).await.unwrap().phone {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(WAIT, offered).await.unwrap();
    let open = OpenRequest { text: "hello".to_owned(), ..OpenRequest::default() };
    let waiting = ann.customer().open(open).await.unwrap().conversation_id;
    let call_me = |conversation_id: &str| api::RequestCallbackRequest {
        conversation_id: conversation_id.to_owned(),
        phone: "+1 202 555 0100".to_owned(),
        text: "call me".to_owned(),
        ..Default::default()
    };

    let foreign = bob.call(call_me(&waiting)).await.unwrap_err();
    assert_eq!(foreign.reason, ErrorReason::ConversationNotFound);
    ann.call(call_me(&waiting)).await.unwrap();
    let opened = bob.call(call_me("")).await.unwrap().conversation_id;

    assert_eq!(texts(&ann, &waiting).await, ["hello", "call me"]);
    assert_eq!(texts(&bob, &opened).await, ["call me"]);
    let listed = admin.call(api::ListCallbacksRequest::default()).await.unwrap();
    assert_eq!(listed.callbacks.len(), 2);
    for callback in listed.callbacks {
        let found = admin.supervisor().transcript(&callback.conversation_id).await;
        assert!(found.unwrap().conversation.asynchronous);
        assert_eq!(callback.phone, "+12025550100");
    }
    dev.shutdown().await;
}
