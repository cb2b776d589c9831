//! `--output csv`, which prints the API responses of `--output json` as rows.
//!
//! Commands know only [`OutputFormat::Json`]. Parsing the flag selects CSV for the process, and
//! [`crate::support::json`] then prints through this module. The columns come from the API's descriptors, so
//! they do not depend on the data.

use std::sync::atomic::{AtomicBool, Ordering};

use clap::builder::{EnumValueParser, TypedValueParser};
use kit::wording::spreadsheet::escape_formula;
use prost_reflect::{DynamicMessage, FieldDescriptor, MessageDescriptor};
use serde_json::Value;

use crate::support::{OutputFormat, json};

/// The levels of nested messages that have columns of their own. Deeper ones are JSON in one cell.
const DEPTH_MAX: usize = 2;

static IS_SELECTED: AtomicBool = AtomicBool::new(false);
static HAS_PRINTED_HEADER: AtomicBool = AtomicBool::new(false);

#[derive(Clone, Copy, clap::ValueEnum)]
enum Flag {
    /// Human-readable text.
    Table,
    /// JSON for scripts, with the field names of the API.
    Json,
    /// For lists: CSV with the fields of the JSON.
    Csv,
}

/// Returns the parser of `--output`.
pub(crate) fn flag_parser() -> impl TypedValueParser<Value = OutputFormat> {
    EnumValueParser::<Flag>::new().map(|flag| match flag {
        Flag::Table => OutputFormat::Table,
        Flag::Json => OutputFormat::Json,
        Flag::Csv => {
            IS_SELECTED.store(true, Ordering::Relaxed);
            OutputFormat::Json
        }
    })
}

pub(crate) fn is_selected() -> bool {
    IS_SELECTED.load(Ordering::Relaxed)
}

/// Prints a message's rows. Only the first message of a process has a header.
pub(crate) fn print(message: &DynamicMessage) -> anyhow::Result<()> {
    let with_header = !HAS_PRINTED_HEADER.swap(true, Ordering::Relaxed);
    out!("{}", render(message, with_header)?);
    let token = message.get_field_by_name("next_page_token");
    if token.is_some_and(|token| token.as_str() != Some("")) {
        eprintln!("warning: the list has more entries than were printed");
    }
    Ok(())
}

/// Renders a row for each entry of a response's first list, or else one for the message itself.
fn render(message: &DynamicMessage, with_header: bool) -> anyhow::Result<String> {
    let descriptor = prost_reflect::ReflectMessage::descriptor(message);
    let value = json::serialize(message)?;
    let list = descriptor.fields().filter(FieldDescriptor::is_list).find_map(|field| {
        let entry = field.kind().as_message()?.clone();
        Some((entry, value[field.json_name()].as_array()?.as_slice()))
    });
    let list = list.filter(|_| descriptor.name().ends_with("Response"));
    let (entry, rows) = list.unwrap_or((descriptor, std::slice::from_ref(&value)));
    let columns = columns(&entry, DEPTH_MAX);
    let mut writer = csv::Writer::from_writer(Vec::new());
    if with_header {
        writer.write_record(&columns)?;
    }
    for row in rows {
        writer.write_record(columns.iter().map(|column| cell(row, column)))?;
    }
    Ok(String::from_utf8(writer.into_inner()?)?)
}

/// Returns the paths of a message's fields, such as `answers.score`.
fn columns(message: &MessageDescriptor, depth: usize) -> Vec<String> {
    let mut paths = Vec::new();
    for field in message.fields() {
        let name = field.json_name();
        let is_flattened = depth > 0 && !field.is_list() && !field.is_map();
        match field.kind().as_message().filter(|_| is_flattened) {
            Some(nested) => {
                let inner = columns(nested, depth - 1);
                paths.extend(inner.iter().map(|path| format!("{name}.{path}")));
            }
            None => paths.push(name.to_owned()),
        }
    }
    paths
}

fn cell(row: &Value, column: &str) -> String {
    match column.split('.').fold(row, |value, name| &value[name]) {
        Value::Null => String::new(),
        Value::String(text) => escape_formula(text),
        other => escape_formula(&other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use proto_api::v1::{ConversationSummary, ListConversationsResponse};

    use super::*;

    fn lines(conversations: Vec<ConversationSummary>) -> Vec<String> {
        let response = ListConversationsResponse { conversations, ..Default::default() };
        let message = json::to_dynamic("ListConversationsResponse", &response).unwrap();
        render(&message, true).unwrap().lines().map(str::to_owned).collect()
    }

    #[test]
    fn list_has_a_header_and_a_row_without_formulas_for_each_entry() {
        let found = lines(vec![ConversationSummary {
            conversation_id: "c1-7".into(),
            customer_display_name: "=1,\n2".into(),
            ..Default::default()
        }]);
        assert_eq!(found.len(), 2);
        assert!(found[0].contains("conversationId,"), "{found:?}");
        assert!(found[1].contains("c1-7,") && found[1].contains("\"'=1,"), "{found:?}");
        assert_eq!(lines(Vec::new()), found[..1]);
    }
}
