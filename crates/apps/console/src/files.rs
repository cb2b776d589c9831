//! Returns the files of the current [`Bundle`] as HTTP responses, with caching and compression.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::Arc;

use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use parking_lot::Mutex;

use crate::bundle::{Bundle, VERSION_PREFIX};

const HTML: &str = "text/html; charset=utf-8";
const PNG: &str = "image/png";
const IMMUTABLE: &str = "public, max-age=31536000, immutable";

/// A response's body, and the same with gzip if that helps.
#[derive(Clone)]
struct Content {
    media_type: &'static str,
    plain: Bytes,
    compressed: Option<Bytes>,
}

impl Content {
    fn to_response(&self, request: &HeaderMap) -> Response {
        let headers = [(header::CONTENT_TYPE, self.media_type)];
        match self.compressed.clone().filter(|_| accepts_gzip(request)) {
            Some(body) => (headers, [(header::CONTENT_ENCODING, "gzip")], body).into_response(),
            None => (headers, self.plain.clone()).into_response(),
        }
    }

    fn to_immutable_response(&self, request: &HeaderMap) -> Response {
        // After a failover, a page loads its texts from another site.
        let headers =
            [(header::CACHE_CONTROL, IMMUTABLE), (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*")];
        (COMMON, headers, self.to_response(request)).into_response()
    }
}

/// A bundle, and the contents that have been made from it.
struct Served {
    bundle: Bundle,
    contents: Mutex<BTreeMap<String, Content>>,
}

impl Served {
    fn new(bundle: Bundle) -> Arc<Self> {
        Arc::new(Self { bundle, contents: Mutex::default() })
    }

    fn asset(&self, path: &str) -> Option<Content> {
        self.content(path, asset_type(path)?, || self.bundle.file(path))
    }

    /// Returns the content for `key`, and calls `make` only the first time.
    fn content(
        &self,
        key: &str,
        media_type: &'static str,
        make: impl FnOnce() -> Option<Bytes>,
    ) -> Option<Content> {
        if let Some(known) = self.contents.lock().get(key) {
            return Some(known.clone());
        }
        let plain = make()?;
        let compressed = if media_type == PNG { None } else { gzip(&plain).map(Bytes::from) };
        let content = Content { media_type, plain, compressed };
        self.contents.lock().insert(key.to_owned(), content.clone());
        Some(content)
    }
}

/// The files of the pages. They are read on first use.
#[derive(Default)]
pub(crate) struct Files(Mutex<Option<Arc<Served>>>);

impl Files {
    fn current(&self) -> Arc<Served> {
        self.0.lock().get_or_insert_with(|| Served::new(Bundle::read())).clone()
    }

    /// In a debug build, adopts the changes in the source tree.
    pub(crate) fn reload(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let bundle = Bundle::read();
        let mut current = self.0.lock();
        if current.as_ref().is_none_or(|served| served.bundle.version != bundle.version) {
            *current = Some(Served::new(bundle));
        }
    }

    pub(crate) fn version(&self) -> String {
        self.current().bundle.version.clone()
    }

    /// Returns a script, style sheet, image or texts. `path` may come from a client. HTML files are
    /// excluded, because they must not be served without their security headers.
    ///
    /// A path that starts with this node's version may be cached forever. A path without a version
    /// is revalidated. Other versions are not found here, and [`crate::other_versions`] fetches them.
    pub(crate) fn asset(&self, path: &str, request: &HeaderMap) -> Response {
        let served = self.current();
        let version = &served.bundle.version;
        let (is_versioned, path) = match split_version(path) {
            Some((wanted, rest)) if wanted == version => (true, rest),
            Some(_) => return not_found(),
            None => (false, path),
        };
        let Some(content) = served.asset(path) else {
            return not_found();
        };
        if is_versioned {
            return content.to_immutable_response(request);
        }
        let tag = format!("\"{version}\"");
        let is_current =
            list(request, header::IF_NONE_MATCH).any(|known| known.trim_start_matches("W/") == tag);
        let response = if is_current {
            StatusCode::NOT_MODIFIED.into_response()
        } else {
            content.to_response(request)
        };
        // The tag is weak because it is the same with and without compression.
        ([(header::ETAG, format!("W/{tag}"))], COMMON, response).into_response()
    }

    /// Returns true if `path` names an asset of another version than this node's.
    pub(crate) fn is_of_other_version(&self, path: &str) -> bool {
        let is_other = |(version, _)| version != self.current().bundle.version;
        asset_type(path).is_some() && split_version(path).is_some_and(is_other)
    }

    /// Returns the asset at a path that starts with this node's version, uncompressed.
    pub(crate) fn versioned_bytes(&self, path: &str) -> Option<Bytes> {
        let served = self.current();
        let (_, path) = split_version(path).filter(|found| found.0 == served.bundle.version)?;
        Some(served.asset(path)?.plain)
    }

    /// Returns an HTML file that also preloads the modules `later`. It has no ETag, because its
    /// security headers can change without it.
    pub(crate) fn page(&self, path: &str, later: &[&str], request: &HeaderMap) -> Response {
        let served = self.current();
        let key = format!("{path} {later:?}");
        match served.content(&key, HTML, || served.bundle.page(path, later)) {
            Some(content) => (COMMON, content.to_response(request)).into_response(),
            None => not_found(),
        }
    }
}

/// Returns the response for a versioned asset that another node has provided.
pub(crate) fn relayed_asset(path: &str, plain: Bytes, request: &HeaderMap) -> Option<Response> {
    let content = Content { media_type: asset_type(path)?, plain, compressed: None };
    Some(content.to_immutable_response(request))
}

/// Splits an asset's path after its version, if it has one.
fn split_version(path: &str) -> Option<(&str, &str)> {
    path.split_once('/').filter(|(first, _)| first.starts_with(VERSION_PREFIX))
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
