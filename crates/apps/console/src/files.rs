//! Returns the files under `ui/` and the texts as HTTP responses, with revalidation and compression.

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

use crate::texts::Texts;

const HTML: &str = "text/html; charset=utf-8";
const PNG: &str = "image/png";

#[derive(RustEmbed)]
#[folder = "ui/"]
struct Ui;

/// A file's content, and a number that changes with it.
struct File {
    version: u128,
    data: Bytes,
}

impl From<EmbeddedFile> for File {
    fn from(file: EmbeddedFile) -> Self {
        let version = version_of([&file]);
        let data = match file.data {
            Cow::Borrowed(embedded) => Bytes::from_static(embedded),
            Cow::Owned(read) => Bytes::from(read),
        };
        Self { version, data }
    }
}

/// Content that is derived from files, with their version, by path.
#[derive(Default)]
struct Cache(Mutex<BTreeMap<String, (u128, Bytes)>>);

impl Cache {
    fn get(&self, path: &str, version: u128, make: &dyn Fn() -> Option<Vec<u8>>) -> Option<Bytes> {
        let cached = self.0.lock().get(path).cloned();
        if let Some((_, data)) = cached.filter(|(known, _)| *known == version) {
            return Some(data);
        }
        let data = Bytes::from(make()?);
        self.0.lock().insert(path.to_owned(), (version, data.clone()));
        Some(data)
    }
}

/// The files of the pages.
#[derive(Default)]
pub(crate) struct Files {
    texts: Cache,
    compressed: Cache,
}

impl Files {
    /// Returns a script, style sheet, image or texts. `path` may come from a client. HTML files are
    /// excluded, because they must not be served without their security headers.
    pub(crate) fn asset(&self, path: &str, request: &HeaderMap) -> Response {
        let found = asset_type(path).and_then(|kind| Some((kind, self.find(path)?)));
        let Some((content_type, file)) = found else {
            return not_found();
        };
        let tag = format!("\"{:032x}\"", file.version);
        let is_current =
            list(request, header::IF_NONE_MATCH).any(|known| known.trim_start_matches("W/") == tag);
        let response = if is_current {
            StatusCode::NOT_MODIFIED.into_response()
        } else {
            self.content(path, file, content_type, request)
        };
        // The tag is weak because it is the same with and without compression.
        ([(header::ETAG, format!("W/{tag}"))], COMMON, response).into_response()
    }

    /// Returns an HTML file. It has no ETag, because its security headers can change without it.
    pub(crate) fn page(&self, path: &str, request: &HeaderMap) -> Response {
        match Ui::get(path) {
            Some(file) => (COMMON, self.content(path, file.into(), HTML, request)).into_response(),
            None => not_found(),
        }
    }

    fn find(&self, path: &str) -> Option<File> {
        let Some(name) = path.strip_prefix("locales/") else {
            return Ui::get(path).map(File::from);
        };
        let texts = Texts::find(name)?;
        let version = version_of(texts.sources());
        let data = self.texts.get(path, version, &|| Some(texts.to_json()))?;
        Some(File { version, data })
    }

    fn content(
        &self,
        path: &str,
        file: File,
        content_type: &'static str,
        request: &HeaderMap,
    ) -> Response {
        let headers = [(header::CONTENT_TYPE, HeaderValue::from_static(content_type))];
        if content_type != PNG
            && accepts_gzip(request)
            && let Some(compressed) = self.compressed.get(path, file.version, &|| gzip(&file.data))
        {
            let encoding = [(header::CONTENT_ENCODING, "gzip")];
            return (headers, encoding, compressed).into_response();
        }
        (headers, file.data).into_response()
    }
}

/// Returns a number that changes whenever one of the files does.
fn version_of<'a>(files: impl IntoIterator<Item = &'a EmbeddedFile>) -> u128 {
    let bytes = files.into_iter().flat_map(|file| file.metadata.sha256_hash());
    bytes.fold(0, |version: u128, byte| version.wrapping_mul(257).wrapping_add(byte.into()))
}

fn gzip(data: &[u8]) -> Option<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(data).ok()?;
    encoder.finish().ok()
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
