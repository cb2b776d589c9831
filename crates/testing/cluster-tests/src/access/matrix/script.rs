//! The format of `plan.txt` and `requests.txt`.
//!
//! A file has `[sections]` of steps. A step is `VERB ARGUMENT | CLAUSE | CLAUSE`, and continues on
//! indented lines. The verb is an RPC with its request as JSON, or one of these:
//!
//! | Step | Effect |
//! | --- | --- |
//! | `run SECTION...` | Runs sections as an admin, and repeats each call until it succeeds. |
//! | `chain CALLER SECTION...` | Runs sections as a caller, and compares what it has received with `sees`. The section `replays` repeats its successful writes. |
//! | `set NAME VALUE` | Sets a variable. |
//! | `skip SECONDS` | Advances the cluster's clocks. |
//!
//! `${name}` is a variable, and `${a,b}` repeats the step with each. A chain omits a step whose
//! variable is not set. Variables that start with `my.` last until the next caller's chain.

use std::collections::BTreeMap;
use std::path::Path;

const FILES: [&str; 2] = ["plan.txt", "requests.txt"];

/// The keywords that start a clause.
const CLAUSES: [&str; 13] = [
    // An outsider may succeed with this write, although it names the victim. Takes the reason.
    "allowed",
    // `as CALLER`: a part of the scene, which another caller performs and which must succeed.
    "as",
    // `bind NAME POINTER [MARKER]`: sets a variable to a field of the response, or to the token
    // that follows the marker in it.
    "bind",  // Downloads the response's `path` or `url`.
    "get",   // The RPC is not called. Takes the reason.
    "never", // `only CALLER...`: the other callers omit the step.
    "only",  // On a chain: no write that names the victim may succeed.
    "outsider",
    // `put CONTENT`: uploads to the response's `path`. The stored file becomes the response.
    "put",
    // `refused TEXT`: a refusal with this text is the access check, despite its status code.
    "refused", // Some caller must find a canary with this step.
    "reveals",
    // `secret LABEL POINTER [MARKER]`: like `bind`, but makes every match a canary.
    "secret", // On a chain: exactly the canaries that the caller is entitled to.
    "sees",
    // `until TEXT`: a part of the scene has succeeded only once its response has this text.
    "until",
];

#[derive(Debug, Clone)]
pub(super) struct Step {
    /// The file and the line.
    pub(super) place: String,
    pub(super) verb: String,
    pub(super) argument: String,
    clauses: Vec<(String, String)>,
}

impl Step {
    pub(super) fn parse(place: &str, text: &str) -> Self {
        let mut parts = text.split(" | ").map(split_first_word);
        let (verb, argument) = parts.next().unwrap();
        let clauses = Vec::from_iter(parts);
        for (keyword, _) in &clauses {
            assert!(CLAUSES.contains(&keyword.as_str()), "{place}: unknown clause `{keyword}`");
        }
        Self { place: place.to_owned(), verb, argument, clauses }
    }

    /// Returns the rest of each clause that starts with `keyword`.
    pub(super) fn clauses(&self, keyword: &str) -> Vec<&str> {
        let matching = self.clauses.iter().filter(|(first, _)| first == keyword);
        matching.map(|(_, rest)| rest.as_str()).collect()
    }

    pub(super) fn clause(&self, keyword: &str) -> Option<&str> {
        self.clauses(keyword).pop()
    }

    pub(super) fn has(&self, keyword: &str) -> bool {
        self.clause(keyword).is_some()
    }
}

pub(super) fn split_first_word(text: &str) -> (String, String) {
    let text = text.trim();
    let (first, rest) = text.split_once(' ').unwrap_or((text, ""));
    (first.to_owned(), rest.trim().to_owned())
}

/// Returns a copy of `text` for each combination of the alternatives in `${a,b}`.
fn expand(text: &str) -> Vec<String> {
    let mut placeholders = text.split("${").skip(1).filter_map(|rest| rest.split('}').next());
    let Some(names) = placeholders.find(|names| names.contains(',')) else {
        return vec![text.to_owned()];
    };
    let choose = |name: &str| text.replace(&format!("${{{names}}}"), &format!("${{{name}}}"));
    names.split(',').flat_map(|name| expand(&choose(name))).collect()
}

/// The steps of each section.
pub(super) type Script = BTreeMap<String, Vec<Step>>;

pub(super) fn read_script() -> Script {
    read_files(&FILES)
}

/// Reads the files at run time, so that a change to them needs no build.
pub(super) fn read_files(files: &[&str]) -> Script {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/access/matrix");
    let mut script = Script::new();
    for file in files {
        let text = std::fs::read_to_string(dir.join(file)).unwrap();
        let mut lines = text.lines().enumerate().peekable();
        let mut section = "";
        while let Some((index, line)) = lines.next() {
            if let Some(header) = line.strip_prefix('[') {
                section = header.trim_end_matches(']');
            } else if !line.is_empty() && !line.starts_with('#') {
                let mut step = line.to_owned();
                while let Some((_, continued)) = lines.next_if(|(_, next)| next.starts_with(' ')) {
                    step.push_str(continued);
                }
                let place = format!("{file}:{}", index + 1);
                let steps = script.entry(section.to_owned()).or_default();
                steps.extend(expand(&step).iter().map(|text| Step::parse(&place, text)));
            }
        }
    }
    script
}

#[derive(Default)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(super) fn get(&self, name: &str) -> Option<String> {
        self.0.get(name).cloned()
    }

    pub(super) fn set(&mut self, name: &str, value: impl ToString) {
        self.0.insert(name.to_owned(), value.to_string());
    }

    pub(super) fn forget_caller(&mut self) {
        self.0.retain(|name, _| !name.starts_with("my."));
    }

    /// Replaces each variable with its value, escaped for JSON. Returns `None` if one is not set.
    pub(super) fn fill(&self, text: &str) -> Option<String> {
        let mut parts = text.split("${");
        let mut filled = parts.next()?.to_owned();
        for part in parts {
            let (name, rest) = part.split_once('}')?;
            let quoted = serde_json::to_string(self.0.get(name)?).unwrap();
            filled.push_str(&quoted[1..quoted.len() - 1]);
            filled.push_str(rest);
        }
        Some(filled)
    }
}
