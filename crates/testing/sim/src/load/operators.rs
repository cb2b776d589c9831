//! Simulated operators, who remove permanently lost nodes and temporarily drain sites.
//!
//! An operator runs one task at a time, and `faults` decides when. A node counts as removed once
//! the cluster status no longer lists it. Routing changes are in `config_changes` and supervisor
//! actions are in `supervisors`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::api::drain_target::Target as At;
use client::api::{
    DrainRequest, DrainTarget, ErrorReason, GetStatusRequest, RemoveNodeRequest, ResumeRequest,
};
use platform::memory::MemoryDisk;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{ClientCtx, ClientProfile, WorkloadState};
use crate::checker::history::Outcome;
use crate::cluster::Cluster;
use crate::world::{HostId, Termination, World};

/// Maximum interval between checks for drained sites, in milliseconds.
const POLL_MS_MAX: u64 = 10_000;
/// Maximum period over which a drained site's clients are moved elsewhere, in milliseconds.
const SPREAD_MS_MAX: u64 = 5_000;

/// An operator that administers the cluster from a dedicated host.
pub struct SimOperator {
    name: &'static str,
    shared: WorkloadState,
    host: Option<HostId>,
}

impl SimOperator {
    /// Creates an idle operator. Its host is added on first use.
    pub fn new(name: &'static str, shared: &WorkloadState) -> Self {
        Self { name, shared: shared.clone(), host: None }
    }

    /// Starts a task and cancels any previous one. Returns a flag that is set when the task
    /// finishes.
    pub fn spawn<F>(
        &mut self,
        world: &mut World,
        cluster: &Cluster,
        task: impl FnOnce(ClientCtx) -> F + Send + 'static,
    ) -> Arc<AtomicBool>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let name = self.name;
        let host = *self.host.get_or_insert_with(|| world.add_host(name));
        world.terminate(host, Termination::Killed);
        let done = Arc::new(AtomicBool::new(false));
        let (is_done, shared) = (done.clone(), self.shared.clone());
        let addresses = cluster.api_addresses(0);
        world.start(host, MemoryDisk::default(), move |env| async move {
            task(ClientCtx::new(&env, &addresses, &shared, name, ClientProfile::Standard)).await;
            is_done.store(true, Ordering::Relaxed);
        });
        done
    }
}

/// Removes each lost node, given as (name, name of the node that takes over its voter roles), and
/// returns when all are removed.
///
/// Removals are interleaved, because a named successor may itself be lost. If a successor is
/// rejected because it already replaced another voter, the cluster chooses one instead.
pub async fn remove_nodes(ctx: ClientCtx, lost: Vec<(String, String)>) {
    let mut lost = VecDeque::from(lost);
    while let Some((node, mut successor)) = lost.pop_front() {
        if is_removed(&ctx, &node).await {
            continue;
        }
        let request = RemoveNodeRequest {
            request_id: ctx.client.request_id(),
            node: node.clone(),
            successor: successor.clone(),
            requested_by: ctx.name.clone(),
            accept_data_loss: false,
        };
        let removing = ctx.start_call("remove node", "", json!({ "node": node }));
        let removed = ctx.client.operator().remove_node(request).await;
        removing.finish_with(removed.as_ref());
        if removed.is_err_and(|refused| refused.reason == ErrorReason::FieldInvalid) {
            successor.clear();
        }
        lost.push_back((node, successor));
        ctx.pause().await;
    }
}

/// Drains a site, as `antiphon site drain` does.
pub async fn drain(ctx: ClientCtx, site: &'static str) {
    let request = DrainRequest {
        request_id: ctx.client.request_id(),
        target: Some(drain_target(site)),
        reason: "maintenance".to_owned(),
        spread_ms: ctx.random.below(SPREAD_MS_MAX),
        requested_by: ctx.name.clone(),
    };
    let draining = ctx.start_call("drain", "", json!({ "site": site }));
    let drained = ctx.client.operator().drain(request).await;
    draining.finish_with(drained.as_ref());
}

/// Resumes every drained site, as `antiphon site resume` does. Never returns, because a canceled
/// drain request may still take effect later.
pub async fn resume_drained_sites(ctx: ClientCtx) {
    loop {
        for site in drained_sites(&ctx).await {
            let request = ResumeRequest {
                request_id: ctx.client.request_id(),
                target: Some(drain_target(&site)),
                requested_by: ctx.name.clone(),
            };
            let opening = ctx.start_call("open site", "", json!({ "site": site }));
            let opened = ctx.client.operator().resume(request).await;
            opening.finish_with(opened.as_ref());
        }
        sleep(Duration::from_millis(ctx.random.below(POLL_MS_MAX) + 1)).await;
    }
}

fn drain_target(site: &str) -> DrainTarget {
    DrainTarget { target: Some(At::Site(site.to_owned())) }
}

async fn drained_sites(ctx: &ClientCtx) -> Vec<String> {
    let reading = ctx.start_call("status", "", Value::Null);
    let read = ctx.client.operator().get_status(GetStatusRequest {}).await;
    reading.finish_with(read.as_ref());
    let stats = read.ok().and_then(|status| status.stats);
    let sites = stats.map(|stats| stats.sites).unwrap_or_default();
    let empty = sites.into_iter().filter(|site| site.drained.is_some());
    empty.map(|site| site.site).collect()
}

async fn is_removed(ctx: &ClientCtx, name: &str) -> bool {
    let reading = ctx.start_call("status", "", Value::Null);
    match ctx.client.operator().get_status(GetStatusRequest {}).await {
        Ok(status) => {
            let nodes: Vec<&str> = status.nodes.iter().map(|node| &*node.node).collect();
            reading.finish(Outcome::Ok, json!({ "nodes": nodes }));
            !nodes.contains(&name)
        }
        Err(error) => {
            reading.finish_with::<()>(Err(&error));
            false
        }
    }
}
