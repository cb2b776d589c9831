//! Turns a new channel from the trunk into a call in its customer's cell, whose leader does the rest.
//!
//! Invariant: the call's ID derives from the channel, and the channel is marked only after the call
//! is stored. Admitting a channel twice therefore does no harm.

use std::time::Duration;

use customers::Customers;
use kit::block_list::Blocked;
use kit::{Headroom, Transaction, one_line, short_hash};
use ports::requests::errors::is_transient;
use ports::requests::limits::SHORT_BYTES_MAX;
use proto_api::v1::Refusal;
use tokio::time::timeout;

use crate::asterisk::ari::{Channel, Rejection};
use crate::asterisk::site::Connection;
use crate::call::call_id;
use crate::controller::Cell;
use crate::stored::leg::Role;
use crate::stored::{Call, Leg};
use crate::v1::CallDirection;
use crate::{Service, lines};

/// How long a call waits for the name in the caller's profile.
const PROFILE_WAIT: Duration = Duration::from_millis(500);

/// Returns the name in the profile that has the caller's number.
async fn profile_name(customers: &Customers, call: &Call) -> Option<String> {
    let name = timeout(PROFILE_WAIT, customers.caller_name(&call.identity())).await.ok()?.ok()?;
    (!name.is_empty()).then(|| one_line(&name, SHORT_BYTES_MAX))
}

/// Stores the call of a channel, or rejects the channel.
pub(crate) async fn admit(
    cell: &Cell,
    site: &str,
    connection: &Connection,
    channel: &Channel,
) -> Result<(), Refusal> {
    let context = &cell.service.context;
    let ari = &connection.ari;
    cell.confirm_leadership().await?;
    let Some((account, number)) = read_numbers(&cell.service, site, channel).await? else {
        tracing::warn!(site, "rejected a call to a number that no line has");
        return Ok(ari.hang_up(&channel.id, Rejection::Unallocated).await?);
    };
    if number.as_ref().is_some_and(|number| context.is_blocked(Blocked::Phone(number))) {
        return Ok(ari.hang_up(&channel.id, Rejection::Rejected).await?);
    }
    let hash = short_hash(&[site, &connection.started, &channel.id]);
    let customer = number.clone().unwrap_or_else(|| format!("withheld:{hash}"));
    let home = context.cluster.cell_for_customer(&account, &customer)?;
    // Carriers repeat the number as the name, or send a word such as "Anonymous".
    let has_name = number.is_some() && channel.caller_name.chars().any(char::is_alphabetic);
    let now_ms = context.now_ms();
    let mut call = Call {
        id: call_id(home, &hash),
        site: site.to_owned(),
        server_started: connection.started.clone(),
        account,
        customer,
        display_name: one_line(if has_name { &channel.caller_name } else { "" }, SHORT_BYTES_MAX),
        number: number.unwrap_or_default(),
        direction: CallDirection::Inbound.into(),
        started_wall_ms: now_ms,
        ..Call::default()
    };
    if let Some(name) = profile_name(&cell.service.customers, &call).await {
        call.display_name = name;
    }
    let leg = Leg { channel_id: channel.id.clone(), exists: true, ..Leg::default() };
    call.add_leg(Role::Customer, leg, now_ms);
    let mut writes = Transaction::default();
    writes.create(&call).use_headroom(Headroom::Traffic);
    match context.store.commit(home, writes).await {
        Ok(_) => Ok(ari.set_call_id(&channel.id, &call.id).await?),
        Err(refused) if is_transient(&refused) => Err(refused),
        Err(refused) => {
            // This lets the carrier try another site.
            ari.hang_up(&channel.id, Rejection::Congestion).await?;
            Err(refused)
        }
    }
}

/// Returns the account whose line was dialed, and the caller's number unless it is withheld.
async fn read_numbers(
    service: &Service,
    site: &str,
    channel: &Channel,
) -> Result<Option<(String, Option<String>)>, Refusal> {
    let site = site.to_owned();
    let dialed = channel.extension.clone();
    let caller = channel.caller_number.clone();
    service
        .with_plans(move |context, plans| {
            let Some(account) = lines::for_inbound(context, plans, &site, &dialed)? else {
                return Ok(None);
            };
            let number = lines::caller_number(context, plans, &account, &caller);
            Ok(Some((account, number)))
        })
        .await
}
