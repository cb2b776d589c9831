//! Edits a TOML document through JSON values, and keeps its comments and layout.
//!
//! New values follow the style of the sample routing configuration: the first two levels have
//! headers, such as `[queue.billing]` and `[[intake]]`, and deeper values are inline. `toml_edit`
//! prints a new table after its last sibling.

use std::collections::{BTreeMap, VecDeque};

use codec::routing_toml::check_nesting;
use opening_hours::{Hours, Zone};
use ports::requests::errors::{field_invalid, internal};
use ports::requests::{limits, validate};
use proto_api::v1::Refusal;
use serde_json::{Map, Value as Json};
use toml_edit::{Array, ArrayOfTables, DocumentMut, InlineTable, Item, Table, Value};

use crate::v1::{
    ConfigEdit, EditRoutingConfigRequest, EditRoutingConfigResponse, ParseHoursRequest,
    ParseHoursResponse,
};

/// Maximum size in bytes of the paths and values of all edits together.
const EDITS_BYTES_MAX: usize = limits::RECEIVE_BYTES_MAX;
/// New tables that are nested more deeply than this are inline.
const HEADER_DEPTH_MAX: usize = 2;
const VALUE_FIELD: &str = "edits.value_json";

/// Applies the edits of `request`. Fails with `FIELD_INVALID` if the text or an edit is malformed.
pub(crate) fn edit(
    request: &EditRoutingConfigRequest,
) -> Result<EditRoutingConfigResponse, Refusal> {
    let edits = request.edits.iter();
    let texts = edits.flat_map(|edit| edit.path.iter().chain([&edit.value_json]));
    if texts.map(String::len).sum::<usize>() > EDITS_BYTES_MAX {
        let problem = format!("has more than {EDITS_BYTES_MAX} bytes of paths and values");
        return Err(field_invalid("edits", problem));
    }
    let mut document = parse("toml", &request.toml)?;
    let mut toml = request.toml.clone();
    if !request.edits.is_empty() {
        let comments = detach_comments(&mut document);
        for edit in &request.edits {
            apply(document.as_item_mut(), edit)?;
        }
        attach_comments(&mut document, comments);
        toml = document.to_string();
        validate::max_bytes("toml", &toml, limits::ROUTING_CONFIG_BYTES_MAX)?;
        document = parse("edits", &toml)?;
    }
    let json = item_json(document.as_item()).to_string();
    Ok(EditRoutingConfigResponse { toml, json })
}

/// Returns typed opening hours day by day. Fails with `FIELD_INVALID` if they are invalid.
pub(crate) fn parse_hours(request: &ParseHoursRequest) -> Result<ParseHoursResponse, Refusal> {
    // The rules are in local time, so the zone does not affect the result.
    let zone = Zone::named("UTC").map_err(|_| internal("the time zone UTC is unknown"))?;
    let hours = Hours::parse(zone, request.rules.iter().map(String::as_str))
        .map_err(|error| field_invalid("rules", format!("has an error in {error}")))?;
    Ok(ParseHoursResponse { rules: hours.rules_by_day() })
}

fn parse(field: &str, text: &str) -> Result<DocumentMut, Refusal> {
    check_nesting(text).map_err(|error| {
        field_invalid(field, format!("is {} at line {}", error.message, error.line))
    })?;
    text.parse().map_err(|error: toml_edit::TomlError| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        let line = before.filter(|byte| *byte == b'\n').count() + 1;
        field_invalid(field, format!("is not valid TOML at line {line}: {}", error.message()))
    })
}

fn apply(root: &mut Item, edit: &ConfigEdit) -> Result<(), Refusal> {
    let Some((key, parents)) = edit.path.split_last() else { return Ok(()) };
    let json = match edit.value_json.as_str() {
        "" => Json::Null,
        text => serde_json::from_str(text)
            .map_err(|error| field_invalid(VALUE_FIELD, format!("is not JSON: {error}")))?,
    };
    let mut parent = root;
    for (index, name) in parents.iter().enumerate() {
        if parent.is_table_like() && parent.get(name).is_none() {
            if json.is_null() {
                return Ok(());
            }
            set(parent, name, &Json::Object(Map::new()), index + 1)?;
            tidy(parent);
            if let Some(created) = parent.get_mut(name).and_then(Item::as_table_mut) {
                created.set_implicit(true);
            }
        }
        let child = parent.as_table_like_mut().and_then(|table| table.get_mut(name));
        parent = child.ok_or_else(not_a_table)?;
    }
    set(parent, key, &json, edit.path.len())?;
    tidy(parent);
    Ok(())
}

fn not_a_table() -> Refusal {
    field_invalid("edits.path", "leads through a value that is not a table")
}

/// Sets a key of the table `parent`, or removes it if `json` is null. Top-level keys have depth 1.
fn set(parent: &mut Item, key: &str, json: &Json, depth: usize) -> Result<(), Refusal> {
    let is_inline = !parent.is_table();
    let table = parent.as_table_like_mut().ok_or_else(not_a_table)?;
    if json.is_null() {
        table.remove(key);
    } else if let Some(item) = table.get_mut(key) {
        if !update(item, json, depth)? {
            *item = new_item(json, depth, is_inline)?;
            // The key's spacing suits only the kind of item that it had.
            if let Some(mut key) = table.key_mut(key) {
                key.fmt();
            }
        }
    } else {
        table.insert(key, new_item(json, depth, is_inline)?);
    }
    Ok(())
}

/// Normalizes the spacing of an inline table that is on one line. Visits every key.
fn tidy(table: &mut Item) {
    if let Some(inline) = table.as_inline_table_mut()
        && is_single_line(inline)
    {
        inline.fmt();
    }
}

/// Returns true if no line break, and so no comment, precedes a key or the closing brace.
fn is_single_line(table: &InlineTable) -> bool {
    let keys = table.iter().filter_map(|(key, _)| table.key(key));
    let before = keys.filter_map(|key| key.leaf_decor().prefix());
    let after = table.iter().filter_map(|(_, value)| value.decor().suffix());
    let mut spacing = before.chain(after);
    !spacing.any(|text| text.as_str().is_some_and(|text| text.contains('\n')))
}

/// Changes `item` in place. Returns false if it must be replaced by another kind of item.
fn update(item: &mut Item, json: &Json, depth: usize) -> Result<bool, Refusal> {
    if item_json(item) == *json {
        return Ok(true);
    }
    match (item, json) {
        (item, Json::Object(fields)) if item.is_table_like() => merge(item, fields, depth)?,
        (Item::ArrayOfTables(tables), Json::Array(items)) if are_objects(items) => {
            update_tables(tables, items)?;
        }
        (Item::Value(value), json) => {
            let decor = value.decor().clone();
            *value = match (value.as_array(), json) {
                (Some(old), Json::Array(items)) if old.to_string().contains('\n') => {
                    multiline_array(old, items)?.into()
                }
                _ => new_value(json)?,
            };
            *value.decor_mut() = decor;
        }
        _ => return Ok(false),
    }
    Ok(true)
}

/// Makes the keys of `table` equal to `fields`.
fn merge(table: &mut Item, fields: &Map<String, Json>, depth: usize) -> Result<(), Refusal> {
    // One pass, because removing a single key shifts all later ones.
    let is_kept = |key: &str| fields.get(key).is_some_and(|json| !json.is_null());
    match table {
        Item::Table(table) => table.retain(|key, _| is_kept(key)),
        Item::Value(Value::InlineTable(table)) => table.retain(|key, _| is_kept(key)),
        _ => return Err(not_a_table()),
    }
    let (name, others): (Vec<_>, Vec<_>) = fields.iter().partition(|(key, _)| *key == "name");
    for (key, json) in name.into_iter().chain(others) {
        set(table, key, json, depth + 1)?;
    }
    tidy(table);
    Ok(())
}

/// For each of `items`, returns the index of an equal value in `old`. No index is returned twice.
fn find_unchanged(old: impl Iterator<Item = Json>, items: &[Json]) -> Vec<Option<usize>> {
    let mut indexes = BTreeMap::<String, VecDeque<usize>>::new();
    for (index, json) in old.enumerate() {
        indexes.entry(json.to_string()).or_default().push_back(index);
    }
    let find = |json: &Json| indexes.get_mut(&json.to_string())?.pop_front();
    items.iter().map(find).collect()
}

/// Replaces an array of tables. A table that only moves takes its comments along.
fn update_tables(tables: &mut ArrayOfTables, items: &[Json]) -> Result<(), Refusal> {
    let positions: Vec<_> = tables.iter().map(Table::position).collect();
    let unchanged = find_unchanged(tables.iter().map(table_json), items);
    let mut old: Vec<Option<Table>> = std::mem::take(tables).into_iter().map(Some).collect();
    let kept: Vec<_> = (unchanged.into_iter()).map(|index| old.get_mut(index?)?.take()).collect();
    for (index, (kept, json)) in kept.into_iter().zip(items).enumerate() {
        let edited = || old.get_mut(index)?.take();
        let mut item = Item::Table(kept.or_else(edited).unwrap_or_default());
        update(&mut item, json, HEADER_DEPTH_MAX)?;
        let mut table = item.into_table().map_err(|_| not_a_table())?;
        let position = positions.get(index).or(positions.last()).copied().flatten();
        visit_tables(&mut table, &mut |table| table.set_position(position));
        tables.push(table);
    }
    Ok(())
}

/// Returns `items` with one per line. Those that are also in `old` keep the comments above them.
fn multiline_array(old: &Array, items: &[Json]) -> Result<Array, Refusal> {
    let unchanged = find_unchanged(old.iter().map(value_json), items);
    let mut array = Array::new();
    for (index, json) in unchanged.into_iter().zip(items) {
        array.push_formatted(match index.and_then(|index| old.get(index)) {
            Some(kept) => kept.clone(),
            None => new_value(json)?.decorated("\n    ", ""),
        });
    }
    array.set_trailing_comma(old.trailing_comma());
    array.set_trailing(old.trailing().clone());
    Ok(array)
}

fn are_objects(items: &[Json]) -> bool {
    !items.is_empty() && items.iter().all(Json::is_object)
}

fn new_item(json: &Json, depth: usize, is_inline: bool) -> Result<Item, Refusal> {
    match json {
        Json::Object(fields) if !is_inline && depth <= HEADER_DEPTH_MAX => {
            let mut table = Table::new();
            table.set_implicit(depth == 1 && !fields.is_empty());
            let mut item = Item::Table(table);
            merge(&mut item, fields, depth)?;
            Ok(item)
        }
        Json::Array(items) if depth == 1 && are_objects(items) => {
            let mut tables = ArrayOfTables::new();
            update_tables(&mut tables, items)?;
            Ok(Item::ArrayOfTables(tables))
        }
        _ => new_value(json).map(Item::Value),
    }
}

fn new_value(json: &Json) -> Result<Value, Refusal> {
    let unsupported = |what| field_invalid(VALUE_FIELD, format!("has {what}, which TOML lacks"));
    Ok(match json {
        Json::Null => return Err(unsupported("a null in an array")),
        Json::Bool(flag) => Value::from(*flag),
        Json::String(text) => Value::from(text.as_str()),
        Json::Number(number) => match (number.as_i64(), number.as_f64()) {
            (Some(integer), _) => Value::from(integer),
            (_, Some(float)) if number.is_f64() => Value::from(float),
            _ => return Err(unsupported("an integer of this size")),
        },
        Json::Array(items) => Value::Array(items.iter().map(new_value).collect::<Result<_, _>>()?),
        Json::Object(fields) => {
            let mut table = InlineTable::new();
            for (key, json) in fields.iter().filter(|(_, json)| !json.is_null()) {
                table.insert(key.as_str(), new_value(json)?);
            }
            Value::InlineTable(table)
        }
    })
}

fn item_json(item: &Item) -> Json {
    match item {
        Item::None => Json::Null,
        Item::Value(value) => value_json(value),
        Item::Table(table) => table_json(table),
        Item::ArrayOfTables(tables) => tables.iter().map(table_json).collect(),
    }
}

fn table_json(table: &Table) -> Json {
    let fields = table.iter();
    fields.map(|(key, item)| (key, item_json(item))).collect()
}

fn value_json(value: &Value) -> Json {
    match value {
        Value::String(text) => Json::from(text.value().as_str()),
        Value::Integer(integer) => Json::from(*integer.value()),
        Value::Float(float) => Json::from(*float.value()),
        Value::Boolean(flag) => Json::from(*flag.value()),
        Value::Datetime(time) => Json::from(time.value().to_string()),
        Value::Array(items) => items.iter().map(value_json).collect(),
        Value::InlineTable(table) => {
            let fields = table.iter();
            fields.map(|(key, value)| (key, value_json(value))).collect()
        }
    }
}

/// Calls `visit` for `table` and every table in it that is not inline.
fn visit_tables(table: &mut Table, visit: &mut dyn FnMut(&mut Table)) {
    visit(table);
    for (_, item) in table.iter_mut() {
        match item {
            Item::Table(child) => visit_tables(child, visit),
            Item::ArrayOfTables(children) => {
                children.iter_mut().for_each(|child| visit_tables(child, visit));
            }
            Item::None | Item::Value(_) => {}
        }
    }
}

/// Returns the position of a table's header in the parsed text, and the text above the header.
fn header(table: &Table) -> Option<(isize, String)> {
    let has_header = !table.is_implicit() && !table.is_dotted();
    // Position 0 is the root table.
    let position = table.position().filter(|at| has_header && *at > 0)?;
    let above = table.decor().prefix().and_then(|text| text.as_str());
    Some((position, above.unwrap_or("\n").to_owned()))
}

/// Removes the comments that a blank line separates from the next header, and returns them by
/// position. They describe a section of the file, so they must stay when that table moves or is
/// removed.
fn detach_comments(document: &mut DocumentMut) -> BTreeMap<isize, String> {
    let mut comments = BTreeMap::new();
    visit_tables(document.as_table_mut(), &mut |table| {
        if let Some((position, above)) = header(table)
            && let Some(blank_line) = above.rfind("\n\n")
        {
            let (detached, attached) = above.split_at(blank_line + 1);
            comments.insert(position, detached.to_owned());
            table.decor_mut().set_prefix(attached);
        }
    });
    comments
}

/// Puts each comment above the first header at or after its position, or else at the end.
fn attach_comments(document: &mut DocumentMut, comments: BTreeMap<isize, String>) {
    let mut by_header = BTreeMap::<isize, String>::new();
    visit_tables(document.as_table_mut(), &mut |table| {
        by_header.extend(header(table).map(|(position, _)| (position, String::new())));
    });
    let mut trailing = String::new();
    for (position, comment) in comments {
        match by_header.range_mut(position..).next() {
            Some((_, text)) => text.push_str(&comment),
            None => trailing.push_str(&comment),
        }
    }
    visit_tables(document.as_table_mut(), &mut |table| {
        if let Some((position, above)) = header(table)
            && let Some(text) = by_header.remove(&position)
        {
            table.decor_mut().set_prefix(text + &above);
        }
    });
    trailing.push_str(document.trailing().as_str().unwrap_or_default());
    document.set_trailing(trailing);
}
