//! Clients with real credentials: visitor tokens, and API keys that are created, used and revoked.
//!
//! All other simulated clients use an admin token, which needs no record.

use std::time::Duration;

use auth::v1::{
    CreateApiKeyRequest, CreateVisitorTokenRequest, GetIdentityRequest, RevokeApiKeyRequest,
};
use client::CallError;
use tokio::time::sleep;

use super::ClientCtx;
use crate::checker::ViolationReport;
use crate::invariants::{CheckResult, credentials};

/// Number of visitor tokens and API keys per site.
const ROUNDS: usize = 3;
/// Number of ordinary pauses between two steps, which spreads the steps over the faults.
const PAUSES_PER_STEP: usize = 3;
/// How long a node that reaches the control leader may still accept a revoked key.
const REVOCATION_DELAY_MAX: Duration = Duration::from_secs(5);

/// Creates and uses the credentials of one site.
pub(super) async fn run(ctx: ClientCtx, site: String) {
    for round in 0..ROUNDS {
        if ctx.winding_down() {
            return;
        }
        visit(&ctx, &site).await;
        create_use_and_revoke_key(&ctx, format!("{site}-{round}")).await;
    }
}

async fn visit(ctx: &ClientCtx, site: &str) {
    let request = CreateVisitorTokenRequest {
        account: format!("web-{site}"),
        ..CreateVisitorTokenRequest::default()
    };
    let visitor = ctx.client.call(request).await;
    pause(ctx).await;
    if let Ok(visitor) = visitor {
        let result = present(ctx, &visitor.token).await;
        report(ctx, "a visitor", credentials::check_valid(&result));
    }
}

async fn create_use_and_revoke_key(ctx: &ClientCtx, name: String) {
    let create = CreateApiKeyRequest {
        name: name.clone(),
        scopes: vec!["cluster:read".to_owned()],
        ..CreateApiKeyRequest::default()
    };
    let Ok(created) = ctx.client.call(create).await else {
        return;
    };
    pause(ctx).await;
    // This puts the key into a node's cache. A node that is cut off may not know the key yet.
    present(ctx, &created.key).await.ok();
    pause(ctx).await;
    let revoke = RevokeApiKeyRequest { request_id: ctx.client.request_id(), name: name.clone() };
    loop {
        match ctx.client.call(revoke.clone()).await {
            Ok(_) => return ctx.shared.revoked_keys.lock().push((name, created.key)),
            Err(error) if error.is_retryable() => ctx.pause().await,
            Err(_) => return,
        }
    }
}

/// Checks that the client's node refuses every revoked key. Call it after all faults have ended.
pub(super) async fn check_revoked_keys(ctx: &ClientCtx) {
    let revoked = ctx.shared.revoked_keys.lock().clone();
    sleep(REVOCATION_DELAY_MAX).await;
    for (name, key) in revoked {
        let found = credentials::check_revoked(&present(ctx, &key).await);
        report(ctx, &format!("API key {name}"), found);
    }
}

async fn present(ctx: &ClientCtx, token: &str) -> Result<(), CallError> {
    let client = ctx.client.with_token(token)?;
    client.call(GetIdentityRequest {}).await.map(drop)
}

async fn pause(ctx: &ClientCtx) {
    for _ in 0..PAUSES_PER_STEP {
        ctx.pause().await;
    }
}

fn report(ctx: &ClientCtx, subject: &str, found: CheckResult) {
    let found = found.map_err(|(rule, seen)| ViolationReport::new(rule, subject, seen));
    ctx.checker().check(found);
}
