//! Returns the files under `ui/` as HTTP responses, with revalidation and compression.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::Write as _;

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use parking_lot::Mutex;
use rust_embed::{EmbeddedFile, RustEmbed};

const HTML: &str = "text/html; charset=utf-8";
const PNG: &str = "image/png";

#[derive(RustEmbed)]
#[folder = "ui/"]
struct Ui;

/// The files of the pages.
#[derive(Default)]
pub(crate) struct Files {
    /// The SHA-256 hash and the compressed content of each file that was requested, by path.
    compressed: Mutex<BTreeMap<String, ([u8; 32], Bytes)>>,
}

impl Files {
    /// Returns a script, style sheet or image. `path` may come from a client. HTML files are
    /// excluded, because they must not be served without their security headers.
    pub(crate) fn asset(&self, path: &str, request: &HeaderMap) -> Response {
        let found = asset_type(path).and_then(|kind| Some((kind, Ui::get(path)?)));
        let Some((content_type, file)) = found else {
            return not_found();
        };
        let hash = file.metadata.sha256_hash();
        let hex: String = hash[..16].iter().map(|byte| format!("{byte:02x}")).collect();
        let tag = format!("\"{hex}\"");
        let is_current =
            list(request, header::IF_NONE_MATCH).any(|known| known.trim_start_matches("W/") == tag);
        let response = match is_current {
            true => StatusCode::NOT_MODIFIED.into_response(),
            false => self.content(path, file, content_type, request),
        };
        // The tag is weak because it is the same with and without compression.
        ([(header::ETAG, format!("W/{tag}"))], COMMON, response).into_response()
    }

    /// Returns an HTML file. It has no ETag, because its security headers can change without it.
    pub(crate) fn page(&self, path: &str, request: &HeaderMap) -> Response {
        match Ui::get(path) {
            Some(file) => (COMMON, self.content(path, file, HTML, request)).into_response(),
            None => not_found(),
        }
    }

    fn content(
        &self,
        path: &str,
        file: EmbeddedFile,
        content_type: &'static str,
        request: &HeaderMap,
    ) -> Response {
        let headers = [(header::CONTENT_TYPE, HeaderValue::from_static(content_type))];
        if content_type != PNG
            && accepts_gzip(request)
            && let Some(compressed) = self.gzip(path, &file)
        {
            let encoding = [(header::CONTENT_ENCODING, "gzip")];
            return (headers, encoding, compressed).into_response();
        }
        let body = match file.data {
            Cow::Borrowed(embedded) => Bytes::from_static(embedded),
            Cow::Owned(read) => Bytes::from(read),
        };
        (headers, body).into_response()
    }

    fn gzip(&self, path: &str, file: &EmbeddedFile) -> Option<Bytes> {
        let hash = file.metadata.sha256_hash();
        let cached = self.compressed.lock().get(path).cloned();
        if let Some((_, compressed)) = cached.filter(|(known, _)| *known == hash) {
            return Some(compressed);
        }
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(&file.data).ok()?;
        let compressed = Bytes::from(encoder.finish().ok()?);
        let entry = (hash, compressed.clone());
        self.compressed.lock().insert(path.to_owned(), entry);
        Some(compressed)
    }
}

/// The headers of every file.
const COMMON: [(&str, &str); 3] = [
    ("cache-control", "no-cache"),
    ("vary", "accept-encoding"),
    ("x-content-type-options", "nosniff"),
];

pub(crate) fn not_found() -> Response {
    (StatusCode::NOT_FOUND, COMMON, "not found\n").into_response()
}

/// Returns the media type of an asset, or `None` if `path` cannot name one.
fn asset_type(path: &str) -> Option<&'static str> {
    let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_name =
        |name: &str| !name.is_empty() && !name.starts_with('.') && name.bytes().all(is_name_byte);
    if !path.split('/').all(is_name) {
        return None;
    }
    match path.rsplit_once('.')?.1 {
        "js" | "mjs" => Some("text/javascript; charset=utf-8"),
        "css" => Some("text/css; charset=utf-8"),
        "json" => Some("application/json"),
        "txt" => Some("text/plain; charset=utf-8"),
        "svg" => Some("image/svg+xml"),
        "png" => Some(PNG),
        _ => None,
    }
}

/// Returns the items of a comma-separated header.
fn list(headers: &HeaderMap, name: header::HeaderName) -> impl Iterator<Item = &str> {
    let values = headers.get_all(name).into_iter();
    let values = values.filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim)
}

fn accepts_gzip(request: &HeaderMap) -> bool {
    list(request, header::ACCEPT_ENCODING).any(|item| {
        let (coding, weight) = item.split_once(';').unwrap_or((item, "q=1"));
        let weight = weight.trim().trim_start_matches("q=").parse::<f32>();
        coding.trim().eq_ignore_ascii_case("gzip") && weight.is_ok_and(|weight| weight > 0.0)
    })
}
