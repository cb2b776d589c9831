//! JSON log format: one object per line, with the common keys first.
//!
//! Every line has `ts`, `level`, `target` and `message`. It also has `site`, `node`, `cell` and
//! `trace_id` when they are known. No key appears twice. The parent module handles filtering and
//! the text format.

use std::fmt::{self, Write as _};

use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::{FormatEvent, FormatFields, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormattedFields};
use tracing_subscriber::registry::LookupSpan;

use super::LogContext;

const CONTROL_NAME: &str = "control";

/// The context keys, which are written after the message.
const CONTEXT_KEYS: [&str; 4] = ["site", "node", "cell", "trace_id"];
/// The keys that every line has. Event fields cannot use these names.
const RESERVED_KEYS: [&str; 4] = ["ts", "level", "target", "message"];
/// The prefix added to an event field whose name is reserved.
const RESERVED_KEY_PREFIX: &str = "about_";

/// Formats events as JSON. Span fields must also be formatted as JSON.
pub(super) struct JsonLines {
    /// The site and node of the process. Empty if the process runs several nodes, in which case
    /// each executor's span supplies them.
    pub(super) context: LogContext,
}

impl<S, N> FormatEvent<S, N> for JsonLines
where
    S: Subscriber + for<'l> LookupSpan<'l>,
    N: for<'w> FormatFields<'w> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut out: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut event_fields = EventFields::default();
        event.record(&mut event_fields);
        let mut known = self.base_fields();
        for span in context
            .event_scope()
            .into_iter()
            .flat_map(|scope| scope.from_root())
        {
            if let Some(fields) = span.extensions().get::<FormattedFields<N>>() {
                known.extend(parse_span_fields(&fields.fields));
            }
        }
        let mut ts = String::new();
        SystemTime.format_time(&mut Writer::new(&mut ts))?;
        let meta = event.metadata();
        write!(out, "{{\"ts\":{}", Value::from(ts))?;
        write!(out, ",\"level\":\"{}\"", meta.level())?;
        write!(out, ",\"target\":{}", Value::from(meta.target()))?;
        write!(
            out,
            ",\"message\":{}",
            Value::from(event_fields.message.as_str())
        )?;
        event_fields.move_context_fields(&mut known);
        for key in CONTEXT_KEYS {
            if let Some(value) = known.remove(key) {
                write!(out, ",\"{key}\":{value}")?;
            }
        }
        // An event field overrides a span field with the same name.
        known.extend(event_fields.fields);
        for (key, value) in known {
            write!(out, ",{}:{value}", Value::from(key))?;
        }
        writeln!(out, "}}")
    }
}

impl JsonLines {
    /// Returns the process-wide context fields, before span fields are added.
    fn base_fields(&self) -> Map<String, Value> {
        let named = [("site", &self.context.site), ("node", &self.context.node)];
        let known = named.into_iter().filter(|(_, name)| !name.is_empty());
        known
            .map(|(key, name)| (key.to_owned(), Value::from(name.as_str())))
            .collect()
    }
}

/// Parses the JSON-formatted fields of a span.
fn parse_span_fields(json: &str) -> Map<String, Value> {
    serde_json::from_str(json).unwrap_or_default()
}

/// The message and fields collected from an event.
#[derive(Default)]
struct EventFields {
    message: String,
    fields: Map<String, Value>,
}

impl EventFields {
    fn insert(&mut self, field: &Field, value: Value) {
        let name = field.name();
        if name == "message" {
            self.message = value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned);
            return;
        }
        let is_reserved = RESERVED_KEYS.contains(&name) || name == "site" || name == "node";
        let name = if is_reserved {
            format!("{RESERVED_KEY_PREFIX}{name}")
        } else {
            name.to_owned()
        };
        self.fields.insert(name, value);
    }

    /// Moves the event's `cell` and `trace_id` fields into the context. A `group` other than the
    /// control group is logged as `cell`.
    fn move_context_fields(&mut self, known: &mut Map<String, Value>) {
        for key in ["cell", "trace_id"] {
            if let Some(value) = self.fields.remove(key) {
                known.insert(key.to_owned(), value);
            }
        }
        let group = self.fields.get("group").and_then(Value::as_str);
        if group.is_some_and(|group| group != CONTROL_NAME)
            && let Some(cell) = self.fields.remove("group")
        {
            known.insert("cell".to_owned(), cell);
        }
    }
}

impl Visit for EventFields {
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.insert(field, Value::from(value));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.insert(field, Value::from(value));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.insert(field, Value::from(value));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.insert(field, Value::from(value));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.insert(field, Value::from(value));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let mut text = String::new();
        // Writing to a string fails only if the value's `Debug` implementation fails. Keep the
        // partial output.
        let _ = write!(text, "{value:?}");
        self.insert(field, Value::from(text));
    }
}
