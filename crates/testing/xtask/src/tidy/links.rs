//! Checks that local links in Markdown files resolve.
//!
//! Verifies that the target file exists, and also the heading if the link has an anchor. External
//! links are skipped, because the check runs without network access.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::Finding;
use crate::tree::{TextFile, Tree};

/// The heading anchors of each Markdown file, by path.
type Anchors<'a> = BTreeMap<&'a str, BTreeSet<String>>;

/// Reports broken local links in every Markdown file.
pub fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    let anchors: Anchors<'_> =
        tree.with_extension("md").map(|file| (file.path.as_str(), headings(&file.text))).collect();
    for file in tree.with_extension("md") {
        check_file(tree, &anchors, file, findings);
    }
}

fn check_file(tree: &Tree, anchors: &Anchors<'_>, file: &TextFile, findings: &mut Vec<Finding>) {
    for (line, text) in prose(&file.text) {
        for target in targets(&text) {
            if let Some(fault) = link_error(tree, anchors, file, &target) {
                findings.push(Finding::at(
                    &file.path,
                    line,
                    "link",
                    format!("`{target}`: {fault}"),
                ));
            }
        }
    }
}

/// Returns the lines outside fenced code blocks, with 1-based line numbers and inline code removed.
pub fn prose(text: &str) -> Vec<(usize, String)> {
    let mut fenced = false;
    let mut lines = Vec::new();
    for (at, line) in text.lines().enumerate() {
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
        } else if !fenced {
            let outside = line.split('`').step_by(2).collect::<Vec<_>>().join("code");
            lines.push((at + 1, outside));
        }
    }
    lines
}

/// Returns the local targets of `[text](target)` and `[name]: target` links.
fn targets(line: &str) -> Vec<String> {
    let inline =
        line.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(target, _)| target);
    let reference =
        line.strip_prefix('[').and_then(|rest| rest.split_once("]: ")).map(|(_, target)| target);
    let all =
        inline.chain(reference).map(|target| target.split(' ').next().unwrap_or("").to_owned());
    all.filter(|target| !target.contains("://") && !target.starts_with("mailto:")).collect()
}

fn link_error(tree: &Tree, anchors: &Anchors<'_>, file: &TextFile, target: &str) -> Option<String> {
    let (path, heading) = target.split_once('#').unwrap_or((target, ""));
    let folder = file.path.rsplit_once('/').map_or("", |(folder, _)| folder);
    let path = if path.is_empty() { Some(file.path.clone()) } else { resolve(folder, path) };
    let Some(path) = path else {
        return Some("the link points outside the repository".to_owned());
    };
    if !tree.contains(&path) {
        return Some(format!("{path} does not exist"));
    }
    let known = heading.is_empty() || anchors.get(path.as_str())?.contains(heading);
    (!known).then(|| format!("{path} has no heading #{heading}"))
}

/// Resolves `path` relative to `folder`. For example, `docs` and `../a.md` resolve to `a.md`.
/// Returns `None` for a path above the repository root.
fn resolve(folder: &str, path: &str) -> Option<String> {
    let from = if path.starts_with('/') { "" } else { folder };
    let mut parts: Vec<&str> = from.split('/').filter(|part| !part.is_empty()).collect();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop()?;
            }
            part => parts.push(part),
        }
    }
    Some(parts.join("/"))
}

/// Returns the anchors that code hosting sites generate for the headings in `text`.
fn headings(text: &str) -> BTreeSet<String> {
    let mut fenced = false;
    let mut anchors = BTreeSet::new();
    for line in text.lines() {
        fenced ^= line.trim_start().starts_with("```");
        if !fenced && line.starts_with('#') {
            anchors.insert(anchor(line.trim_start_matches('#').trim()));
        }
    }
    anchors
}

fn anchor(heading: &str) -> String {
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}

#[cfg(test)]
mod tests {
    use crate::tidy;
    use crate::tree::Tree;

    fn found(markdown: &str) -> Vec<(usize, &'static str)> {
        let tree = Tree::from_pairs(&[
            ("docs/a.md", markdown),
            ("docs/b.md", "# The `one` house\n"),
            ("proto/x.proto", ""),
        ]);
        tidy::check(&tree).iter().map(|finding| (finding.line, finding.rule)).collect()
    }

    #[test]
    fn valid_links_have_no_findings() {
        let links = "[b](b.md) [p](../proto) [x](../proto/x.proto) [h](b.md#the-one-house) [r](/docs/b.md)\n";
        assert_eq!(found(links), []);
        assert_eq!(found("[out](https://example.org/none) [me](#a)\n# A\n[ref]: b.md\n"), []);
    }

    #[test]
    fn broken_links_are_reported() {
        assert_eq!(found("# A\n[c](c.md)\n"), [(2, "link")]);
        assert_eq!(found("[c](../../c.md)\n"), [(1, "link")]);
        assert_eq!(found("[b](b.md#the-other-house)\n"), [(1, "link")]);
        assert_eq!(found("[none](#none)\n"), [(1, "link")]);
        assert_eq!(found("[ref]: c.md\n"), [(1, "link")]);
    }

    #[test]
    fn links_inside_code_are_ignored() {
        assert_eq!(found("`[c](c.md)`\n```\n[c](c.md)\n```\n"), []);
    }
}
