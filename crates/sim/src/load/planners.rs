//! Changes the routing configuration while the cluster is under load.
//!
//! Like `antiphon routing apply`, each change is conditional on the current version. Sometimes a
//! second change follows before every replica has the first. `routing_config` generates the
//! configurations and `supervisors` decides when to apply them.

use std::time::Duration;

use client::api::{ApplyFloorPlanRequest, GetFloorPlanRequest};
use futures::future::join;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Ctx;
use super::floor::{Changes, Size, floor_changed, offer_s};

/// One in this many changes is quickly followed by a second one.
const SECOND_ONE_IN: u64 = 2;
/// Range of the delay before the second change, in milliseconds. A cell with a leader adopts the
/// first change within this time, but a lagging replica does not.
const SECOND_AFTER_MS: (u64, u64) = (100, 3_000);

/// Applies a random change, and sometimes a second one while replicas still lack the first.
pub(super) async fn change(ctx: &Ctx, size: &Size<'_>) {
    let first = Changes::draw(&ctx.random, size.sites.len());
    let second = first.unlike(&ctx.random, size.sites.len());
    let sized = || Size {
        offer_s: offer_s(&ctx.random),
        ..*size
    };
    let (of_first, of_second) = (sized(), sized());
    let (least, most) = SECOND_AFTER_MS;
    let after = Duration::from_millis(least + ctx.random.below(most - least));
    if !ctx.once_in(SECOND_ONE_IN) {
        apply(ctx, &of_first, &first).await;
        return;
    }
    // Do not wait for the first response, because it arrives only after every cell has adopted the
    // change.
    let at_once = async {
        sleep(after).await;
        apply(ctx, &of_second, &second).await
    };
    join(apply(ctx, &of_first, &first), at_once).await;
}

/// Restores the initial configuration, retrying if a concurrent change interferes.
pub(super) async fn restore(ctx: &Ctx, size: &Size<'_>) {
    while !apply(ctx, size, &Changes::default()).await {
        ctx.pause().await;
    }
}

/// Replaces the current configuration. Returns true if the new one was applied.
async fn apply(ctx: &Ctx, size: &Size<'_>, changes: &Changes) -> bool {
    let Some(expected_version) = version(ctx).await else {
        return false;
    };
    let request = ApplyFloorPlanRequest {
        request_id: ctx.client.request_id(),
        toml: floor_changed(size, changes),
        expected_version,
        staff: ctx.name.clone(),
        ..ApplyFloorPlanRequest::default()
    };
    let args = json!({ "over": expected_version, "changes": format!("{changes:?}") });
    let applying = ctx.calling("plan", "", args);
    let applied = ctx.client.operator().apply_floor_plan(request).await;
    applying.told(applied.as_ref());
    // Validation can reject the configuration, for example if a residency rule excludes a site in
    // which the cell has a voter.
    applied.is_ok_and(|applied| applied.faults.is_empty())
}

/// Returns the version of the active routing configuration, or `None` if the call fails.
async fn version(ctx: &Ctx) -> Option<u64> {
    let reading = ctx.calling("floor", "", Value::Null);
    let request = GetFloorPlanRequest::default();
    let read = ctx.client.operator().get_floor_plan(request).await;
    reading.told(read.as_ref());
    read.ok().map(|plan| plan.version)
}
