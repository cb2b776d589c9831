//! The files under `ui/` and the catalogs, as of one moment and with one version.
//!
//! A page refers to its assets as `/assets/VERSION/PATH`. Modules import each other by relative paths,
//! so they stay within that version without being rewritten.
//!
//! Invariant: a bundle never changes, and its version is a hash of all of it. Two nodes therefore serve
//! the same content under a version, or one of them does not have it.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use bytes::Bytes;
use kit::hex;
use kit::wording::locales;
use rust_embed::{EmbeddedFile, RustEmbed};
use types::fingerprint::Fingerprint;

use crate::texts::{self, Catalogs};

/// The prefix that distinguishes a version from a folder name in an asset's path.
pub(crate) const VERSION_PREFIX: &str = "v-";
const ENTRY_START: &str = "<script type=\"module\" src=\"/assets/";

#[derive(RustEmbed)]
#[folder = "ui/"]
struct Ui;

/// The pages' files.
pub(crate) struct Bundle {
    pub(crate) version: String,
    files: BTreeMap<String, Bytes>,
    catalogs: Catalogs,
}

impl Bundle {
    /// Reads the embedded files, or in a debug build the source tree.
    pub(crate) fn read() -> Self {
        let mut files = BTreeMap::new();
        let mut catalogs = Catalogs::new();
        // Texts and pages are derived from the files by code, which can change with a release.
        let mut hash = Fingerprint::default().text(env!("CARGO_PKG_VERSION"));
        for path in BTreeSet::from_iter(Ui::iter()) {
            if let Some(file) = Ui::get(&path) {
                hash = hash.text(&path).text(&hex(&file.metadata.sha256_hash()));
                files.insert(path.to_string(), content(file));
            }
        }
        for tag in locales::languages() {
            if let Some(file) = locales::json(tag) {
                hash = hash.text(tag).text(&hex(&file.metadata.sha256_hash()));
                catalogs.insert(tag, content(file));
            }
        }
        Self { version: format!("{VERSION_PREFIX}{:016x}", hash.finish()), files, catalogs }
    }

    /// Returns a file, or the texts under `locales/`. `path` may come from a client.
    pub(crate) fn file(&self, path: &str) -> Option<Bytes> {
        match path.strip_prefix("locales/") {
            Some(name) => texts::file(&self.catalogs, name).map(Bytes::from),
            None => self.files.get(path).cloned(),
        }
    }

    /// Returns an HTML file with versioned addresses. It preloads all that its script and the modules
    /// `later` import, so that the browser does not discover them one level at a time.
    pub(crate) fn page(&self, path: &str, later: &[&str]) -> Option<Bytes> {
        let html = self.text(path)?;
        let entry = html.split_once(ENTRY_START).and_then(|(_, rest)| rest.split('"').next());
        let mut links = String::new();
        for module in self.imported_by(entry.iter().chain(later).copied()) {
            writeln!(links, "<link rel=\"modulepreload\" href=\"/assets/{module}\" />").ok()?;
        }
        let html = html.replacen("</head>", &format!("{links}</head>"), 1);
        Some(html.replace("\"/assets/", &format!("\"/assets/{}/", self.version)).into())
    }

    fn text(&self, path: &str) -> Option<&str> {
        std::str::from_utf8(self.files.get(path)?).ok()
    }

    /// Returns the modules with all of their static imports, those of the first module first.
    fn imported_by<'a>(&self, modules: impl Iterator<Item = &'a str>) -> Vec<String> {
        let mut found = Vec::new();
        let mut seen = BTreeSet::new();
        for module in modules {
            let mut waiting = vec![module.to_owned()];
            while let Some(path) = waiting.pop() {
                if let Some(source) = self.text(&path)
                    && seen.insert(path.clone())
                {
                    waiting.extend(static_imports(source).map(|target| resolve(&path, target)));
                    found.push(path);
                }
            }
        }
        found
    }
}

fn content(file: EmbeddedFile) -> Bytes {
    match file.data {
        Cow::Borrowed(embedded) => Bytes::from_static(embedded),
        Cow::Owned(read) => Bytes::from(read),
    }
}

/// Returns the relative paths after `from` or `import` in a module. `import(...)` loads on demand, and
/// is left out.
fn static_imports(source: &str) -> impl Iterator<Item = &str> {
    source.match_indices("\".").filter_map(|(quote, _)| {
        let before = source[..quote].trim_end();
        let is_import = before.ends_with("from") || before.ends_with("import");
        source[quote + 1..].split('"').next().filter(|_| is_import)
    })
}

/// Returns the path of the module that the one at `importer` imports as `target`.
fn resolve(importer: &str, target: &str) -> String {
    let mut segments = Vec::from_iter(importer.split('/'));
    segments.pop();
    for segment in target.split('/') {
        match segment {
            "." => {}
            ".." => drop(segments.pop()),
            name => segments.push(name),
        }
    }
    segments.join("/")
}
