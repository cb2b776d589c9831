//! Limits how often something happens in 24 hours: the mails that visitors cause, so that the widget
//! is no spam relay, and the procedures that staff run.
//!
//! The counts are in the first cell, so they hold across the cluster. They have only keyed hashes,
//! and expire after a day. An erasure leaves them, because it must not reset a limit.

use std::net::IpAddr;

use kit::{DAY_MS, MINUTE_MS, ServiceContext, Transaction, hex, retry_on_conflict};
use ports::requests::errors::{RefusalExt as _, no_routing_config, refusal};
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;

const PURPOSE: &str = "daily limits";
/// For how long the repetition of a call is a retry, which does not count again.
const RETRY_WINDOW_MS: u64 = 10 * MINUTE_MS;

/// The number of uses that one subject has in 24 hours.
#[derive(Debug, Clone, Copy)]
pub struct Limit {
    /// What is counted, in the plural.
    pub name: &'static str,
    /// The number of uses.
    pub per_day: usize,
}

/// The confirmation links that one address receives.
pub const LINKS_PER_RECIPIENT: Limit = Limit { name: "links to an address", per_day: 1 };
/// The confirmation links that one network asks for.
pub const LINKS_PER_CLIENT: Limit = Limit { name: "confirmation links", per_day: 10 };
/// The portal links that one address receives.
pub const PORTAL_LINKS_PER_RECIPIENT: Limit =
    Limit { name: "portal links to an address", per_day: 10 };
/// The portal links that one network asks for. A company's staff can share it.
pub const PORTAL_LINKS_PER_CLIENT: Limit = Limit { name: "portal links", per_day: 50 };
/// The transcripts that one customer asks for.
pub const TRANSCRIPTS_PER_CUSTOMER: Limit = Limit { name: "transcripts", per_day: 10 };
/// The transcripts that one network asks for. Several customers can share it.
pub const TRANSCRIPTS_PER_CLIENT: Limit =
    Limit { name: "transcripts for one network", per_day: 50 };

/// The uses of the last day that count toward one limit.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct DailyQuota {
    /// A keyed hash of the limit, and of the subject that it applies to.
    #[prost(string, tag = "1")]
    id: String,
    /// The uses, oldest first.
    #[prost(message, repeated, tag = "2")]
    uses: Vec<CountedUse>,
}

kit::entity!(|quota| DailyQuota {
    kind: "daily_quota",
    id: quota.id.clone(),
    expires_at_ms: quota.uses.last().map_or(0, |counted| counted.wall_ms) + DAY_MS,
});

/// A use that counts toward a limit.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct CountedUse {
    /// A keyed hash of the call that asked for it.
    #[prost(string, tag = "1")]
    call_hash: String,
    /// When it was asked for, in Unix milliseconds.
    #[prost(uint64, tag = "2")]
    wall_ms: u64,
}

/// Returns the client's IPv4 address, or the /64 network of its IPv6 address.
pub fn client_of(call: &ForwardCall) -> String {
    match call.client_address.parse::<IpAddr>().map(|address| address.to_canonical()) {
        Ok(IpAddr::V6(address)) => hex(&address.octets()[..8]),
        Ok(address) => address.to_string(),
        Err(_) => String::new(),
    }
}

/// Returns an address without its `+` suffix and the dots before the `@`, which many providers
/// ignore.
pub fn recipient_of(address: &str) -> String {
    let (local, domain) = address.split_once('@').unwrap_or((address, ""));
    let base = local.split_once('+').map_or(local, |(base, _)| base);
    format!("{}@{domain}", base.replace('.', ""))
}

pub(super) fn keyed_hash(context: &ServiceContext, parts: &[&[u8]]) -> String {
    hex(&context.keyring.lasting_hash(PURPOSE, &parts.join(&0_u8))[..12])
}

/// A subject's share of a limit.
pub(super) struct Allowance<'a> {
    pub(super) limit: Limit,
    pub(super) subject: &'a str,
}

impl DailyQuota {
    /// Counts a call unless it is a retry, and returns true if it has.
    fn count(&mut self, limit: Limit, call_hash: &str, now_ms: u64) -> Result<bool, Refusal> {
        self.uses.retain(|counted| now_ms < counted.wall_ms + DAY_MS);
        let is_retry = self.uses.iter().any(|counted| {
            counted.call_hash == call_hash && now_ms < counted.wall_ms + RETRY_WINDOW_MS
        });
        if is_retry {
            return Ok(false);
        }
        if let Some(oldest) = self.uses.first().filter(|_| self.uses.len() >= limit.per_day) {
            let Limit { name, per_day } = limit;
            let message = format!("too many {name} (limit {per_day} a day); try again later");
            let wait_ms = oldest.wall_ms + DAY_MS - now_ms;
            return Err(refusal(ErrorReason::RateLimited, message).retry(wait_ms));
        }
        self.uses.push(CountedUse { call_hash: call_hash.to_owned(), wall_ms: now_ms });
        Ok(true)
    }
}

/// Returns the keyed hash that identifies a call and its retries.
pub(super) fn hash_of_call(context: &ServiceContext, call: &ForwardCall) -> String {
    let caller = call.principal.clone().unwrap_or_default();
    keyed_hash(context, &[caller.account.as_bytes(), caller.name.as_bytes(), &call.payload[..]])
}

/// Counts a call toward a subject's limit.
///
/// # Errors
/// Returns `RATE_LIMITED` with the time until the limit has room, or a failure to reach the cell.
pub async fn count_daily(
    context: &ServiceContext,
    limit: Limit,
    subject: &str,
    call: &ForwardCall,
) -> Result<(), Refusal> {
    count_use(context, &[Allowance { limit, subject }], &hash_of_call(context, call)).await
}

/// Like [`count_daily`], for several limits in one commit. A call that one of them refuses still counts
/// toward those before it.
pub(super) async fn count_use(
    context: &ServiceContext,
    allowances: &[Allowance<'_>],
    call_hash: &str,
) -> Result<(), Refusal> {
    let store = &context.store;
    let cell = context.cluster.first_cell().ok_or_else(no_routing_config)?;
    retry_on_conflict!({
        let mut writes = Transaction::default();
        let mut verdict = Ok(());
        for Allowance { limit, subject } in allowances {
            let id = keyed_hash(context, &[limit.name.as_bytes(), subject.as_bytes()]);
            let read = store.get::<DailyQuota>(cell, &id).await?;
            let uses = read.as_ref().map(|read| read.value.uses.clone()).unwrap_or_default();
            let mut quota = DailyQuota { id, uses };
            match quota.count(*limit, call_hash, context.now_ms()) {
                Ok(true) => {
                    writes.create_or_update(read.as_ref(), &quota);
                }
                Ok(false) => {}
                Err(refused) => {
                    verdict = Err(refused);
                    break;
                }
            }
        }

        if writes.is_empty() || store.commit(cell, writes).await?.is_some() {
            return verdict;
        }
    })
}
