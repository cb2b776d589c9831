//! Protobuf conversions for IDs and other small values that several message types share. Every
//! value round-trips unchanged.

use std::str::FromStr;
use std::sync::Arc;

use acd::command::{Actor, ClientInstance};
use acd::state::checkpoint::{ChainHashes, Digest};
use bytes::Bytes;
use proto_internal::store::v1 as pb;
use types::ids::{
    Attachment, Body, CellId, ConversationId, IdError, LogIndex, OfferId, OwnerEpoch, RequestId,
    Session,
};
use types::routing_config::CustomerAttribute;

use crate::error::CodecError;

/// Unwraps a required field, or returns an error that names it.
pub(crate) fn required<T>(value: Option<T>, field: &'static str) -> Result<T, CodecError> {
    value.ok_or(CodecError::Missing { field })
}

/// Parses a string ID of any type.
pub(crate) fn name<T: FromStr<Err = IdError>>(
    text: &str,
    field: &'static str,
) -> Result<T, CodecError> {
    text.parse().map_err(|problem| CodecError::BadId { field, problem })
}

/// Parses an optional string ID.
pub(crate) fn optional_name<T: FromStr<Err = IdError>>(
    text: Option<&String>,
    field: &'static str,
) -> Result<Option<T>, CodecError> {
    text.map(|text| name(text, field)).transpose()
}

/// Returns the error for an unknown enum value.
pub(crate) fn bad_enum(field: &'static str, value: i32) -> CodecError {
    CodecError::BadValue { field, value: u64::from(value.unsigned_abs()) }
}

/// Narrows a protobuf `uint32` to a `u8`, failing if it is out of range.
pub(crate) fn narrow_u8(stored: u32, field: &'static str) -> Result<u8, CodecError> {
    let value = stored.into();
    u8::try_from(stored).map_err(|_| CodecError::BadValue { field, value })
}

pub(crate) fn conversation_to_wire(id: ConversationId) -> pb::ConversationId {
    pb::ConversationId { cell: id.cell.0, index: id.index.0 }
}

pub(crate) fn conversation(id: Option<&pb::ConversationId>) -> Result<ConversationId, CodecError> {
    let id = required(id, "conversation")?;
    Ok(ConversationId { cell: CellId(id.cell), index: LogIndex(id.index) })
}

pub(crate) fn optional_conversation(id: Option<&pb::ConversationId>) -> Option<ConversationId> {
    id.map(|id| ConversationId { cell: CellId(id.cell), index: LogIndex(id.index) })
}

pub(crate) fn offer_to_wire(id: OfferId) -> pb::OfferId {
    pb::OfferId { cell: id.cell.0, agent_cell: id.agent_cell.0, number: id.n }
}

pub(crate) fn offer(id: Option<&pb::OfferId>) -> Result<OfferId, CodecError> {
    let id = required(id, "offer")?;
    Ok(OfferId { cell: CellId(id.cell), agent_cell: CellId(id.agent_cell), n: id.number })
}

/// Encodes a request ID. A UUID is stored as 16 raw bytes, which avoids formatting it on the hot
/// path.
pub(crate) fn request_id_to_wire(id: &RequestId) -> pb::RequestId {
    match id.as_uuid() {
        Some(uuid) => pb::RequestId { uuid: Bytes::copy_from_slice(uuid), text: String::new() },
        None => pb::RequestId { uuid: Bytes::new(), text: id.to_string() },
    }
}

pub(crate) fn request_id(id: Option<&pb::RequestId>) -> Result<RequestId, CodecError> {
    let field = "request_id";
    let id = required(id, field)?;
    let bad = |problem| CodecError::BadId { field, problem };
    if id.uuid.is_empty() {
        return RequestId::new(&id.text).map_err(bad);
    }
    let uuid: [u8; 16] = id
        .uuid
        .as_ref()
        .try_into()
        .map_err(|_| bad(IdError::BadForm { form: "a 16-byte UUID" }))?;
    Ok(RequestId::from_uuid(uuid))
}

/// Encodes a message body without copying its bytes.
pub(crate) fn body_to_wire(body: &Body) -> pb::Body {
    pb::Body {
        key_id: body.key_id,
        bytes: Bytes::from_owner(body.bytes.clone()),
        attachments: body.attachments.iter().map(attachment_to_wire).collect(),
    }
}

pub(crate) fn body(body: &pb::Body) -> Body {
    Body {
        key_id: body.key_id,
        bytes: Arc::from(body.bytes.as_ref()),
        attachments: body.attachments.iter().map(attachment).collect(),
    }
}

fn attachment_to_wire(file: &Attachment) -> pb::Attachment {
    pb::Attachment {
        id: file.id.to_string(),
        name: file.name.to_string(),
        content_type: file.content_type.to_string(),
        size_bytes: file.size_bytes,
    }
}

fn attachment(stored: &pb::Attachment) -> Attachment {
    Attachment {
        id: stored.id.as_str().into(),
        name: stored.name.as_str().into(),
        content_type: stored.content_type.as_str().into(),
        size_bytes: stored.size_bytes,
    }
}

/// Encodes a customer's attributes.
pub(crate) fn attributes_to_wire(known: &[CustomerAttribute]) -> Vec<pb::CustomerAttribute> {
    let known = known.iter();
    known
        .map(|known| pb::CustomerAttribute {
            name: known.name.to_string(),
            value: known.value.to_string(),
        })
        .collect()
}

pub(crate) fn attributes(
    stored: &[pb::CustomerAttribute],
) -> Result<Vec<CustomerAttribute>, CodecError> {
    stored.iter().map(attribute).collect()
}

fn attribute(stored: &pb::CustomerAttribute) -> Result<CustomerAttribute, CodecError> {
    Ok(CustomerAttribute {
        name: name(&stored.name, "attributes")?,
        value: Box::from(stored.value.as_str()),
    })
}

/// Encodes a hash as raw bytes.
pub(crate) fn digest_to_wire(digest: Digest) -> Bytes {
    Bytes::copy_from_slice(&digest.0)
}

pub(crate) fn digest(bytes: &[u8], field: &'static str) -> Result<Digest, CodecError> {
    let value = bytes.len() as u64;
    let array = bytes.try_into();
    array.map(Digest).map_err(|_| CodecError::BadValue { field, value })
}

pub(crate) fn checkpoint_to_wire(checkpoint_hashes: ChainHashes) -> pb::Checkpoint {
    pb::Checkpoint {
        index: checkpoint_hashes.index.0,
        log_chain: digest_to_wire(checkpoint_hashes.log),
        machine_chain: digest_to_wire(checkpoint_hashes.machine),
    }
}

pub(crate) fn checkpoint_hashes(stored: &pb::Checkpoint) -> Result<ChainHashes, CodecError> {
    Ok(ChainHashes {
        index: LogIndex(stored.index),
        log: digest(&stored.log_chain, "checkpoint.log_chain")?,
        machine: digest(&stored.machine_chain, "checkpoint.machine_chain")?,
    })
}

pub(crate) fn instance_to_wire(instance: &ClientInstance) -> pb::ClientInstance {
    pb::ClientInstance { device: instance.device.to_string(), counter: instance.counter }
}

pub(crate) fn instance(
    instance: Option<&pb::ClientInstance>,
) -> Result<Option<ClientInstance>, CodecError> {
    let Some(instance) = instance else {
        return Ok(None);
    };
    Ok(Some(ClientInstance {
        device: name(&instance.device, "instance.device")?,
        counter: instance.counter,
    }))
}

pub(crate) fn actor_to_wire(actor: &Actor) -> pb::Actor {
    use pb::actor::Kind;
    let who = match actor {
        Actor::Customer => Kind::Customer(pb::CustomerActor {}),
        Actor::Agent { agent, session, owner_epoch } => Kind::Agent(pb::AgentActor {
            agent: agent.as_str().to_owned(),
            session: session.0,
            owner_epoch: owner_epoch.0,
        }),
        Actor::Bot { owner_epoch } => Kind::Bot(pb::BotActor { owner_epoch: owner_epoch.0 }),
        Actor::Supervisor { supervisor } => {
            Kind::Supervisor(pb::SupervisorActor { supervisor: supervisor.as_str().to_owned() })
        }
    };
    pb::Actor { kind: Some(who) }
}

pub(crate) fn actor(actor: Option<&pb::Actor>) -> Result<Actor, CodecError> {
    use pb::actor::Kind;
    let who = required(actor.and_then(|actor| actor.kind.as_ref()), "actor")?;
    Ok(match who {
        Kind::Customer(_) => Actor::Customer,
        Kind::Agent(agent) => Actor::Agent {
            agent: name(&agent.agent, "actor.agent")?,
            session: Session(agent.session),
            owner_epoch: OwnerEpoch(agent.owner_epoch),
        },
        Kind::Bot(bot) => Actor::Bot { owner_epoch: OwnerEpoch(bot.owner_epoch) },
        Kind::Supervisor(supervisor) => {
            Actor::Supervisor { supervisor: name(&supervisor.supervisor, "actor.supervisor")? }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_id_round_trips_and_uuid_is_stored_as_16_bytes() {
        let uuid = "6f1c2d3e-0000-4abc-8def-0123456789ab";
        for (text, bytes) in
            [(uuid, 16), ("order-17", 0), ("6F1C2D3E-0000-4ABC-8DEF-0123456789AB", 0)]
        {
            let id = RequestId::new(text).expect("well formed");
            let stored = request_id_to_wire(&id);
            assert_eq!(stored.uuid.len(), bytes);
            assert_eq!(request_id(Some(&stored)), Ok(id));
        }
    }

    #[test]
    fn uuid_of_wrong_length_is_rejected() {
        let stored = pb::RequestId { uuid: Bytes::from_static(b"short"), text: String::new() };
        assert!(matches!(request_id(Some(&stored)), Err(CodecError::BadId { .. })));
    }
}
