//! Writes a message in protobuf's JSON mapping, with the schema's own field names and with zeros written out.

use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, ReflectMessage, Value};
use serde::ser::{Serialize, SerializeMap, Serializer};
use tonic::Status;

use crate::errors::unexpected;

/// An encoded message as one line of JSON, with its line end.
pub(super) fn line(kind: MessageDescriptor, encoded: &[u8]) -> Result<String, Status> {
    let message = Value::Message(DynamicMessage::decode(kind.clone(), encoded).map_err(|e| unexpected(&e))?);
    Ok(serde_json::to_string(&Typed(&message, &Kind::Message(kind))).map_err(|e| unexpected(&e))? + "\n")
}

/// The kind of a field's values; of a map, that of its entries' values.
pub(super) fn value_kind(field: &prost_reflect::FieldDescriptor) -> Kind {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => entry.map_entry_value_field().kind(),
        kind => kind,
    }
}

struct Typed<'a>(&'a Value, &'a Kind);

impl Serialize for Typed<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let Typed(value, kind) = *self;
        match value {
            Value::Bool(value) => value.serialize(out),
            Value::I32(number) => number.serialize(out),
            Value::U32(number) => number.serialize(out),
            Value::F32(number) => number.serialize(out),
            Value::F64(number) => number.serialize(out),
            // JavaScript and jq round numbers above 2^53.
            Value::I64(number) => out.collect_str(number),
            Value::U64(number) => out.collect_str(number),
            Value::String(text) => text.serialize(out),
            Value::Bytes(bytes) => BASE64_STANDARD.encode(bytes).serialize(out),
            Value::EnumNumber(number) => match kind.as_enum().and_then(|all| all.get_value(*number)) {
                Some(known) => known.name().serialize(out),
                None => number.serialize(out),
            },
            Value::List(items) => out.collect_seq(items.iter().map(|item| Typed(item, kind))),
            Value::Map(entries) => {
                let mut entries: Vec<_> = entries.iter().collect();
                entries.sort_by_key(|(key, _)| *key);
                let mut object = out.serialize_map(None)?;
                for (key, value) in entries {
                    object.serialize_entry(&Typed(&key.clone().into(), kind), &Typed(value, kind))?;
                }
                object.end()
            }
            Value::Message(message) => {
                let mut object = out.serialize_map(None)?;
                for field in message.descriptor().fields().filter(|f| !f.supports_presence() || message.has_field(f)) {
                    object.serialize_entry(field.name(), &Typed(&message.get_field(&field), &value_kind(&field)))?;
                }
                object.end()
            }
        }
    }
}
