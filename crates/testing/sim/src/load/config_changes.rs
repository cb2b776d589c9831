//! Changes the routing configuration while the cluster is under load.
//!
//! Like `antiphon routing apply`, each change is conditional on the current version. Sometimes a
//! second change follows before every replica has the first. `routing_config` generates the
//! configurations and `supervisors` decides when to apply them.

use std::time::Duration;

use client::api::{ApplyRoutingConfigRequest, GetRoutingConfigRequest};
use futures::future::join;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::ClientCtx;
use super::routing_config::{RoutingChanges, RoutingParams, offer_s, render_with_changes};

/// One in this many changes is quickly followed by a second one.
const SECOND_ONE_IN: u64 = 2;
/// Range of the delay before the second change, in milliseconds. A cell with a leader adopts the
/// first change within this time, but a lagging replica does not.
const SECOND_AFTER_MS: (u64, u64) = (100, 3_000);

/// Applies a random change, and sometimes a second one while replicas still lack the first.
pub(super) async fn change(ctx: &ClientCtx, params: &RoutingParams<'_>) {
    let first = RoutingChanges::draw(&ctx.random, params.sites.len());
    let second = first.draw_different(&ctx.random, params.sites.len());
    let sized = || RoutingParams { offer_s: offer_s(&ctx.random), ..*params };
    let (of_first, of_second) = (sized(), sized());
    let (min, max) = SECOND_AFTER_MS;
    let after = Duration::from_millis(min + ctx.random.below(max - min));
    if !ctx.one_in(SECOND_ONE_IN) {
        apply(ctx, &of_first, &first).await;
        return;
    }
    // Do not wait for the first response, because it arrives only after every cell has adopted the
    // change.
    let apply_second = async {
        sleep(after).await;
        apply(ctx, &of_second, &second).await
    };
    join(apply(ctx, &of_first, &first), apply_second).await;
}

/// Restores the initial configuration, retrying if a concurrent change interferes.
pub(super) async fn restore(ctx: &ClientCtx, params: &RoutingParams<'_>) {
    while !apply(ctx, params, &RoutingChanges::default()).await {
        ctx.pause().await;
    }
}

/// Replaces the current configuration. Returns true if the new one was applied.
async fn apply(ctx: &ClientCtx, params: &RoutingParams<'_>, changes: &RoutingChanges) -> bool {
    let Some(expected_version) = version(ctx).await else {
        return false;
    };
    if let Some(site) = changes.residency_site {
        let account = format!("web-{}", params.sites[site]);
        ctx.checker().inbox(|facts| facts.owners.restricted_accounts.insert(account));
    }
    let request = ApplyRoutingConfigRequest {
        request_id: ctx.client.request_id(),
        toml: render_with_changes(params, changes),
        expected_version,
        requested_by: ctx.name.clone(),
        ..ApplyRoutingConfigRequest::default()
    };
    let args = json!({ "over": expected_version, "changes": format!("{changes:?}") });
    let applying = ctx.start_call("plan", "", args);
    let applied = ctx.client.operator().apply_routing_config(request).await;
    applying.finish_with(applied.as_ref());
    // Validation can reject the configuration, for example if a residency rule excludes a site in
    // which the cell has a voter.
    applied.is_ok_and(|applied| applied.errors.is_empty())
}

/// Returns the version of the active routing configuration, or `None` if the call fails.
async fn version(ctx: &ClientCtx) -> Option<u64> {
    let reading = ctx.start_call("floor", "", Value::Null);
    let request = GetRoutingConfigRequest::default();
    let read = ctx.client.operator().get_routing_config(request).await;
    reading.finish_with(read.as_ref());
    read.ok().map(|config| config.version)
}
