//! `PUT` and `GET` at signed paths.
//!
//! A transfer holds its file in memory, so it is bounded in time and draws on a budget of bytes.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use futures::StreamExt as _;
use proto_api::v1::{Attachment, ErrorReason, Refusal};
use requests::errors::{
    REASON_HEADER, code, exhausted, field_invalid, permission_denied, reason_text, refusal,
};
use serde_json::{Value, json};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;
use tonic::Code;

use crate::stored::{File, Grant};
use crate::{Attachments, MIB, content};

/// The memory for the transfers of one class, in MiB. A transfer takes at least 1.
const BUDGET_MIB: usize = 128;
/// How long a transfer waits for its share of the budget.
const BUDGET_WAIT: Duration = Duration::from_secs(5);
/// How long a client may take to send or receive a file.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a client may pause during a transfer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// The size of the pieces in which a download is handed to the connection.
const PIECE_BYTES: usize = 64 * 1024;

/// The budgets of the transfers. Anonymous visitors, verified customers and staff cannot use up each
/// other's.
pub(crate) struct Transfers {
    anonymous: Arc<Semaphore>,
    verified: Arc<Semaphore>,
    others: Arc<Semaphore>,
}

impl Default for Transfers {
    fn default() -> Self {
        let budget = || Arc::new(Semaphore::new(BUDGET_MIB));
        Self { anonymous: budget(), verified: budget(), others: budget() }
    }
}

impl Transfers {
    pub(crate) async fn admit(
        &self,
        grant: &Grant,
        bytes: u64,
    ) -> Result<OwnedSemaphorePermit, Refusal> {
        let budget = match (grant.is_customer, grant.is_anonymous) {
            (true, true) => &self.anonymous,
            (true, false) => &self.verified,
            (false, _) => &self.others,
        };
        let mib = bytes.div_ceil(MIB).clamp(1, BUDGET_MIB as u64) as u32;
        let permit = timeout(BUDGET_WAIT, budget.clone().acquire_many_owned(mib)).await;
        let permit = permit.ok().and_then(Result::ok);
        permit.ok_or_else(|| exhausted("MiB of files in transfer", BUDGET_MIB))
    }
}

pub(crate) fn router(service: Arc<Attachments>) -> Router {
    let methods = axum::routing::get(download).put(upload);
    let router = Router::new().route("/files/{token}", methods);
    router.with_state(service)
}

/// A refusal in the error format of the HTTP/JSON API.
struct Failure(Refusal);

impl From<Refusal> for Failure {
    fn from(refused: Refusal) -> Self {
        Self(refused)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let Self(refused) = self;
        let (name, status) = match code(refused.reason()) {
            Code::InvalidArgument => ("invalid_argument", StatusCode::BAD_REQUEST),
            Code::FailedPrecondition => ("failed_precondition", StatusCode::BAD_REQUEST),
            Code::Unauthenticated => ("unauthenticated", StatusCode::UNAUTHORIZED),
            Code::PermissionDenied => ("permission_denied", StatusCode::FORBIDDEN),
            Code::NotFound => ("not_found", StatusCode::NOT_FOUND),
            Code::Aborted => ("aborted", StatusCode::CONFLICT),
            Code::ResourceExhausted => ("resource_exhausted", StatusCode::TOO_MANY_REQUESTS),
            Code::Unavailable => ("unavailable", StatusCode::SERVICE_UNAVAILABLE),
            Code::DeadlineExceeded => ("deadline_exceeded", StatusCode::GATEWAY_TIMEOUT),
            _ => ("internal", StatusCode::INTERNAL_SERVER_ERROR),
        };
        let reason = reason_text(refused.reason());
        let delay_ms = refused.retry_after_ms;
        let mut error = json!({
            "code": name,
            "message": refused.message,
            "reason": reason,
            "metadata": refused.metadata,
        });
        let mut retry = None;
        if delay_ms > 0 {
            error["retryAfterMs"] = json!(delay_ms);
            retry = Some([("retry-after", delay_ms.div_ceil(1_000).to_string())]);
        }
        (status, [(REASON_HEADER, reason)], retry, respond(&error)).into_response()
    }
}

fn respond(value: &Value) -> Response {
    let headers = [
        ("content-type", "application/json"),
        ("x-content-type-options", "nosniff"),
        ("cache-control", "no-store"),
    ];
    (headers, value.to_string()).into_response()
}

/// Returns an attachment in the ProtoJSON format.
pub(crate) fn to_json(attachment: &Attachment) -> Value {
    json!({
        "id": attachment.id,
        "name": attachment.name,
        "contentType": attachment.content_type,
        "sizeBytes": attachment.size_bytes.to_string(),
    })
}

async fn upload(
    State(service): State<Arc<Attachments>>,
    request: Request,
) -> Result<Response, Failure> {
    let grant = service.verify(request.uri().path())?;
    if !grant.attachment_id.is_empty() {
        return Err(permission_denied("the path permits only a download").into());
    }
    let _permit = service.transfers.admit(&grant, grant.size_bytes).await?;
    let reading = read_body(request.into_body(), grant.size_bytes as usize);
    let bytes = timeout(TRANSFER_TIMEOUT, reading).await;
    let bytes = bytes.map_err(|_| too_slow())??;
    Ok(respond(&to_json(&service.store(&grant, bytes).await?)))
}

fn too_slow() -> Refusal {
    let message = "the file did not arrive in time and was not stored";
    refusal(ErrorReason::RequestTimeout, message)
}

async fn read_body(body: Body, size: usize) -> Result<Bytes, Refusal> {
    let wrong_size = || field_invalid("size_bytes", format!("is {size}, unlike the body's size"));
    let mut pieces = body.into_data_stream();
    let mut bytes = BytesMut::with_capacity(size);
    while let Some(piece) = (timeout(IDLE_TIMEOUT, pieces.next()).await).map_err(|_| too_slow())? {
        let piece = piece.ok().filter(|piece| bytes.len() + piece.len() <= size);
        bytes.extend_from_slice(&piece.ok_or_else(wrong_size)?);
    }
    match bytes.len() == size {
        true => Ok(bytes.freeze()),
        false => Err(wrong_size()),
    }
}

async fn download(State(service): State<Arc<Attachments>>, uri: Uri) -> Result<Response, Failure> {
    let grant = service.verify(uri.path())?;
    if grant.attachment_id.is_empty() {
        return Err(permission_denied("the path permits only an upload").into());
    }
    let owner = grant.owner.clone().unwrap_or_default();
    let (_, file) = service.find(&owner, &grant.attachment_id).await?;
    let permit = service.transfers.admit(&grant, file.size_bytes).await?;
    let bytes = service.fetch(&file).await?;
    // A task owns the content, so that a client that stops reading cannot keep it in memory.
    let (sender, mut receiver) = mpsc::channel(1);
    let sending = async move {
        let _permit = permit;
        for piece in bytes.chunks(PIECE_BYTES) {
            let piece = Ok::<_, Infallible>(Bytes::copy_from_slice(piece));
            if sender.send_timeout(piece, IDLE_TIMEOUT).await.is_err() {
                break;
            }
        }
    };
    let task = async move { timeout(TRANSFER_TIMEOUT, sending).await.unwrap_or_default() };
    let edge = &service.context.env.edge;
    edge.spawn("attachment download", task).detach();
    let pieces = futures::stream::poll_fn(move |context| receiver.poll_recv(context));
    let protection = [
        ("x-content-type-options", "nosniff"),
        ("content-security-policy", "sandbox; default-src 'none'"),
        ("cross-origin-resource-policy", "cross-origin"),
        ("referrer-policy", "no-referrer"),
        ("cache-control", "private, max-age=600"),
    ];
    Ok((protection, describe(&file), Body::from_stream(pieces)).into_response())
}

/// Returns the headers with a file's type, size and name (RFC 6266).
fn describe(file: &File) -> [(&'static str, String); 3] {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b".-_".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    let name: String = file.name.bytes().map(encode).collect();
    let disposition = match content::is_inline(&file.content_type) {
        true => format!("inline; filename*=UTF-8''{name}"),
        false => format!("attachment; filename*=UTF-8''{name}"),
    };
    [
        ("content-type", file.content_type.clone()),
        ("content-length", file.size_bytes.to_string()),
        ("content-disposition", disposition),
    ]
}
