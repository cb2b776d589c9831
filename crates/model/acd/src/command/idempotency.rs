//! Idempotency records: each retry of a request gets the reply of the first attempt.
//!
//! An object stores a limited number of records per caller and per role, and keeps each for at
//! least ten minutes of cell time. Messages and notes are deduplicated separately, by the IDs that
//! are stored with them, for the lifetime of the conversation.

use mutants::mutant;
use serde::Serialize;

use super::refusal::Refusal;
use super::reply::CommandResult;
use types::ids::{AgentId, CellTime, RequestId, StaffId};

/// Maximum number of idempotency records per caller in one conversation, agent, customer or queue.
///
/// Two requests per second for ten minutes would not fit. However, a retry adds no record, and a
/// full table only delays new requests.
pub const REQUESTS_MAX: usize = 64;
/// Maximum number of idempotency records of all callers with the same role. It leaves room for a
/// whole team to decline one conversation.
pub const ROLE_REQUESTS_MAX: usize = 8 * REQUESTS_MAX;
/// Number of records by which a table may exceed its quotas. Closing a conversation, finishing its
/// wrap-up, rating it and ending an agent's session are never refused for lack of room. Each
/// happens at most once per conversation or session.
pub const FINAL_REQUESTS_MAX: usize = 3;
/// How long an idempotency record is kept, in milliseconds of cell time. SDKs and edges stop
/// retrying after 2 minutes.
pub const IDEMPOTENCY_TTL_MS: u64 = 600_000;

/// The role whose quota an idempotency record counts against. One role cannot use up another's
/// quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallerRole {
    /// The customer.
    Customer,
    /// An agent or a bot.
    AgentOrBot,
    /// A supervisor or operator.
    Supervisor,
}

/// The caller that made a request. Part of the idempotency key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub enum Principal {
    /// The customer that the conversation or customer record belongs to.
    Customer,
    /// An agent.
    Agent(AgentId),
    /// A bot.
    Bot,
    /// A supervisor or operator.
    Supervisor(StaffId),
}

impl Principal {
    /// Returns the role whose quota this caller uses.
    pub fn role(&self) -> CallerRole {
        match self {
            Self::Customer => CallerRole::Customer,
            Self::Agent(_) | Self::Bot => CallerRole::AgentOrBot,
            Self::Supervisor(_) => CallerRole::Supervisor,
        }
    }
}

/// The stored reply to one request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct IdempotencyRecord {
    /// The caller that made the request.
    pub principal: Principal,
    /// The ID of the request.
    pub id: RequestId,
    /// A hash of the request's payload, excluding the fencing tokens (owner epoch and session).
    pub payload_hash: u64,
    /// When the request was answered.
    pub at: CellTime,
    /// The original reply.
    pub result: CommandResult,
}

/// Returns the original reply to a request, or `None` if the request is new. Refuses a request ID
/// that was used with a different payload.
pub(crate) fn find_reply(
    rows: &[IdempotencyRecord],
    principal: &Principal,
    id: &RequestId,
    payload_hash: u64,
) -> Result<Option<CommandResult>, Refusal> {
    let same = |row: &&IdempotencyRecord| row.id == *id && row.principal == *principal;
    match rows.iter().find(same).filter(|_| !mutant!(ForgetRequests)) {
        None => Ok(None),
        Some(row) if row.payload_hash == payload_hash => Ok(Some(row.result.clone())),
        Some(row) => Err(Refusal::RequestIdReused { request_id: row.id.clone() }),
    }
}

/// Refuses the request if its caller or the caller's role has no room for another record at time
/// `now`.
pub(crate) fn check_quota(
    rows: &[IdempotencyRecord],
    principal: &Principal,
    now: CellTime,
) -> Result<(), Refusal> {
    let of_caller = rows.iter().filter(|row| row.principal == *principal);
    check_unexpired(of_caller, REQUESTS_MAX, now)?;
    let role = principal.role();
    let of_role = rows.iter().filter(|row| row.principal.role() == role);
    check_unexpired(of_role, ROLE_REQUESTS_MAX, now)
}

/// Refuses the request if at least `limit` of the records have not expired.
fn check_unexpired<'r>(
    rows: impl Iterator<Item = &'r IdempotencyRecord>,
    limit: usize,
    now: CellTime,
) -> Result<(), Refusal> {
    let mut oldest = now;
    let mut unexpired = 0;
    for row in rows.filter(|row| now.since_ms(row.at) < IDEMPOTENCY_TTL_MS) {
        unexpired += 1;
        oldest = oldest.min(row.at);
    }
    if unexpired < limit {
        return Ok(());
    }
    let retry_after_ms = IDEMPOTENCY_TTL_MS - now.since_ms(oldest);
    Err(Refusal::TooManyRequests { retry_after_ms })
}

/// Removes the records that are ten minutes old and releases their memory.
pub(crate) fn remove_expired(rows: &mut Vec<IdempotencyRecord>, now: CellTime) {
    rows.retain(|row| now.since_ms(row.at) < IDEMPOTENCY_TTL_MS);
    rows.shrink_to_fit();
}

/// Adds a record and removes those that are ten minutes old.
pub(crate) fn insert_record(
    rows: &mut Vec<IdempotencyRecord>,
    row: IdempotencyRecord,
    now: CellTime,
) {
    rows.retain(|old| now.since_ms(old.at) < IDEMPOTENCY_TTL_MS);
    // Most tables never hold more than one or two records, so grow by one.
    if rows.len() == rows.capacity() && rows.len() < 4 {
        rows.reserve_exact(1);
    }
    rows.push(row);
}
