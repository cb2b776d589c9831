//! Archive search for one cell.
//!
//! A conversation is searchable as soon as it ends. Results are paginated, newest first, and
//! conflicting filters are refused. Reading a single conversation works the same way for open and
//! archived ones, and is in `lists` and `calls`.

use acd::command::Command;
use acd::conversation::Conversation;
use ports::requests::access::staff_scope::StaffScope;
use ports::requests::errors::{archive_unreachable, field_invalid};
use ports::requests::limits;
use ports::requests::methods::Handlers;
use ports::{ArchiveCursor, ArchiveFilter, ArchiveQuery};
use proto_api::v1::{ConversationSummary, Refusal, SearchArchiveRequest, SearchArchiveResponse};
use proto_internal::raft::v1::PurgeResponse;
use proto_internal::store::v1::Purge;
use types::ids::{AccountId, CustomerKey};

use super::LeaderHandler;
use super::staff::page_token::{PageCursor, limit_page_bytes};
use crate::actors::{archive_key, archive_position};
use crate::handlers::convert;
use crate::handlers::cross_cell::decode_error;

/// Declares the archive search, which the edge sends to every cell, and the purge that the archives
/// of the cell's replicas ask for.
pub(super) fn declare(handlers: &mut Handlers<LeaderHandler>) {
    handlers.add::<Purge>(|leader, request, _| {
        Box::pin(async move {
            let purge = codec::cell::purge::purge(request).map_err(decode_error)?;
            leader.commit(Command::Purge(purge.into())).await?;
            Ok(PurgeResponse {})
        })
    });
    handlers.add::<SearchArchiveRequest>(|leader, request, call| {
        Box::pin(leader.search_archive(request, leader.scope_of(call)))
    });
}

impl LeaderHandler {
    pub(super) async fn search_archive(
        &self,
        request: &SearchArchiveRequest,
        scope: StaffScope,
    ) -> Result<SearchArchiveResponse, Refusal> {
        let config = self.adopted_config();
        let wanted = |found: &Conversation| {
            (request.include_synthetic || !found.synthetic)
                && scope.covers(config.as_deref(), &convert::request_facts(found))
        };
        self.list_ended(query(request)?, wanted).await
    }

    /// Returns a page of the ended conversations, archived or not, that match `query` and `wanted`.
    pub(super) async fn list_ended(
        &self,
        query: ArchiveQuery,
        wanted: impl Fn(&Conversation) -> bool + Send + Sync,
    ) -> Result<SearchArchiveResponse, Refusal> {
        let wanted = |found: &Conversation| wanted(found) && !self.is_erased(found);
        let found = self.handle.list_ended(query, wanted).await;
        let found = found.map_err(|error| archive_unreachable(&error))?;
        let rows = found.conversations.iter().map(|found| ConversationSummary {
            cursor: token(archive_position(found)),
            ..self.summary(found)
        });
        let next = found.next.map(token).unwrap_or_default();
        let (conversations, next_page_token) = limit_page_bytes(rows.collect(), next);
        Ok(SearchArchiveResponse {
            conversations,
            next_page_token,
            damaged: found.damaged,
            lost: found.lost.iter().map(ToString::to_string).collect(),
            missing_cells: Vec::new(),
        })
    }
}

/// Returns the page token that resumes after `position`.
fn token(position: ArchiveCursor) -> String {
    let position = PageCursor { time: position.closed_ms, index: position.conversation };
    position.token()
}

/// Converts a search request into an archive query.
///
/// # Errors
///
/// Returns `FIELD_INVALID` if both `customer` and `agent` are set, or if a name or the page token
/// is invalid.
pub fn query(request: &SearchArchiveRequest) -> Result<ArchiveQuery, Refusal> {
    let by = match (request.customer.is_empty(), request.agent.is_empty()) {
        (false, false) => {
            return Err(field_invalid(
                "agent",
                "cannot be combined with customer; set only one of them",
            ));
        }
        (false, true) => {
            let account = AccountId::new(&request.account);
            let account = account.map_err(|error| field_invalid("account", error))?;
            let customer = CustomerKey::new(&request.customer);
            let customer = customer.map_err(|error| field_invalid("customer", error))?;
            ArchiveFilter::Customer(archive_key(&account, &customer))
        }
        (true, false) => ArchiveFilter::Agent(convert::agent_name(&request.agent)?.to_string()),
        (true, true) => ArchiveFilter::Time,
    };
    let after = PageCursor::parse(&request.page_token)?.map(ArchiveCursor::from);
    Ok(ArchiveQuery {
        by,
        from_ms: request.from_ms,
        to_ms: match request.to_ms {
            0 => u64::MAX,
            requested => requested,
        },
        after,
        size: limits::ARCHIVE_PAGE.size(request.page_size),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_by_both_customer_and_agent_is_refused() {
        let requested = SearchArchiveRequest {
            customer: "zoe".to_owned(),
            account: "web".to_owned(),
            agent: "ana".to_owned(),
            ..SearchArchiveRequest::default()
        };
        let refused = query(&requested).expect_err("the filters conflict");
        assert_eq!(refused.metadata["field"], "agent");
    }
}
