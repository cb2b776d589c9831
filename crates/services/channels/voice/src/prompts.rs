//! Stores the audio of prompts, serves it to Asterisk, and deletes it when no line uses it.
//!
//! Invariant: saving a line rewrites the record of each of its sounds, and a deletion starts by
//! marking that record. A sound is therefore never deleted while a line uses it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures::future::try_join_all;
use parking_lot::Mutex;
use proto_api::v1::{ErrorReason, Refusal};
use records::Record;
use requests::errors::{field_invalid, message_too_large, not_found, refusal};
use ring::digest;
use service_kit::{
    AssetKind, CONTROL_GROUP, DAY_MS, Entity as _, MINUTE_MS, Registry, ServiceContext, Stored,
    Timer, Transaction, contended, hex,
};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::line_rules::{self, UsedAudio};
use crate::prompt_wav::{PromptWav, to_prompt_wav};
use crate::stored::PromptAudio;
use crate::{Service, lines, v1};

/// The largest file that `UploadPrompt` takes. It must fit into one request.
pub const UPLOAD_BYTES_MAX: usize = 1_000_000;
const _: () = assert!(UPLOAD_BYTES_MAX < requests::limits::RECEIVE_BYTES_MAX);
const PATH: &str = "/voice/prompts";
const SOUNDS_MAX: u64 = 2_000;
const CHECK_INTERVAL_MS: u64 = 7 * DAY_MS;
/// How long an admin waits for the speech endpoint.
const SPEECH_TIMEOUT: Duration = Duration::from_secs(9);
/// How long the speech endpoint may take for an incident's notice, for which no caller waits.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(50);
/// The most files that a node reads at once. Further requests wait.
const DOWNLOADS_MAX: usize = 16;
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(5);

service_kit::entity!(|audio| PromptAudio {
    kind: "prompt_audio",
    id: audio.id.clone(),
    due_at_ms: audio.check_wall_ms,
});

service_kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::UploadPromptRequest => upload(&service.context, &request.wav).await,
    v1::SynthesizePromptRequest => synthesize(&service.context, &request.text, SPEECH_TIMEOUT).await,
});

/// This node's state for prompts.
pub(crate) struct Prompts {
    /// The latest incident notice of each voice account.
    notices: Mutex<BTreeMap<String, SpokenNotice>>,
    downloads: Semaphore,
}

impl Default for Prompts {
    fn default() -> Self {
        Self { notices: Mutex::default(), downloads: Semaphore::new(DOWNLOADS_MAX) }
    }
}

#[derive(Default)]
struct SpokenNotice {
    text: String,
    audio_id: Option<String>,
    /// When to have it read out again: after a failure, or long before its audio is deleted.
    due_wall_ms: u64,
}

/// Adds the route of the audio, and the timer that deletes unused audio.
pub(crate) fn register(service: &Arc<Service>, registry: &mut Registry) {
    let router = axum::Router::new().route(&format!("{PATH}/{{file}}"), axum::routing::get(serve));
    registry.routes.push(router.with_state(service.clone()));
    registry.timers.push(Arc::new(Sweeper(service.context.clone())));
}

/// Returns the ARI media URI with which a site's Asterisk fetches stored audio from a node nearby.
pub(crate) fn media_uri(context: &ServiceContext, site: &str, audio_id: &str) -> Option<String> {
    let nodes = context.cluster.nodes().into_iter();
    let usable = nodes.filter(|node| node.is_reachable);
    // This node is certainly running, while the loss of another may not have been noticed yet.
    let node = usable.min_by_key(|node| {
        (node.stops_soon(), node.site != site, node.name != context.node_name)
    })?;
    Some(format!("sound:{}{PATH}/{audio_id}.wav", context.addresses().of_site_with(&node)))
}

/// Returns the audio that tells an account's callers of an incident, if there is one. Until the notice
/// has been read out in the background, that is the line's own prompt.
pub(crate) fn incident_audio(
    service: &Arc<Service>,
    account: &str,
    line: &v1::Line,
) -> Option<String> {
    let text =
        service.context.links.incidents.get().ok()?.spoken_notice(account, &line.language)?;
    let recorded = || line.incident_prompt.as_ref().map(|prompt| prompt.audio_id.clone());
    spoken_audio(service, account, text).or_else(recorded)
}

fn spoken_audio(service: &Arc<Service>, account: &str, text: String) -> Option<String> {
    let context = &service.context;
    if !context.links.models.get().ok()?.can_speak() {
        return None;
    }
    let mut notices = service.prompts.notices.lock();
    let notice = notices.entry(account.to_owned()).or_default();
    let now_ms = context.now_ms();
    let may_be_deleted = now_ms >= notice.due_wall_ms + DAY_MS;
    if notice.text != text || may_be_deleted {
        *notice = SpokenNotice { text: text.clone(), ..SpokenNotice::default() };
    }
    if now_ms >= notice.due_wall_ms {
        notice.due_wall_ms = now_ms + MINUTE_MS;
        let task = read_out_notice(service.clone(), account.to_owned(), text);
        context.env.edge.spawn("voice-notice", task).detach();
    }
    notice.audio_id.clone()
}

async fn read_out_notice(service: Arc<Service>, account: String, text: String) {
    let context = &service.context;
    let spoken = context.stop.run_until_cancelled(synthesize(context, &text, NOTICE_TIMEOUT)).await;
    let mut notices = service.prompts.notices.lock();
    let Some(notice) = notices.get_mut(&account).filter(|notice| notice.text == text) else {
        return;
    };
    match spoken {
        Some(Ok(spoken)) => {
            notice.audio_id = Some(spoken.audio_id);
            notice.due_wall_ms = context.now_ms() + DAY_MS;
        }
        Some(Err(refused)) => {
            tracing::warn!(
                account,
                error = refused.message,
                "cannot read out an incident's notice"
            );
            notice.audio_id = None;
        }
        None => {}
    }
}

/// Returns the record of audio that is kept for another interval.
fn renewed(context: &ServiceContext, id: &str) -> PromptAudio {
    let check_wall_ms = context.now_ms() + CHECK_INTERVAL_MS;
    PromptAudio { id: id.to_owned(), check_wall_ms, is_deleting: false }
}

/// Makes `writes` keep the audio that a line uses.
pub(crate) async fn claim(
    context: &ServiceContext,
    audio: &UsedAudio,
    writes: &mut Transaction,
) -> Result<(), Refusal> {
    let mut reads = Vec::new();
    for id in audio.keys() {
        reads.push(context.store.get::<PromptAudio>(CONTROL_GROUP, id));
    }
    let records = try_join_all(reads).await?;
    for ((id, field), found) in audio.iter().zip(records) {
        let missing = || field_invalid(field, "names audio that does not exist; upload it again");
        let found = found.filter(|found| !found.value.is_deleting).ok_or_else(missing)?;
        writes.update(&found, &renewed(context, id));
    }
    Ok(())
}

async fn convert(context: &ServiceContext, wav: &[u8]) -> Result<PromptWav, String> {
    let wav = wav.to_vec();
    context.env.compute.run(move || to_prompt_wav(wav)).await
}

/// Stores a converted file, and returns its ID.
async fn keep(context: &ServiceContext, wav: Vec<u8>) -> Result<String, Refusal> {
    let store = &context.store;
    let id = hex(digest::digest(&digest::SHA256, &wav).as_ref());
    let found = store.get::<PromptAudio>(CONTROL_GROUP, &id).await?;
    if found.is_none() && store.local_control().0.usage_of(PromptAudio::KIND).records >= SOUNDS_MAX
    {
        let message = format!("there are {SOUNDS_MAX} prompts; unused ones expire after a week");
        return Err(refusal(ErrorReason::RecordQuotaExceeded, message));
    }
    // The record comes first, so that no file is left without the timer that deletes it.
    let mut writes = Transaction::default();
    writes.create_or_update(found.as_ref(), &renewed(context, &id));
    let is_deleting = found.is_some_and(|found| found.value.is_deleting);
    if is_deleting || store.commit(CONTROL_GROUP, writes).await?.is_none() {
        return Err(contended());
    }
    context.links.kept_files.get()?.put_asset(AssetKind::Sound, wav.into()).await?;
    Ok(id)
}

pub(crate) async fn upload(
    context: &ServiceContext,
    wav: &[u8],
) -> Result<v1::UploadPromptResponse, Refusal> {
    if wav.len() > UPLOAD_BYTES_MAX {
        return Err(message_too_large(wav.len(), UPLOAD_BYTES_MAX));
    }
    let converted = convert(context, wav).await.map_err(|problem| field_invalid("wav", problem))?;
    let audio_id = keep(context, converted.bytes).await?;
    Ok(v1::UploadPromptResponse { audio_id, duration_ms: converted.duration_ms })
}

async fn synthesize(
    context: &ServiceContext,
    text: &str,
    wait: Duration,
) -> Result<v1::SynthesizePromptResponse, Refusal> {
    let wav = context.links.models.get()?.speak(text, wait).await?;
    let converted = convert(context, &wav).await.map_err(|problem| {
        refusal(ErrorReason::NodeUnreachable, format!("the speech model's audio {problem}"))
    })?;
    let audio_id = keep(context, converted.bytes).await?;
    Ok(v1::SynthesizePromptResponse { audio_id, duration_ms: converted.duration_ms })
}

/// Returns the audio with this file name. An unknown name costs only a lookup in memory.
async fn download(service: &Service, file: &str) -> Result<Bytes, Refusal> {
    let context = &service.context;
    let id = file.strip_suffix(".wav").unwrap_or_default();
    if context.store.local_control().get::<PromptAudio>(id)?.is_none() {
        return Err(not_found(PromptAudio::KIND, id));
    }
    let _permit = service.prompts.downloads.acquire().await;
    Ok(context.links.kept_files.get()?.get_asset(AssetKind::Sound, id).await?.1)
}

/// Needs no credential: every caller can hear a prompt, and its ID cannot be guessed.
async fn serve(State(service): State<Arc<Service>>, Path(file): Path<String>) -> Response {
    let headers = [
        ("content-type", "audio/wav"),
        // The ID is the content's hash. Asterisk plays from its cache, even if this node is down.
        ("cache-control", "public, max-age=31536000, immutable"),
        ("x-content-type-options", "nosniff"),
    ];
    match timeout(DOWNLOAD_TIMEOUT, download(&service, &file)).await {
        Ok(Ok(wav)) => (headers, wav).into_response(),
        Ok(Err(refused)) if refused.reason() == ErrorReason::NotFound => {
            StatusCode::NOT_FOUND.into_response()
        }
        _ => StatusCode::SERVICE_UNAVAILABLE.into_response(),
    }
}

/// Deletes the audio that no line uses.
pub(crate) struct Sweeper(pub(crate) ServiceContext);

impl Sweeper {
    async fn is_used(&self, id: &str) -> Result<bool, Refusal> {
        let stored = lines::read_all(&self.0).await?;
        let mut lines = stored.iter().filter_map(|stored| stored.value.line.as_ref());
        Ok(lines.any(|line| line_rules::audio_ids(line).contains(&id)))
    }
}

#[async_trait::async_trait]
impl Timer for Sweeper {
    fn kind(&self) -> &'static str {
        PromptAudio::KIND
    }

    fn deletes(&self, _due: &Record) -> bool {
        true
    }

    async fn fire(&self, group: u32, due: &Record) -> Result<(), Refusal> {
        let context = &self.0;
        let due = Stored::<PromptAudio>::decode(due)?;
        let id = &due.value.id;
        let mut writes = Transaction::default();
        if due.value.is_deleting {
            context.links.kept_files.get()?.delete_asset(AssetKind::Sound, id).await?;
            writes.require_unchanged(&due).delete::<PromptAudio>(id);
        } else if self.is_used(id).await? {
            writes.update(&due, &renewed(context, id));
        } else {
            // The record stays due, so the timer fires again.
            writes.update(&due, &PromptAudio { is_deleting: true, ..due.value.clone() });
        }
        writes.use_reserve();
        context.store.commit(group, writes).await.map(drop)
    }
}
