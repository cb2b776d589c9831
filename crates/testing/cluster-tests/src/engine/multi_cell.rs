//! Tests of three sites with one cell each: any available agent can serve a customer, regardless of
//! the customer's home cell.

use std::time::Duration;

use client::api::{OpenRequest, SendRequest};
use client::{AgentLogin, AgentSession, AgentSessionEvent, Client};
use platform::{Env, memory};
use server::dev::{DevCluster, DevOptions, SITES};
use tokio::time::timeout;

use crate::engine::conversations::{
    WAIT, accept_by_any, client_of, env_with_running_clock, formed_with, open_conversation,
    open_conversation_as, read_until, texts,
};
use crate::operations::dev_cluster::status_until;

pub(crate) async fn start_with_cell_per_site(env: &Env) -> DevCluster {
    let options = DevOptions { one_cell: false, ..DevOptions::default() };
    let dev = formed_with(env, options).await;
    let wanted = |status: &proto_api::v1::GetStatusResponse| {
        let cells = status.groups.iter().filter(|group| group.group != "control");
        cells.filter(|group| !group.leader.is_empty()).count() == SITES.len()
    };
    status_until(env, &dev.nodes()[0], wanted).await;
    dev
}

pub(crate) fn sign_in(client: &Client, agent: &str) -> AgentSession {
    client.agent().start_session(AgentLogin {
        agent: agent.to_owned(),
        device_id: String::new(),
        session: 0,
        ready: true,
    })
}

/// Reads agent session events until one matches `wanted`.
async fn wait_for_event(
    session: &mut AgentSession,
    wanted: impl Fn(&AgentSessionEvent) -> bool,
) -> AgentSessionEvent {
    let reading = async {
        while let Some(event) = session.next().await {
            if wanted(&event) {
                return event;
            }
        }
        panic!("the session ended before the expected event");
    };
    timeout(WAIT, reading).await.expect("the expected event arrives")
}

#[tokio::test(start_paused = true)]
async fn cells_are_created_without_waiting_for_other_cells_leaders() {
    let env = memory::env(57);
    let options = DevOptions { one_cell: false, ..DevOptions::default() };
    let dev = formed_with(&env, options).await;
    let all = async {
        while dev.nodes()[0].inspector().control().cells.len() < SITES.len() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    // From here on, a supervisor command for all cells reaches every one of them.
    timeout(Duration::from_millis(500), all)
        .await
        .expect("every site has its cell as soon as the cluster serves clients");
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn remote_agent_serves_whole_conversation() {
    let (env, _) = env_with_running_clock(51);
    let dev = start_with_cell_per_site(&env).await;
    let addresses = dev.api_addresses();
    // The agent's home is Frankfurt, but she connects through Shanghai. The customer's home is
    // Virginia.
    let (agents, customers) = (client_of(&env, &addresses[..1]), client_of(&env, &addresses[1..2]));
    let session = sign_in(&agents, "anna-becker");
    let id = open_conversation(&customers).await;
    let mut conversation = customers.customer().stream_conversation(&id, 0);
    let (mut session, epoch) = accept_by_any(vec![session], &env, &id).await;
    session.reply(&id, epoch, "how can I help?").await.unwrap();
    read_until(&mut conversation, "how can I help?").await;
    conversation.send("where is my parcel?").await.unwrap();
    wait_for_event(
        &mut session,
        |event| matches!(event, AgentSessionEvent::Item { conversation_id, .. } if *conversation_id == id),
    )
    .await;
    // Without the time to read it, the question would return in a new conversation.
    tokio::time::sleep(Duration::from_secs(3)).await;
    session.reply(&id, epoch, "in Leipzig").await.unwrap();
    session.close(&id, epoch, "found").await.unwrap();
    session.finish_wrap_up(&id, epoch).await.unwrap();
    wait_for_event(
        &mut session,
        |event| matches!(event, AgentSessionEvent::Removed(gone) if gone.conversation_id == id),
    )
    .await;
    wait_for_event(
        &mut session,
        |event| matches!(event, AgentSessionEvent::Agent(agent) if agent.used_units == 0),
    )
    .await;
    let readers = client_of(&env, &addresses[2..]);
    let expected = ["hello", "how can I help?", "where is my parcel?", "in Leipzig"];
    assert_eq!(texts(&readers, &id).await, expected);
    dev.shutdown().await;
}

/// Opens an English conversation about flights on the given channel account.
pub(crate) async fn open_about_flights(client: &Client, account: &str) -> String {
    let request = OpenRequest {
        account: account.to_owned(),
        customer: format!("traveller-{account}"),
        language: "en".to_owned(),
        topics: vec!["flights".to_owned()],
        text: "hello".to_owned(),
        ..OpenRequest::default()
    };
    let opened = client.customer().open(request).await;
    opened.unwrap().conversation_id
}

#[tokio::test(start_paused = true)]
async fn agent_capacity_is_enforced_across_cells() {
    let env = memory::env(52);
    let dev = start_with_cell_per_site(&env).await;
    let client = client_of(&env, &dev.api_addresses());
    let mut ids = Vec::new();
    for account in ["web-cn", "web-de", "web-us"] {
        ids.push(open_about_flights(&client, account).await);
    }
    // This agent is a trainee with a capacity of two chats.
    let mut session = sign_in(&client, "tobias-lang");
    let (mut held, mut most) = (Vec::new(), 0);
    let mut finished = Vec::new();
    while finished.len() < ids.len() {
        match wait_for_event(&mut session, |_| true).await {
            AgentSessionEvent::Offer(offer) => drop(session.accept(&offer).await.unwrap()),
            AgentSessionEvent::Agent(agent) => {
                most = most.max(agent.used_units);
                assert_eq!(agent.used_units, 25 * agent.conversations);
            }
            AgentSessionEvent::Assigned(conversation) => {
                held.push(conversation.conversation.unwrap());
                let is_last = finished.len() + held.len() == ids.len();
                let done = held.len() - usize::from(!is_last);
                for summary in held.drain(..done) {
                    let (id, epoch) = (summary.conversation_id, summary.owner_epoch);
                    session.close(&id, epoch, "done").await.unwrap();
                    session.finish_wrap_up(&id, epoch).await.unwrap();
                    finished.push(id);
                }
            }
            _ => {}
        }
    }
    assert_eq!(most, 50, "at most two conversations at a time across all cells");
    finished.sort();
    ids.sort();
    assert_eq!(finished, ids);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn conversation_survives_loss_of_customer_or_agent_site() {
    for lost in [1, 2] {
        let env = memory::env(53);
        let dev = start_with_cell_per_site(&env).await;
        let client = client_of(&env, &dev.api_addresses()[..1]);
        let session = sign_in(&client, "anna-becker");
        let id = open_conversation_as(&client, "joe").await;
        let mut conversation = client.customer().stream_conversation(&id, 0);
        let (session, epoch) = accept_by_any(vec![session], &env, &id).await;
        session.reply(&id, epoch, "before").await.unwrap();
        read_until(&mut conversation, "before").await;
        dev.nodes()[lost].kill().await;
        timeout(WAIT, session.reply(&id, epoch, "after"))
            .await
            .expect("the reply is acknowledged")
            .unwrap();
        read_until(&mut conversation, "after").await;
        timeout(WAIT, conversation.send("thanks"))
            .await
            .expect("the message is acknowledged")
            .unwrap();
        assert_eq!(texts(&client, &id).await, ["hello", "before", "after", "thanks"]);
        for at in [0, 3 - lost] {
            dev.nodes()[at].kill().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn conversation_on_hold_is_reassigned_when_remote_agent_signs_out() {
    let env = memory::env(54);
    let dev = start_with_cell_per_site(&env).await;
    let client = client_of(&env, &dev.api_addresses());
    let id = open_conversation(&client).await;
    let (session, epoch) = accept_by_any(vec![sign_in(&client, "anna-becker")], &env, &id).await;
    session.hold(&id, epoch).await.unwrap();
    session.log_out().await.unwrap();
    let (session, epoch) = accept_by_any(vec![sign_in(&client, "noah-bennett")], &env, &id).await;
    session.reply(&id, epoch, "here I am").await.unwrap();
    assert_eq!(texts(&client, &id).await, ["hello", "here I am"]);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn conversation_is_reassigned_when_remote_agent_cell_is_unresponsive() {
    let env = memory::env(55);
    let dev = start_with_cell_per_site(&env).await;
    let client = client_of(&env, &dev.api_addresses());
    let id = open_conversation(&client).await;
    let (session, epoch) = accept_by_any(vec![sign_in(&client, "anna-becker")], &env, &id).await;
    session.reply(&id, epoch, "let me see").await.unwrap();

    acd::arm_defects();
    // This message halts every replica of the Frankfurt cell, which is Anna's home cell.
    let poison = SendRequest {
        conversation_id: open_about_flights(&client, "web-de").await,
        text: "\u{2620} evolve".to_owned(),
        ..SendRequest::default()
    };
    let customer = client.customer();
    let sent = timeout(Duration::from_millis(500), customer.send(poison)).await;
    assert!(!matches!(sent, Ok(Ok(_))), "no replica can have applied the entry");

    tokio::time::sleep(WAIT).await;
    let (session, epoch) = accept_by_any(vec![sign_in(&client, "noah-bennett")], &env, &id).await;
    session.reply(&id, epoch, "here I am").await.unwrap();
    assert_eq!(texts(&client, &id).await, ["hello", "let me see", "here I am"]);
    for node in dev.nodes() {
        node.kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn remote_agent_adds_note_to_conversation_they_do_not_own() {
    let env = memory::env(54);
    let dev = start_with_cell_per_site(&env).await;
    let client = client_of(&env, &dev.api_addresses());
    let id = open_conversation(&client).await;
    let agent = client.agent();
    let log_in = client::api::LogInRequest {
        agent: "anna-becker".to_owned(),
        request_id: "login".to_owned(),
        device_id: "desk".to_owned(),
        status: Some(client::api::AgentStatus { ready: false, reason: "training".to_owned() }),
        ..Default::default()
    };
    let session = agent.log_in(log_in).await.unwrap().session;
    let note = |session: u64| client::api::AddNoteRequest {
        agent: "anna-becker".to_owned(),
        session,
        conversation_id: id.clone(),
        request_id: format!("note-{session}"),
        text: "a regular customer".to_owned(),
        ..Default::default()
    };
    agent.add_note(note(session)).await.unwrap();
    let stale = agent.add_note(note(session + 1)).await;
    stale.expect_err("her own cell does not know the session");
    dev.shutdown().await;
}
