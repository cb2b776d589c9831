//! Keeps generated files, such as the pages in `docs/reference`, in sync with the source.

use std::path::Path;

/// Asserts that `docs/reference/{name}` contains `expected`. If the environment variable
/// `UPDATE_DOCS` is set, writes the page instead.
///
/// # Panics
/// Panics if the page is stale or cannot be written.
pub fn assert_page(name: &str, expected: &str) {
    assert_generated(&format!("docs/reference/{name}"), expected);
}

/// Like [`assert_page`], for any file. `name` is relative to the repository.
///
/// # Panics
/// Panics if the file is stale or cannot be written.
#[allow(clippy::disallowed_methods, reason = "a developer sets UPDATE_DOCS to regenerate the file")]
pub fn assert_generated(name: &str, expected: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(name);
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, expected).expect("the repository should be writable");
    }
    assert!(
        std::fs::read_to_string(&path).is_ok_and(|text| text == expected),
        "{name} is stale; run this test again with UPDATE_DOCS=1"
    );
}

/// Formats text for a Markdown table cell, which must be one line without unescaped `|`.
pub fn table_cell(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    words.join(" ").replace('|', "\\|")
}
