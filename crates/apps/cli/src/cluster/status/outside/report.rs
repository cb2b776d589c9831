//! The findings of `antiphon status --outside`, as a table or as JSON.

use std::net::IpAddr;

use cli_services::support::OutputFormat;
use cli_services::support::error::Exit;
use cli_services::support::table::{new_table, pluralize, render_table};
use cli_services::support::terminal::Terminal;
use serde_json::{Value, json};

use crate::local::{CheckOutcome, outcome_cell, outcome_word};

/// What is tested, in the order of the report.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Check {
    Name,
    Certificate,
    Cors,
    Streams,
    Upload,
}

impl Check {
    fn word(self) -> &'static str {
        match self {
            Self::Name => "name",
            Self::Certificate => "certificate",
            Self::Cors => "cors",
            Self::Streams => "streams",
            Self::Upload => "upload",
        }
    }
}

/// What a check has found. Only one that has passed has nothing to change.
pub(super) struct Verdict {
    pub(super) outcome: CheckOutcome,
    details: String,
    change: String,
}

impl Verdict {
    pub(super) fn ok(details: impl Into<String>) -> Self {
        Self { outcome: CheckOutcome::Ok, details: details.into(), change: String::new() }
    }

    pub(super) fn warning(details: impl Into<String>, change: impl Into<String>) -> Self {
        Self { outcome: CheckOutcome::Warning, details: details.into(), change: change.into() }
    }

    pub(super) fn failed(details: impl Into<String>, change: impl Into<String>) -> Self {
        Self { outcome: CheckOutcome::Failed, details: details.into(), change: change.into() }
    }
}

/// The verdict of one check on an address, or on one of its DNS records.
pub(super) struct Finding {
    url: String,
    record: Option<IpAddr>,
    check: Check,
    verdict: Box<Verdict>,
}

impl Finding {
    pub(super) fn new(url: &str, record: Option<IpAddr>, check: Check, verdict: Verdict) -> Self {
        Self { url: url.to_owned(), record, check, verdict: Box::new(verdict) }
    }

    pub(super) fn into_warning(mut self) -> Self {
        self.verdict.outcome = CheckOutcome::Warning;
        self
    }

    fn to_json(&self) -> Value {
        json!({
            "address": self.url,
            "record": self.record,
            "check": self.check.word(),
            "result": outcome_word(self.verdict.outcome),
            "details": self.verdict.details,
            "change": self.verdict.change,
        })
    }
}

/// Prints the findings, those about the public address first, and returns the exit code.
pub(super) fn print(
    mut findings: Vec<Finding>,
    public_url: &str,
    output: OutputFormat,
    terminal: Terminal,
) -> Exit {
    findings.sort_by_key(|it| (it.url != public_url, it.url.clone(), it.record, it.check));
    let count = |outcome| findings.iter().filter(|it| it.verdict.outcome == outcome).count() as u64;
    let failures = count(CheckOutcome::Failed);
    match output {
        OutputFormat::Json => {
            out!("{:#}\n", Value::from_iter(findings.iter().map(Finding::to_json)))
        }
        OutputFormat::Table => {
            print_table(&findings, terminal);
            let warnings = pluralize(count(CheckOutcome::Warning), "warning", "warnings");
            out!("\n{}, {warnings}\n", pluralize(failures, "failure", "failures"));
        }
    }
    if failures == 0 { Exit::Ok } else { Exit::Degraded }
}

fn print_table(findings: &[Finding], terminal: Terminal) {
    let record = |finding: &Finding| finding.record.map_or("-".to_owned(), |ip| ip.to_string());
    let mut table = new_table(&["ADDRESS", "RECORD", "CHECK", "RESULT", "DETAILS"]);
    for finding in findings {
        table.add_row([
            finding.url.clone(),
            record(finding),
            finding.check.word().to_owned(),
            outcome_cell(finding.verdict.outcome, terminal),
            finding.verdict.details.clone(),
        ]);
    }
    out!("{}", render_table(&table));
    let problems = Vec::from_iter(findings.iter().filter(|it| !it.verdict.change.is_empty()));
    if !problems.is_empty() {
        out!("\n{}\n", terminal.heading("What to change"));
    }
    for finding in problems {
        let (url, check) = (&finding.url, finding.check.word());
        outln!("  {url} ({}), {check}: {}", record(finding), finding.verdict.change);
    }
}
