//! Reads a message from protobuf's JSON mapping and from URL parameters.
//!
//! Unlike prost-reflect's own reader, it goes on after a problem and names the path of each. Ignores nothing.

use base64::prelude::{BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD, Engine};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value};
use proto::chain::shorten;
use proto::limits::{ECHO_MAX_BYTES, PROBLEMS_MAX};
use proto::v1;
use serde_json::Value as Json;
use std::str::FromStr;
use tonic::Status;

use super::to_json::value_kind;
use crate::errors;

const UNKNOWN: &str = "there is no such field";

#[derive(Debug, Default)]
pub(super) struct Reader {
    problems: Vec<v1::FieldProblem>,
}

fn field_named(message: &DynamicMessage, name: &str) -> Option<FieldDescriptor> {
    let kind = message.descriptor();
    kind.get_field_by_name(name).or_else(|| kind.get_field_by_json_name(name))
}

fn below(path: &str, name: &str) -> String {
    format!("{path}{}{}", if path.is_empty() { "" } else { "." }, shorten(name, ECHO_MAX_BYTES))
}

// === impl Reader ===

impl Reader {
    pub(super) fn finish(self) -> Result<(), Status> {
        if self.problems.is_empty() { Ok(()) } else { Err(errors::invalid(self.problems)) }
    }

    fn problem(&mut self, path: &str, message: &str) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(errors::problem(path, message, ""));
        }
    }

    pub(super) fn message(&mut self, kind: MessageDescriptor, json: Json, path: &str) -> DynamicMessage {
        let mut message = DynamicMessage::new(kind);
        for (name, json) in self.object(json, path) {
            let path = below(path, &name);
            match field_named(&message, &name) {
                None => self.problem(&path, UNKNOWN),
                Some(_) if json.is_null() => {}
                Some(field) => self.set(&mut message, &field, json, &path),
            }
        }
        message
    }

    /// Sets the field at a path with dots.
    pub(super) fn parameter(&mut self, mut message: &mut DynamicMessage, path: &str, text: &str) {
        let mut names = path.split('.').peekable();
        while let Some(field) = names.next().and_then(|name| field_named(message, name)) {
            if names.peek().is_none() {
                let flag = text.parse().ok().filter(|_| field.kind() == Kind::Bool);
                return self.set(message, &field, flag.map_or_else(|| text.into(), Json::Bool), path);
            }
            let Some(inner) = message.get_field_mut(&field).as_message_mut() else { break };
            message = inner;
        }
        self.problem(path, UNKNOWN);
    }

    fn object(&mut self, json: Json, path: &str) -> serde_json::Map<String, Json> {
        let Json::Object(entries) = json else {
            self.problem(path, "an object is expected");
            return serde_json::Map::new();
        };
        entries
    }

    fn set(&mut self, message: &mut DynamicMessage, field: &FieldDescriptor, json: Json, path: &str) {
        let Some(value) = self.field(field, json, path) else { return };
        let rival = field.containing_oneof().and_then(|one| one.fields().find(|f| f != field && message.has_field(f)));
        if let Some(rival) = rival {
            self.problem(path, &format!("cannot be set together with `{}`", rival.name()));
        } else if message.has_field(field) && *message.get_field(field) != value {
            self.problem(
                path,
                "is given twice, with different values; set this field only once in the request's path, query and \
                 body",
            );
        } else if message.try_set_field(field, value).is_err() {
            self.problem(path, "cannot be set through the REST API; use gRPC");
        }
    }

    fn field(&mut self, field: &FieldDescriptor, json: Json, path: &str) -> Option<Value> {
        let kind = value_kind(field);
        match json {
            json if field.is_map() => {
                let entries = self.object(json, path).into_iter().filter_map(|(key, json)| {
                    self.value(&kind, json, &below(path, &key)).map(|value| (MapKey::String(key), value))
                });
                Some(Value::Map(entries.collect()))
            }
            Json::Array(items) if field.is_list() => {
                let item = |(index, json)| self.value(&kind, json, &format!("{path}[{index}]"));
                Some(Value::List(items.into_iter().enumerate().filter_map(item).collect()))
            }
            _ if field.is_list() => {
                self.problem(path, "an array is expected");
                None
            }
            json => self.value(&kind, json, path),
        }
    }

    fn value(&mut self, kind: &Kind, json: Json, path: &str) -> Option<Value> {
        let (value, expected) = match kind {
            Kind::Message(kind) => return Some(Value::Message(self.message(kind.clone(), json, path))),
            Kind::Bool => (json.as_bool().map(Value::Bool), "true or false"),
            Kind::String => (json.as_str().map(|text| Value::String(text.to_owned())), "a string"),
            Kind::Bytes => (json.as_str().and_then(base64), "a string in base64"),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => (number(&json).map(Value::I32), "a 32-bit integer"),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => (number(&json).map(Value::I64), "a 64-bit integer"),
            Kind::Uint32 | Kind::Fixed32 => (number(&json).map(Value::U32), "an unsigned 32-bit integer"),
            Kind::Uint64 | Kind::Fixed64 => (number(&json).map(Value::U64), "an unsigned 64-bit integer"),
            Kind::Float => (number(&json).map(Value::F32), "a number"),
            Kind::Double => (number(&json).map(Value::F64), "a number"),
            Kind::Enum(all) => {
                let named = json.as_str().and_then(|name| all.get_value_by_name(name));
                let known = named.or_else(|| all.get_value(number(&json)?));
                if known.is_none() {
                    let names: Vec<_> = all.values().skip(1).map(|value| value.name().to_owned()).collect();
                    self.problem(path, &format!("one of {} is expected", names.join(", ")));
                }
                return known.map(|known| Value::EnumNumber(known.number()));
            }
        };
        if value.is_none() {
            self.problem(path, &format!("{expected} is expected"));
        }
        value
    }
}

fn number<T: FromStr>(json: &Json) -> Option<T> {
    match json {
        Json::String(text) => text.parse().ok(),
        Json::Number(number) => number.to_string().trim_end_matches(".0").parse().ok(),
        _ => None,
    }
}

fn base64(text: &str) -> Option<Value> {
    let text = text.trim_end_matches('=');
    let bytes = BASE64_STANDARD_NO_PAD.decode(text).or_else(|_| BASE64_URL_SAFE_NO_PAD.decode(text));
    Some(Value::Bytes(bytes.ok()?.into()))
}
