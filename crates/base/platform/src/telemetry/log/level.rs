//! Parses the log filter and changes it at runtime.
//!
//! An invalid filter is reported with the offending directive. A manual override expires
//! automatically, so a forgotten `trace` level cannot fill the disk. The node's `admin` module
//! handles override requests and runs the expiry timer.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing_subscriber::filter::Directive;
use tracing_subscriber::{EnvFilter, Registry, reload};

use super::LogError;
use crate::AbortOnDrop;
use crate::config::log_filter::{self, FILTER_BYTES_MAX};
use crate::trace::LOG_CONTEXT_TARGET;

/// Suppresses openraft's warnings, because the `raft` crate reports the same conditions once and in
/// Antiphon's terms. Its handle and its heartbeat tasks are silenced, because they log an error for
/// each call that is in flight when a replica stops. The handle also returns its errors, and the
/// rest of `openraft::core` logs why a replica has failed.
const QUIET_OPENRAFT: [&str; 3] =
    ["openraft=error", "openraft::raft=off", "openraft::core::heartbeat=off"];
/// Silences the MCP client, whose lines can quote a tool's arguments and results.
const QUIET_MCP: &str = "rmcp=off";
/// The network transport crates. Below `info` they log every frame, which buries the node's own
/// output, so a filter must name them explicitly to get more detail.
const TRANSPORT_CRATES: [&str; 6] = ["h2", "hyper", "hyper_util", "rustls", "tonic", "tower"];

/// Controls the log filter of the process. Cheap to clone.
#[derive(Clone)]
pub struct LogFilter(Arc<Shared>);

struct Shared {
    handle: reload::Handle<EnvFilter, Registry>,
    state: Mutex<State>,
    /// The task that expires the manual override. There is at most one per process.
    expiry_task: Mutex<Option<AbortOnDrop<()>>>,
}

struct State {
    configured: String,
    manual_override: Option<FilterOverride>,
    /// Counts overrides, so the expiry of an earlier override cannot clear a later one.
    override_count: u64,
}

struct FilterOverride {
    filter: String,
    until: Instant,
}

/// The current state of the log filter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogFilterStatus {
    /// The active filter.
    pub filter: String,
    /// The filter from the configuration.
    pub configured: String,
    /// The time until the override expires and the configured filter applies again. `None` if there
    /// is no override.
    pub remaining: Option<Duration>,
}

/// Identifies a manual override, so that it can be cleared later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OverrideId(u64);

impl LogFilter {
    /// Parses the configured filter. Returns it as a reloadable layer filter, with the handle that
    /// controls it.
    pub(super) fn new(
        configured: &str,
    ) -> Result<(reload::Layer<EnvFilter, Registry>, Self), LogError> {
        let (filter, handle) = reload::Layer::new(parse_filter(configured)?);
        let state =
            State { configured: configured.to_owned(), manual_override: None, override_count: 0 };
        let shared = Shared { handle, state: Mutex::new(state), expiry_task: Mutex::new(None) };
        Ok((filter, Self(Arc::new(shared))))
    }

    /// Returns the current state of the filter.
    #[must_use]
    pub fn status(&self) -> LogFilterStatus {
        let state = self.0.state.lock();
        let configured = state.configured.clone();
        match &state.manual_override {
            None => LogFilterStatus { filter: configured.clone(), configured, remaining: None },
            Some(manual_override) => LogFilterStatus {
                filter: manual_override.filter.clone(),
                configured,
                remaining: Some(manual_override.until.saturating_duration_since(Instant::now())),
            },
        }
    }

    /// Sets the configured filter after a reload. An active override remains in effect until it
    /// expires.
    pub fn configure(&self, filter: &str) -> Result<(), LogError> {
        let parsed = parse_filter(filter)?;
        let mut state = self.0.state.lock();
        filter.clone_into(&mut state.configured);
        if state.manual_override.is_none() {
            self.install(parsed)?;
        }
        Ok(())
    }

    /// Overrides the filter temporarily. Returns the override's ID and expiry time. The caller must
    /// clear the override at that time.
    pub fn set_override(
        &self,
        filter: &str,
        duration: Duration,
    ) -> Result<(OverrideId, Instant), LogError> {
        let parsed = parse_filter(filter)?;
        let mut state = self.0.state.lock();
        self.install(parsed)?;
        let until = Instant::now() + duration;
        state.override_count += 1;
        state.manual_override = Some(FilterOverride { filter: filter.to_owned(), until });
        Ok((OverrideId(state.override_count), until))
    }

    /// Stores the task that will expire the override, and aborts the task for any earlier override.
    pub fn set_expiry_task(&self, expiry_task: AbortOnDrop<()>) {
        *self.0.expiry_task.lock() = Some(expiry_task);
    }

    /// Clears the override identified by `change`, or any override if `change` is `None`. Returns
    /// true if one was cleared.
    pub fn clear_override(&self, change: Option<OverrideId>) -> Result<bool, LogError> {
        let mut state = self.0.state.lock();
        let other = change.is_some_and(|change| change.0 != state.override_count);
        if other || state.manual_override.is_none() {
            return Ok(false);
        }
        self.install(parse_filter(&state.configured)?)?;
        state.manual_override = None;
        Ok(true)
    }

    fn install(&self, filter: EnvFilter) -> Result<(), LogError> {
        let shown = filter.to_string();
        self.0
            .handle
            .reload(filter)
            .map_err(|error| LogError { level: shown, reason: error.to_string() })
    }
}

/// Parses a filter: a comma-separated list of `LEVEL` and `MODULE=LEVEL` directives.
///
/// # Errors
/// The error names the invalid directive and suggests a correction.
pub fn parse_filter(text: &str) -> Result<EnvFilter, LogError> {
    let invalid =
        |reason: String| LogError { level: text.chars().take(FILTER_BYTES_MAX).collect(), reason };
    let directives = log_filter::directives(text).map_err(invalid)?;
    let filter =
        EnvFilter::try_new(directives.join(",")).map_err(|error| invalid(error.to_string()))?;
    let quiet = QUIET_OPENRAFT.into_iter().filter(|_| !text.contains("openraft"));
    // Spans that add context to log lines are enabled at every level.
    let context_directive = format!("{LOG_CONTEXT_TARGET}=error").parse().ok();
    let quiet_mcp = QUIET_MCP.parse().ok().filter(|_| !text.contains("rmcp"));
    let added = quiet
        .filter_map(|directive| directive.parse::<Directive>().ok())
        .chain(quiet_mcp)
        .chain(context_directive)
        .chain(transport_directives(&directives));
    Ok(added.fold(filter, EnvFilter::add_directive))
}

/// Returns directives that cap the transport crates at `info` when the default level is `debug` or
/// `trace`. Crates that the filter names explicitly are not capped.
fn transport_directives(directives: &[&str]) -> impl Iterator<Item = Directive> {
    let is_verbose =
        |part: &&str| ["debug", "trace"].iter().any(|deep| deep.eq_ignore_ascii_case(part));
    let is_named = |name: &str| {
        let mut modules = directives.iter().filter_map(|part| part.split_once('='));
        modules.any(|(module, _)| module == name)
    };
    let shown = directives.iter().any(is_verbose);
    let quiet = TRANSPORT_CRATES.into_iter().filter(move |name| shown && !is_named(name));
    quiet.filter_map(|name| format!("{name}=info").parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(text: &str) -> String {
        parse_filter(text).unwrap_err().reason
    }

    fn levels() -> LogFilter {
        LogFilter::new("info").unwrap().1
    }

    fn set(levels: &LogFilter, filter: &str, seconds: u64) -> OverrideId {
        let set = levels.set_override(filter, Duration::from_secs(seconds));
        set.unwrap().0
    }

    #[test]
    fn parses_global_and_per_module_levels() {
        for text in ["info", "WARN", "info,raft=debug", " warn , store::wal=trace", "off"] {
            assert!(parse_filter(text).is_ok(), "{text}");
        }
        assert!(parse_filter("info").unwrap().to_string().contains("openraft=error"));
        assert!(parse_filter("trace").unwrap().to_string().contains("rmcp=off"));
        let loud = parse_filter("info,openraft=debug").unwrap().to_string();
        assert!(loud.contains("openraft=debug") && !loud.contains("openraft=error"));
    }

    #[test]
    fn transport_crates_stay_at_info_unless_named() {
        let shown = |text: &str| parse_filter(text).unwrap().to_string();
        assert!(shown("debug").contains("h2=info") && shown("TRACE").contains("tower=info"));
        let named = shown("debug,h2=trace");
        assert!(named.contains("h2=trace") && !named.contains("h2=info"));
        for filter in ["off", "warn", "info,raft=debug"] {
            assert!(!shown(filter).contains("h2="), "{filter}");
        }
    }

    #[test]
    fn invalid_directive_is_reported_with_suggestion() {
        assert_eq!(
            reason("info,raft=debgu"),
            "in `raft=debgu`, `debgu` is not a valid level; did you mean debug?"
        );
        assert_eq!(reason("inf"), "`inf` is neither a level nor MODULE=LEVEL; did you mean info?");
        assert_eq!(
            reason("loud"),
            "`loud` is neither a level nor MODULE=LEVEL; valid levels are off, error, warn, \
             info, debug, trace"
        );
        assert_eq!(reason("info,r ft=debug"), "in `r ft=debug`, `r ft` is not a valid module name");
        assert_eq!(reason("info,"), "the filter has an empty directive");
    }

    #[test]
    fn filter_size_is_limited() {
        assert_eq!(reason(&"x".repeat(600)), "the filter is 600 bytes long; the limit is 512");
        let many = vec!["a=info"; 33].join(",");
        assert_eq!(reason(&many), "the filter has 33 directives; the limit is 32");
    }

    #[tokio::test(start_paused = true)]
    async fn override_reports_remaining_time_and_configured_filter() {
        let (_filter, levels) = LogFilter::new("info").unwrap();
        assert_eq!(levels.status().remaining, None);
        let change = set(&levels, "trace", 60);
        tokio::time::advance(Duration::from_secs(20)).await;
        let now = levels.status();
        assert_eq!((now.filter.as_str(), now.configured.as_str()), ("trace", "info"));
        assert_eq!(now.remaining, Some(Duration::from_secs(40)));
        assert!(levels.clear_override(Some(change)).unwrap());
        assert_eq!(levels.status().filter, "info");
    }

    #[tokio::test(start_paused = true)]
    async fn expiry_of_earlier_override_keeps_later_one() {
        let (_filter, levels) = LogFilter::new("info").unwrap();
        let first = set(&levels, "trace", 60);
        let second = set(&levels, "debug", 600);
        assert!(!levels.clear_override(Some(first)).unwrap());
        assert_eq!(levels.status().filter, "debug");
        assert!(levels.clear_override(Some(second)).unwrap());
    }

    #[tokio::test(start_paused = true)]
    async fn reloaded_filter_applies_after_override_ends() {
        let (_filter, levels) = LogFilter::new("info").unwrap();
        set(&levels, "trace", 60);
        levels.configure("warn").unwrap();
        assert_eq!(levels.status().filter, "trace");
        assert!(levels.clear_override(None).unwrap());
        assert_eq!(levels.status().filter, "warn");
        assert!(levels.configure("lod").is_err());
        assert_eq!(levels.status().configured, "warn");
    }

    #[test]
    fn configure_fails_after_subscriber_is_dropped() {
        // The filter layer has already been dropped, as it would be with its subscriber.
        assert!(levels().configure("debug").is_err());
    }
}
