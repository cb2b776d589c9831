//! Names a customer with a residency wherever staff would, and looks for the name in the files of a
//! node at an excluded site.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::Client;
use client::api::OpenRequest;
use platform::Env;
use platform::memory::{self, MemoryDisk};
use server::dev::DevOptions;
use tickets::v1::{
    AddBlockRequest, BlockKind, ListBlocksRequest, ListTicketViewsRequest, SaveTicketViewRequest,
    TicketFilter, TicketView,
};
use workforce::coaching::v1::{AssignTrainingRequest, ListTrainingRequest};
use workforce::quality::v1::{
    AssignReviewTrainingRequest, GetReviewRequest, ReviewAnswer, ScoreReviewRequest,
};

use crate::engine::conversations::{accept_by_any, client_of, formed_with, start_agent_sessions};
use crate::help_desk::channel_failover::until;
use crate::management::quality_stories::sample_every_conversation;
use crate::operations::late_site::{four_site_config, join_site_on};
use crate::privacy::erasure_canary::{KEPT, all_of, canary, grep};

const ACCOUNT: &str = r#"
[channel_account.restricted]
channel = "web"
site = "iad"
queue = "account-en"
residency = ["fra", "iad", "sha"]
"#;

/// Lets the customer chat, and returns the ID of the chat's submitted review.
async fn reviewed_chat(env: &Env, client: &Client) -> String {
    sample_every_conversation(client).await;
    let sessions = start_agent_sessions(client);
    let open = OpenRequest {
        account: "restricted".to_owned(),
        customer: canary("address"),
        display_name: canary("name"),
        language: "en".to_owned(),
        text: canary("chat"),
        ..OpenRequest::default()
    };
    let id = client.customer().open(open).await.unwrap().conversation_id;
    let (session, epoch) = accept_by_any(sessions, env, &id).await;
    session.reply(&id, epoch, &canary("reply")).await.unwrap();
    session.close(&id, epoch, "answered").await.unwrap();

    let read = async || client.call(GetReviewRequest { review_id: id.clone() }).await.ok()?.review;
    let score = ScoreReviewRequest {
        review_id: id.clone(),
        revision: until("the conversation is sampled", read).await.revision,
        answers: vec![ReviewAnswer::Partly.into(); 7],
        ..Default::default()
    };
    client.call(score).await.unwrap();
    id
}

#[tokio::test(start_paused = true)]
async fn what_staff_write_about_a_customer_reaches_no_excluded_disk() {
    let env = memory::env(4113);
    let routing_config = Some(format!("{}{ACCOUNT}", four_site_config()));
    let options = DevOptions { one_cell: false, routing_config, ..DevOptions::default() };
    let dev = formed_with(&env, options).await;
    let machine = Env { disk: Arc::new(MemoryDisk::default()), ..env.clone() };
    let gru = join_site_on(&machine, &dev, "gru").await;
    let review_id = reviewed_chat(&env, &client_of(&env, &dev.api_addresses())).await;

    // The excluded node itself receives the calls, and so audits them.
    let client = client_of(&env, &[gru.addresses().api.to_string()]);
    let title = canary("subject");
    let training =
        AssignReviewTrainingRequest { review_id, title, minutes: 30, ..Default::default() };
    client.call(training).await.unwrap();
    let filter = Some(TicketFilter { query: canary("question"), ..Default::default() });
    let view = Some(TicketView { name: canary("topic"), filter, ..Default::default() });
    client.call(SaveTicketViewRequest { view, ..Default::default() }).await.unwrap();
    let value = format!("{}@example.com", canary("address"));
    let block = AddBlockRequest { kind: BlockKind::Email.into(), value, ..Default::default() };
    client.call(block).await.unwrap();

    // General training is in the control group, which proves that the search finds what is there.
    let general = AssignTrainingRequest {
        agent: "rosa".to_owned(),
        title: canary(KEPT),
        minutes: 30,
        ..Default::default()
    };
    client.call(general).await.unwrap();

    let shown = format!(
        "{:?}{:?}{:?}",
        client.call(ListTrainingRequest::default()).await.unwrap(),
        client.call(ListTicketViewsRequest {}).await.unwrap(),
        client.call(ListBlocksRequest::default()).await.unwrap(),
    );
    for word in ["subject", "question", "topic", "address"] {
        assert!(shown.contains(&canary(word)), "{word}");
    }

    // The audit entries and the workers' records follow within seconds.
    tokio::time::sleep(Duration::from_secs(10)).await;
    let matches = grep(&machine, Path::new("/")).await;
    assert_eq!(all_of(&matches), [KEPT].into(), "{matches:?}");
    gru.kill().await;
    dev.shutdown().await;
}
