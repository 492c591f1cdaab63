//! The JSON Schema of a Compose file as Wherry accepts it, for editors.
//!
//! Built from Compose's own schema, our additions in `schema/wherry.json`, and the loader's tables of refused keys.
//! It may accept a file that the loader refuses, but should not flag one that the loader accepts.

use serde_json::{Map, Value, json};

use crate::lower::{SERVICE_ONLY, keys};

const BASE: &str = include_str!("../schema/compose-spec.json");
const ADDITIONS: &str = include_str!("../schema/wherry.json");

/// The loader only warns about these, but an editor has no other way to point them out.
const MISSPELT: &str = "^x-(whery|wery|werry|wherrry|wherrey|Wherry)$";

/// Each table of refused keys, with the JSON pointer of its map.
const REFUSED: &[(&str, keys::NotYet)] = &[
    ("", keys::TOP),
    ("/definitions/service", keys::SERVICE),
    ("/definitions/service/properties/build/oneOf/1", keys::BUILD),
    ("/definitions/service/properties/depends_on/oneOf/1/patternProperties/^[a-zA-Z0-9._-]+$", keys::DEPENDENCY),
    (
        "/definitions/service/properties/networks/oneOf/1/patternProperties/^[a-zA-Z0-9._-]+$/oneOf/0",
        keys::SERVICE_NETWORK,
    ),
    ("/definitions/service/properties/volumes/items/oneOf/1", keys::MOUNT),
    ("/definitions/service/properties/volumes/items/oneOf/1/properties/bind", keys::MOUNT_BIND),
    ("/definitions/service/properties/volumes/items/oneOf/1/properties/volume", keys::MOUNT_VOLUME),
    ("/definitions/deployment", keys::DEPLOY),
    ("/definitions/deployment/properties/resources/properties/limits", keys::LIMITS),
    ("/definitions/deployment/properties/resources/properties/reservations", keys::RESERVATIONS),
    ("/definitions/volume", keys::VOLUME),
    ("/definitions/network", keys::NETWORK),
    ("/definitions/config", keys::CONFIG),
    ("/definitions/secret", keys::SECRET),
    ("/definitions/pre_start_step", keys::PRE_START),
    ("/definitions/wherry_service", keys::X_WHERRY),
    ("/definitions/wherry_job", keys::JOB_X_WHERRY),
    ("/definitions/wherry_health", keys::HEALTH),
    ("/definitions/wherry_scale", keys::SCALE),
];

/// The schema in draft-07, as indented JSON with a final newline.
pub fn schema() -> String {
    // Both texts are compiled in, and the tests fail if one is not JSON or a pointer leads nowhere.
    let mut schema: Value = serde_json::from_str(BASE).unwrap_or_default();
    let additions: Map<String, Value> = serde_json::from_str(ADDITIONS).unwrap_or_default();
    for (pointer, members) in additions {
        set(&mut schema, &pointer, members);
    }
    for (pointer, table) in REFUSED {
        let refused = table.iter().map(|(key, hint)| (*key, refusal(hint, json!({"not": {}}))));
        set(&mut schema, &format!("{pointer}/properties"), refused.collect());
    }
    adapt(&mut schema);
    // An empty string is what an unset variable leaves, and often means that the key is absent.
    set(&mut schema, "/definitions", json!({"variable": {"type": "string", "pattern": "\\$|^$"}}));
    derive_job(&mut schema);
    format!("{schema:#}\n")
}

fn set(schema: &mut Value, pointer: &str, members: Value) {
    if let (Some(Value::Object(object)), Value::Object(members)) = (schema.pointer_mut(pointer), members) {
        object.extend(members);
    }
}

/// `errorMessage` and `doNotSuggest` are keywords of VS Code's language servers.
fn refusal(hint: &str, mut rule: Value) -> Value {
    set(&mut rule, "", json!({"description": hint, "errorMessage": hint, "doNotSuggest": true}));
    rule
}

/// Gives a job the keys of a service, except those that it defines itself or cannot have.
fn derive_job(schema: &mut Value) {
    let service = schema["definitions"]["service"]["properties"].as_object().into_iter().flat_map(Map::keys);
    let shared = service.map(|key| (key, json!({"$ref": format!("#/definitions/service/properties/{key}")})));
    let mut job: Value = shared.collect();
    // An empty list undoes what an anchor has brought.
    let refused = SERVICE_ONLY.iter().map(|(key, hint)| (*key, refusal(hint, json!({"enum": [null, []]}))));
    set(&mut job, "", refused.collect());
    set(&mut job, "", schema["definitions"]["job"]["properties"].take());
    set(schema, "/definitions/job", json!({"properties": job}));
}

/// Applies the rules that the loader has for all keys to a schema and everything below it.
fn adapt(schema: &mut Value) {
    let Value::Object(object) = schema else { return };
    // The base's `$id` names Compose's schema, which this one is not.
    object.remove("$id");
    object.remove("uniqueItems");
    // A variable or null can match several alternatives.
    if let Some(alternatives) = object.remove("oneOf") {
        object.insert("anyOf".into(), alternatives);
    }
    let required = object.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    for (keyword, value) in object.iter_mut() {
        match (keyword.as_str(), value) {
            ("items", item) => adapt(item),
            ("anyOf", Value::Array(alternatives)) => alternatives.iter_mut().for_each(adapt),
            ("definitions" | "patternProperties", Value::Object(named)) => named.values_mut().for_each(adapt),
            ("properties", Value::Object(properties)) => {
                properties.iter_mut().for_each(|(key, value)| adapt_key(value, required.contains(&json!(key))));
            }
            _ => {}
        }
    }
    if object.contains_key("properties") {
        let misspelt = refusal("did you mean `x-wherry`?", json!({"not": {}}));
        set(schema, "", json!({"additionalProperties": false, "patternProperties": {"^x-": {}, MISSPELT: misspelt}}));
    } else if object.contains_key("enum") || object.contains_key("pattern") {
        allow(schema, json!({"$ref": "#/definitions/variable"}));
    }
}

/// The loader treats a key without a value as absent.
fn adapt_key(schema: &mut Value, is_required: bool) {
    let nullable = schema.as_object_mut().and_then(|object| object.remove("nullable"));
    adapt(schema);
    if is_required || nullable == Some(json!(false)) || schema.get("not").is_some() {
        return;
    }
    // Editors explain a mistake better if they need not choose between alternatives.
    match schema.get_mut("type") {
        Some(Value::Array(types)) if types.contains(&json!("null")) => {}
        Some(Value::Array(types)) => types.push(json!("null")),
        Some(one) => *one = json!([one.take(), "null"]),
        None => allow(schema, json!({"type": "null"})),
    }
}

/// Adds an alternative. What an editor shows about the key stays outside.
fn allow(schema: &mut Value, alternative: Value) {
    if let Some(Value::Array(alternatives)) = schema.get_mut("anyOf") {
        return alternatives.push(alternative);
    }
    let mut inner = schema.take();
    let shown = ["description", "examples"].into_iter();
    *schema = shown.filter_map(|keyword| Some((keyword, inner.as_object_mut()?.remove(keyword)?))).collect();
    set(schema, "", json!({"anyOf": [inner, alternative]}));
}
