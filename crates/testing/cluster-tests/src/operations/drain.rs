//! Tests of draining a site, gradually or immediately, and resuming it.

use std::time::Duration;

use client::{Conversation, ConversationEvent};
use platform::memory;
use proto_api::v1::{
    DrainRequest, DrainTarget, GetStatusResponse, ResumeRequest, SiteState, drain_target,
};
use tokio::time::sleep;
use tonic_types::StatusExt as _;
use topology::placement::leadership::{FAILBACK_DELAY_MS, FAILBACK_INTERVAL_MS};
use types::ids::CellId;

use crate::engine::conversations::{client_of, formed, open_conversation, read_until};
use crate::engine::multi_cell::{open_about_flights, start_with_cell_per_site};
use crate::faults::sites::site_state;
use crate::operations::dev_cluster::{cell_with_home, status_until};
use crate::stubs::{ConversationStream, Stubs, connect};
use crate::time::fast_forward;

fn led_groups(status: &GetStatusResponse, node: &str) -> Vec<String> {
    let led = status.groups.iter().filter(|group| group.leader == node);
    led.map(|group| group.group.clone()).collect()
}

fn streams(status: &GetStatusResponse, node: &str) -> u32 {
    let mut nodes = status.nodes.iter();
    let found = nodes.find(|found| found.node == node);
    found.map_or(0, |found| found.streams)
}

fn site_target(site: &str) -> Option<DrainTarget> {
    let target = Some(drain_target::Target::Site(site.to_owned()));
    Some(DrainTarget { target })
}

/// Drains the site `fra`, moving its clients to other sites over `spread_ms` milliseconds.
async fn drain(operator: &mut Stubs, spread_ms: u64) {
    let drain = DrainRequest {
        request_id: operator.id(),
        target: site_target("fra"),
        reason: "new disks".to_owned(),
        spread_ms,
        requested_by: "op".to_owned(),
    };
    operator.cluster.drain(drain).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn drained_site_has_no_leaders_or_clients_until_resumed() {
    let env = memory::env(91);
    let dev = start_with_cell_per_site(&env).await;
    let (near, drained) = (&dev.nodes()[0], &dev.nodes()[1]);
    let mut addresses = dev.api_addresses();
    addresses.rotate_left(1);
    let customers = client_of(&env, &addresses);
    let id = open_conversation(&customers).await;
    let mut conversation = customers.customer().stream_conversation(&id, 0);
    conversation.send("where is my parcel?").await.unwrap();

    let mut operator = Stubs::at(&env, near).await;
    drain(&mut operator, 1_000).await;
    let empty = |status: &GetStatusResponse| {
        let is_draining = site_state(status, "fra") == SiteState::Draining;
        is_draining && led_groups(status, "fra-n1").is_empty() && streams(status, "fra-n1") == 0
    };
    let status = status_until(&env, near, empty).await;
    let expected = "site fra was drained by system:recovery: new disks".to_owned();
    assert!(status.problems.contains(&expected), "{:?}", status.problems);
    conversation.send("it was promised for Monday").await.unwrap();
    read_until(&mut conversation, "it was promised for Monday").await;
    let refused = ConversationStream::begin(connect(&env, drained).await, &id, 0).await;
    let refused = refused.map(drop).unwrap_err().get_error_details();
    assert_eq!(refused.error_info().unwrap().reason, "NODE_DRAINING");

    let resume = ResumeRequest {
        request_id: operator.id(),
        target: site_target("fra"),
        requested_by: "op".to_owned(),
    };
    operator.cluster.resume(resume).await.unwrap();
    fast_forward(&env, Duration::from_millis(FAILBACK_DELAY_MS)).await;
    let home =
        |status: &GetStatusResponse| led_groups(status, "fra-n1") == [cell_with_home(near, "fra")];
    let status = status_until(&env, near, home).await;
    assert_eq!(site_state(&status, "fra"), SiteState::Up);
    dev.shutdown().await;
}

/// Otherwise a node that shuts down would get its leadership back before it has stopped.
#[tokio::test(start_paused = true)]
async fn second_failback_waits_as_long_as_the_first() {
    let env = memory::env(3815);
    let dev = formed(&env, false).await;
    let (home, successor) = (&dev.nodes()[0], &dev.nodes()[1]);
    let replica = home.cells().serving_replica(CellId(1)).unwrap();
    for round in 1..=2 {
        replica.group.transfer_leadership_to(successor.identity().node_id).await.unwrap();
        sleep(Duration::from_secs(5)).await;
        assert!(successor.leads_a_cell(), "round {round}");
        fast_forward(&env, Duration::from_millis(FAILBACK_DELAY_MS)).await;
        assert!(home.leads_a_cell(), "round {round}");
        fast_forward(&env, Duration::from_millis(FAILBACK_INTERVAL_MS)).await;
    }
    dev.shutdown().await;
}

/// Waits until the conversation stream resumes and returns the address of its node.
async fn wait_resumed(conversation: &mut Conversation) -> String {
    loop {
        match conversation.next().await.expect("the stream stays open") {
            ConversationEvent::Resumed { address, .. } => return address,
            ConversationEvent::Ended(error) => panic!("ended: {error}"),
            _ => {}
        }
    }
}

#[tokio::test(start_paused = true)]
async fn draining_node_leads_until_its_clients_leave_and_other_clients_stay() {
    let env = memory::env(92);
    let dev = start_with_cell_per_site(&env).await;
    let near = &dev.nodes()[0];
    let addresses = dev.api_addresses();
    let mut from_fra = addresses.clone();
    from_fra.rotate_left(1);
    let customers = client_of(&env, &from_fra);
    let id = open_about_flights(&customers, "web-de").await;
    let _leaving = [0, 1].map(|_| customers.customer().stream_conversation(&id, 0));
    let mut staying = client_of(&env, &addresses).customer().stream_conversation(&id, 0);
    assert_eq!(wait_resumed(&mut staying).await, addresses[0]);
    status_until(&env, near, |status| streams(status, "fra-n1") == 2).await;

    let mut operator = Stubs::at(&env, near).await;
    drain(&mut operator, 20_000).await;
    // One of the two streams is moved immediately, and the other after ten seconds.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let status = status_until(&env, near, |status| streams(status, "fra-n1") == 1).await;
    assert!(led_groups(&status, "fra-n1").contains(&cell_with_home(near, "fra")));
    let empty = |status: &GetStatusResponse| {
        led_groups(status, "fra-n1").is_empty() && streams(status, "fra-n1") == 0
    };
    status_until(&env, near, empty).await;
    assert_eq!(wait_resumed(&mut staying).await, addresses[0]);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn immediate_drain_overrides_gradual_drain() {
    let env = memory::env(92);
    let dev = start_with_cell_per_site(&env).await;
    let (near, drained) = (&dev.nodes()[0], &dev.nodes()[1]);
    let mut operator = Stubs::at(&env, near).await;
    let customers = client_of(&env, &dev.api_addresses());
    let id = open_about_flights(&customers, "web-de").await;
    let channel = connect(&env, drained).await;
    let _first = ConversationStream::begin(channel.clone(), &id, 0).await.unwrap();
    let _second = ConversationStream::begin(channel, &id, 0).await.unwrap();
    status_until(&env, near, |status| streams(status, "fra-n1") == 2).await;
    drain(&mut operator, 3_600_000).await;
    status_until(&env, near, |status| streams(status, "fra-n1") == 1).await;
    drain(&mut operator, 0).await;
    status_until(&env, near, |status| streams(status, "fra-n1") == 0).await;
    dev.shutdown().await;
}
