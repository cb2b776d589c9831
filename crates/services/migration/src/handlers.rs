//! The RPCs that start, continue, cancel and list imports.

use std::time::Duration;

use kit::{
    Entity as _, Merged, Order, Reference, Retention, Run, Scan, Transaction, hex,
    invalid_page_token, merged_page, not_allowed, principal, require,
};
use ports::requests::errors::{field_invalid, no_routing_config};
use ports::requests::limits::PageLimits;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use ring::digest;
use tokio::time::timeout;

use crate::job::{cell_of, skipped_id};
use crate::source::SourceError;
use crate::sources::table;
use crate::stored::{Job, Skipped};
use crate::v1::{self, Import, ImportSource, ImportState, SourceKind};
use crate::{Service, Shared};

const PAGE: PageLimits = PageLimits { default: 50, max: 100 };
/// How long a start waits for the source. A slow source is left to the import, which retries.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

kit::declare_handlers!(|shared: &Shared, request, call| {
    v1::StartImportRequest => start(&shared.service, request, call).await,
    // A token goes to the control group, and only the edge can check its caller again.
    v1::ContinueImportRequest where cell = shared.service.running_cell_of(&request.import_id)
        .filter(|_| request.token.is_empty())
        => resume(&shared.service, request, call).await,
    v1::CancelImportRequest where cell = shared.service.running_cell_of(&request.import_id)
        => cancel(&shared.service, request, call).await,
    v1::GetImportRequest => get(&shared.service, request).await,
    v1::ListImportsRequest => list(&shared.service, request).await,
    v1::ListSkippedItemsRequest => list_skipped(&shared.service, request).await,
    v1::DetectEncodingRequest => Ok(detect_encoding(&shared.service, request).await),
});

impl Service {
    /// Returns the cell of an import, if it exists.
    fn running_cell_of(&self, import_id: &str) -> Option<u32> {
        cell_of(import_id).ok().filter(|cell| !self.context.store.lacks_cell(*cell))
    }
}

async fn detect_encoding(
    service: &Service,
    request: &v1::DetectEncodingRequest,
) -> v1::DetectEncodingResponse {
    let sample = request.sample.clone();
    let detect = move || textfile::encoding_of(&sample).name().to_owned();
    v1::DetectEncodingResponse { encoding: service.context.env.compute.run(detect).await }
}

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
        let fits = source.kind() != SourceKind::Csv || source.file_bytes <= table::FILE_BYTES_MAX;
        require(fits, "source.file_bytes", "must be at most 64 MiB for a CSV file; split it")?;
        let mailbox = service.channels.info(&request.account);
        let mailbox = mailbox.filter(|mailbox| mailbox.is_email);
        source.own_addresses.extend(mailbox.map(|mailbox| mailbox.public_address));
        source.own_addresses.retain(|address| !address.trim().is_empty());
        let is_known = source.kind() != SourceKind::Mbox || !source.own_addresses.is_empty();
        require(is_known, "source.own_addresses", "is required unless the account is a mailbox")?;
        return Ok(source);
    }
    source.url = complete_url(&source.url);
    check_readable(service, &source, &request.token).await?;
    Ok(source)
}

/// Checks an API's address and a new credential.
async fn check_readable(
    service: &Service,
    source: &ImportSource,
    token: &str,
) -> Result<(), Refusal> {
    service.context.check_url("source.url", &source.url, source.allow_private_host).await?;
    let reader = service.open(source, token, None).await?;
    match timeout(CHECK_TIMEOUT, reader.check()).await {
        Ok(Err(SourceError::Refused(problem) | SourceError::Unavailable(problem))) => {
            Err(field_invalid("source", format!("cannot be read: {problem}")))
        }
        _ => Ok(()),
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
        let token_wall_ms = import.started_wall_ms;
        let job =
            Job { progress: Some(import), has_token, token_wall_ms, receiver, ..Job::default() };
        let mut writes = Transaction::default();
        writes.create(&job).audit_detail("import_id", import_id.clone());
        writes.audit_detail("source", source.kind().as_str_name().to_owned());
        Ok((writes, Reference::to(&import_id)))
    };
    let started = store.write(call, cell, &request.request_id, rule).await?;
    service.store_token(&started.id, &request.token).await?;
    Ok(v1::StartImportResponse { import: written(service, &started.id).await? })
}

/// Returns an import that the current call has started or changed.
async fn written(service: &Service, import_id: &str) -> Result<Option<Import>, Refusal> {
    let read = async { Ok(service.job(import_id).await?.value.progress) };
    service.context.store.read_back(read).await
}

/// Makes a failed job continue at its cursor, after checking the request's credential.
async fn resume_failed(
    service: &Service,
    job: &mut Job,
    request: &v1::ContinueImportRequest,
) -> Result<(), Refusal> {
    let source = job.import_mut().source.get_or_insert_default();
    let names_credential = !request.client_id.is_empty() || !request.user.is_empty();
    if source.kind() == SourceKind::Zendesk && names_credential {
        source.client_id.clone_from(&request.client_id);
        source.user.clone_from(&request.user);
    }
    if !source.kind().is_file() {
        check_readable(service, source, &request.token).await?;
    }
    if job.has_token {
        // The timer has not deleted the refused token yet, and the job is about to forget its name.
        service.delete_token(job).await?;
    }
    job.resume(service.context.now_ms());
    Ok(())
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
        let mut job = read.value.clone();
        match job.import().state() {
            ImportState::Waiting => {
                let retention = store.settings::<Retention>(Retention::ID).await?.value;
                job.start_importing();
                job.import_mut().retention_days = retention.ticket_days;
            }
            ImportState::Failed => Box::pin(resume_failed(service, &mut job, request)).await?,
            _ => return Err(not_allowed("the import has not failed, and waits for no choice")),
        }
        job.import_mut().updated_wall_ms = service.context.now_ms();
        let mut writes = Transaction::default();
        writes.update(&read, &job);
        Ok((writes, ()))
    };
    store.write(call, cell, &request.request_id, rule).await?;
    service.store_token(&request.import_id, &request.token).await?;
    Ok(v1::ContinueImportResponse { import: written(service, &request.import_id).await? })
}

async fn cancel(
    service: &Service,
    request: &v1::CancelImportRequest,
    call: &ForwardCall,
) -> Result<v1::CancelImportResponse, Refusal> {
    let cell = cell_of(&request.import_id)?;
    let rule = || async {
        let mut job = service.job(&request.import_id).await?.value;
        if matches!(job.import().state(), ImportState::Done | ImportState::Canceled) {
            return Err(not_allowed("the import has already ended"));
        }
        job.move_to(ImportState::Canceled, "");
        job.import_mut().updated_wall_ms = service.context.now_ms();
        // This has no precondition, because a running import changes its record all the time.
        let mut writes = Transaction::default();
        writes.put(&job).use_reserve();
        Ok((writes, ()))
    };
    service.context.store.write(call, cell, &request.request_id, rule).await?;
    service.uploads.remove(&request.import_id);
    Ok(v1::CancelImportResponse { import: written(service, &request.import_id).await? })
}

async fn get(
    service: &Service,
    request: &v1::GetImportRequest,
) -> Result<v1::GetImportResponse, Refusal> {
    Ok(v1::GetImportResponse { import: service.job(&request.import_id).await?.value.progress })
}

async fn list(
    service: &Service,
    request: &v1::ListImportsRequest,
) -> Result<v1::ListImportsResponse, Refusal> {
    let store = &service.context.store;
    let position = |import: &Import| format!("{:013}{}", import.started_wall_ms, import.import_id);
    let read = |cell, below: String| async move {
        let all = Scan::prefix(Job::KIND, Order::IndexKey, "");
        let jobs = store.scan_values::<Job>(cell, all).await?;
        let imports = jobs.into_iter().filter_map(|job| job.progress);
        Ok(Run::sorted(imports.collect(), position, &below))
    };
    let size = PAGE.size(request.page_size);
    let Merged { rows: imports, next_page_token, missing_cells } =
        merged_page(&store.cells(), &request.page_token, size, read).await?;
    Ok(v1::ListImportsResponse { imports, missing_cells, next_page_token })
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
    let limit = request.page_size;
    let scan = Scan { start: skipped_id(id, first), end: skipped_id(id, count), limit, ..all };
    let page = service.context.store.scan::<Skipped>(cell_of(id)?, scan).await?;
    let last = page.items.last().filter(|_| !page.next_cursor.is_empty());
    let next_page_token = last.map(|last| (last.value.number + 1).to_string()).unwrap_or_default();
    let items = page.items.into_iter().filter_map(|skipped| skipped.value.item).collect();
    Ok(v1::ListSkippedItemsResponse { items, next_page_token })
}
