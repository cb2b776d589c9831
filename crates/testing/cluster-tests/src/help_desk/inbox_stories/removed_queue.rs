//! Tests of what a new routing configuration must not remove unasked.

use client::api::{ApplyRoutingConfigRequest, CheckRoutingConfigRequest, ErrorReason};
use codec::routing_toml::SAMPLE;
use server::dev::DevOptions;
use tickets::v1 as api;

use super::{Center, GRACE, NOAH};
use crate::engine::conversations::slow_heartbeat_options;

const REFUNDS: &str = r#"
[queue.refunds]
members = ["noah-bennett"]

[agent.newcomer]
name = "Newcomer"
site = "iad"
"#;

#[tokio::test(start_paused = true)]
async fn removing_a_queue_needs_a_successor_for_its_unresolved_tickets() {
    let routing_config = Some([SAMPLE, REFUNDS].concat());
    let options = DevOptions { routing_config, ..slow_heartbeat_options() };
    let center = Center::start_with(9019, &[GRACE, NOAH], options).await;
    let ticket = center.ask("carol@example.org", "Refund", "Where is it?").await;
    let update = api::UpdateTicketRequest {
        ticket_id: ticket.ticket_id.clone(),
        revision: ticket.revision,
        changes: Some(api::TicketChanges { queue: Some("refunds".into()), ..Default::default() }),
        ..Default::default()
    };
    center.admin.call(update).await.unwrap();

    let checked =
        center.admin.call(CheckRoutingConfigRequest { toml: SAMPLE.into() }).await.unwrap();
    assert_eq!(checked.removed_agents, ["newcomer"]);
    let remove = |successor: Option<&str>| ApplyRoutingConfigRequest {
        toml: SAMPLE.into(),
        expected_version: checked.current_version,
        move_tickets: successor.map(|to| ("refunds".into(), to.into())).into_iter().collect(),
        ..Default::default()
    };
    let refused = center.admin.call(remove(None)).await.unwrap();
    assert_eq!(refused.version, checked.current_version);
    assert_eq!(refused.errors[0].metadata["count"], "1");
    let unknown = center.admin.call(remove(Some("nowhere"))).await.unwrap_err();
    assert_eq!(unknown.reason, ErrorReason::FieldInvalid);

    assert_eq!(center.admin.call(remove(Some("leisure-en"))).await.unwrap().errors, []);
    center.ticket_when(&ticket, |ticket| ticket.queue == "leisure-en").await;
    center.dev.shutdown().await;
}
