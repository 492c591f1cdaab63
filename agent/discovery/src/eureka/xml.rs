//! Eureka's XML from and to its JSON, in which `@name` is an attribute and `$` the text beside attributes. Pure.

use serde_json::{Map, Value, json};

use crate::message::Refusal;

/// The parser recurses without a limit, and a stack overflow would end the data plane. A registration has about 40.
const ELEMENTS_MAX: usize = 100;

pub fn read(body: &[u8]) -> Result<Value, Refusal> {
    let text = str::from_utf8(body).map_err(|_| Refusal::invalid("the request body is not UTF-8"))?;
    if text.matches('<').count() - text.matches("</").count() > ELEMENTS_MAX {
        return Err(Refusal::invalid(format!(
            "the request body can have at most {ELEMENTS_MAX} XML elements; send JSON instead"
        )));
    }
    // The parser refuses a DTD, and so all entities but the predefined ones.
    let document =
        roxmltree::Document::parse(text).map_err(|error| Refusal::invalid(format!("invalid XML: {error}")))?;
    let root = document.root_element();
    Ok(json!({root.tag_name().name(): value_of(root)}))
}

fn value_of(element: roxmltree::Node<'_, '_>) -> Value {
    let text = json!(element.text().unwrap_or_default().trim());
    let mut fields = Map::from_iter(element.attributes().map(|one| (format!("@{}", one.name()), json!(one.value()))));
    for child in element.children().filter(roxmltree::Node::is_element) {
        fields.insert(child.tag_name().name().to_owned(), value_of(child));
    }
    if fields.is_empty() {
        return text;
    }
    fields.insert("$".to_owned(), text);
    fields.into()
}

/// Leaves out the keys that cannot name an element, such as labels with a slash.
pub fn write(name: &str, value: &Value) -> String {
    let Value::Object(fields) = value else { return format!("<{name}>{}</{name}>", escaped(value)) };
    let (mut attributes, mut content) = (String::new(), String::new());
    for (key, value) in fields {
        match key.strip_prefix('@') {
            Some(key) if is_name(key) => attributes += &format!(" {key}=\"{}\"", escaped(value)),
            None if key == "$" => content += &escaped(value),
            None if is_name(key) => content += &write(key, value),
            _ => {}
        }
    }
    format!("<{name}{attributes}>{content}</{name}>")
}

fn is_name(key: &str) -> bool {
    key.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && key.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.'))
}

fn escaped(value: &Value) -> String {
    let Value::String(text) = value else { return value.to_string() };
    let mut escaped = String::new();
    for c in text.chars() {
        match c {
            '<' | '>' | '&' | '"' | '\t' | '\n' | '\r' => escaped += &format!("&#{};", u32::from(c)),
            // XML has no way to write these.
            ..' ' | '\u{fffe}' | '\u{ffff}' => escaped.push(char::REPLACEMENT_CHARACTER),
            c => escaped.push(c),
        }
    }
    escaped
}
