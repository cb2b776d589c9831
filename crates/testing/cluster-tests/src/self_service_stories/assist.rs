//! Tests in which an agent serves a customer in another language, with a fake model server.

use auth::v1::{AddUserRequest, SignInRequest};
use client::AgentLogin;
use client::api::agent_session_request::Request;
use client::api::transcript_item::Content;
use client::api::{OpenRequest, ReplyRequest, Role};
use platform::{Env, memory};
use self_service::assist::v1 as api;
use serde_json::{Value, json};
use server::dev::DevOptions;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::access::audit_log::recorded;
use crate::engine::conversations::{
    accept_by_any, addresses_leader_last, client_of, formed_with, texts,
};

/// An agent in Shanghai who speaks only Chinese.
const AGENT: &str = "chen-jing";
const QUESTION: &str = "Wo ist mein Koffer?";
const TYPED: &str = "在上海。";

/// Answers a chat completion as a model that can translate two sentences.
fn translate(request: &Value) -> Value {
    let content = |at: usize| request["messages"][at]["content"].as_str().unwrap();
    let translation = match content(1) {
        QUESTION if content(0).contains("Chinese") => "我的行李箱在哪里？",
        TYPED if content(0).contains("German") => "In Shanghai.",
        _ => "",
    };
    json!({"choices": [{"message": {"content": translation}}]})
}

/// Serves [`translate`], and returns the base URL.
#[allow(clippy::disallowed_types, reason = "models are called over real sockets")]
async fn start_model(env: &Env) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/v1", listener.local_addr().unwrap());
    let serve = async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut received = Vec::new();
            let request = loop {
                assert_ne!(stream.read_buf(&mut received).await.unwrap(), 0);
                let text = String::from_utf8_lossy(&received);
                if let Some(Ok(body)) = text.split_once("\r\n\r\n").map(|it| it.1.parse()) {
                    break body;
                }
            };
            let response = format!("HTTP/1.0 200 OK\r\n\r\n{}", translate(&request));
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    };
    env.edge.spawn("model server", serve).detach();
    url
}

/// Returns the sample configuration with the overflow step from the guide to agent assist.
fn with_overflow_to_other_languages() -> DevOptions {
    let german = "languages = { de = 4 }\noverflow = [{ after = \"10m\", any_agent = true }]";
    let opened = "languages = { de = 4 }\noverflow = [\
        { after = \"2m\", site_degraded = true, languages = { de = 0 }, any_agent = true }]";
    assert!(codec::routing_toml::SAMPLE.contains(german));
    DevOptions {
        routing_config: Some(codec::routing_toml::SAMPLE.replace(german, opened)),
        ..DevOptions::default()
    }
}

async fn enable_translation(admin: &client::Client, url: String) {
    let settings = api::SetAssistSettingsRequest {
        endpoints: vec![api::ModelEndpoint {
            name: "local".to_owned(),
            url,
            allow_private_host: true,
            chat_model: "fake".to_owned(),
            ..Default::default()
        }],
        features: Some(api::AssistFeatures { translation: true, ..Default::default() }),
        ..Default::default()
    };
    admin.call(settings).await.unwrap();
}

/// Adds an admin, and returns a client that is signed in as them.
async fn new_admin(admin: &client::Client, name: &str) -> client::Client {
    let password = "correct horse battery";
    let add = AddUserRequest {
        name: name.to_owned(),
        role: Role::Admin.into(),
        password: password.to_owned(),
        ..Default::default()
    };
    admin.call(add).await.unwrap();
    let sign_in = SignInRequest {
        name: name.to_owned(),
        password: password.to_owned(),
        ..Default::default()
    };
    admin.with_token(&admin.call(sign_in).await.unwrap().token).unwrap()
}

#[tokio::test(start_paused = true)]
async fn shanghai_serves_a_german_customer_and_the_originals_survive_a_failover() {
    let env = memory::env(407);
    let dev = formed_with(&env, with_overflow_to_other_languages()).await;
    let (addresses, leader) = addresses_leader_last(&dev).await;
    let client = client_of(&env, &addresses);
    enable_translation(&client, start_model(&env).await).await;
    let session = client.agent().start_session(AgentLogin {
        agent: AGENT.to_owned(),
        device_id: String::new(),
        session: 0,
        ready: true,
    });
    let open = OpenRequest {
        account: "web-de".to_owned(),
        customer: "erika".to_owned(),
        language: "de".to_owned(),
        text: QUESTION.to_owned(),
        ..OpenRequest::default()
    };
    let id = client.customer().open(open).await.unwrap().conversation_id;
    let (session, owner_epoch) = accept_by_any(vec![session], &env, &id).await;

    let items = client.supervisor().transcript(&id).await.unwrap().items;
    let question = (items.iter()).find(|it| matches!(it.content, Some(Content::Message(_))));
    let message = api::TranslateMessageRequest {
        conversation_id: id.clone(),
        sequence: question.unwrap().sequence,
        language: "zh".to_owned(),
        ..Default::default()
    };
    client.call(message).await.unwrap();
    let typed = api::TranslateReplyRequest {
        request_id: "reply".to_owned(),
        conversation_id: id.clone(),
        text: TYPED.to_owned(),
        language: "de".to_owned(),
        ticket_id: String::new(),
    };
    let translated = client.call(typed.clone()).await.unwrap();
    let reply = ReplyRequest {
        request_id: typed.request_id.clone(),
        conversation_id: id.clone(),
        owner_epoch,
        text: translated.translation.clone().unwrap().text,
        ..Default::default()
    };
    session.perform(Request::Reply(reply)).await.unwrap();
    dev.nodes()[leader].kill().await;

    assert_eq!(texts(&client, &id).await, [QUESTION, "In Shanghai."]);
    assert_eq!(client.call(typed).await.unwrap(), translated);
    let list = api::ListTranslationsRequest {
        conversation_id: id.clone(),
        page_token: String::new(),
        ..Default::default()
    };
    // A new user reads them, because the log omits a read that it has just recorded.
    let reader = new_admin(&client, "reader").await;
    let stored = reader.call(list).await.unwrap().translations;
    recorded(&client, "user:reader", "", &id).await;
    let stored = Vec::from_iter(stored.iter().map(|it| (&*it.text, &*it.original)));
    assert_eq!(stored, [("我的行李箱在哪里？", ""), ("In Shanghai.", TYPED)]);
}
