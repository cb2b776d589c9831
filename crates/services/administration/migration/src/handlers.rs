//! The RPCs that start, continue, cancel and list imports.

use std::cmp::Reverse;
use std::time::Duration;

use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{field_invalid, no_routing_config};
use ring::digest;
use service_kit::{
    CONTROL_GROUP, Entity as _, Order, Retention, Scan, SecretPurpose, Transaction, hex,
    invalid_page_token, not_allowed, principal, require,
};
use tokio::time::timeout;

use crate::job::{cell_of, skipped_id};
use crate::pull::sealed_name;
use crate::source::SourceError;
use crate::stored::{Job, Skipped};
use crate::v1::{self, Import, ImportSource, ImportState, SourceKind};
use crate::{Service, Shared};

const LISTED_MAX: u32 = 50;
/// How long a start waits for the source. A slow source is left to the import, which retries.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

service_kit::declare_handlers!(|shared: &Shared, request, call| {
    v1::StartImportRequest => start(&shared.service, request, call).await,
    v1::ContinueImportRequest => resume(&shared.service, request, call).await,
    v1::CancelImportRequest => cancel(&shared.service, request, call).await,
    v1::GetImportRequest => get(&shared.service, request).await,
    v1::ListImportsRequest => list(&shared.service).await,
    v1::ListSkippedItemsRequest => list_skipped(&shared.service, request).await,
});

/// Returns an address as a person has typed it, with a scheme and without a trailing slash.
fn complete_url(typed: &str) -> String {
    let url = typed.trim().trim_end_matches('/');
    if url.contains("://") { url.to_owned() } else { format!("https://{url}") }
}

/// Returns a request's source in its stored form, after checking that it can be read.
async fn checked_source(
    service: &Service,
    request: &v1::StartImportRequest,
) -> Result<ImportSource, Refusal> {
    let context = &service.context;
    let mut source = request.source.clone().unwrap_or_default();
    if !request.account.is_empty() {
        context.channel_account(&request.account)?;
    }
    if source.kind().is_file() {
        require(source.file_bytes > 0, "source.file_bytes", "must not be 0; the file is empty")?;
        let mailbox = context.links.channels.get()?.info(&request.account);
        let mailbox = mailbox.filter(|mailbox| mailbox.is_email);
        source.own_addresses.extend(mailbox.map(|mailbox| mailbox.public_address));
        source.own_addresses.retain(|address| !address.trim().is_empty());
        let is_known = source.kind() != SourceKind::Mbox || !source.own_addresses.is_empty();
        require(is_known, "source.own_addresses", "is required unless the account is a mailbox")?;
        return Ok(source);
    }
    source.url = complete_url(&source.url);
    context.check_url("source.url", &source.url, source.allow_private_host).await?;
    let reader = service.open(&source, &request.token).await?;
    match timeout(CHECK_TIMEOUT, reader.check()).await {
        Ok(Err(SourceError::Refused(problem) | SourceError::Unavailable(problem))) => {
            Err(field_invalid("source", format!("cannot be read: {problem}")))
        }
        _ => Ok(source),
    }
}

async fn start(
    service: &Service,
    request: &v1::StartImportRequest,
    call: &ForwardCall,
) -> Result<v1::StartImportResponse, Refusal> {
    let context = &service.context;
    let store = &context.store;
    let caller = principal(call)?;
    let source = checked_source(service, request).await?;
    let mut account = request.account.clone();
    let has_tickets = source.kind() != SourceKind::Sitemap;
    if account.is_empty() && has_tickets && source.kind() != SourceKind::Export {
        account = Box::pin(service.default_mailbox(request.dry_run)).await?;
    }
    let home = match account.as_str() {
        "" => context.cluster.first_cell().ok_or_else(no_routing_config)?,
        account => context.cluster.cell_for_customer(account, "import")?,
    };
    let cell = context.cell_for_request(call, &request.request_id, &account, home).await?;
    let seed = format!("{}/{}", caller.name, request.request_id);
    let hash = digest::digest(&digest::SHA256, seed.as_bytes());
    let import_id = format!("imp_{cell}_{}", hex(&hash.as_ref()[..8]));
    let has_token = source.kind().needs_token();
    let rule = || async {
        let retention_days = store.settings::<Retention>(Retention::ID).await?.value.ticket_days;
        let counts_first = request.dry_run || (has_tickets && retention_days > 0);
        let state = if counts_first { ImportState::Counting } else { ImportState::Importing };
        let import = Import {
            import_id: import_id.clone(),
            source: Some(source.clone()),
            account: account.clone(),
            dry_run: request.dry_run,
            state: state.into(),
            retention_days,
            started_by: caller.name.clone(),
            started_wall_ms: context.now_ms(),
            updated_wall_ms: context.now_ms(),
            ..Import::default()
        };
        let receiver = context.node_name.clone();
        let job = Job { progress: Some(import.clone()), has_token, receiver, ..Job::default() };
        let mut writes = Transaction::default();
        writes.create(&job).audit_detail("import_id", import_id.clone());
        writes.audit_detail("source", source.kind().as_str_name().to_owned());
        Ok((writes, v1::StartImportResponse { import: Some(import) }))
    };
    let started = store.write(call, cell, &request.request_id, rule).await?;
    // The token comes second, so that it always has a job that deletes it. A retry adds it.
    if has_token && service.job(&import_id).await?.value.import().is_reading() {
        let sealed = context.vault.seal(&sealed_name(&import_id), request.token.as_bytes());
        let mut writes = Transaction::default();
        writes.put(&sealed.bind(SecretPurpose::Import, &source.url));
        store.commit(CONTROL_GROUP, writes).await?;
    }
    Ok(started)
}

async fn resume(
    service: &Service,
    request: &v1::ContinueImportRequest,
    call: &ForwardCall,
) -> Result<v1::ContinueImportResponse, Refusal> {
    let store = &service.context.store;
    let cell = cell_of(&request.import_id)?;
    let rule = || async {
        let read = service.job(&request.import_id).await?;
        if read.value.import().state() != ImportState::Waiting {
            return Err(not_allowed("the import does not wait for a choice"));
        }
        let retention = store.settings::<Retention>(Retention::ID).await?.value;
        let mut job = read.value.clone();
        job.start_importing();
        job.import_mut().retention_days = retention.ticket_days;
        job.import_mut().updated_wall_ms = service.context.now_ms();
        let mut writes = Transaction::default();
        writes.update(&read, &job);
        Ok((writes, v1::ContinueImportResponse { import: job.progress }))
    };
    store.write(call, cell, &request.request_id, rule).await
}

async fn cancel(
    service: &Service,
    request: &v1::CancelImportRequest,
    call: &ForwardCall,
) -> Result<v1::CancelImportResponse, Refusal> {
    let cell = cell_of(&request.import_id)?;
    let rule = || async {
        let mut job = service.job(&request.import_id).await?.value;
        if !job.import().is_reading() && job.import().state() != ImportState::Waiting {
            return Err(not_allowed("the import has already ended"));
        }
        job.move_to(ImportState::Canceled, "");
        job.import_mut().updated_wall_ms = service.context.now_ms();
        // This has no precondition, because a running import changes its record all the time.
        let mut writes = Transaction::default();
        writes.put(&job).use_reserve();
        Ok((writes, v1::CancelImportResponse { import: job.progress }))
    };
    let response = service.context.store.write(call, cell, &request.request_id, rule).await?;
    service.uploads.remove(&request.import_id);
    Ok(response)
}

async fn get(
    service: &Service,
    request: &v1::GetImportRequest,
) -> Result<v1::GetImportResponse, Refusal> {
    Ok(v1::GetImportResponse { import: service.job(&request.import_id).await?.value.progress })
}

async fn list(service: &Service) -> Result<v1::ListImportsResponse, Refusal> {
    let store = &service.context.store;
    let all = Scan::prefix(Job::KIND, Order::IndexKey, "");
    let latest = Scan { reverse: true, limit: LISTED_MAX, ..all };
    let answers = store.ask_cells(|cell| store.scan::<Job>(cell, latest.clone())).await;
    let jobs = answers.found.into_iter().flat_map(|page| page.items);
    let mut imports = Vec::from_iter(jobs.filter_map(|job| job.value.progress));
    imports.sort_by_key(|import| Reverse(import.started_wall_ms));
    imports.truncate(LISTED_MAX as usize);
    Ok(v1::ListImportsResponse { imports, missing_cells: answers.missing_cells })
}

async fn list_skipped(
    service: &Service,
    request: &v1::ListSkippedItemsRequest,
) -> Result<v1::ListSkippedItemsResponse, Refusal> {
    let id = &request.import_id;
    let first: u64 = match request.page_token.as_str() {
        "" => 0,
        token => token.parse().map_err(|_| invalid_page_token())?,
    };
    let count = service.job(id).await?.value.import().skipped_items;
    if first >= count {
        return Ok(v1::ListSkippedItemsResponse::default());
    }
    let all = Scan::prefix(Skipped::KIND, Order::Id, id);
    let scan = Scan { start: skipped_id(id, first), end: skipped_id(id, count), ..all };
    let page = service.context.store.scan::<Skipped>(cell_of(id)?, scan).await?;
    let last = page.items.last().filter(|_| !page.next_cursor.is_empty());
    let next_page_token = last.map(|last| (last.value.number + 1).to_string()).unwrap_or_default();
    let items = page.items.into_iter().filter_map(|skipped| skipped.value.item).collect();
    Ok(v1::ListSkippedItemsResponse { items, next_page_token })
}
