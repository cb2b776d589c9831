//! Tests of three distant sites whose links work only in part. The nodes use TLS.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::Client;
use client::api::{ErrorReason, OpenRequest};
use futures::stream;
use grpc::raft::v1::splice_service_client::SpliceServiceClient;
use node::bootstrap::{InitOptions, init};
use platform::{Env, memory};
use proto_api::v1::{GetStatusResponse, Health, StartDrillRequest};
use proto_internal::raft::v1::SpliceRequest;
use server::dev::{DevOptions, SAMPLE_ROUTING_CONFIG, SITES, WanLinks, config};
use server::{Node, TimingProfile, run};
use testkit::links::{LinkFault, Links};
use tickets::v1::{CreateTicketRequest, ListTicketsRequest};
use tls::GuestTls;
use tokio::time::sleep;

use crate::credentials::use_cluster_of;
use crate::engine::conversations::client_of;
use crate::help_desk::attached_files::transfer;
use crate::operations::dev_cluster::{cell_with_home, status, status_within};
use crate::recovery::backups::back_up;

/// An account of each site's cell.
const ACCOUNTS: [&str; 3] = ["web-cn", "web-de", "web-us"];
/// The time in which a broken link is noticed and spliced.
const SPLICED_WITHIN: Duration = Duration::from_secs(10);

struct Sites {
    env: Env,
    links: Links,
    nodes: Vec<Node>,
}

impl Sites {
    /// Starts one node at each site, and waits until each leads its own cell.
    async fn start(seed: u64) -> Self {
        let (env, links, wan) = (memory::env(seed), Links::default(), WanLinks::new(true));
        let options = DevOptions { port: 0, data: Some("/sites".into()), ..DevOptions::default() };
        let mut nodes: Vec<Node> = Vec::new();
        for (at, (site, _)) in SITES.into_iter().enumerate() {
            let distant =
                Env { network: wan.wrap(&env, site), random: env.random.fork(), ..env.clone() };
            let (mut config, node_env) = (config(&options, at), links.env_of(site, &distant));
            if let Some(first) = nodes.first() {
                config.cluster.join = vec![first.addresses().peer.to_string()];
                config.cluster.join_token = first.join_token(site);
            } else {
                let options = InitOptions {
                    profile: Some(TimingProfile::Global),
                    routing_config: Some(SAMPLE_ROUTING_CONFIG.to_owned()),
                    one_cell: false,
                    single_node: false,
                };
                init(&config, &node_env, options).await.unwrap();
            }
            nodes.push(run(config, node_env).await.unwrap());
        }
        use_cluster_of(&nodes[0]);

        let sites = Self { env, links, nodes };
        sites.wait_until_healthy(Duration::from_secs(60)).await;
        let is_settled = |node: &Node| {
            node.leads_a_cell() && node.control().latest().cells.values().all(|cell| cell.running)
        };
        while !sites.nodes.iter().all(is_settled) {
            sleep(Duration::from_millis(500)).await;
        }
        sites
    }

    fn node(&self, site: &str) -> &Node {
        self.nodes.iter().find(|node| node.identity().site == site).unwrap()
    }

    fn client_at(&self, site: &str) -> Client {
        client_of(&self.env, &[self.node(site).addresses().api.to_string()])
    }

    async fn status_at(&self, site: &str) -> GetStatusResponse {
        status(&self.env, self.node(site)).await
    }

    async fn wait_until_healthy(&self, limit: Duration) {
        let is_healthy =
            |status: &GetStatusResponse| status.health() == Health::Ok && status.groups.len() == 4;
        status_within(&self.env, &self.nodes[0], limit, is_healthy).await;
    }

    /// Creates a ticket in every cell, and lists them all.
    async fn assert_serves(&self, site: &str) {
        let client = self.client_at(site);
        let mut created = Vec::new();
        for account in ACCOUNTS {
            let request = CreateTicketRequest {
                account: account.to_owned(),
                customer: "ann".to_owned(),
                subject: "Lost bag. ".repeat(15),
                ..Default::default()
            };
            created.push(client.call(request).await.unwrap().ticket.unwrap().ticket_id);
        }
        let list = client.call(ListTicketsRequest::default()).await.unwrap();
        assert_eq!(list.missing_cells, [""; 0], "at {site}");
        let listed = Vec::from_iter(list.tickets.iter().map(|ticket| &ticket.ticket_id));
        for id in created {
            assert!(listed.contains(&&id), "{id} at {site}: {listed:?}");
        }
    }

    /// Uploads a file of many packets at one site, and downloads it at another.
    async fn assert_file_travels(&self, from: &str, to: &str) {
        let address = |site| self.node(site).addresses().api.to_string();
        let client = self.client_at(from);
        let open = OpenRequest {
            account: "web-de".to_owned(),
            customer: "ann".to_owned(),
            text: "the parcel is damaged".to_owned(),
            ..OpenRequest::default()
        };
        let conversation_id = client.customer().open(open).await.unwrap().conversation_id;
        let picture = Bytes::from([&b"\x89PNG\r\n\x1a\n"[..], &vec![7; 600_000]].concat());
        let upload = files::v1::CreateUploadRequest {
            conversation_id: conversation_id.clone(),
            name: "parcel.png".to_owned(),
            size_bytes: picture.len() as u64,
        };
        let path = client.call(upload).await.unwrap().path;
        let stored = transfer(&self.env, &address(from), "PUT", &path, picture.clone()).await;
        let stored: serde_json::Value = serde_json::from_slice(&stored).unwrap();

        let attachment_id = stored["id"].as_str().unwrap().to_owned();
        let download = files::v1::GetDownloadRequest { conversation_id, attachment_id };
        let path = self.client_at(to).call(download).await.unwrap().path;
        assert_eq!(transfer(&self.env, &address(to), "GET", &path, Bytes::new()).await, picture);
    }

    async fn stop(self) {
        for node in &self.nodes {
            node.kill().await;
        }
    }
}

fn leader_of<'a>(status: &'a GetStatusResponse, cell: &str) -> &'a str {
    &status.groups.iter().find(|group| group.group == cell).unwrap().leader
}

fn assert_has_problem(status: &GetStatusResponse, start: &str) {
    let problems = &status.problems;
    assert!(problems.iter().any(|problem| problem.starts_with(start)), "{start}: {problems:#?}");
}

async fn assert_link_changes_nothing(seed: u64, fault: LinkFault) {
    let sites = Sites::start(seed).await;
    let terms = |status: &GetStatusResponse| Vec::from_iter(status.groups.iter().map(|g| g.term));
    let before = sites.status_at("sha").await;
    sites.links.break_link("fra", "iad", fault);
    sites.links.break_link("iad", "fra", fault);
    sleep(SPLICED_WITHIN).await;

    for (site, _) in SITES {
        sites.assert_serves(site).await;
    }
    sites.assert_file_travels("fra", "iad").await;
    back_up(&sites.client_at("iad")).await;

    // Every replica is current, but none of Frankfurt's cell would survive the loss of Shanghai.
    let status = sites.status_at("iad").await;
    assert_eq!(terms(&status), terms(&before), "no group should have had an election");
    assert!(status.groups.iter().flat_map(|group| &group.members).all(|m| !m.unavailable));
    assert!(status.groups.iter().all(|group| group.tolerated_site_failures == 0));
    assert_has_problem(&status, "fra-n1 cannot connect to iad-n1, and reaches it through sha-n1");
    assert_has_problem(&status, "iad-n1 cannot connect to fra-n1, and reaches it through sha-n1");
    let drill =
        StartDrillRequest { site: "sha".to_owned(), duration_ms: 60_000, ..Default::default() };
    let refused = sites.client_at("iad").call(drill).await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::ClusterDegraded);

    // Once the connections have returned, the two sites no longer depend on the third.
    sites.links.repair();
    sites.wait_until_healthy(cluster::forward::link::PROBATION + SPLICED_WITHIN).await;
    sites.node("sha").kill().await;
    sites.assert_serves("iad").await;
    sites.stop().await;
}

#[tokio::test(start_paused = true)]
async fn cut_link_changes_nothing_for_users() {
    assert_link_changes_nothing(1, LinkFault::DropsAll).await;
}

#[tokio::test(start_paused = true)]
async fn link_that_drops_large_packets_changes_nothing_for_users() {
    assert_link_changes_nothing(2, LinkFault::DropsLargePackets).await;
}

#[tokio::test(start_paused = true)]
async fn leader_that_no_one_can_call_hands_over_within_15_seconds() {
    let sites = Sites::start(3).await;
    let cell = cell_with_home(sites.node("sha"), "fra");
    sites.links.break_link("sha", "fra", LinkFault::DropsAll);
    sites.links.break_link("iad", "fra", LinkFault::DropsAll);
    sleep(Duration::from_secs(10)).await;

    let status = sites.status_at("sha").await;
    assert!(["sha-n1", "iad-n1"].contains(&leader_of(&status, &cell)), "{status:#?}");
    assert_has_problem(&status, "sha-n1 cannot connect to fra-n1, which is running");

    // No successor can tell the former leader, so it has to ask.
    sleep(Duration::from_secs(3)).await;
    assert!(!sites.node("fra").leads_a_cell());
    for (site, _) in SITES {
        sites.assert_serves(site).await;
    }
    sites.stop().await;
}

#[tokio::test(start_paused = true)]
async fn leader_that_no_one_can_call_stays_if_no_successor_would_have_a_quorum() {
    let sites = Sites::start(4).await;
    sites.node("sha").kill().await;
    sites.links.break_link("iad", "fra", LinkFault::DropsAll);
    for _ in 0..60 {
        sleep(Duration::from_millis(500)).await;
        assert!(sites.node("fra").leads_a_cell());
    }
    sites.stop().await;
}

#[tokio::test(start_paused = true)]
async fn leadership_does_not_return_to_a_node_that_cannot_call_out() {
    let sites = Sites::start(5).await;
    let cell = cell_with_home(sites.node("sha"), "fra");
    sites.links.break_link("fra", "sha", LinkFault::DropsAll);
    sites.links.break_link("fra", "iad", LinkFault::DropsAll);
    sleep(SPLICED_WITHIN).await;
    let term = |status: &GetStatusResponse| {
        status.groups.iter().find(|group| group.group == cell).unwrap().term
    };
    let before = sites.status_at("sha").await;
    assert_ne!(leader_of(&before, &cell), "fra-n1");
    assert_has_problem(&before, "fra-n1 cannot connect to sha-n1, which is running");

    crate::time::fast_forward(&sites.env, Duration::from_secs(120)).await;
    sleep(SPLICED_WITHIN).await;
    assert_eq!(term(&sites.status_at("sha").await), term(&before));
    sites.assert_serves("sha").await;
    sites.stop().await;
}

#[tokio::test(start_paused = true)]
async fn caller_without_a_member_key_gets_no_splice() {
    let sites = Sites::start(6).await;
    let outside = sites.links.env_of("outside", &sites.env);
    let network = tls::secure(&outside.network, Arc::new(GuestTls::anonymous().unwrap()));
    let peer_address = sites.node("sha").addresses().peer.to_string();
    let channel = cluster::forward::link::channel(network, peer_address).await.unwrap();

    let to_node = sites.node("fra").identity().node_id;
    let request = stream::iter([SpliceRequest { to_node, data: Bytes::new() }]);
    let refused = SpliceServiceClient::new(channel).splice(request).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::PermissionDenied);
    sites.stop().await;
}
