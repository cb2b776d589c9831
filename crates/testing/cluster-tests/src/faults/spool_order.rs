//! Tests that a customer's messages stay in order before, during and after a site isolation, even
//! if the client keeps no state.

use client::api::{CloseRequest, PauseQueueRequest, ResumeQueueRequest};
use platform::{Env, memory};
use proto_api::v1::{GetStatusResponse, SiteState};
use server::dev::{DevCluster, DevOptions, config, dev};
use server::run;
use tokio::time::{Duration, sleep, timeout};
use tonic_types::StatusExt as _;

use crate::engine::conversations::{WAIT, client_of, open_conversation, texts, wait_ready};
use crate::faults::isolated_site::{
    MESSAGES, assert_spooled_by, formed, open_request, options, restart_nodes,
    spool_refusal_reasons,
};
use crate::faults::sites::site_state;
use crate::operations::dev_cluster::status_until;
use crate::recovery::recover::start_and_wait_ready;
use crate::stubs::Stubs;

/// Kills all sites except the first and waits until it knows that it is isolated.
async fn isolate_first_site(env: &Env, dev: &DevCluster) -> Stubs {
    for at in [1, 2] {
        dev.nodes()[at].kill().await;
    }
    let is_isolated = |status: &GetStatusResponse| site_state(status, "sha") == SiteState::Isolated;
    status_until(env, &dev.nodes()[0], is_isolated).await;
    Stubs::at(env, &dev.nodes()[0]).await
}

/// Sends the `nth` message as the customer Joan, who has no conversation yet, and asserts that it
/// is stored locally for later delivery.
async fn assert_spooled(here: &mut Stubs, nth: usize) {
    let refused = here.customers.open(open_request("joan", nth)).await.unwrap_err();
    let info = refused.get_details_error_info().unwrap();
    assert_eq!(info.reason, "SPOOLED", "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn message_to_resumed_queue_does_not_overtake_spooled_message() {
    let env = memory::env(110);
    let dev = formed(&env).await;
    let sha = &dev.nodes()[0];
    let client = client_of(&env, &dev.api_addresses()[1..]);
    let pause = PauseQueueRequest {
        queue: "account-en".to_owned(),
        supervisor: "sam".to_owned(),
        reason: "storm".to_owned(),
        ..PauseQueueRequest::default()
    };
    client.supervisor().pause_queue(pause).await.unwrap();
    let mut here = isolate_first_site(&env, &dev).await;
    assert_spooled(&mut here, 0).await;
    let others = restart_nodes(&env, [1, 2]).await;
    let until_paused = async {
        while spool_refusal_reasons(&mut here).await != ["QUEUE_PAUSED"] {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(WAIT, until_paused).await.expect("the site tries to deliver the message");

    // The site would not retry by itself for another 30 seconds.
    let resume = ResumeQueueRequest {
        queue: "account-en".to_owned(),
        supervisor: "sam".to_owned(),
        reason: "the storm is over".to_owned(),
        ..ResumeQueueRequest::default()
    };
    client.supervisor().resume_queue(resume).await.unwrap();
    let begun = here.customers.open(open_request("joan", 1)).await.unwrap();
    let id = begun.into_inner().conversation_id;
    assert_eq!(texts(&client, &id).await, MESSAGES[..2]);
    assert_eq!(sha.inspector().spooled_messages(), 0);
    for node in others.iter().chain([sha]) {
        node.kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn full_queue_refuses_new_message_despite_earlier_spooled_message() {
    let env = memory::env(113);
    let routing_config = options().routing_config;
    let routing_config = routing_config
        .map(|routing_config| routing_config.replace("waiting_max = 2000", "waiting_max = 1"));
    let options = DevOptions { routing_config, ..options() };
    let dev = dev(env.clone(), options).await.unwrap();
    wait_ready(&dev).await;
    let client = client_of(&env, &dev.api_addresses()[1..]);
    let queued = open_conversation(&client).await;
    let mut here = isolate_first_site(&env, &dev).await;
    assert_spooled(&mut here, 0).await;
    let others = restart_nodes(&env, [1, 2]).await;
    let refused_as_full = async {
        loop {
            let refused = here.customers.open(open_request("joan", 1)).await;
            let info = refused.unwrap_err().get_details_error_info();
            if info.is_some_and(|info| info.reason == "QUEUE_FULL") {
                break;
            }
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(WAIT, refused_as_full).await.expect("the site is no longer isolated");

    let close = CloseRequest { conversation_id: queued, ..CloseRequest::default() };
    client.customer().close(close).await.unwrap();
    let begun = here.customers.open(open_request("joan", 1)).await.unwrap();
    let id = begun.into_inner().conversation_id;
    assert_eq!(texts(&client, &id).await, MESSAGES[..2]);
    for node in others.iter().chain([&dev.nodes()[0]]) {
        node.kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn reloaded_page_does_not_overtake_spooled_message() {
    let env = memory::env(111);
    let dev = formed(&env).await;
    let sha = &dev.nodes()[0];
    let addresses = dev.api_addresses();
    let here = &addresses[..1];
    let id = open_conversation(&client_of(&env, here)).await;
    isolate_first_site(&env, &dev).await;
    assert_spooled_by(&env, sha, &id).await;
    let others = restart_nodes(&env, [1, 2]).await;

    let page = client_of(&env, here);
    let conversation = page.customer().stream_conversation(&id, 0);
    // This message is either accepted immediately or also spooled.
    conversation.send("I am back").await.ok();
    let all_delivered = async {
        while sha.inspector().spooled_messages() > 0 {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(WAIT, all_delivered).await.expect("the spool is delivered");
    let expected = ["hello", "is anyone there?", "I am back"];
    assert_eq!(texts(&page, &id).await, expected);
    for node in others.iter().chain([sha]) {
        node.kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn returning_node_receives_earlier_spooled_messages_with_the_next_one() {
    let env = memory::env(112);
    let dev = formed(&env).await;
    let ports = DevOptions { port: 9_500, ..options() };
    let mut second = config(&ports, 0);
    second.node.name = "sha-n2".to_owned();
    second.node.data_dir = "/cluster/sha-n2".to_owned();
    second.cluster.join = vec![dev.nodes()[2].addresses().peer.to_string()];
    second.cluster.join_token = dev.nodes()[2].join_token(&second.site.name);
    let near = start_and_wait_ready(&env, second.clone()).await.unwrap();
    near.kill().await;
    let mut here = isolate_first_site(&env, &dev).await;
    assert_spooled(&mut here, 0).await;

    let near = run(second, env.clone()).await.unwrap();
    let has_a_copy = async {
        while near.inspector().spooled_messages() == 0 {
            assert_spooled(&mut here, 1).await;
        }
    };
    timeout(WAIT, has_a_copy).await.expect("the nodes reconnect");
    assert_eq!(near.inspector().spooled_messages(), 2);
    for node in [&near, &dev.nodes()[0]] {
        node.kill().await;
    }
}
