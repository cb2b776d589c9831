//! Lints that apply to every text file, regardless of language.
//!
//! Reports one finding per line and rule. Rust code is checked by `calls`, and lock file sources by
//! `manifests`.
//!
//! The forbidden words are built with `concat!` so that this file passes its own check.

use std::sync::LazyLock;

use aho_corasick::{AhoCorasick, AhoCorasickKind};

use crate::finding::Finding;
use crate::tree::{TextFile, extension_of};

/// Markers for deferred work, which belongs in the issue tracker.
const DEFERRED_WORK_MARKERS: &[&str] =
    &[concat!("TO", "DO"), concat!("FIX", "ME"), concat!("X", "XX")];

/// Words that describe how a text was produced instead of describing the product.
const AUTHORING_WORDS: &[&str] =
    &[concat!("Cla", "ude"), concat!("sub", "agent"), concat!("issue ", "#")];

/// Machine-specific directories. Paths in the repository must be relative to its root.
const MACHINE_FOLDERS: &[&str] =
    &[concat!("/", "work"), concat!("/", "root"), concat!("/", "home"), concat!("/tmp/", "bash")];

/// Package registry hosts. Package managers already know their hosts, and a hard-coded mirror does
/// not work for other users.
const PACKAGE_HOSTS: &[&str] = &[
    concat!("registry.", "npmjs.org"),
    concat!("registry.", "yarnpkg.com"),
    concat!("static.", "crates.io"),
    concat!("index.", "crates.io"),
    concat!("pypi.org", "/simple"),
    concat!("files.", "pythonhosted.org"),
    concat!("deb.", "debian.org"),
    concat!("proxy.", "golang.org"),
];

/// Finds the lines that may contain a word from the lists above. Few do, so the exact checks
/// run only on those.
static KEYWORDS: LazyLock<AhoCorasick> = LazyLock::new(|| {
    let lists = [DEFERRED_WORK_MARKERS, AUTHORING_WORDS, MACHINE_FOLDERS, PACKAGE_HOSTS];
    AhoCorasick::builder()
        .kind(Some(AhoCorasickKind::DFA))
        // The prefilters use SIMD, which is slow in an unoptimized build.
        .prefilter(false)
        .build(lists.concat())
        .expect("a few keywords should fit in an automaton")
});

/// Third-party files that are kept unmodified and not checked.
const VERBATIM: &[&str] = &["LICENSE"];

/// Runs all text lints on one file.
pub fn check(file: &TextFile, findings: &mut Vec<Finding>) {
    if VERBATIM.contains(&file.path.as_str()) {
        return;
    }
    let rust = extension_of(&file.path) == "rs";
    for (at, line) in file.text.split('\n').enumerate() {
        for (rule, text) in violations(line, rust) {
            findings.push(Finding::at(&file.path, at + 1, rule, text));
        }
    }
    if !file.text.is_empty() && !file.text.ends_with('\n') {
        findings.push(Finding::for_file(
            &file.path,
            "final-newline",
            "add a newline at the end of the file",
        ));
    }
}

fn violations(line: &str, rust: bool) -> Vec<(&'static str, String)> {
    let mut violations = Vec::new();
    let mut add = |rule, text: String| violations.push((rule, text));
    let content = line.strip_suffix('\r').unwrap_or(line);
    if content.len() < line.len() {
        add("line-ending", "use LF line endings instead of CRLF".to_owned());
    }
    if content.ends_with([' ', '\t']) {
        add("trailing-space", "remove the trailing whitespace".to_owned());
    }
    if rust && content.contains('\t') {
        add("tab", "indent with spaces, and use \\t in strings".to_owned());
    }
    if !KEYWORDS.is_match(content) {
        return violations;
    }
    if let Some(mark) = DEFERRED_WORK_MARKERS.iter().find(|mark| contains_word(content, mark)) {
        add(
            "deferred-work",
            format!("`{mark}`: do the work now, or record it in the issue tracker"),
        );
    }
    if let Some(word) = AUTHORING_WORDS.iter().find(|word| contains_word(content, word)) {
        add(
            "authoring-note",
            format!("`{word}`: describe the product, not how the text was produced"),
        );
    }
    if let Some(folder) = MACHINE_FOLDERS.iter().find(|folder| contains_folder(content, folder)) {
        add(
            "machine-path",
            format!(
                "`{folder}` is a machine-specific directory: use a path relative to the repository root"
            ),
        );
    }
    if let Some(host) = PACKAGE_HOSTS.iter().find(|host| content.contains(**host)) {
        add(
            "package-host",
            format!("`{host}`: refer to the package by name, without the registry host"),
        );
    }
    violations
}

/// Returns true if `line` contains `word` as a whole word.
fn contains_word(line: &str, word: &str) -> bool {
    let ends_in_letter = word.ends_with(|c: char| c.is_ascii_alphanumeric());
    line.match_indices(word).any(|(at, _)| {
        let after = &line[at + word.len()..];
        let continues = ends_in_letter && after.starts_with(is_word_part);
        !continues && !follows_word(&line[..at])
    })
}

/// Returns true if a path in `line` starts with `folder`. A match in the middle of a path does not
/// count.
fn contains_folder(line: &str, folder: &str) -> bool {
    line.match_indices(folder).any(|(at, _)| {
        let before = line[..at].ends_with(|c: char| is_word_part(c) || "./-}*)".contains(c));
        let after = line[at + folder.len()..].starts_with(|c: char| is_word_part(c) || c == '-');
        !before && (!after || folder.ends_with("bash"))
    })
}

fn follows_word(before: &str) -> bool {
    before.ends_with(is_word_part)
}

fn is_word_part(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::fixture::found;

    fn found_in_prose(line: &str) -> Vec<(usize, &'static str)> {
        found("docs/a.md", &format!("# A\n{line}\n"))
    }

    #[test]
    fn deferred_work_markers_are_reported() {
        for mark in DEFERRED_WORK_MARKERS {
            assert_eq!(
                found_in_prose(&format!("{mark}: fix this")),
                [(2, "deferred-work")],
                "{mark}"
            );
            assert_eq!(found("a.proto", &format!("// {mark}\n")), [(1, "deferred-work")], "{mark}");
            assert_eq!(found_in_prose(&format!("{mark}S and MY{mark}")), [], "{mark} inside words");
        }
    }

    #[test]
    fn authoring_words_are_reported() {
        for word in AUTHORING_WORDS {
            assert_eq!(
                found_in_prose(
                    &format!("as {word}1 said")
                        .replace("1", if word.ends_with('#') { "1" } else { "" })
                ),
                [(2, "authoring-note")],
                "{word}"
            );
        }
        assert_eq!(found_in_prose("see tantivy#718"), []);
    }

    #[test]
    fn machine_specific_paths_are_reported_but_relative_paths_are_not() {
        for folder in MACHINE_FOLDERS {
            assert_eq!(
                found("a.sh", &format!("cd {folder}/main\n")),
                [(1, "machine-path")],
                "{folder}"
            );
            assert_eq!(
                found("a.sh", &format!("cd \"{folder}\"\n")),
                [(1, "machine-path")],
                "{folder}"
            );
            assert_eq!(found("a.sh", &format!("cd offers{folder}\n")), [], "{folder}");
        }
        assert_eq!(found("a.sh", &format!("cd {}ers\n", MACHINE_FOLDERS[0])), []);
    }

    #[test]
    fn registry_hosts_are_reported_but_documentation_links_are_not() {
        for host in PACKAGE_HOSTS {
            assert_eq!(
                found_in_prose(&format!("from https://{host}/a")),
                [(2, "package-host")],
                "{host}"
            );
        }
        assert_eq!(found_in_prose("<https://crates.io/crates/tonic> <https://docs.rs/tonic>"), []);
    }

    #[test]
    fn whitespace_and_line_endings_are_checked() {
        assert_eq!(found_in_prose("end "), [(2, "trailing-space")]);
        assert_eq!(found_in_prose("end\r"), [(2, "line-ending")]);
        assert_eq!(found_in_prose("end \r"), [(2, "line-ending"), (2, "trailing-space")]);
        assert_eq!(found("a.rs", "//! Owns a.\n\tfn a() {}\n").first(), Some(&(2, "tab")));
        assert_eq!(found("Makefile", "a:\n\tb\n"), []);
        assert_eq!(found("a.toml", "a = 1"), [(0, "final-newline")]);
    }

    #[test]
    fn license_file_is_exempt() {
        assert_eq!(found("LICENSE", "words \n"), []);
    }
}
