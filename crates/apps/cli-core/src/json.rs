//! Prints API responses in the ProtoJSON format, using the API's descriptors.
//!
//! Field names are the schema's names in lowerCamelCase, and unset fields appear with their default
//! values. `replay` defines its own JSON output.

use std::sync::LazyLock;

use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, SerializeOptions};
use proto_api::rpc::Schema;
use public_schemas::SCHEMAS;

use crate::error::CliError;

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let mut pool = DescriptorPool::new();
    for schema in SCHEMAS {
        let added = pool.decode_file_descriptor_set(schema.descriptors);
        added.expect("the compiled descriptors are valid");
    }
    pool
});

/// Converts an API message to JSON. `name` is the message's name in the schema, with or without
/// the package.
pub fn to_value<M: Message>(name: &str, message: &M) -> Result<serde_json::Value, CliError> {
    let convert = || -> anyhow::Result<serde_json::Value> {
        let in_package =
            |schema: &&Schema| POOL.get_message_by_name(&format!("{}.{name}", schema.package));
        let descriptor = (SCHEMAS.iter().find_map(in_package))
            .or_else(|| POOL.get_message_by_name(name))
            .ok_or_else(|| anyhow::anyhow!("message {name} is not in the API schema"))?;
        let dynamic = DynamicMessage::decode(descriptor, message.encode_to_vec().as_slice())?;
        let options = SerializeOptions::new().skip_default_fields(false);
        Ok(dynamic.serialize_with_options(serde_json::value::Serializer, &options)?)
    };
    Ok(convert()?)
}

/// Parses an API message from JSON. `name` is the message's name in the schema, with the package.
pub fn parse<M: Message + Default>(name: &str, json: serde_json::Value) -> Result<M, CliError> {
    let parse = || -> anyhow::Result<M> {
        let descriptor = (POOL.get_message_by_name(name))
            .ok_or_else(|| anyhow::anyhow!("message {name} is not in the API schema"))?;
        Ok(DynamicMessage::deserialize(descriptor, json)?.transcode_to()?)
    };
    parse().map_err(|error| CliError::usage(format!("the JSON is not a valid {name}: {error}")))
}

/// Prints an API message as indented JSON.
pub fn print<M: Message>(name: &str, message: &M) -> Result<(), CliError> {
    out!("{:#}\n", to_value(name, message)?);
    Ok(())
}

/// Prints an API message as JSON on a single line.
pub fn print_line<M: Message>(name: &str, message: &M) -> Result<(), CliError> {
    outln!("{}", to_value(name, message)?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto_api::v1 as api;

    use super::*;

    #[test]
    fn uses_api_field_names_and_includes_defaults() {
        let summary = api::ConversationSummary {
            conversation_id: "main-7".into(),
            state: api::ConversationState::Queued.into(),
            age_ms: 12,
            ..Default::default()
        };
        let json = to_value("ConversationSummary", &summary).unwrap();
        assert_eq!(json["conversationId"], "main-7");
        assert_eq!(json["state"], "CONVERSATION_STATE_QUEUED");
        assert_eq!(json["ageMs"], "12");
        assert_eq!(json["position"], 0);
        assert_eq!(json["agent"], "");
    }
}
