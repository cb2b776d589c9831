//! Simulated operators, who remove permanently lost nodes and temporarily drain sites.
//!
//! An operator runs one task at a time, and `faults` decides when. A node counts as removed once
//! the cluster status no longer lists it. Routing changes are in `config_changes` and supervisor
//! actions are in `supervisors`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::api::place::Place as At;
use client::api::{
    DrainRequest, ErrorReason, GetStatusRequest, Place, RemoveNodeRequest, ResumeRequest,
};
use runtime::memory::MemoryDisk;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Ctx, Shared, Temper};
use crate::cluster::Cluster;
use crate::judge::history::Outcome;
use crate::world::{End, HostId, World};

/// Maximum interval between checks for drained sites, in milliseconds.
const LOOK_MS_MAX: u64 = 10_000;
/// Maximum period over which a drained site's clients are moved elsewhere, in milliseconds.
const SPREAD_MS_MAX: u64 = 5_000;

/// An operator that administers the cluster from a dedicated host.
pub struct Operator {
    name: &'static str,
    shared: Shared,
    host: Option<HostId>,
}

impl Operator {
    /// Creates an idle operator. Its host is added on first use.
    pub fn new(name: &'static str, shared: &Shared) -> Self {
        Self {
            name,
            shared: shared.clone(),
            host: None,
        }
    }

    /// Starts a task and cancels any previous one. Returns a flag that is set when the task
    /// finishes.
    pub fn does<F>(
        &mut self,
        world: &mut World,
        cluster: &Cluster,
        act: impl FnOnce(Ctx) -> F + Send + 'static,
    ) -> Arc<AtomicBool>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let name = self.name;
        let host = *self.host.get_or_insert_with(|| world.add_host(name));
        world.end(host, End::Killed);
        let done = Arc::new(AtomicBool::new(false));
        let (is_done, shared) = (done.clone(), self.shared.clone());
        let addresses = cluster.api_addresses(0);
        world.start(host, MemoryDisk::default(), move |env| async move {
            act(Ctx::new(&env, &addresses, &shared, (name, Temper::Plain))).await;
            is_done.store(true, Ordering::Relaxed);
        });
        done
    }
}

/// Removes each lost node, given as (name, successor name), and returns when all are removed.
///
/// Removals are interleaved, because a named successor may itself be lost. If a successor is
/// rejected because it already replaced another voter, the cluster chooses one instead.
pub async fn take_out(ctx: Ctx, lost: Vec<(String, String)>) {
    let mut lost = VecDeque::from(lost);
    while let Some((node, mut successor)) = lost.pop_front() {
        if is_out(&ctx, &node).await {
            continue;
        }
        let request = RemoveNodeRequest {
            request_id: ctx.client.request_id(),
            node: node.clone(),
            successor: successor.clone(),
            staff: ctx.name.clone(),
        };
        let removing = ctx.calling("remove node", "", json!({ "node": node }));
        let removed = ctx.client.operator().remove_node(request).await;
        removing.told(removed.as_ref());
        if removed.is_err_and(|refused| refused.reason == ErrorReason::FieldInvalid) {
            successor.clear();
        }
        lost.push_back((node, successor));
        ctx.pause().await;
    }
}

/// Drains a site, as `antiphon site drain` does.
pub async fn drain(ctx: Ctx, site: &'static str) {
    let request = DrainRequest {
        request_id: ctx.client.request_id(),
        place: Some(place(site)),
        reason: "maintenance".to_owned(),
        spread_ms: ctx.random.below(SPREAD_MS_MAX),
        staff: ctx.name.clone(),
    };
    let draining = ctx.calling("drain", "", json!({ "site": site }));
    let drained = ctx.client.operator().drain(request).await;
    draining.told(drained.as_ref());
}

/// Resumes every drained site, as `antiphon site resume` does. Never returns, because a canceled
/// drain request may still take effect later.
pub async fn keep_open(ctx: Ctx) {
    loop {
        for site in empty_sites(&ctx).await {
            let request = ResumeRequest {
                request_id: ctx.client.request_id(),
                place: Some(place(&site)),
                staff: ctx.name.clone(),
            };
            let opening = ctx.calling("open site", "", json!({ "site": site }));
            let opened = ctx.client.operator().resume(request).await;
            opening.told(opened.as_ref());
        }
        sleep(Duration::from_millis(ctx.random.below(LOOK_MS_MAX) + 1)).await;
    }
}

fn place(site: &str) -> Place {
    Place {
        place: Some(At::Site(site.to_owned())),
    }
}

async fn empty_sites(ctx: &Ctx) -> Vec<String> {
    let reading = ctx.calling("status", "", Value::Null);
    let read = ctx.client.operator().get_status(GetStatusRequest {}).await;
    reading.told(read.as_ref());
    let floor = read.ok().and_then(|status| status.floor);
    let sites = floor.map(|floor| floor.sites).unwrap_or_default();
    let empty = sites.into_iter().filter(|site| site.drained.is_some());
    empty.map(|site| site.site).collect()
}

async fn is_out(ctx: &Ctx, name: &str) -> bool {
    let reading = ctx.calling("status", "", Value::Null);
    match ctx.client.operator().get_status(GetStatusRequest {}).await {
        Ok(status) => {
            let nodes: Vec<&str> = status.nodes.iter().map(|node| &*node.node).collect();
            reading.ended((Outcome::Ok, json!({ "nodes": nodes })));
            !nodes.contains(&name)
        }
        Err(error) => {
            reading.told::<()>(Err(&error));
            false
        }
    }
}
