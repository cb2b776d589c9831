//! `PUT` and `GET` at signed paths.
//!
//! A transfer holds its file in memory, so it is bounded in time and draws on a budget of bytes.

use std::convert::Infallible;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use futures::StreamExt as _;
use kit::ServiceContext;
use ports::requests::budget::{Budget, CustomerBudget, DAY, RefusalLog};
use ports::requests::errors::{
    REASON_HEADER, code, exhausted, field_invalid, permission_denied, reason_text, refusal,
};
use ports::requests::limits::FILE_TRANSFER_WAIT;
use ports::requests::network::ClientNetwork;
use ports::requests::slots::{Slot, Slots};
use proto_api::v1::{Attachment, ErrorReason, Refusal};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Code;

use crate::stored::{File, Grant};
use crate::{Files, MIB, content, model};

/// The memory for the transfers of one class, in MiB. A transfer takes at least 1. It shrinks with
/// the node's memory.
const BUDGET_MIB: usize = 128;
/// The part of it that the customers of one network can use, in MiB.
const NETWORK_BUDGET_MIB: u32 = 32;
const BUDGET_NAME: &str = "MiB of files in transfer";
/// The least that a file counts against the budget for uploads, because its record has a cost too.
const UPLOAD_BYTES_MIN: u64 = 256 * 1024;
/// How long a transfer waits for its share of the budget.
const BUDGET_WAIT: Duration = Duration::from_secs(5);
/// How long a client may pause during a transfer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// The size of the pieces in which a download is handed to the connection.
const PIECE_BYTES: usize = 64 * 1024;

/// The budgets of the transfers. Anonymous visitors, verified customers and staff cannot use up each
/// other's, and the customers of one network get only a share.
pub(crate) struct Transfers {
    anonymous: Slots,
    verified: Slots,
    others: Slots,
    /// The size of each of those.
    budget_mib: u32,
    /// The bytes that each customer may store.
    customers: CustomerBudget,
    /// The bytes that the anonymous visitors of each network may store together.
    networks: Budget,
    refusals: RefusalLog,
}

impl Transfers {
    pub(crate) fn new(context: &ServiceContext) -> Self {
        let config = context.config.borrow().anonymous.clone();
        let upload_bytes = u64::from(config.upload_mib_per_day) * MIB;
        let total_bytes = upload_bytes * u64::from(config.total_factor);
        // One network must not be able to take all of it.
        let budget_mib = (context.env.memory.scale(BUDGET_MIB) as u32).max(2 * NETWORK_BUDGET_MIB);
        Self {
            anonymous: Slots::new(BUDGET_NAME, NETWORK_BUDGET_MIB, budget_mib),
            verified: Slots::new(BUDGET_NAME, NETWORK_BUDGET_MIB, budget_mib),
            others: Slots::new(BUDGET_NAME, budget_mib, budget_mib),
            budget_mib,
            customers: CustomerBudget::files(),
            networks: Budget::new("files", DAY, upload_bytes, total_bytes),
            refusals: RefusalLog::default(),
        }
    }

    pub(crate) async fn admit(
        &self,
        grant: &Grant,
        network: Option<IpAddr>,
        bytes: u64,
    ) -> Result<Slot, Refusal> {
        let budget = match (grant.is_customer, grant.is_anonymous) {
            (true, true) => &self.anonymous,
            (true, false) => &self.verified,
            (false, _) => &self.others,
        };
        let mib = bytes.div_ceil(MIB).clamp(1, self.budget_mib.into()) as u32;
        let slot = timeout(BUDGET_WAIT, budget.take(network, mib)).await;
        slot.map_err(|_| exhausted(BUDGET_NAME, self.budget_mib as usize))
    }

    /// Counts an upload against the daily budgets, unless it is by staff or an integration.
    fn charge(&self, grant: &Grant, network: Option<IpAddr>) -> Result<(), Refusal> {
        let Some(owner) = grant.owner.as_ref().filter(|_| grant.is_customer) else {
            return Ok(());
        };
        let bytes = grant.size_bytes.max(UPLOAD_BYTES_MIN);
        self.customers.charge(&owner.account, &owner.hash, bytes)?;
        if !grant.is_anonymous {
            return Ok(());
        }

        self.networks.charge(network, bytes).inspect_err(|refused| {
            self.customers.refund(&owner.account, &owner.hash, bytes);
            self.refusals.record(refused);
        })
    }
}

pub(crate) fn router(service: Arc<Files>) -> Router {
    let methods = axum::routing::get(download).put(upload);
    let router = Router::new().route("/files/{token}", methods);
    let check = axum::routing::put(crate::upload_check::receive);
    router.route("/files/check/{token}", check).with_state(service)
}

/// A refusal in the error format of the HTTP/JSON API.
pub(crate) struct Failure(Refusal);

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

pub(crate) fn respond(value: &Value) -> Response {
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

async fn upload(State(service): State<Arc<Files>>, request: Request) -> Result<Response, Failure> {
    let mut grant = service.verify(request.uri().path())?;
    if !grant.attachment_id.is_empty() {
        return Err(permission_denied("the path permits only a download").into());
    }
    // The path may have been issued before a block.
    if let Some(owner) = grant.owner.as_ref().filter(|_| grant.is_customer) {
        service.context.admit_by_ids(&owner.account, &grant.block_ids, None)?;
    }
    let network = ClientNetwork::of(&request);
    let _permit = service.transfers.admit(&grant, network, grant.size_bytes).await?;
    let reading = read_body(request.into_body(), grant.size_bytes as usize);
    let bytes = timeout(FILE_TRANSFER_WAIT, reading).await;
    let bytes = bytes.map_err(|_| too_slow())??;
    // A path can be used many times and from anywhere, so each use counts.
    service.transfers.charge(&grant, network)?;
    if grant.is_anonymous {
        grant.network_group = network.map_or(0, model::network_group);
    }
    Ok(respond(&to_json(&service.store(&grant, bytes).await?)))
}

pub(crate) fn too_slow() -> Refusal {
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
    if bytes.len() == size { Ok(bytes.freeze()) } else { Err(wrong_size()) }
}

async fn download(
    State(service): State<Arc<Files>>,
    request: Request,
) -> Result<Response, Failure> {
    let network = ClientNetwork::of(&request);
    let range = request.headers().get("range").cloned();
    let grant = service.verify(request.uri().path())?;
    if grant.attachment_id.is_empty() {
        return Err(permission_denied("the path permits only an upload").into());
    }
    let owner = grant.owner.clone().unwrap_or_default();
    let (cell, file) = service.find(&owner, &grant.attachment_id).await?;
    let permit = service.transfers.admit(&grant, network, file.size_bytes).await?;
    let bytes = service.content(cell, &file).await?;
    let range = range.and_then(|header| parse_range(header.to_str().ok()?, bytes.len()));
    let status = if range.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    let part = range.as_ref().map(|range| {
        [("content-range", format!("bytes {}-{}/{}", range.start, range.end - 1, bytes.len()))]
    });
    let bytes = bytes.slice(range.unwrap_or(0..bytes.len()));
    let description = describe(&file, bytes.len());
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
    let task = async move { timeout(FILE_TRANSFER_WAIT, sending).await.unwrap_or_default() };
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
    Ok((status, protection, description, part, Body::from_stream(pieces)).into_response())
}

/// Returns the bytes that a `Range` header selects (RFC 9110), with which a player seeks. Anything
/// but one satisfiable range gives `None`, and the whole file is sent.
fn parse_range(header: &str, size: usize) -> Option<Range<usize>> {
    let range = match header.strip_prefix("bytes=")?.split_once('-')? {
        ("", length) => size.saturating_sub(length.parse().ok()?)..size,
        (first, "") => first.parse().ok()?..size,
        (first, last) => {
            let last: usize = last.parse().ok()?;
            first.parse().ok()?..last.saturating_add(1).min(size)
        }
    };
    (!range.is_empty()).then_some(range)
}

/// Returns the headers with a file's type, size and name (RFC 6266).
fn describe(file: &File, length: usize) -> [(&'static str, String); 4] {
    let encode = |byte: u8| {
        if byte.is_ascii_alphanumeric() || b".-_".contains(&byte) {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };
    let name: String = file.name.bytes().map(encode).collect();
    let disposition = if content::is_inline(&file.content_type) {
        format!("inline; filename*=UTF-8''{name}")
    } else {
        format!("attachment; filename*=UTF-8''{name}")
    };
    [
        ("content-type", file.content_type.clone()),
        ("content-length", length.to_string()),
        ("accept-ranges", "bytes".to_owned()),
        ("content-disposition", disposition),
    ]
}
