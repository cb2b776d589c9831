//! A test upload, with which `antiphon status --outside` finds a proxy that refuses large files.
//!
//! Invariant: only an admin can get the path, and its body is counted and dropped as it arrives.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::Response;
use futures::StreamExt as _;
use kit::token::TokenPurpose;
use ports::requests::errors::{field_invalid, permission_denied};
use ports::requests::limits::FILE_TRANSFER_WAIT;
use proto_api::v1::Refusal;
use serde_json::json;
use tokio::time::timeout;

use crate::handlers::PATH_MS;
use crate::routes::{Failure, respond, too_slow};
use crate::{Files, SIZE_BYTES_MAX, v1};

const PURPOSE: TokenPurpose = TokenPurpose::UploadCheck;

/// Signs a path, which has no payload.
pub(crate) fn create(service: &Files) -> Result<v1::CreateUploadCheckResponse, Refusal> {
    let expires_wall_ms = service.context.now_ms() + PATH_MS;
    let token = service.context.sign_token(PURPOSE, &[], expires_wall_ms);
    Ok(v1::CreateUploadCheckResponse {
        path: format!("/files/check/{token}"),
        size_bytes: service.settings()?.size_bytes_max,
    })
}

pub(crate) async fn receive(
    State(service): State<Arc<Files>>,
    Path(token): Path<String>,
    body: Body,
) -> Result<Response, Failure> {
    let context = &service.context;
    if context.verify_token(PURPOSE, &token).is_err() {
        return Err(permission_denied("the path is invalid or has expired").into());
    }
    let size_bytes = timeout(FILE_TRANSFER_WAIT, measure(body)).await.map_err(|_| too_slow())??;
    Ok(respond(&json!({ "node": context.node_name, "sizeBytes": size_bytes })))
}

async fn measure(body: Body) -> Result<u64, Refusal> {
    let mut pieces = body.into_data_stream();
    let mut size_bytes = 0;
    while let Some(piece) = pieces.next().await {
        size_bytes += piece.map_err(|_| field_invalid("body", "is incomplete"))?.len() as u64;
        crate::settings::check_size(size_bytes.max(1), SIZE_BYTES_MAX)?;
    }
    Ok(size_bytes)
}
