//! Tests of three sites with one cell each: any available agent can serve a customer, regardless of
//! the customer's home cell.

use std::time::Duration;

use client::api::{OpenRequest, SendRequest};
use client::{AgentDesk, Client, DeskEvent, DeskLogin};
use runtime::{Env, memory};
use tokio::time::timeout;

use super::dev_test::status_until;
use super::talk_test::{WAIT, client_of, formed_with, opened, opened_as, read_until, taken, texts};
use super::{Dev, DevOptions, SITES};

pub(crate) async fn with_a_cell_each(env: &Env) -> Dev {
    let options = DevOptions {
        one_cell: false,
        ..DevOptions::default()
    };
    let dev = formed_with(env, options).await;
    let wanted = |status: &pb::api::v1::GetStatusResponse| {
        let cells = status
            .groups
            .iter()
            .filter(|group| group.group != "control");
        cells.filter(|group| !group.leader.is_empty()).count() == SITES.len()
    };
    status_until(env, &dev.nodes()[0], wanted).await;
    dev
}

fn desk_of(client: &Client, agent: &str) -> AgentDesk {
    client.agent().desk(DeskLogin {
        agent: agent.to_owned(),
        device_id: String::new(),
        session: 0,
        ready: true,
    })
}

/// Reads agent session events until one matches `wanted`.
async fn until(desk: &mut AgentDesk, wanted: impl Fn(&DeskEvent) -> bool) -> DeskEvent {
    let reading = async {
        while let Some(event) = desk.next().await {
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
    let options = DevOptions {
        one_cell: false,
        ..DevOptions::default()
    };
    let dev = formed_with(&env, options).await;
    let all = async {
        while dev.nodes()[0].inside().control().cells.len() < SITES.len() {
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
    let env = memory::env(51);
    let dev = with_a_cell_each(&env).await;
    let addresses = dev.api_addresses();
    // The agent's home is Frankfurt, but she connects through Shanghai. The customer's home is
    // Virginia.
    let (agents, customers) = (
        client_of(&env, &addresses[..1]),
        client_of(&env, &addresses[1..2]),
    );
    let desk = desk_of(&agents, "anna-becker");
    let id = opened(&customers).await;
    let mut conversation = customers.customer().attach(&id, 0);
    let (mut desk, epoch) = taken(vec![desk], &env, &id).await;
    desk.reply(&id, epoch, "how can I help?").await.unwrap();
    read_until(&mut conversation, "how can I help?").await;
    conversation.send("where is my parcel?").await.unwrap();
    until(
        &mut desk,
        |event| matches!(event, DeskEvent::Item { conversation_id, .. } if *conversation_id == id),
    )
    .await;
    desk.close(&id, epoch, "found").await.unwrap();
    desk.finish_wrap_up(&id, epoch).await.unwrap();
    until(
        &mut desk,
        |event| matches!(event, DeskEvent::Gone(gone) if gone.conversation_id == id),
    )
    .await;
    until(
        &mut desk,
        |event| matches!(event, DeskEvent::Agent(agent) if agent.used == 0),
    )
    .await;
    let readers = client_of(&env, &addresses[2..]);
    assert_eq!(
        texts(&readers, &id).await,
        ["hello", "how can I help?", "where is my parcel?"]
    );
    dev.shutdown().await;
}

/// Opens an English conversation about flights on the given channel account.
pub(super) async fn about_flights(client: &Client, account: &str) -> String {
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
    let dev = with_a_cell_each(&env).await;
    let client = client_of(&env, &dev.api_addresses());
    let mut ids = Vec::new();
    for account in ["web-cn", "web-de", "web-us"] {
        ids.push(about_flights(&client, account).await);
    }
    // This agent is a trainee with a capacity of two chats.
    let mut desk = desk_of(&client, "tobias-lang");
    let (mut held, mut most) = (Vec::new(), 0);
    let mut finished = Vec::new();
    while finished.len() < ids.len() {
        match until(&mut desk, |_| true).await {
            DeskEvent::Offer(offer) => drop(desk.accept(&offer).await.unwrap()),
            DeskEvent::Agent(agent) => {
                most = most.max(agent.used);
                assert_eq!(agent.used, 25 * agent.conversations);
            }
            DeskEvent::Held(conversation) => {
                held.push(conversation.conversation.unwrap());
                let is_last = finished.len() + held.len() == ids.len();
                let done = held.len() - usize::from(!is_last);
                for summary in held.drain(..done) {
                    let (id, epoch) = (summary.conversation_id, summary.owner_epoch);
                    desk.close(&id, epoch, "done").await.unwrap();
                    desk.finish_wrap_up(&id, epoch).await.unwrap();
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
        let dev = with_a_cell_each(&env).await;
        let client = client_of(&env, &dev.api_addresses()[..1]);
        let desk = desk_of(&client, "anna-becker");
        let id = opened_as(&client, "joe").await;
        let mut conversation = client.customer().attach(&id, 0);
        let (desk, epoch) = taken(vec![desk], &env, &id).await;
        desk.reply(&id, epoch, "before").await.unwrap();
        read_until(&mut conversation, "before").await;
        dev.nodes()[lost].kill().await;
        timeout(WAIT, desk.reply(&id, epoch, "after"))
            .await
            .expect("the reply is acknowledged")
            .unwrap();
        read_until(&mut conversation, "after").await;
        timeout(WAIT, conversation.send("thanks"))
            .await
            .expect("the message is acknowledged")
            .unwrap();
        assert_eq!(
            texts(&client, &id).await,
            ["hello", "before", "after", "thanks"]
        );
        for at in [0, 3 - lost] {
            dev.nodes()[at].kill().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn conversation_on_hold_is_reassigned_when_remote_agent_signs_out() {
    let env = memory::env(54);
    let dev = with_a_cell_each(&env).await;
    let client = client_of(&env, &dev.api_addresses());
    let id = opened(&client).await;
    let (desk, epoch) = taken(vec![desk_of(&client, "anna-becker")], &env, &id).await;
    desk.hold(&id, epoch).await.unwrap();
    desk.log_out().await.unwrap();
    let (desk, epoch) = taken(vec![desk_of(&client, "noah-bennett")], &env, &id).await;
    desk.reply(&id, epoch, "here I am").await.unwrap();
    assert_eq!(texts(&client, &id).await, ["hello", "here I am"]);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn conversation_is_reassigned_when_remote_agent_cell_is_unresponsive() {
    let env = memory::env(55);
    let dev = with_a_cell_each(&env).await;
    let client = client_of(&env, &dev.api_addresses());
    let id = opened(&client).await;
    let (desk, epoch) = taken(vec![desk_of(&client, "anna-becker")], &env, &id).await;
    desk.reply(&id, epoch, "let me see").await.unwrap();

    domain::cell::arm_defects();
    // This message halts every replica of the Frankfurt cell, which is Anna's home cell.
    let poison = SendRequest {
        conversation_id: about_flights(&client, "web-de").await,
        text: "\u{2620} evolve".to_owned(),
        ..SendRequest::default()
    };
    let customer = client.customer();
    let sent = timeout(Duration::from_millis(500), customer.send(poison)).await;
    assert!(!matches!(sent, Ok(Ok(_))), "no replica can have applied the entry");

    tokio::time::sleep(WAIT).await;
    let (desk, epoch) = taken(vec![desk_of(&client, "noah-bennett")], &env, &id).await;
    desk.reply(&id, epoch, "here I am").await.unwrap();
    assert_eq!(
        texts(&client, &id).await,
        ["hello", "let me see", "here I am"]
    );
    for node in dev.nodes() {
        node.kill().await;
    }
}
