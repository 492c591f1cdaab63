//! The OpenAPI 3.0 description of the routes, with the schema's comments as its texts.

use bytes::Bytes;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use proto::calls::Right;
use serde_json::{Map, Value, json};
use std::sync::LazyLock;

use super::routes::{ROUTES, Route, Segment, comment, error_message};
use super::to_json::value_kind;
use super::{EVENTS, JSON};

pub(super) static DESCRIPTION: LazyLock<Bytes> = LazyLock::new(|| describe().to_string().into());

fn describe() -> Value {
    let (mut schemas, mut paths) = (Schemas::default(), json!({}));
    for route in ROUTES.iter() {
        let segments = route.segments.iter().map(|segment| match segment {
            Segment::Literal(text) => text.clone(),
            Segment::Parameter { name, .. } => format!("{{{name}}}"),
        });
        paths[segments.collect::<Vec<_>>().join("/")][route.method.as_str().to_lowercase()] = schemas.operation(route);
    }
    let token =
        json!({"type": "http", "scheme": "bearer", "description": "Create a token with `ctl token create program`."});
    json!({
        "openapi": "3.0.3",
        "info": {"title": "Wherry", "version": proto::hello::VERSION, "license": {"name": "Apache-2.0"}},
        "servers": [{"url": "/"}],
        "security": [{"token": []}],
        "paths": paths,
        "components": {"securitySchemes": {"token": token}, "schemas": schemas.0},
    })
}

fn described(mut part: Value, text: String) -> Value {
    if !text.is_empty() {
        // What stands beside a reference is ignored.
        if part.get("$ref").is_some() {
            part = json!({"allOf": [part]});
        }
        part["description"] = text.into();
    }
    part
}

/// The fields that a URL can set, with their paths.
fn scalars(message: &MessageDescriptor, prefix: &str) -> Vec<(String, FieldDescriptor)> {
    let single = message.fields().filter(|field| !field.is_list() && !field.is_map());
    let leaves = single.flat_map(|field| match field.kind() {
        Kind::Message(inner) => scalars(&inner, &format!("{prefix}{}.", field.name())),
        _ => vec![(format!("{prefix}{}", field.name()), field)],
    });
    leaves.collect()
}

/// The messages and enums that were referred to so far.
#[derive(Default)]
struct Schemas(Map<String, Value>);

// === impl Schemas ===

impl Schemas {
    fn operation(&mut self, route: &Route) -> Value {
        let Route { call, rights, .. } = route;
        let role = match (rights.viewer, rights.deployer) {
            (Right::No, Right::No) => "admin",
            (Right::No, _) => "deployer",
            _ => "viewer",
        };
        let needs = if route.rights.is_public() { String::new() } else { format!("\n\nNeeds the role `{role}`.") };
        let text = comment(&call.parent_file(), call.path()) + &needs;
        let output = self.message(&call.output());
        let success = if call.is_server_streaming() {
            let text = format!(
                "A stream of events, each with a {} as its data. The last event is named `end` or `error`.",
                call.output().name()
            );
            json!({"description": text, "content": {EVENTS: {"schema": {"type": "string"}, "x-event-data": output}}})
        } else {
            json!({"description": "Done.", "content": {JSON: {"schema": output}}})
        };
        let error = json!({"description": "An error.", "content": {JSON: {"schema": self.message(&error_message())}}});
        let mut operation = json!({
            "operationId": route.name,
            "summary": call.name(),
            "description": text.trim(),
            "tags": [call.parent_service().name()],
            "parameters": self.parameters(route),
            "responses": {"200": success, "default": error},
        });
        if route.has_body() {
            operation["requestBody"] = json!({"content": {JSON: {"schema": self.message(&call.input())}}});
        }
        if route.rights.is_public() {
            operation["security"] = json!([]);
        }
        operation
    }

    fn parameters(&mut self, route: &Route) -> Vec<Value> {
        let mut parameters = Vec::new();
        for (path, field) in scalars(&route.call.input(), "") {
            let in_path = route.segments.iter().find_map(|segment| match segment {
                Segment::Parameter { name, field } if *field == path => Some(name),
                _ => None,
            });
            match in_path {
                Some(name) => {
                    parameters.push(json!({"name": name, "in": "path", "required": true, "schema": self.field(&field)}))
                }
                None if route.has_body() => {}
                None => parameters.push(json!({"name": path, "in": "query", "schema": self.field(&field)})),
            }
        }
        parameters
    }

    fn reference(&mut self, full_name: &str, define: impl FnOnce(&mut Self) -> Value) -> Value {
        let name = full_name.trim_start_matches("wherry.v1.").replace('.', "");
        if !self.0.contains_key(&name) {
            // Reserved first, for a message that contains itself.
            self.0.insert(name.clone(), Value::Null);
            let definition = define(self);
            self.0.insert(name.clone(), definition);
        }
        json!({"$ref": format!("#/components/schemas/{name}")})
    }

    fn message(&mut self, message: &MessageDescriptor) -> Value {
        self.reference(message.full_name(), |schemas| {
            let properties: Map<_, _> = message.fields().map(|f| (f.name().to_owned(), schemas.field(&f))).collect();
            let mut text = comment(&message.parent_file(), message.path());
            for choice in message.oneofs().filter(|choice| choice.fields().len() > 1) {
                let names: Vec<_> = choice.fields().map(|field| format!("`{}`", field.name())).collect();
                text += &format!("\nSet at most one of {}.", names.join(", "));
            }
            described(json!({"type": "object", "properties": properties}), text.trim().to_owned())
        })
    }

    fn field(&mut self, field: &FieldDescriptor) -> Value {
        let schema = match self.value(&value_kind(field)) {
            value if field.is_map() => json!({"type": "object", "additionalProperties": value}),
            value if field.is_list() => json!({"type": "array", "items": value}),
            value => value,
        };
        described(schema, comment(&field.parent_file(), field.path()))
    }

    fn value(&mut self, kind: &Kind) -> Value {
        match kind {
            Kind::Message(message) => self.message(message),
            Kind::Enum(all) => self.reference(all.full_name(), |_| {
                json!({"type": "string", "enum": all.values().map(|value| value.name().to_owned()).collect::<Vec<_>>()})
            }),
            Kind::Bool => json!({"type": "boolean"}),
            Kind::String => json!({"type": "string"}),
            Kind::Bytes => json!({"type": "string", "format": "byte"}),
            Kind::Float | Kind::Double => json!({"type": "number"}),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => json!({"type": "integer", "format": "int32"}),
            Kind::Uint32 | Kind::Fixed32 => json!({"type": "integer", "format": "int64", "minimum": 0, "maximum": u32::MAX}),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => json!({"type": "string", "format": "int64", "pattern": "^-?[0-9]{1,19}$"}),
            Kind::Uint64 | Kind::Fixed64 => json!({"type": "string", "format": "uint64", "pattern": "^[0-9]{1,20}$"}),
        }
    }
}
