//! Customers who are erased and return at once. This load runs inside a node.
//!
//! The check is in `invariants::erasure_final`.

use std::time::Duration;

use customers::v1::{CreateCustomerRequest, EraseCustomerRequest, GetCustomerRequest, Identity};
use kit::{DAY_MS, ServiceContext};
use proto_api::v1::Refusal;
use tokio::time::sleep;

use crate::checker::{Checker, ViolationReport};
use crate::invariants::erasure_final::check_refusal;
use crate::world::BEGIN_MS;

/// The number of erasures that one node attempts.
const ROUNDS: usize = 8;
/// The time between a customer's return and the next check, in which a late pass can run.
const PAUSE: Duration = Duration::from_secs(5);

/// Erases customers, and checks after each round that all who have returned are still there.
pub async fn run(context: ServiceContext, checker: Checker) {
    let mut returned = Vec::<String>::new();
    for _ in 0..ROUNDS {
        match Box::pin(erase_and_return(&context)).await {
            Ok(customer_id) => returned.extend(customer_id),
            Err(refused) => tracing::info!(reason = refused.message, "an erasure was cut short"),
        }
        sleep(PAUSE).await;
        for id in &returned {
            let request = GetCustomerRequest { customer_id: id.clone(), ..Default::default() };
            if let Err(refused) = context.api.call_as_system(&request).await
                && let Err((rule, detail)) = check_refusal(refused.reason())
            {
                checker.report(ViolationReport::new(rule, format!("customer {id}"), detail));
            }
        }
    }
}

/// Creates a customer, erases them and creates them again. Returns the ID of the second profile, unless
/// a wrong clock may have dated it so early that retention deletes it.
async fn erase_and_return(context: &ServiceContext) -> Result<Option<String>, Refusal> {
    let random = &context.env.random;
    let account = context.routing_config()?.channel_accounts.keys().next().map(ToString::to_string);
    let identity =
        Identity { account: account.unwrap_or_default(), address: random.uuid(), verified: false };
    let mut create = CreateCustomerRequest {
        request_id: random.uuid(),
        details: Some(Default::default()),
        identities: vec![identity],
    };
    let customer_id = context.api.call_as_system(&create).await?.customer_id;
    let erase = EraseCustomerRequest {
        request_id: random.uuid(),
        customer_id,
        reason: "on request".to_owned(),
        identity: None,
        match_ids: Vec::new(),
    };
    context.api.call_as_system(&erase).await?;
    create.request_id = random.uuid();
    let began_ms = context.now_ms();
    let created = context.api.call_as_system(&create).await?;
    let is_recent = began_ms.min(context.now_ms()) + DAY_MS >= BEGIN_MS;
    Ok(is_recent.then_some(created.customer_id))
}
