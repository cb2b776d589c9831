//! Inbound data that did not become a message, and the RPCs that show it to admins.

use std::sync::Arc;

use channel_adapter::Rejected;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use requests::errors::not_found;
use service_kit::{
    Answers, Entity as _, Order, Scan, Transaction, check_time_token, merge_runs, truncate,
};

use crate::model::{hash, rejected_prefix};
use crate::service::Service;
use crate::stored::RejectedBody;
use crate::v1::{self, RejectedMessage};

pub(crate) const RAW_BYTES_MAX: usize = 192 * 1024;
/// The entries that one account keeps. A new one replaces the oldest.
pub(crate) const ENTRIES_MAX: usize = 200;
const PAGE_SIZE: usize = 100;

service_kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::ListRejectedMessagesRequest => list(service, request).await,
    v1::GetRejectedMessageRequest => get(service, request).await,
    v1::DeleteRejectedMessageRequest => delete(service, request, call).await,
});

pub(crate) fn remove(writes: &mut Transaction, id: &str) {
    writes.delete::<RejectedMessage>(id).delete::<RejectedBody>(id);
}

fn newest_first(account: &str) -> Scan {
    let scan = Scan::prefix(RejectedMessage::KIND, Order::IndexKey, &rejected_prefix(account));
    Scan { reverse: true, ..scan }
}

impl Service {
    /// Keeps rejected data. A redelivery with the same `key` and content replaces its entry.
    pub(crate) async fn reject(
        &self,
        account: &str,
        key: &str,
        rejected: &Rejected,
    ) -> Result<(), Refusal> {
        // An account that has left the routing configuration has no cell, and its data is refused.
        let cell = self.account_cell(account)?;
        let wall_ms = self.context.now_ms();
        let raw = &rejected.raw[..rejected.raw.len().min(RAW_BYTES_MAX)];
        let content = String::from_utf8_lossy(raw);
        let id = format!(
            "{cell}-{}",
            hash(&[account, key, &rejected.sender, &rejected.reason, &content])
        );
        let mut writes = Transaction::default();
        let kept = self.context.store.scan::<RejectedMessage>(cell, newest_first(account)).await?;
        let others = kept.items.iter().filter(|entry| entry.value.id != id);
        for oldest in others.skip(ENTRIES_MAX - 1) {
            remove(&mut writes, &oldest.value.id);
        }
        writes.put(&RejectedBody { id: id.clone(), raw: raw.to_vec().into(), wall_ms });
        writes.put(&RejectedMessage {
            id,
            account: account.to_owned(),
            sender: truncate(&rejected.sender, 254).to_owned(),
            reason: truncate(&rejected.reason, 512).to_owned(),
            size_bytes: rejected.size_bytes,
            received_wall_ms: wall_ms,
        });
        self.commit(cell, writes).await?;
        self.metrics.count_inbound(account, "rejected");
        Ok(())
    }
}

async fn list(
    service: &Service,
    request: &v1::ListRejectedMessagesRequest,
) -> Result<v1::ListRejectedMessagesResponse, Refusal> {
    check_time_token(&request.page_token)?;
    let mut scan = Scan { limit: PAGE_SIZE as u32, ..newest_first(&request.account) };
    if !request.page_token.is_empty() {
        scan.end = rejected_prefix(&request.account) + &request.page_token;
    }
    let store = &service.context.store;
    let position = |entry: &RejectedMessage| entry.position();
    let read = |cell| store.scan_run(cell, scan.clone(), 1, position, Some);
    let Answers { found, missing_cells, .. } = store.ask_cells(read).await;
    let (messages, next_page_token) = merge_runs(found, PAGE_SIZE);
    Ok(v1::ListRejectedMessagesResponse { messages, next_page_token, missing_cells })
}

/// Returns the cell that an entry's ID names.
fn cell_of(service: &Service, id: &str) -> Result<u32, Refusal> {
    let cell = id.split_once('-').and_then(|(cell, _)| cell.parse().ok());
    let cell = cell.filter(|cell| service.context.store.cells().contains(cell));
    cell.ok_or_else(|| not_found(RejectedMessage::KIND, id))
}

async fn get(
    service: &Service,
    request: &v1::GetRejectedMessageRequest,
) -> Result<v1::GetRejectedMessageResponse, Refusal> {
    let store = &service.context.store;
    let id = &request.id;
    let cell = cell_of(service, id)?;
    let entry = store.existing::<RejectedMessage>(cell, id).await?;
    let body = store.get::<RejectedBody>(cell, id).await?;
    Ok(v1::GetRejectedMessageResponse {
        message: Some(entry.value),
        raw: body.map(|body| body.value.raw).unwrap_or_default(),
    })
}

async fn delete(
    service: &Service,
    request: &v1::DeleteRejectedMessageRequest,
    call: &ForwardCall,
) -> Result<v1::DeleteRejectedMessageResponse, Refusal> {
    let store = &service.context.store;
    let id = &request.id;
    let cell = cell_of(service, id)?;
    let rule = || async {
        let entry = store.existing::<RejectedMessage>(cell, id).await?;
        let mut writes = Transaction::default();
        remove(writes.require_unchanged(&entry), id);
        Ok((writes, v1::DeleteRejectedMessageResponse {}))
    };
    store.write(call, (cell, &request.request_id), rule).await
}
