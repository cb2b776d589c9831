//! Compares the JSON of random messages with that of `prost_reflect`.

use platform::Random;
use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, SerializeOptions,
    Value,
};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};

use super::json::{JsonWriter, Malformed};

const SCALARS: [Type; 15] = [
    Type::Double,
    Type::Float,
    Type::Int64,
    Type::Uint64,
    Type::Int32,
    Type::Fixed64,
    Type::Fixed32,
    Type::Bool,
    Type::String,
    Type::Bytes,
    Type::Uint32,
    Type::Sfixed32,
    Type::Sfixed64,
    Type::Sint32,
    Type::Sint64,
];

/// Returns the engine's API, and a message `Scalars` with each scalar type alone and in a list.
fn pool() -> DescriptorPool {
    let kinds =
        SCALARS.iter().flat_map(|kind| [(*kind, Label::Optional), (*kind, Label::Repeated)]);
    let fields = kinds.zip(1..).map(|((kind, label), number)| FieldDescriptorProto {
        name: Some(format!("field_{number}")),
        number: Some(number),
        label: Some(label.into()),
        r#type: Some(kind.into()),
        ..Default::default()
    });
    let scalars = DescriptorProto {
        name: Some("Scalars".to_owned()),
        field: fields.collect(),
        ..Default::default()
    };
    let file = FileDescriptorProto {
        name: Some("scalars.proto".to_owned()),
        syntax: Some("proto3".to_owned()),
        message_type: vec![scalars],
        ..Default::default()
    };

    let mut pool = DescriptorPool::decode(proto_api::v1::SCHEMA.descriptors).unwrap();
    pool.add_file_descriptor_proto(file).unwrap();
    pool
}

fn pick<T: Clone>(random: &Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize].clone()
}

fn any_value(random: &Random, kind: &Kind, depth: u32) -> Value {
    let bits = pick(random, &[0, 1, 2, 300, u64::MAX, 1 << 31, 1 << 63, random.next_u64()]);
    let float = pick(random, &[0.0, -2.5, 0.1, f32::NAN, f32::INFINITY, f32::NEG_INFINITY]);
    let text = pick(random, &["", "{", "[", "plain", "\"quoted\"\\\n\0", "退款 ü 🙂"]);
    match kind {
        Kind::Double => Value::F64(float.into()),
        Kind::Float => Value::F32(float),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(bits as i32),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(bits as i64),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(bits as u32),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(bits),
        Kind::Bool => Value::Bool(bits != 0),
        Kind::String => Value::String(text.to_owned()),
        Kind::Bytes => Value::Bytes(text.into()),
        Kind::Enum(_) => Value::EnumNumber(bits as i32),
        Kind::Message(message) => Value::Message(any_message(random, message, depth + 1)),
    }
}

fn any_field(random: &Random, field: &FieldDescriptor, depth: u32) -> Value {
    let kind = field.kind();
    let items = 0..random.below(3);
    if let Some(entry) = kind.as_message().filter(|_| field.is_map()) {
        let any = |part: FieldDescriptor| any_value(random, &part.kind(), depth);
        let key = || any(entry.map_entry_key_field()).into_map_key().unwrap();
        Value::Map(items.map(|_| (key(), any(entry.map_entry_value_field()))).collect())
    } else if field.is_list() {
        Value::List(items.map(|_| any_value(random, &kind, depth)).collect())
    } else {
        any_value(random, &kind, depth)
    }
}

fn any_message(random: &Random, descriptor: &MessageDescriptor, depth: u32) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields().filter(|_| depth < 3 && random.below(3) > 0) {
        message.set_field(&field, any_field(random, &field, depth));
    }
    message
}

#[test]
fn every_message_has_the_json_of_the_reference() {
    let (pool, random) = (pool(), Random::from_seed(1));
    let writer = JsonWriter::new(&pool);
    // The entries of a map are in no particular order.
    let parse = |json: &[u8]| serde_json::from_slice::<serde_json::Value>(json).unwrap();
    let options = SerializeOptions::new().skip_default_fields(false);

    for descriptor in pool.all_messages().filter(|it| it.package_name() != "google.protobuf") {
        let rounds = if descriptor.name() == "Scalars" { 200 } else { 3 };
        for _ in 0..rounds {
            let message = any_message(&random, &descriptor, 0);
            let mut expected = serde_json::Serializer::new(Vec::new());
            message.serialize_with_options(&mut expected, &options).unwrap();

            let json = writer.write(&descriptor, &message.encode_to_vec()).unwrap();
            assert_eq!(parse(&json), parse(&expected.into_inner()), "{}", descriptor.full_name());
        }
    }
}

#[test]
fn field_of_a_later_release_is_left_out() {
    let pool = pool();
    let scalars = pool.get_message_by_name("Scalars").unwrap();
    let writer = JsonWriter::new(&pool);

    // Field 100 is a varint, and precedes field 15.
    let json = writer.write(&scalars, &[0xa0, 0x06, 7, 0x78, 1]);
    assert_eq!(json, writer.write(&scalars, &[0x78, 1]));
    assert_ne!(json, writer.write(&scalars, &[]));
}

#[test]
fn damaged_message_is_refused() {
    let pool = pool();
    let scalars = pool.get_message_by_name("Scalars").unwrap();
    let writer = JsonWriter::new(&pool);

    // Field 17 is a string: cut off, and not UTF-8. Field 1 is a double with three of its bytes.
    for wire in [&[0x8a, 0x01, 5, b'a'][..], &[0x8a, 0x01, 1, 0xff], &[0x09, 1, 2, 3]] {
        assert_eq!(writer.write(&scalars, wire), Err(Malformed), "{wire:?}");
    }
}
