//! Diagnostic logging: writes text or JSON lines to standard error.
//!
//! Every line identifies its site and node, even when one process runs several nodes. At no level
//! does a line contain text written by customers or agents.
//!
//! A JSON line has the keys `timestamp`, `level`, `target` and `fields`, which includes `message`.
//! `site` and `node` are top-level keys if the process runs one node. Otherwise they are in `spans`,
//! which also holds the `trace_id` of a traced request.

pub mod level;
mod output;
mod ring;

use std::fmt;

use tracing::{Event, Span, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, Format, Json, JsonFields, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{Layer, Registry};

use crate::telemetry::printable;
use crate::trace::LOG_CONTEXT_TARGET;

pub use level::{LogFilter, LogFilterStatus};
pub use output::NonBlockingOutput;
pub use ring::LogRing;

/// The filter for the in-memory buffer of recent lines, independent of the configured level.
/// Libraries are limited to errors, because they would evict everything else within minutes. So
/// would the lines for each message and each refused call. [`level::parse_filter`] limits openraft.
const RECENT_LOG_FILTER: &str =
    "info,h2=error,hyper=error,tonic=error,tower=error,sled=error,messages=warn,calls=warn";

/// The error returned when a log filter is invalid or cannot be applied.
#[derive(Debug, thiserror::Error)]
#[error("log.level = \"{level}\" is invalid: {reason}")]
pub struct LogError {
    /// The rejected filter.
    pub level: String,
    /// Why the filter was rejected.
    pub reason: String,
}

impl LogError {
    /// Formats the error as text that follows the name of the setting with the invalid filter in a
    /// message.
    #[must_use]
    pub fn message_suffix(&self) -> String {
        format!("= \"{}\" is invalid: {}", self.level, self.reason)
    }
}

/// Handles for changing the log filter and reading recent lines. Cheap to clone.
#[derive(Clone)]
pub struct LogHandles {
    /// Controls the log filter.
    pub levels: LogFilter,
    /// The most recent lines at `info` level and above.
    pub ring: LogRing,
    /// The stream that the log is written to, if it is one that drops lines instead of blocking.
    pub output: Option<NonBlockingOutput>,
}

/// The site and node names added to log lines. Both are empty if the process runs several nodes.
#[derive(Debug, Clone, Default)]
pub struct LogContext {
    /// The site name.
    pub site: String,
    /// The node name.
    pub node: String,
}

impl LogContext {
    /// Returns a span that labels log lines in a process that runs several nodes. The span is
    /// enabled at every level, so an errors-only log also identifies the node.
    #[must_use]
    pub fn span(&self) -> Span {
        let Self { site, node } = self;
        tracing::error_span!(target: LOG_CONTEXT_TARGET, parent: None, "node", site, node)
    }
}

/// Adds the site and node to each JSON line. A span could carry them, but every task would pay for
/// entering it on each poll, and threads that libraries start would not have it.
struct JsonWithContext {
    json: Format<Json>,
    context: LogContext,
}

impl<S: Subscriber + for<'l> LookupSpan<'l>> FormatEvent<S, JsonFields> for JsonWithContext {
    fn format_event(
        &self,
        spans: &FmtContext<'_, S, JsonFields>,
        mut out: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let LogContext { site, node } = &self.context;
        let mut line = String::new();
        self.json.format_event(spans, Writer::new(&mut line), event)?;
        let line = printable::lines(&line);
        if node.is_empty() {
            return out.write_str(&line);
        }
        let object = line.strip_suffix("}\n").ok_or(fmt::Error)?;
        let (site, node) = (serde_json::json!(site), serde_json::json!(node));
        writeln!(out, r#"{object},"site":{site},"node":{node}}}"#)
    }
}

/// Formats the fields of a text line so that no value can start another line or control the
/// terminal.
struct PrintableFields;

impl<'w> FormatFields<'w> for PrintableFields {
    fn format_fields<R: RecordFields>(&self, mut out: Writer<'w>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        out.write_str(&printable::line(&text))
    }
}

/// What is logged, and in which format.
#[derive(Debug, Clone)]
pub struct LogOptions {
    /// The filter, in the syntax of [`level::parse_filter`].
    pub filter: String,
    /// Whether to write JSON instead of text.
    pub json: bool,
    /// Whether text output uses ANSI colors.
    pub color: bool,
    /// The site and node that the process runs.
    pub context: LogContext,
}

impl LogOptions {
    /// Returns options for JSON output with the given filter and no context.
    #[must_use]
    pub fn new(filter: &str) -> Self {
        Self { filter: filter.to_owned(), json: true, color: false, context: LogContext::default() }
    }
}

/// Builds a subscriber that writes to `out`, and the handles that control it at runtime. The caller
/// installs the subscriber.
///
/// # Errors
/// Fails if `log.level` is invalid.
pub fn subscriber<W>(
    options: LogOptions,
    out: W,
) -> Result<(Box<dyn Subscriber + Send + Sync>, LogHandles), LogError>
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let (filter, levels) = LogFilter::new(&options.filter)?;
    let ring = LogRing::default();
    let base = tracing_subscriber::fmt::layer().with_writer(out);
    let layer = if options.json {
        let context = options.context;
        base.json()
            .with_current_span(false)
            .map_event_format(|json| JsonWithContext { json, context })
            .boxed()
    } else {
        base.with_ansi(options.color).with_target(false).fmt_fields(PrintableFields).boxed()
    };
    let recent = tracing_subscriber::fmt::layer()
        .with_writer(ring.clone())
        .with_ansi(false)
        .fmt_fields(PrintableFields)
        .with_filter(level::parse_filter(RECENT_LOG_FILTER)?);
    let subscriber = Registry::default().with(layer.with_filter(filter)).with(recent);
    let handles = LogHandles { levels, ring, output: None };
    Ok((Box::new(subscriber), handles))
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;

    use futures::FutureExt as _;
    use parking_lot::Mutex;

    use super::*;

    #[derive(Clone, Default)]
    struct MemoryWriter(Arc<Mutex<Vec<u8>>>);

    impl io::Write for MemoryWriter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn context(node: &str) -> LogContext {
        LogContext { site: "fra".to_owned(), node: node.to_owned() }
    }

    /// Runs a closure and returns the lines that it logged, parsed as JSON.
    fn capture_lines(
        level: &str,
        context: LogContext,
        emit: impl FnOnce(),
    ) -> Vec<serde_json::Value> {
        let memory = MemoryWriter::default();
        let out = memory.clone();
        let options = LogOptions::new(level);
        let (subscriber, _) =
            subscriber(LogOptions { context, ..options }, move || out.clone()).unwrap();
        tracing::subscriber::with_default(subscriber, emit);
        let text = String::from_utf8(memory.0.lock().clone()).unwrap();
        let lines = text.lines().map(serde_json::from_str);
        lines.collect::<Result<_, _>>().unwrap()
    }

    #[test]
    fn json_line_has_timestamp_message_and_context() {
        let lines = capture_lines("info", context("fra-n1"), || {
            tracing::info!(count = 3, what = "a \"b\"\n", "hello");
        });
        let [line] = &lines[..] else { panic!("{lines:?}") };
        assert!(line["timestamp"].as_str().unwrap().ends_with('Z'), "{line}");
        for (key, value) in
            [("level", "INFO"), ("target", module_path!()), ("site", "fra"), ("node", "fra-n1")]
        {
            assert_eq!(line[key], value, "{key}");
        }
        let fields = serde_json::json!({"message": "hello", "count": 3, "what": "a \"b\"\n"});
        assert_eq!(line["fields"], fields);
        assert_eq!(line.as_object().unwrap().len(), 6, "{line}");
    }

    #[test]
    fn recent_log_keeps_own_lines_and_only_library_errors() {
        let options = LogOptions::new("error");
        let (subscriber, logs) = subscriber(options, std::io::sink).unwrap();
        tracing::subscriber::with_default(subscriber, || {
            tracing::info!(target: "raft::group", "ours is kept");
            tracing::debug!(target: "raft::group", "below the info level");
            for n in 0..3_000 {
                tracing::info!(target: "openraft::engine", n, "a heartbeat");
                tracing::warn!(target: "h2::proto", n, "a frame");
            }
            tracing::error!(target: "openraft::core", "it broke");
        });
        let (text, dropped) = logs.ring.text();
        assert_eq!(dropped, 0);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 2, "{text}");
        assert!(lines[0].contains("ours is kept") && lines[1].contains("it broke"));
    }

    #[test]
    fn replica_that_stops_logs_no_error_unless_it_has_failed() {
        let lines = capture_lines("info", LogContext::default(), || {
            tracing::error!(target: "openraft::raft::stream_append", "raft stopped");
            tracing::error!(target: "openraft::raft::raft_inner", "raft stopped");
            tracing::error!(target: "openraft::core::heartbeat::worker", "failed to send");
            tracing::error!(target: "openraft::core::raft_core", "the disk has failed");
        });
        let targets: Vec<_> = lines.iter().map(|line| &line["target"]).collect();
        assert_eq!(targets, ["openraft::core::raft_core"]);
    }

    #[test]
    fn nodes_in_one_process_are_labeled_at_error_level() {
        let lines = capture_lines("error", LogContext::default(), || {
            for node in ["fra-n1", "fra-n2"] {
                context(node).span().in_scope(|| tracing::error!("broken"));
            }
        });
        let nodes: Vec<_> = lines.iter().map(|line| &line["spans"][0]["node"]).collect();
        assert_eq!(nodes, ["fra-n1", "fra-n2"]);
        assert!(lines.iter().all(|line| line["spans"][0]["site"] == "fra"));
    }

    #[test]
    fn traced_request_logs_its_trace_id() {
        let trace = crate::trace::TraceContext { id: 0xab, span: 7 };
        let lines = capture_lines("error", context("fra-n1"), || {
            trace.log_span().in_scope(|| tracing::error!("broken"));
        });
        assert_eq!(lines[0]["spans"][0]["trace_id"], format!("{:032x}", 0xab));
        assert_eq!(lines[0]["node"], "fra-n1");
    }

    #[test]
    fn work_that_leaves_its_traced_task_logs_the_trace_id_once() {
        let trace = crate::trace::TraceContext { id: 0xab, span: 7 };
        let work = || crate::trace::in_span(None, async { tracing::error!("broken") });
        let lines = capture_lines("error", context("fra-n1"), || {
            let caller = async {
                work().await;
                Some(work())
            };
            let traced = crate::trace::Tracer::default().in_trace(Some(trace), caller);
            traced.now_or_never().flatten().unwrap().now_or_never().unwrap();
        });
        let spans: Vec<_> = lines.iter().map(|line| &line["spans"]).collect();
        let expected =
            serde_json::json!([{"name": "traced", "trace_id": format!("{:032x}", 0xab)}]);
        assert_eq!(spans, [&expected, &expected]);
    }

    #[test]
    fn event_fields_do_not_replace_common_keys() {
        let lines = capture_lines("info", context("fra-n1"), || {
            tracing::info!(node = 7, level = "low", "one");
        });
        assert_eq!(lines[0]["node"], "fra-n1");
        assert_eq!(lines[0]["fields"]["node"], 7);
        assert_eq!(lines[0]["level"], "INFO");
        assert_eq!(lines[0]["fields"]["level"], "low");
    }

    #[test]
    fn values_cannot_forge_lines_or_control_the_terminal() {
        for json in [false, true] {
            let memory = MemoryWriter::default();
            let out = memory.clone();
            let options = LogOptions { json, ..LogOptions::new("info") };
            let (subscriber, logs) = subscriber(options, move || out.clone()).unwrap();
            let text = "\n\r\x1b[2J\x7f\u{9b}\u{202e}";
            tracing::subscriber::with_default(subscriber, || tracing::info!(%text, "a{text}"));
            let written = String::from_utf8(memory.0.lock().clone()).unwrap();
            for line in [written, logs.ring.text().0] {
                let mut characters = line.strip_suffix('\n').unwrap().chars();
                assert!(characters.all(|c| matches!(c, ' '..='~')), "{line:?}");
            }
        }
    }

    #[test]
    fn invalid_level_is_rejected() {
        let options = LogOptions::new("loud=very=much");
        assert!(subscriber(options, io::sink).is_err());
    }

    #[test]
    fn filter_affects_output_but_not_recent_log() {
        let memory = MemoryWriter::default();
        let out = memory.clone();
        let options = LogOptions::new("error");
        let (subscriber, logs) = subscriber(options, move || out.clone()).unwrap();
        tracing::subscriber::with_default(subscriber, || {
            tracing::info!("first");
            logs.levels.configure("debug").unwrap();
            tracing::debug!("second");
            logs.levels.configure("warn").unwrap();
            tracing::info!("third");
        });
        let written = String::from_utf8(memory.0.lock().clone()).unwrap();
        assert!(!written.contains("first") && !written.contains("third"), "{written}");
        assert!(written.contains("second"), "{written}");
        let (recent, dropped) = logs.ring.text();
        assert_eq!(dropped, 0);
        assert!(recent.contains("first") && recent.contains("third"), "{recent}");
        assert!(!recent.contains("second"), "{recent}");
    }
}
