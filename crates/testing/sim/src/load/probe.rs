//! A probe of what clients need from a node: writes to every Raft group, and complete lists.
//!
//! Each client knows only one node, so no failover hides a node that cannot work.

use std::time::Duration;

use auth::v1::CreateApiKeyRequest;
use futures::future::join_all;
use platform::Env;
use tickets::v1::ListTicketsRequest;
use tokio::time::Instant;

use super::customers::{close, open, open_request};
use super::{ClientCtx, ClientProfile, WorkloadState};

/// The longest time that a call may take. The SDK repeats a call for longer, which would hide an outage.
const CALL_TIME_MAX: Duration = Duration::from_secs(5);

/// Probes the nodes at all `addresses` at once.
///
/// # Errors
/// Describes the first call that has failed or was slow.
pub async fn probe_nodes(
    env: &Env,
    shared: &WorkloadState,
    addresses: &[String],
    sites: &[&str],
) -> Result<(), String> {
    let mut probes = Vec::new();
    for (node, address) in addresses.iter().enumerate() {
        let name = format!("probe-{node}-{}", shared.checker.now_us());
        let address = std::slice::from_ref(address);
        let ctx = ClientCtx::new(env, address, shared, &name, ClientProfile::Sticky);
        probes.push(async move {
            probe_node(&ctx, sites).await.map_err(|failure| format!("at node {node}, {failure}"))
        });
    }
    join_all(probes).await.into_iter().collect()
}

async fn probe_node(ctx: &ClientCtx, sites: &[&str]) -> Result<(), String> {
    timed("listing tickets", list_tickets(ctx)).await?;
    timed("listing conversations", list_conversations(ctx)).await?;
    timed("creating an API key", create_key(ctx)).await?;
    for site in sites {
        let id = timed(&format!("opening a chat of {site}"), open_chat(ctx, site)).await?;
        close(ctx, &id).await;
    }
    Ok(())
}

/// Lets a call finish, so that the history has its outcome, and then judges its duration.
async fn timed<T>(what: &str, call: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let began = Instant::now();
    let value = call.await.map_err(|error| format!("{what} failed: {error}"))?;
    let took = began.elapsed();
    if took > CALL_TIME_MAX { Err(format!("{what} took {took:?}")) } else { Ok(value) }
}

fn require_complete<T: std::fmt::Debug>(missing_cells: &[T]) -> Result<(), String> {
    if missing_cells.is_empty() { Ok(()) } else { Err(format!("it lacks {missing_cells:?}")) }
}

async fn list_tickets(ctx: &ClientCtx) -> Result<(), String> {
    let page = ctx.client.call(ListTicketsRequest { page_size: 1, ..Default::default() }).await;
    require_complete(&page.map_err(|error| error.to_string())?.missing_cells)
}

async fn list_conversations(ctx: &ClientCtx) -> Result<(), String> {
    let list = ctx.client.supervisor().conversations().await;
    require_complete(&list.map_err(|error| error.to_string())?.missing_cells)
}

/// Writes to the control group.
async fn create_key(ctx: &ClientCtx) -> Result<(), String> {
    let request = CreateApiKeyRequest {
        name: ctx.name.clone(),
        scopes: vec!["cluster:read".to_owned()],
        ..CreateApiKeyRequest::default()
    };
    ctx.client.call(request).await.map(drop).map_err(|error| error.to_string())
}

/// Writes to the cell of `site`, and returns the conversation's ID.
async fn open_chat(ctx: &ClientCtx, site: &str) -> Result<String, String> {
    let mut request = open_request(ctx, site);
    request.customer = format!("{}-{site}", ctx.name);
    // Test traffic gets no ticket, which keeps the rest of the run short.
    request.synthetic = true;
    let opened = open(ctx, request).await;
    opened.map(|it| it.conversation_id).ok_or_else(|| "the history has the error".to_owned())
}
