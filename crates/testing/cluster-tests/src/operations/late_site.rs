//! Tests of adding a site to a running cluster.

use std::sync::Arc;
use std::time::Duration;

use client::api::{OpenRequest, OpenResponse, PauseQueueRequest};
use client::{AgentLogin, AgentSession, Client};
use platform::Env;
use platform::memory::{self, MemoryDisk};
use server::Node;
use server::dev::{DevCluster, DevOptions, config};
use tokio::time::timeout;
use types::ids::{AgentId, CellId};

use crate::engine::conversations::{WAIT, accept_by_any, client_of, formed_with};
use crate::help_desk::channel_failover::until;
use crate::recovery::recover::start_and_wait_ready;
use crate::time::{Deadline, fast_forward};

/// Returns the sample routing configuration with a fourth site, its channel account and its only
/// agent.
pub(crate) fn four_site_config() -> String {
    format!(
        "{}{}",
        codec::routing_toml::SAMPLE,
        r#"
[site.gru]
name = "São Paulo"
time_zone = "America/Sao_Paulo"

[channel_account.web-br]
channel = "web"
site = "gru"
queue = "account-en"

[agent.rosa]
name = "Rosa"
site = "gru"
skills = { account = 5 }
languages = { en = 5 }
"#
    )
}

pub(crate) async fn join_site(env: &Env, dev: &DevCluster, site: &str) -> Node {
    let machine = Env { disk: Arc::new(MemoryDisk::default()), ..env.clone() };
    join_site_on(&machine, dev, site).await
}

/// Starts a node at a new site, using the disk of `machine`.
pub(crate) async fn join_site_on(machine: &Env, dev: &DevCluster, site: &str) -> Node {
    let options = DevOptions { port: 0, ..DevOptions::default() };
    let mut config = config(&options, 0);
    config.site.name = site.to_owned();
    config.node.name = format!("{site}-n1");
    config.cluster.join = vec![dev.nodes()[1].addresses().peer.to_string()];
    config.cluster.join_token = dev.nodes()[1].join_token(&config.site.name);
    start_and_wait_ready(machine, config).await.unwrap()
}

/// Starts three sites with one cell each and a routing configuration that includes a fourth site.
pub(crate) async fn start_for_fourth_site(env: &Env) -> DevCluster {
    let options = DevOptions {
        one_cell: false,
        routing_config: Some(four_site_config()),
        ..DevOptions::default()
    };
    formed_with(env, options).await
}

/// Pauses the queue `city-zh` in all existing cells.
pub(crate) async fn pause_city(client: &Client) {
    let pause = PauseQueueRequest {
        queue: "city-zh".to_owned(),
        supervisor: "sam".to_owned(),
        reason: "storm".to_owned(),
        ..PauseQueueRequest::default()
    };
    client.supervisor().pause_queue(pause).await.unwrap();
}

pub(crate) async fn open(client: &Client, customer: &str, text: &str) -> OpenResponse {
    let request = OpenRequest {
        account: "web-br".to_owned(),
        customer: customer.to_owned(),
        language: "en".to_owned(),
        text: text.to_owned(),
        ..OpenRequest::default()
    };
    client.customer().open(request).await.unwrap()
}

/// Returns the cell part of a conversation's ID.
pub(crate) fn cell_of(opened: &OpenResponse) -> &str {
    let (cell, _) = opened.conversation_id.split_once('-').unwrap();
    cell
}

/// Opens conversations for new customers until one is in a different cell than `before`, and
/// returns it.
pub(crate) async fn open_in_other_cell(client: &Client, before: &OpenResponse) -> OpenResponse {
    for number in 0.. {
        let opened = open(client, &format!("c{number}"), "hi").await;
        if cell_of(&opened) != cell_of(before) {
            return opened;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    unreachable!("the loop is infinite");
}

/// Returns true if the node's replica of `cell` shows the agent Rosa as signed in.
fn has_session(node: &Node, cell: CellId) -> bool {
    let rosa: AgentId = "rosa".parse().unwrap();
    let session = node.inspector().with_cell(cell, |cell, _| {
        let record = cell.state().agent(&rosa);
        record.and_then(|record| record.session)
    });
    session.flatten().is_some()
}

pub(crate) fn sign_in_rosa(client: &Client) -> AgentSession {
    client.agent().start_session(AgentLogin {
        agent: "rosa".to_owned(),
        device_id: String::new(),
        session: 0,
        ready: true,
    })
}

#[tokio::test(start_paused = true)]
async fn new_site_customers_and_agents_move_to_its_cell_and_open_conversations_stay() {
    let env = memory::env(61);
    let dev = start_for_fourth_site(&env).await;
    let client = client_of(&env, &dev.api_addresses());
    let before = open(&client, "joao", "hello").await;
    let (session, epoch) =
        accept_by_any(vec![sign_in_rosa(&client)], &env, &before.conversation_id).await;

    pause_city(&client).await;

    let late = join_site(&env, &dev, "gru").await;
    let moved = timeout(WAIT, open_in_other_cell(&client, &before))
        .await
        .expect("new conversations open in the new cell");

    let own = CellId(cell_of(&moved)[1..].parse().unwrap());
    let is_paused = late.inspector().with_cell(own, |cell, _| {
        let queue = cell.state().queue(&"city-zh".parse().unwrap());
        queue.unwrap().paused_by().is_some()
    });
    assert_eq!(is_paused, Some(true), "a cluster-wide pause also applies to the new cell");

    let again = open(&client, "joao", "are you there?").await;
    assert_eq!(again.conversation_id, before.conversation_id);
    assert!(again.existing);
    // Rosa's current session continues. She only moves to the new cell after she signs out.
    let id = &before.conversation_id;
    session.reply(id, epoch, "of course").await.unwrap();
    let close = client::api::CloseRequest { conversation_id: id.clone(), ..Default::default() };
    client.customer().close(close).await.unwrap();
    session.finish_wrap_up(id, epoch).await.unwrap();
    let next = open(&client, "joao", "one more thing").await;
    assert_eq!(
        cell_of(&next),
        cell_of(&moved),
        "the customer has no open conversation in the old cell"
    );
    session.log_out().await.unwrap();
    drop(session);
    let is_moved = async || late.control().latest().agents_to_move().is_empty().then_some(());
    let deadline = Deadline::after(&env, WAIT);
    until("the old cell releases the agent", is_moved).await;
    fast_forward(&env, deadline.remaining()).await;
    let _session = sign_in_rosa(&client);
    let is_there = async {
        while !has_session(&late, own) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(WAIT, is_there).await.expect("the agent moves to the new cell");
    late.kill().await;
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn cell_starts_although_control_leader_has_no_replica_of_it() {
    let env = memory::env(62);
    let options = DevOptions { one_cell: false, ..DevOptions::default() };
    let dev = formed_with(&env, options).await;
    // The new cell's voters are at this site, Frankfurt and Virginia, while Shanghai leads the
    // control group.
    let late = join_site(&env, &dev, "bom").await;
    let runs = async {
        loop {
            let control = late.inspector().control();
            let mut own = control.cells.values().filter(|cell| cell.home.as_str() == "bom");
            if own.any(|cell| cell.running) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(WAIT, runs).await.expect("the new site's cell starts running");
    late.kill().await;
    dev.shutdown().await;
}
