//! Generates `Rpc::check_limits`, which passes each field with a `limit` option to a checker.
//!
//! The code for nested messages is inlined, so that every field's path is a constant.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, Value};

use crate::{API_PACKAGE, Result};

/// Maximum nesting of a request's messages. A message that contains itself exceeds it.
const DEPTH_MAX: usize = 8;

/// Returns the method for a request, or an empty string if none of its fields has a limit.
pub(crate) fn method(request: &MessageDescriptor) -> Result<String> {
    let body = statements(request, "")?;
    if body.is_empty() {
        return Ok(body);
    }
    Ok(format!(
        "fn check_limits(
            &self,
            check: ::proto_api::field_limit::Check,
        ) -> Result<(), ::proto_api::v1::Refusal> {{
            use ::proto_api::field_limit::Value;
            let value = self;
            {body}
            Ok(())
        }}"
    ))
}

/// Returns the checks of the message that the variable `value` refers to. `prefix` is its path.
fn statements(message: &MessageDescriptor, prefix: &str) -> Result<String> {
    if prefix.matches('.').count() > DEPTH_MAX {
        return Err(format!("the request field {prefix} is nested too deeply").into());
    }
    let mut code = String::new();
    for field in message.fields() {
        let path = format!("{prefix}{}", field.name());
        let member = format!("value.r#{}", field.name());
        let limit = literal(&field);
        let check = |value: &str| match &limit {
            Some(limit) => format!("check({path:?}, &{limit}, Value::{value})?;\n"),
            None => String::new(),
        };
        let kind = match field.kind() {
            Kind::Message(entry) if field.is_map() => entry.map_entry_value_field().kind(),
            kind => kind,
        };
        if field.is_list() || field.is_map() {
            code += &check(&format!("Items({member}.len())"));
        } else if kind.as_message().is_some() {
            code += &check(&format!("Message {{ is_set: {member}.is_some() }}"));
        }
        let each = match kind {
            Kind::Message(inner) => statements(&inner, &format!("{path}."))?,
            Kind::String => check("Text(value)"),
            Kind::Enum(defined) => {
                let numbers = defined.values().map(|value| value.number().to_string());
                let pattern = Vec::from_iter(numbers).join(" | ");
                check(&format!(
                    "Enum {{ number: *value, is_defined: matches!(*value, {pattern}) }}"
                ))
            }
            _ => check("Number(*value as f64)"),
        };
        code += &match &field {
            _ if each.is_empty() => continue,
            field if field.is_map() => format!("for value in {member}.values() {{ {each} }}\n"),
            field if field.is_list() => format!("for value in &{member} {{ {each} }}\n"),
            field if field.supports_presence() => {
                format!("if let Some(value) = &{member} {{ {each} }}\n")
            }
            _ => format!("{{ let value = &{member}; {each} }}\n"),
        };
    }
    Ok(code)
}

/// Returns a field's `limit` option as a Rust expression.
fn literal(field: &FieldDescriptor) -> Option<String> {
    let extension = field.parent_pool().get_extension_by_name(&format!("{API_PACKAGE}.limit"))?;
    let options = field.options();
    let limit = options.has_extension(&extension).then(|| options.get_extension(&extension))?;
    let limit = limit.as_message()?;
    let member = |rule: FieldDescriptor| {
        let value = match limit.get_field(&rule).as_ref() {
            Value::Bool(flag) => flag.to_string(),
            Value::U32(count) if limit.has_field(&rule) => format!("Some({count})"),
            Value::F64(number) if limit.has_field(&rule) => format!("Some({number:?})"),
            _ => "None".to_owned(),
        };
        format!("{}: {value}", rule.name())
    };
    let members = Vec::from_iter(extension.kind().as_message()?.fields().map(member));
    Some(format!("::proto_api::v1::FieldLimit {{ {} }}", members.join(", ")))
}
