//! Lays out any API message as text. Paths and values have the form that `FIELD=VALUE` accepts.

use std::collections::BTreeSet;

use prost_reflect::{DynamicMessage, FieldDescriptor, ReflectMessage as _, Value};

use crate::support::date::format_timestamp;
use crate::support::schema;
use crate::support::table::{new_table, or_dash, render_table, truncate};

/// The number of columns of a table for which the user has chosen none.
const COLUMNS_MAX: usize = 10;
/// The width of those columns, in characters.
const CELL_CHARS_MAX: usize = 64;
/// The fields that are reported on stderr instead.
const STATUS_FIELDS: [&str; 3] = ["next_page_token", "missing_cells", "missing_sites"];

/// A scalar or a list of scalars within a message.
pub(super) struct Leaf {
    pub(super) path: String,
    pub(super) text: String,
    is_default: bool,
}

/// Returns the values of a message and of its nested messages.
pub(super) fn flatten(message: &DynamicMessage) -> Vec<Leaf> {
    message.descriptor().fields().flat_map(|field| flatten_field(message, &field)).collect()
}

fn flatten_field(message: &DynamicMessage, field: &FieldDescriptor) -> Vec<Leaf> {
    let path = field.name().to_owned();
    if field.supports_presence() && !message.has_field(field) {
        return vec![Leaf { path, text: String::new(), is_default: true }];
    }
    flatten_value(path, field, &message.get_field(field))
}

fn flatten_value(path: String, field: &FieldDescriptor, value: &Value) -> Vec<Leaf> {
    let mut leaves: Vec<Leaf> = Vec::new();
    match value {
        Value::Message(nested) => leaves = flatten(nested),
        Value::List(items) if is_table(field) => {
            for (index, item) in items.iter().enumerate() {
                leaves.extend(flatten_value(index.to_string(), field, item));
            }
        }
        Value::Map(entries) => {
            let mut entries: Vec<_> = entries.iter().collect();
            entries.sort_by_key(|(key, _)| *key);
            for (key, entry) in entries {
                let key = format_value(field, &Value::from(key.clone()));
                leaves.extend(flatten_value(key, field, entry));
            }
        }
        _ => {}
    }
    if leaves.is_empty() {
        let is_default = value.is_default_for_field(field);
        return vec![Leaf { path, text: format_value(field, value), is_default }];
    }
    for leaf in &mut leaves {
        leaf.path = format!("{path}.{}", leaf.path);
    }
    leaves
}

fn format_value(field: &FieldDescriptor, value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Bool(flag) => flag.to_string(),
        Value::U64(0) if schema::is_time(field) => String::new(),
        Value::U64(wall_ms) if schema::is_time(field) => format_timestamp(*wall_ms),
        Value::U64(number) => number.to_string(),
        Value::U32(number) => number.to_string(),
        Value::I64(number) => number.to_string(),
        Value::I32(number) => number.to_string(),
        Value::F64(number) => number.to_string(),
        Value::F32(number) => number.to_string(),
        Value::Bytes(bytes) => format!("({} bytes)", bytes.len()),
        Value::EnumNumber(0) | Value::Message(_) | Value::Map(_) => String::new(),
        Value::EnumNumber(number) => {
            let known =
                schema::value_kind(field).as_enum().and_then(|values| values.get_value(*number));
            known.as_ref().map_or_else(|| number.to_string(), schema::short_name)
        }
        Value::List(items) => {
            items.iter().map(|item| format_value(field, item)).collect::<Vec<_>>().join(",")
        }
    }
}

/// Returns the value at `path`, which is empty if there is none.
pub(super) fn text_at<'a>(leaves: &'a [Leaf], path: &str) -> &'a str {
    leaves.iter().find(|leaf| leaf.path == path).map_or("", |leaf| leaf.text.as_str())
}

/// Returns true if a field is a list of messages.
pub(super) fn is_table(field: &FieldDescriptor) -> bool {
    field.is_list() && field.kind().as_message().is_some()
}

/// Renders one row for each value.
pub(super) fn render_leaves(leaves: &[Leaf]) -> String {
    let mut table = new_table(&["FIELD", "VALUE"]);
    for leaf in leaves {
        table.add_row([leaf.path.clone(), or_dash(&leaf.text)]);
    }
    render_table(&table)
}

/// Renders a response's values that are not empty, and then a table for each of its lists. `columns`
/// applies to the first list.
pub(super) fn render_response(response: &DynamicMessage, mut columns: &[String]) -> String {
    let descriptor = response.descriptor();
    let fields: Vec<FieldDescriptor> =
        descriptor.fields().filter(|field| !STATUS_FIELDS.contains(&field.name())).collect();
    let mut leaves: Vec<Leaf> = Vec::new();
    let mut sections = Vec::new();
    for field in &fields {
        if !is_table(field) {
            leaves.extend(flatten_field(response, field));
            continue;
        }
        let list = response.get_field(field);
        let items = list.as_list().unwrap_or_default().iter().filter_map(Value::as_message);
        let rows: Vec<Vec<Leaf>> = items.map(flatten).collect();
        if !rows.is_empty() {
            let heading =
                if fields.len() > 1 { format!("{}:\n", field.name()) } else { String::new() };
            sections.push(heading + &render_rows(&rows, columns));
        }
        columns = &[];
    }
    leaves.retain(|leaf| !leaf.text.is_empty());
    if !leaves.is_empty() {
        sections.insert(0, render_leaves(&leaves));
    }
    sections.join("\n")
}

fn render_rows(rows: &[Vec<Leaf>], chosen: &[String]) -> String {
    let mut columns: Vec<&str> = chosen.iter().map(String::as_str).collect();
    let mut width = usize::MAX;
    let mut footer = "";
    if chosen.is_empty() {
        columns = columns_with_values(rows);
        if columns.len() > COLUMNS_MAX {
            footer = "  (for the other fields, use --columns or --output json)\n";
        }
        columns.truncate(COLUMNS_MAX);
        width = CELL_CHARS_MAX;
    }
    // A path can contain a map's key, which is untrusted text.
    let headings: Vec<String> =
        columns.iter().map(|path| truncate(&path.to_uppercase(), width)).collect();
    let mut table = new_table(&headings.iter().map(String::as_str).collect::<Vec<_>>());
    for row in rows {
        table.add_row(columns.iter().map(|path| or_dash(&truncate(text_at(row, path), width))));
    }
    render_table(&table) + footer
}

/// Returns the paths that have a value in any row, with the least nested ones first.
fn columns_with_values(rows: &[Vec<Leaf>]) -> Vec<&str> {
    let leaves = || rows.iter().flatten();
    let mut with_values: BTreeSet<&str> =
        leaves().filter(|leaf| !leaf.is_default).map(|leaf| leaf.path.as_str()).collect();
    let mut columns: Vec<&str> =
        leaves().filter_map(|leaf| with_values.take(leaf.path.as_str())).collect();
    columns.sort_by_key(|path| path.matches('.').count());
    columns
}

/// Renders the type and the comment of each field.
pub(super) fn render_help(fields: &[(String, FieldDescriptor)]) -> String {
    let mut text = String::new();
    for (path, field) in fields {
        let list = if field.is_list() { "list of " } else { "" };
        text += &format!("  {path}  <{list}{}>\n", schema::describe_type(field));
        for line in schema::comment(&field.parent_file(), field.path()).lines() {
            text += &format!("      {line}\n");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::support::schema::Method;

    fn lines(method: &str, response: serde_json::Value, columns: &[String]) -> Vec<String> {
        let descriptor = Method::find(method).unwrap().descriptor.output();
        let text =
            render_response(&DynamicMessage::deserialize(descriptor, response).unwrap(), columns);
        text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    }

    #[test]
    fn list_is_a_table_of_the_fields_that_have_values() {
        let tickets = json!([{"ticketId": "T1", "subject": "a\nb"}, {"ticketId": "T2"}]);
        let page = json!({"tickets": tickets, "nextPageToken": "2"});
        assert_eq!(
            lines("ListTickets", page.clone(), &[]),
            ["TICKET_ID SUBJECT", "T1 a b", "T2 -"]
        );
        assert_eq!(lines("ListTickets", page, &["tier".to_owned()]), ["TIER", "0", "0"]);
    }

    #[test]
    fn nested_values_are_shown_as_they_are_written() {
        let ticket = json!({
            "status": "TICKET_STATUS_OPEN",
            "tags": ["a", "b"],
            "fields": {"order": "7"},
            "createdWallMs": "1797669005000",
        });
        let shown = lines("GetTicket", json!({"ticket": ticket}), &[]);
        for row in
            ["status open", "tags a,b", "fields.order 7", "created_wall_ms 2026-12-19 08:30:05"]
        {
            assert!(shown.contains(&format!("ticket.{row}")), "{row}: {shown:?}");
        }
    }
}
