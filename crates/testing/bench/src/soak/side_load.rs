//! The soak benchmark's load on the services: bots, tickets, webhooks and wallboards.
//!
//! The unary calls are few, so they use the SDK, which retries transient errors.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use client::api::watch_realtime_stats_response::Response;
use client::{CallError, Client, api};
use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use grpc::api::v1::supervisor_service_client::SupervisorServiceClient;
use parking_lot::Mutex;
use platform::real::Tcp;
use platform::{BoxConn, Executor, Listener, Network as _};
use serde::Serialize;
use testkit::bearer::AuthChannel;
use testkit::cluster::{LocalCluster, SITES};
use tickets::v1::{CreateTicketRequest, NewComment, UpdateTicketRequest};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::time::{interval, sleep};
use workload::office::Office;

use super::routing_config;
use crate::harness::{load, setup};

/// The number of wallboards. Half of them poll every second, and half stream statistics.
pub const WALLBOARDS: usize = 10;
/// The events that the webhook receives: about one per conversation.
const EVENT_TYPES: [&str; 3] = ["conversation.closed", "bot.*", "ticket.*"];
/// The delay before a failed stream is replaced.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// What the services have done.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Services {
    pub tickets_created: u64,
    pub tickets_updated: u64,
    pub webhook_deliveries: u64,
    pub wallboard_polls: u64,
    pub statistics_updates: u64,
}

/// What the loops of the side load share.
pub struct SideLoad {
    /// Counts the errors.
    office: Arc<Office>,
    counts: Mutex<Services>,
}

impl SideLoad {
    pub fn new(office: &Arc<Office>) -> Arc<Self> {
        Arc::new(Self { office: office.clone(), counts: Mutex::default() })
    }

    pub fn counts(&self) -> Services {
        *self.counts.lock()
    }

    fn count_failure(&self, action: &str, error: &CallError) {
        self.office.count_error(action, error.reason_name(), &error.to_string());
    }
}

/// Enables the built-in bot on each site's bot account.
pub async fn enable_bots(cluster: &LocalCluster) -> anyhow::Result<()> {
    let client = setup::admin_client(cluster, 0)?;
    for site in 0..SITES.len() {
        let request = self_service::bots::v1::SetBotRequest {
            account: routing_config::account(site, true),
            bot: Some(self_service::bots::v1::Bot { enabled: true, ..Default::default() }),
            ..Default::default()
        };
        client.call(request).await.context("enabling a bot")?;
    }
    Ok(())
}

/// Adds the webhook, and returns the loops that make up the side load. None of them ends.
pub async fn prepare<'a>(
    cluster: &LocalCluster,
    side: &'a Arc<SideLoad>,
    executor: &'a Executor,
) -> anyhow::Result<FuturesUnordered<LocalBoxFuture<'a, ()>>> {
    let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let listener = Tcp.listen(loopback).await?;
    let request = admin::webhooks::v1::AddWebhookRequest {
        url: format!("http://{}/events", listener.local_addr()?),
        allow_private_host: true,
        event_types: EVENT_TYPES.map(str::to_owned).to_vec(),
        ..Default::default()
    };
    let client = setup::admin_client(cluster, 0)?;
    client.call(request).await.context("adding the webhook")?;

    let loops = FuturesUnordered::new();
    loops.push(accept_webhooks(side, listener, executor).boxed_local());
    loops.push(write_tickets(side, client).boxed_local());
    for site in (0..SITES.len()).cycle().take(WALLBOARDS / 2) {
        loops.push(poll_wallboard(side, setup::admin_client(cluster, site)?).boxed_local());
        for channel in load::connect(&cluster.nodes[site].api, &cluster.token, 1).await? {
            loops.push(watch_statistics(side, channel).boxed_local());
        }
    }
    Ok(loops)
}

async fn write_tickets(side: &SideLoad, client: Client) {
    let mut seconds = interval(Duration::from_secs(1));
    for number in 0..usize::MAX {
        seconds.tick().await;
        if let Err(error) = write_ticket(side, &client, number).await {
            side.count_failure("ticket", &error);
        }
    }
}

async fn write_ticket(side: &SideLoad, client: &Client, number: usize) -> Result<(), CallError> {
    let comment = |text: &str| NewComment { text: text.to_owned(), ..Default::default() };
    let create = CreateTicketRequest {
        account: routing_config::account(number, false),
        customer: format!("requester-{number}"),
        subject: "Late parcel".to_owned(),
        description: Some(comment("The parcel was due on Monday.")),
        ..Default::default()
    };
    let ticket = client.call(create).await?.ticket.unwrap_or_default();
    side.counts.lock().tickets_created += 1;
    let update = UpdateTicketRequest {
        ticket_id: ticket.ticket_id,
        comment: Some(comment("The carrier is looking for it.")),
        ..Default::default()
    };
    client.call(update).await?;
    side.counts.lock().tickets_updated += 1;
    Ok(())
}

async fn poll_wallboard(side: &SideLoad, client: Client) {
    loop {
        match client.call(reports::wallboard::v1::GetWallboardRequest {}).await {
            Ok(_) => side.counts.lock().wallboard_polls += 1,
            Err(error) => side.count_failure("wallboard", &error),
        }
        sleep(Duration::from_secs(1)).await;
    }
}

async fn watch_statistics(side: &SideLoad, channel: AuthChannel) {
    loop {
        let action = "statistics stream";
        match read_statistics(side, channel.clone()).await {
            Ok(reason) => side.office.count_error(action, reason, "the server closed the stream"),
            Err(status) => side.count_failure(action, &CallError::from_status(&status)),
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Counts the updates on one statistics stream, and returns why it ended.
async fn read_statistics(
    side: &SideLoad,
    channel: AuthChannel,
) -> Result<&'static str, tonic::Status> {
    let mut stub = SupervisorServiceClient::new(channel);
    let request = api::WatchRealtimeStatsRequest::default();
    let mut updates = stub.watch_realtime_stats(request).await?.into_inner();
    while let Some(update) = updates.message().await? {
        if let Some(Response::Ended(ended)) = &update.response {
            return Ok(client::reason_name(ended.reason()));
        }
        side.counts.lock().statistics_updates += 1;
    }
    Ok("STREAM_CLOSED")
}

async fn accept_webhooks(
    side: &Arc<SideLoad>,
    mut listener: Box<dyn Listener>,
    executor: &Executor,
) {
    loop {
        match listener.accept().await {
            Ok((connection, _)) => {
                let receiving = receive_webhooks(side.clone(), connection);
                executor.spawn("webhook receiver", receiving).detach();
            }
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}

/// Counts and acknowledges the HTTP/1.1 requests on one connection. Each has a `Content-Length`.
async fn receive_webhooks(side: Arc<SideLoad>, connection: BoxConn) -> io::Result<()> {
    let mut connection = BufReader::new(connection);
    let (mut line, mut body) = (String::new(), Vec::new());
    while connection.read_line(&mut line).await? > 0 {
        line.make_ascii_lowercase();
        if let Some(length) = line.strip_prefix("content-length:") {
            let length = length.trim().parse::<usize>().map_err(io::Error::other)?;
            body.resize(length, 0_u8);
        } else if line == "\r\n" {
            connection.read_exact(&mut body).await?;
            side.counts.lock().webhook_deliveries += 1;
            let response = b"HTTP/1.1 204 No Content\r\n\r\n";
            connection.write_all(response).await?;
            connection.flush().await?;
        }
        line.clear();
    }
    Ok(())
}
