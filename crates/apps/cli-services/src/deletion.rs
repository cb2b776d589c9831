//! Asks before a call deletes items that its request does not name one by one, and says how many.
//!
//! A method needs one entry in [`question`], which `antiphon api` and `antiphon settings set` consult
//! for every call. A method's own command asks here too, unless it lists the items itself. With
//! `--yes`, nothing is counted.

use std::collections::BTreeSet;

use admin::retention::v1::SetRetentionSettingsRequest;
use admin::webhooks::v1::{
    DeliveryCount, DiscardDeliveriesRequest, ListWebhooksRequest, RemoveWebhookRequest,
    WebhookStatus,
};
use anyhow::Context as _;
use client::Client;
use customers::v1::{EraseCustomerRequest, ListCustomerMatchesRequest};
use proto_api::rpc::{Rpc, encode};
use proto_api::v1::{
    AbandonCellRequest, ApplyRoutingConfigRequest, CheckRoutingConfigRequest,
    GetRoutingConfigRequest, RevertRoutingConfigRequest,
};
use tickets::v1::{ListMacrosRequest, ListRulesRequest, SetMacrosRequest, SetRulesRequest};
use workforce::forecasting::v1::{GetForecastSettingsRequest, ImportForecastHistoryRequest};
use workforce::schedules::v1::{CopyScheduleRequest, GenerateScheduleRequest, GetScheduleRequest};

use crate::support::api::Confirming;
use crate::support::connection::CliConnection;
use crate::support::error::CliError;
use crate::support::table::{format_number, pluralize};
use crate::support::terminal::Terminal;

/// What to ask, or `None` if the call deletes nothing in bulk.
pub(crate) type Question = Result<Option<String>, CliError>;

/// Asks for confirmation if `request` would delete many items, unless `assume_yes` is set.
pub(crate) async fn confirm<R: Rpc>(
    conn: &CliConnection,
    request: &R,
    assume_yes: bool,
) -> Result<(), CliError> {
    if assume_yes {
        return Ok(());
    }
    confirm_encoded(conn, R::PATH, encode(request).into()).await
}

/// Asks for confirmation if an encoded request of the method at `path` would delete many items.
pub fn confirm_encoded<'a>(
    conn: &'a CliConnection,
    path: &'static str,
    request: Vec<u8>,
) -> Confirming<'a> {
    Box::pin(async move {
        let question = match question(&conn.client, path, &request).await {
            // An API key can have a write scope without its read scope.
            Err(error) if error.reason.as_deref() == Some("PERMISSION_DENIED") => {
                Some("This can delete many items, which you may not count. Continue?".to_owned())
            }
            counted => counted?,
        };
        question.map_or(Ok(()), |question| Terminal::detect().confirm(&question, false))
    })
}

async fn question(client: &Client, path: &str, request: &[u8]) -> Question {
    match path {
        AbandonCellRequest::PATH => {
            let AbandonCellRequest { cell, .. } = decode(request)?;
            Ok(Some(format!("Abandon {cell}, and lose all of its conversations?")))
        }
        ApplyRoutingConfigRequest::PATH => match decode(request)? {
            ApplyRoutingConfigRequest { dry_run: true, .. } => Ok(None),
            ApplyRoutingConfigRequest { toml, .. } => removed_agents(client, toml).await,
        },
        CopyScheduleRequest::PATH => {
            let CopyScheduleRequest { week, site, .. } = decode(request)?;
            replaced_draft(client, week, site).await
        }
        DiscardDeliveriesRequest::PATH => discarded_deliveries(client, decode(request)?).await,
        EraseCustomerRequest::PATH => erased_customer(client, decode(request)?).await,
        GenerateScheduleRequest::PATH => {
            let GenerateScheduleRequest { week, .. } = decode(request)?;
            replaced_draft(client, week, String::new()).await
        }
        ImportForecastHistoryRequest::PATH => replaced_history(client, decode(request)?).await,
        RemoveWebhookRequest::PATH => removed_webhook(client, decode(request)?).await,
        RevertRoutingConfigRequest::PATH => {
            let RevertRoutingConfigRequest { to_version: version, .. } = decode(request)?;
            let earlier = client.call(GetRoutingConfigRequest { version }).await?;
            removed_agents(client, earlier.toml).await
        }
        SetMacrosRequest::PATH => {
            let SetMacrosRequest { macros: kept, .. } = decode(request)?;
            let stored = client.call(ListMacrosRequest::default()).await?.macros;
            Ok(omitted("macros", &stored, &kept, |it| [&it.macro_id, &it.name]))
        }
        SetRetentionSettingsRequest::PATH => {
            let SetRetentionSettingsRequest { settings, .. } = decode(request)?;
            crate::data::retention::shortened(client, settings.unwrap_or_default()).await
        }
        SetRulesRequest::PATH => {
            let SetRulesRequest { rules: kept, .. } = decode(request)?;
            let stored = client.call(ListRulesRequest::default()).await?.rules;
            Ok(omitted("rules", &stored, &kept, |it| [&it.rule_id, &it.name]))
        }
        _ => Ok(None),
    }
}

fn decode<R: prost::Message + Default>(request: &[u8]) -> Result<R, CliError> {
    Ok(R::decode(request).context("the request is malformed")?)
}

/// Asks about a list that replaces the stored one and lacks several of its items. An item is kept if
/// its ID or its name is.
fn omitted<T>(
    what: &str,
    stored: &[T],
    kept: &[T],
    keys: fn(&T) -> [&String; 2],
) -> Option<String> {
    let kept = BTreeSet::from_iter(kept.iter().flat_map(keys));
    let is_omitted = |item: &&T| !keys(item).iter().any(|key| kept.contains(key));
    let count = stored.iter().filter(is_omitted).count();
    (count > 1).then(|| format!("Delete {count} of the {} {what}?", stored.len()))
}

async fn erased_customer(client: &Client, request: EraseCustomerRequest) -> Question {
    let EraseCustomerRequest { customer_id, identity, match_ids, .. } = request;
    let mut erased =
        client.call(ListCustomerMatchesRequest { customer_id, identity }).await?.matches;
    erased.retain(|found| found.confirmed || match_ids.contains(&found.match_id));

    let tickets = erased.iter().map(|found| found.tickets.len() as u64).sum();
    let conversations = erased.iter().map(|found| u64::from(found.conversation_count)).sum();
    Ok(Some(format!(
        "Permanently erase all data of this customer, including {}{} and {}?",
        if erased.iter().any(|found| found.has_more_tickets) { "more than " } else { "" },
        pluralize(tickets, "ticket", "tickets"),
        pluralize(conversations, "conversation", "conversations"),
    )))
}

async fn removed_agents(client: &Client, toml: String) -> Question {
    let count = client.call(CheckRoutingConfigRequest { toml }).await?.removed_agents.len();
    let agents = pluralize(count as u64, "agent", "agents");
    Ok((count > 0).then(|| format!("Remove {agents} from the routing configuration?")))
}

async fn replaced_draft(client: &Client, week: String, site: String) -> Question {
    let schedule = client.call(GetScheduleRequest { week, site, ..Default::default() }).await?;
    let days = schedule.rows.iter().flat_map(|row| &row.days);
    let count = days.filter(|day| day.changed).count();
    let changes = pluralize(count as u64, "unpublished change", "unpublished changes");
    Ok((count > 0).then(|| format!("Discard {changes} in the week of {}?", schedule.week)))
}

async fn replaced_history(client: &Client, request: ImportForecastHistoryRequest) -> Question {
    if !request.replace {
        return Ok(None);
    }
    let queue = request.queue;
    let stored = client.call(GetForecastSettingsRequest { queue: queue.clone() }).await?;
    let days = if request.deferred { stored.imported_deferred_days } else { stored.imported_days };
    let days = pluralize(days.into(), "day", "days");
    Ok(Some(format!("Permanently delete {days} of imported history of {queue}?")))
}

async fn removed_webhook(client: &Client, request: RemoveWebhookRequest) -> Question {
    let id = request.webhook_id;
    Ok(backlog(client, &id).await?.map(|[pending, failed]| {
        format!("Remove {id}, and discard its {pending} pending and {failed} failed deliveries?")
    }))
}

async fn discarded_deliveries(client: &Client, request: DiscardDeliveriesRequest) -> Question {
    if !request.all {
        return Ok(None);
    }
    let id = request.webhook_id;
    let counts = backlog(client, &id).await?;
    Ok(counts.map(|[_, failed]| format!("Discard the {failed} failed deliveries of {id}?")))
}

/// Returns the numbers of a webhook's pending and failed deliveries, or `None` if it does not exist.
async fn backlog(client: &Client, id: &str) -> Result<Option<[String; 2]>, CliError> {
    let listed = client.call(ListWebhooksRequest {}).await?;
    let is_wanted =
        |status: &&WebhookStatus| status.webhook.as_ref().is_some_and(|it| it.webhook_id == id);
    let describe = |deliveries: Option<DeliveryCount>| {
        let DeliveryCount { count, more } = deliveries.unwrap_or_default();
        let is_partial = more || !listed.missing_cells.is_empty();
        format_number(count.into()) + if is_partial { " or more" } else { "" }
    };
    let status = listed.webhooks.iter().find(is_wanted);
    Ok(status.map(|status| [status.pending, status.failed].map(describe)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_that_lacks_several_stored_items_asks_with_their_count() {
        let item = |id: &str, name: &str| (id.to_owned(), name.to_owned());
        let stored = [item("1", "Refund"), item("2", "Thanks"), item("3", "Close")];
        let ask = |kept: &[(String, String)]| omitted("macros", &stored, kept, |it| [&it.0, &it.1]);
        assert_eq!(ask(&[]).unwrap(), "Delete 3 of the 3 macros?");
        assert_eq!(
            ask(&[item("1", "Refund"), item("", "New")]).unwrap(),
            "Delete 2 of the 3 macros?"
        );
        assert_eq!(ask(&[item("1", "Renamed"), item("", "Thanks")]), None);
    }
}
