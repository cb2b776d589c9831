//! Imports a file from the parts that a client sends.
//!
//! The file is never stored. One node holds the start of the next record in memory until the rest
//! arrives. If that is lost, the client continues from the job's offset.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use interchange::permanent_problem;
use jiff::tz::TimeZone;
use kit::{Entity as _, PeerHandler, Stored, not_allowed, require};
use parking_lot::Mutex;
use ports::Scope;
use ports::requests::errors::message_malformed;
use prost::Message as _;
use proto_api::rpc::{decode_response, encode};
use proto_api::v1::Refusal;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::apply::Counted;
use crate::pull::Run;
use crate::source::{Parsed, Window, count_lines};
use crate::stored::Job;
use crate::v1::{
    ImportState, ItemKind, SendImportFileRequest, SendImportFileResponse, SkipReason, SourceKind,
};
use crate::{Service, Shared, format, sources};

pub(crate) const PEER_METHOD: &str = "migration.send";
/// The largest part of an uploaded file.
pub const PART_BYTES_MAX: usize = 512 * 1024;
const _: () = assert!(PART_BYTES_MAX < kit::PEER_PAYLOAD_BYTES_MAX);
/// The longest record: a mail of 64 MiB in Base64.
const RECORD_BYTES_MAX: usize = files::MAIL_BYTES_MAX / 2 * 3;
/// The number of imports whose unused bytes a node holds.
const UPLOADS_MAX: usize = 4;
/// How long a call waits for the previous part, and then for its own. A client waits 5 s.
const WAIT: Duration = Duration::from_secs(2);
const PEER_TIMEOUT: Duration = Duration::from_secs(8);
const _: () = assert!(2 * WAIT.as_millis() < PEER_TIMEOUT.as_millis());

kit::declare_handlers!(|shared: &Shared, request, call| {
    SendImportFileRequest => send(&shared.service, request).await,
});

/// The bytes of a file that follow its job's offset.
#[derive(Default)]
struct Upload {
    /// The state and the offset of the job that the bytes belong to.
    state: ImportState,
    offset: u64,
    bytes: Vec<u8>,
    /// The length at which to look for a complete record again. Doubling it keeps the work linear.
    wanted_bytes: usize,
    counted: Counted,
    /// Why work has failed after its call had returned.
    failure: Option<Refusal>,
}

impl Upload {
    /// Drops the bytes unless they still follow the job's offset.
    fn align(&mut self, job: &Job) {
        let state = job.import().state();
        if self.state != state || self.offset != job.offset {
            *self = Self { state, offset: job.offset, ..Self::default() };
        }
    }

    fn end(&self) -> u64 {
        self.offset + self.bytes.len() as u64
    }
}

#[derive(Default)]
pub(crate) struct Uploads(Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<Upload>>>>);

impl Uploads {
    fn get(&self, import_id: &str) -> Arc<tokio::sync::Mutex<Upload>> {
        let mut uploads = self.0.lock();
        if uploads.len() >= UPLOADS_MAX && !uploads.contains_key(import_id) {
            // Their clients, if they return, send the dropped bytes again.
            uploads.retain(|_, upload| Arc::strong_count(upload) > 1);
        }
        uploads.entry(import_id.to_owned()).or_default().clone()
    }

    pub(crate) fn remove(&self, import_id: &str) {
        self.0.lock().remove(import_id);
    }
}

fn file_bytes(job: &Job) -> u64 {
    job.import().source.as_ref().map_or(0, |source| source.file_bytes)
}

fn respond(job: &Job, next_offset: u64) -> SendImportFileResponse {
    SendImportFileResponse { import: job.progress.clone(), next_offset }
}

/// Passes a part to the job's receiver, because a load balancer spreads the parts of a long record.
async fn send(
    service: &Arc<Service>,
    request: &SendImportFileRequest,
) -> Result<SendImportFileResponse, Refusal> {
    require(request.data.len() <= PART_BYTES_MAX, "data", "must have at most 512 KiB")?;
    let context = &service.context;
    let job = service.job(&request.import_id).await?.value;
    if !job.import().source_kind().is_file() {
        return Err(not_allowed("the cluster reads this import's source by itself"));
    }
    let is_within = request.offset.saturating_add(request.data.len() as u64) <= file_bytes(&job);
    require(is_within, "data", "ends after the size that the import was started with")?;
    let nodes = context.cluster.nodes();
    let is_reachable = nodes.iter().any(|node| node.name == job.receiver && node.is_reachable);
    if is_reachable && job.receiver != context.node_name {
        let passed = context.peers.call(&job.receiver, PEER_METHOD, encode(request), PEER_TIMEOUT);
        return decode_response(passed.await);
    }
    receive(service, request).await
}

/// Receives the parts that other nodes pass on.
pub(crate) struct Receiver(pub(crate) Arc<Service>);

#[dyn_async::dyn_async]
impl PeerHandler for Receiver {
    async fn handle(&self, request: Bytes) -> Result<Bytes, Refusal> {
        let request = SendImportFileRequest::decode(request).map_err(|_| message_malformed())?;
        Ok(encode(&receive(&self.0, &request).await?))
    }
}

/// Adds a part, and imports the complete records. A task does that, because storing the files of one
/// record can take longer than a call may.
async fn receive(
    service: &Arc<Service>,
    request: &SendImportFileRequest,
) -> Result<SendImportFileResponse, Refusal> {
    let locked = timeout(WAIT, service.uploads.get(&request.import_id).lock_owned()).await;
    // The task that held the lock may have committed since this call's barrier.
    if let Some(scope) = Scope::current() {
        scope.forget_barrier();
    }
    let job = service.job(&request.import_id).await?;
    let Ok(mut upload) = locked else {
        return Ok(respond(&job.value, request.offset));
    };
    upload.align(&job.value);
    if let Some(refused) = upload.failure.take() {
        return Err(refused);
    }
    if request.offset == upload.end() && upload.bytes.len() < RECORD_BYTES_MAX {
        upload.bytes.extend_from_slice(&request.data);
    }
    let meanwhile = respond(&job.value, upload.end());
    let (sender, finished) = oneshot::channel();
    let shared = service.clone();
    let work = async move {
        let result = match job.value.import().source_kind() {
            SourceKind::Csv => Box::pin(shared.import_table(job, &mut upload)).await,
            _ => shared.import_records(job, &mut upload).await,
        };
        if let Err(Err(refused)) = sender.send(result) {
            upload.failure = Some(refused);
        }
    };
    service.context.env.edge.spawn("import", Scope::background("import").run(work)).detach();
    match timeout(WAIT, finished).await {
        Ok(Ok(result)) => result,
        _ => Ok(meanwhile),
    }
}

impl Service {
    /// Parses the start of an upload on the compute pool. An error ends the import.
    async fn parse(&self, job: &Job, upload: &mut Upload) -> Result<Parsed, String> {
        let source = job.import().source.clone().unwrap_or_default();
        let is_last = upload.end() == source.file_bytes;
        let offset = upload.offset;
        let lines = job.lines;
        let now_ms = self.context.now_ms();
        let bytes = std::mem::take(&mut upload.bytes);
        let parse = move || {
            let window = Window { bytes: &bytes, offset, is_last };
            let parsed = match source.kind() {
                SourceKind::Mbox => sources::mbox::parse(window, lines, &source, now_ms),
                _ => format::parse(window, lines),
            };
            (bytes, parsed)
        };
        let (bytes, parsed) = self.context.env.compute.run(parse).await;
        upload.bytes = bytes;
        parsed
    }

    /// Adds what the first line of an export lists. Returns the problem that ends the import, if any.
    async fn begin(&self, job: &mut Job, upload: &Upload) -> Result<Option<String>, Refusal> {
        if upload.offset > 0 || job.import().source_kind() != SourceKind::Export {
            return Ok(None);
        }
        let Some(header) = format::Header::read(&upload.bytes) else { return Ok(None) };
        let adopted = Box::pin(self.adopt(header, job.import_mut())).await;
        adopted.err().map(permanent_problem).transpose()
    }

    /// Returns the time zone of the site of an import's account.
    fn zone_of(&self, job: &Job) -> Result<TimeZone, Refusal> {
        let config = self.context.routing_config()?;
        let account = kit::account_config(&config, &job.import().account);
        let site = account.and_then(|account| config.sites.get(&account.site));
        Ok(site.and_then(|site| TimeZone::get(&site.time_zone).ok()).unwrap_or(TimeZone::UTC))
    }

    /// Imports a CSV file once all of it has arrived, from the batch that the job's cursor names.
    async fn import_table(
        &self,
        mut read: Stored<Job>,
        upload: &mut Upload,
    ) -> Result<SendImportFileResponse, Refusal> {
        if !read.value.import().is_reading() || upload.end() < file_bytes(&read.value) {
            return Ok(respond(&read.value, upload.end()));
        }

        let zone = self.zone_of(&read.value)?;
        let bytes = upload.bytes.clone();
        let parsed =
            self.context.env.compute.run(move || sources::table::parse(&bytes, &zone)).await;
        let batches = match parsed {
            Ok(batches) => batches,
            Err(problem) => {
                let mut job = read.value.clone();
                job.move_to(ImportState::Failed, &problem.to_string());
                read = self.save(&read, job).await?;
                Vec::new()
            }
        };

        let count = batches.len();
        let stored: usize = read.value.cursor.parse().unwrap_or(0);
        for (index, batch) in batches.into_iter().enumerate().skip(stored) {
            let mut job = read.value.clone();
            let run = Run::new(&job, None);
            let applied = self.apply(job.import(), batch, &run, &mut upload.counted);
            let tally = Box::pin(applied).await?;

            let done = index + 1;
            job.cursor = done.to_string();
            job.import_mut().percent = (100 * done / count) as u32;
            read = self.advance(&read, job, tally, done == count).await?;
        }

        upload.align(&read.value);
        if !read.value.import().is_reading() {
            self.uploads.remove(&read.value.id());
        }
        Ok(respond(&read.value, upload.end()))
    }

    async fn import_records(
        &self,
        mut read: Stored<Job>,
        upload: &mut Upload,
    ) -> Result<SendImportFileResponse, Refusal> {
        let size = file_bytes(&read.value);
        while read.value.import().is_reading()
            && (upload.end() == size || upload.bytes.len() >= upload.wanted_bytes.max(1))
        {
            let mut job = read.value.clone();
            let parsed = match self.begin(&mut job, upload).await? {
                Some(problem) => Err(problem),
                None => self.parse(&job, upload).await,
            };
            let Parsed { mut batch, mut used_bytes } = match parsed {
                Ok(parsed) => parsed,
                Err(problem) => {
                    job.move_to(ImportState::Failed, &problem);
                    read = self.save(&read, job).await?;
                    break;
                }
            };
            if used_bytes == 0 {
                used_bytes = upload.bytes.len();
                if used_bytes < RECORD_BYTES_MAX && upload.end() < size {
                    upload.wanted_bytes = (2 * used_bytes).min(RECORD_BYTES_MAX);
                    break;
                }
                let position = format!("line {}", job.lines + 1);
                let detail = "the record is incomplete, or longer than 96 MiB";
                batch.skip(ItemKind::Unspecified, &position, SkipReason::Invalid, detail);
            }
            let run = Run::new(&job, None);
            let applied = self.apply(job.import(), batch, &run, &mut upload.counted);
            let tally = Box::pin(applied).await?;
            job.offset += used_bytes as u64;
            job.lines += count_lines(&upload.bytes[..used_bytes]);
            let percent = job.offset as f64 / size as f64 * 100.0;
            job.import_mut().percent = percent as u32;
            let is_last = job.offset == size;
            read = self.advance(&read, job, tally, is_last).await?;
            upload.bytes = upload.bytes.split_off(used_bytes);
            upload.offset += used_bytes as u64;
            upload.wanted_bytes = 0;
            upload.align(&read.value);
        }
        if !read.value.import().is_reading() {
            self.uploads.remove(&read.value.id());
        }
        Ok(respond(&read.value, upload.end()))
    }
}
