//! Writes a response as [ProtoJSON](https://protobuf.dev/programming-guides/json/), straight from its
//! wire format.
//!
//! `prost_reflect` would first build a tree of values, which took a tenth of a busy node's CPU time.
//! The test compares the two. Google's well-known types have forms of their own, and the API uses none.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};

/// The bytes are not a message of the expected type.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Malformed;

/// How often a field appears in JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    /// Always, even with its default value.
    Single,
    /// Only if it is set.
    Optional,
    List,
    Map,
}

struct Field {
    number: u32,
    /// The name in quotation marks, and a colon.
    key: String,
    shape: Shape,
    kind: Kind,
    /// The position of its type in [`JsonWriter::messages`], if that is a message.
    message: Option<usize>,
}

/// One occurrence of a field on the wire.
#[derive(Clone, Copy, Default)]
struct Value<'a> {
    number: u32,
    /// The bits of a scalar.
    bits: u64,
    /// The content, if it has a length: a text, a message or a packed list.
    bytes: Option<&'a [u8]>,
}

/// Converts the messages of a set of schemas.
pub(super) struct JsonWriter {
    /// The fields of each message, by ascending number.
    messages: Vec<Vec<Field>>,
    positions: BTreeMap<String, usize>,
}

impl JsonWriter {
    pub(super) fn new(pool: &DescriptorPool) -> Self {
        let names = pool.all_messages().map(|message| message.full_name().to_owned());
        let positions = BTreeMap::from_iter(names.zip(0..));

        let to_field = |field: FieldDescriptor| Field {
            number: field.number(),
            key: format!("\"{}\":", field.json_name()),
            shape: shape_of(&field),
            kind: field.kind(),
            message: field.kind().as_message().map(|message| positions[message.full_name()]),
        };
        let fields_of = |message: MessageDescriptor| message.fields().map(to_field).collect();
        Self { messages: pool.all_messages().map(fields_of).collect(), positions }
    }

    /// Returns the JSON of a message. It includes the fields that have their default value.
    pub(super) fn write(
        &self,
        descriptor: &MessageDescriptor,
        wire: &[u8],
    ) -> Result<Vec<u8>, Malformed> {
        let position = self.positions.get(descriptor.full_name()).ok_or(Malformed)?;
        let mut json = Vec::with_capacity(4 * wire.len());
        self.write_message(&mut json, &self.messages[*position], wire)?;
        Ok(json)
    }

    fn write_message(
        &self,
        json: &mut Vec<u8>,
        fields: &[Field],
        wire: &[u8],
    ) -> Result<(), Malformed> {
        let values = split(wire, fields.len())?;
        let mut rest = values.as_slice();

        json.push(b'{');
        for field in fields {
            let own = take_field(&mut rest, field.number);
            if own.is_empty() && field.shape == Shape::Optional {
                continue;
            }
            separate(json);
            json.extend_from_slice(field.key.as_bytes());
            match field.shape {
                Shape::Single | Shape::Optional => self.write_value(json, field, last(own))?,
                Shape::List => self.write_list(json, field, own)?,
                Shape::Map => self.write_map(json, field, own)?,
            }
        }
        json.push(b'}');
        Ok(())
    }

    fn write_list(
        &self,
        json: &mut Vec<u8>,
        field: &Field,
        values: &[Value<'_>],
    ) -> Result<(), Malformed> {
        let wire_type = field.kind.wire_type();

        json.push(b'[');
        for value in values {
            let Some(mut packed) = value.bytes.filter(|_| wire_type != WireType::LengthDelimited)
            else {
                separate(json);
                self.write_value(json, field, *value)?;
                continue;
            };
            while !packed.is_empty() {
                separate(json);
                self.write_value(json, field, read(&mut packed, field.number, wire_type)?)?;
            }
        }
        json.push(b']');
        Ok(())
    }

    fn write_map(
        &self,
        json: &mut Vec<u8>,
        field: &Field,
        entries: &[Value<'_>],
    ) -> Result<(), Malformed> {
        let [key, value] = self.fields_of(field)? else {
            return Err(Malformed);
        };

        json.push(b'{');
        for entry in entries {
            let parts = split(entry.bytes.ok_or(Malformed)?, 2)?;
            let mut rest = parts.as_slice();
            separate(json);

            // A key is always a string, even if its type is written as a number elsewhere.
            let start = json.len();
            self.write_value(json, key, last(take_field(&mut rest, key.number)))?;
            if json[start] != b'"' {
                json.insert(start, b'"');
                json.push(b'"');
            }

            json.push(b':');
            self.write_value(json, value, last(take_field(&mut rest, value.number)))?;
        }
        json.push(b'}');
        Ok(())
    }

    fn write_value(
        &self,
        json: &mut Vec<u8>,
        field: &Field,
        value: Value<'_>,
    ) -> Result<(), Malformed> {
        let (bits, bytes) = (value.bits, value.bytes.unwrap_or_default());
        let unzigzagged = (bits >> 1) as i64 ^ -((bits & 1) as i64);

        let written = match &field.kind {
            Kind::Message(_) => return self.write_message(json, self.fields_of(field)?, bytes),
            Kind::String => {
                serde_json::to_writer(json, str::from_utf8(bytes).map_err(|_| Malformed)?)
            }
            Kind::Bytes => serde_json::to_writer(json, &BASE64_STANDARD.encode(bytes)),
            Kind::Bool => serde_json::to_writer(json, &(bits != 0)),
            Kind::Enum(names) => match names.get_value(bits as i32) {
                Some(known) => serde_json::to_writer(json, known.name()),
                None => serde_json::to_writer(json, &(bits as i32)),
            },
            Kind::Uint32 | Kind::Fixed32 => serde_json::to_writer(json, &(bits as u32)),
            Kind::Int32 | Kind::Sfixed32 => serde_json::to_writer(json, &(bits as i32)),
            Kind::Sint32 => serde_json::to_writer(json, &(unzigzagged as i32)),
            Kind::Uint64 | Kind::Fixed64 => write_quoted(json, bits.into()),
            Kind::Int64 | Kind::Sfixed64 => write_quoted(json, (bits as i64).into()),
            Kind::Sint64 => write_quoted(json, unzigzagged.into()),
            Kind::Double => match f64::from_bits(bits) {
                number if number.is_finite() => serde_json::to_writer(json, &number),
                other => serde_json::to_writer(json, name_of(other)),
            },
            Kind::Float => match f32::from_bits(bits as u32) {
                number if number.is_finite() => serde_json::to_writer(json, &number),
                other => serde_json::to_writer(json, name_of(other.into())),
            },
        };
        written.map_err(|_| Malformed)
    }

    /// Returns the fields of a field's type.
    fn fields_of(&self, field: &Field) -> Result<&[Field], Malformed> {
        Ok(&self.messages[field.message.ok_or(Malformed)?])
    }
}

fn shape_of(field: &FieldDescriptor) -> Shape {
    if field.is_map() {
        Shape::Map
    } else if field.is_list() {
        Shape::List
    } else if field.supports_presence() {
        Shape::Optional
    } else {
        Shape::Single
    }
}

/// Returns the values of a message by ascending number, and otherwise in their order on the wire.
fn split(mut wire: &[u8], expected: usize) -> Result<Vec<Value<'_>>, Malformed> {
    let mut values = Vec::with_capacity(expected.min(wire.len()));
    while !wire.is_empty() {
        let (number, wire_type) = decode_key(&mut wire).map_err(|_| Malformed)?;
        values.push(read(&mut wire, number, wire_type)?);
    }
    values.sort_by_key(|value| value.number);
    Ok(values)
}

/// Takes one value from the start of `wire`.
fn read<'a>(wire: &mut &'a [u8], number: u32, wire_type: WireType) -> Result<Value<'a>, Malformed> {
    let mut take = |length: usize| wire.split_off(..length).ok_or(Malformed);
    let from_little_endian =
        |bytes: &[u8]| bytes.iter().rev().fold(0, |bits, byte| bits << 8 | u64::from(*byte));

    let bits = match wire_type {
        WireType::ThirtyTwoBit => from_little_endian(take(4)?),
        WireType::SixtyFourBit => from_little_endian(take(8)?),
        WireType::Varint | WireType::LengthDelimited => {
            decode_varint(wire).map_err(|_| Malformed)?
        }
        WireType::StartGroup | WireType::EndGroup => return Err(Malformed),
    };
    if wire_type != WireType::LengthDelimited {
        return Ok(Value { number, bits, bytes: None });
    }

    let length = usize::try_from(bits).map_err(|_| Malformed)?;
    let bytes = wire.split_off(..length).ok_or(Malformed)?;
    Ok(Value { number, bits: 0, bytes: Some(bytes) })
}

/// Takes a field's values from the start of `rest`. Those before them belong to no known field.
fn take_field<'a, 'b>(rest: &mut &'a [Value<'b>], number: u32) -> &'a [Value<'b>] {
    let start = rest.iter().take_while(|value| value.number < number).count();
    let count = rest[start..].iter().take_while(|value| value.number == number).count();
    let (own, later) = rest[start..].split_at(count);
    *rest = later;
    own
}

/// Returns the value of a field that has one. An absent field has the default.
fn last<'a>(values: &[Value<'a>]) -> Value<'a> {
    values.last().copied().unwrap_or_default()
}

/// Adds a comma, unless an object or a list has just begun.
fn separate(json: &mut Vec<u8>) {
    if !matches!(json.last(), Some(b'{' | b'[')) {
        json.push(b',');
    }
}

/// Writes a 64-bit integer as a string, because JavaScript's numbers would round it.
fn write_quoted(json: &mut Vec<u8>, number: i128) -> serde_json::Result<()> {
    json.push(b'"');
    serde_json::to_writer(&mut *json, &number)?;
    json.push(b'"');
    Ok(())
}

/// Returns the name of a number that is not finite.
fn name_of(number: f64) -> &'static str {
    if number.is_nan() {
        "NaN"
    } else if number > 0.0 {
        "Infinity"
    } else {
        "-Infinity"
    }
}
