//! A YAML tree with a source position on every key and value.
//!
//! Scalars stay text until a caller asks for a type, so an interpolated value can be a string or a number. Built by
//! `parse`, changed by `interpolate`, read by `lower`.

use std::collections::BTreeMap;

/// File, line and column (in characters); the latter two from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Mark {
    /// Index into the `Context`'s files, in the order they were read.
    pub file: u16,
    pub line: u32,
    pub col: u32,
}

/// An error at a position in the file being read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    pub at: Mark,
    pub message: String,
    pub hint: Option<String>,
    /// The variable that `${NAME:?}` requires, if that is the fault.
    pub missing_variable: Option<String>,
}

impl Fault {
    pub fn new(at: Mark, message: impl Into<String>, hint: &str) -> Self {
        let hint = (!hint.is_empty()).then(|| hint.to_owned());
        Fault { at, message: message.into(), hint, missing_variable: None }
    }
}

/// A YAML value with its source position.
#[derive(Debug, Clone, PartialEq)]
pub struct Node {
    /// The start of the value, or of its key if the value is omitted.
    pub at: Mark,
    pub value: Value,
    /// Set by the tags `!override` and `!reset`.
    pub merging: Merging,
}

/// How a value combines with that of the same key in an earlier file (Compose Specification, section 13).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Merging {
    /// Merge by the key's normal rule.
    #[default]
    Merge,
    /// `!override`: replace the earlier value.
    Override,
    /// `!reset`: remove the key.
    Reset,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    /// Nothing, `~` or `null`.
    Null,
    /// Text, a number or a boolean.
    Scalar(Scalar),
    List(Vec<Node>),
    /// A mapping in the order written; keys occur once.
    Map(Vec<Entry>),
}

/// A scalar as written.
#[derive(Debug, Clone, PartialEq)]
pub struct Scalar {
    /// Its text, escapes resolved.
    pub text: String,
    /// Written without quotes: may be a number or a boolean.
    pub plain: bool,
    /// Contains an interpolated variable, so it may be read as any scalar type.
    pub substituted: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Entry {
    pub key: String,
    pub at: Mark,
    pub value: Node,
}

/// What kind of thing a scalar is by YAML's core schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScalarKind {
    Text,
    /// An integer or a floating-point number.
    Number,
    Bool,
}

impl Scalar {
    /// Its kind by YAML 1.2's core schema; quoted or substituted scalars are text.
    pub fn kind(&self) -> ScalarKind {
        if !self.plain || self.substituted {
            return ScalarKind::Text;
        }
        match self.text.as_str() {
            "true" | "True" | "TRUE" | "false" | "False" | "FALSE" => ScalarKind::Bool,
            text if is_number(text) => ScalarKind::Number,
            _ => ScalarKind::Text,
        }
    }
}

fn is_number(text: &str) -> bool {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    if let Some(octal) = unsigned.strip_prefix("0o") {
        return !octal.is_empty() && octal.bytes().all(|b| (b'0'..=b'7').contains(&b));
    }
    if let Some(hex) = unsigned.strip_prefix("0x") {
        return !hex.is_empty() && hex.bytes().all(|b| b.is_ascii_hexdigit());
    }
    let starts_well = unsigned.starts_with(|c: char| c.is_ascii_digit() || c == '.');
    let has_digit = unsigned.bytes().any(|b| b.is_ascii_digit());
    starts_well && has_digit && unsigned.parse::<f64>().is_ok()
}

impl Node {
    pub fn new(at: Mark, value: Value) -> Self {
        Node { at, value, merging: Merging::Merge }
    }

    /// Structural equality, ignoring source positions.
    pub fn says_the_same_as(&self, other: &Node) -> bool {
        match (&self.value, &other.value) {
            (Value::Null, Value::Null) => true,
            (Value::Scalar(a), Value::Scalar(b)) => a.text == b.text && a.kind() == b.kind(),
            (Value::List(a), Value::List(b)) => {
                a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.says_the_same_as(b))
            }
            (Value::Map(a), Value::Map(b)) => {
                let same = |e: &Entry| other.get(&e.key).is_some_and(|o| e.value.says_the_same_as(&o.value));
                a.len() == b.len() && a.iter().all(same)
            }
            _ => false,
        }
    }

    /// Describes the value for `expected X, found Y`.
    pub fn describe(&self) -> String {
        match &self.value {
            Value::Null => "nothing".into(),
            Value::List(_) => "a list".into(),
            Value::Map(_) => "a map".into(),
            Value::Scalar(s) => match s.kind() {
                ScalarKind::Text => format!("the string `{}`", shorten(&s.text)),
                ScalarKind::Number => format!("the number {}", shorten(&s.text)),
                ScalarKind::Bool => format!("the boolean {}", s.text),
            },
        }
    }

    /// The entries of a map. Any other value has none.
    pub fn entries(&self) -> &[Entry] {
        match &self.value {
            Value::Map(entries) => entries,
            _ => &[],
        }
    }

    pub fn get(&self, key: &str) -> Option<&Entry> {
        self.entries().iter().find(|e| e.key == key)
    }

    pub fn child(&self, key: &str) -> Option<&Node> {
        self.get(key).map(|entry| &entry.value)
    }

    /// Where each name of a map, or of a list of `NAME=value`, is written.
    pub fn name_marks(&self) -> BTreeMap<&str, Mark> {
        match &self.value {
            Value::List(items) => BTreeMap::from_iter(items.iter().filter_map(|item| match &item.value {
                Value::Scalar(scalar) => Some((scalar.text.split('=').next()?, item.at)),
                _ => None,
            })),
            _ => self.entries().iter().map(|entry| (entry.key.as_str(), entry.at)).collect(),
        }
    }
}

/// Maximum characters of user text quoted in a message or key path.
const SHORT_MAX: usize = 40;

/// At most 40 characters of a text in one line, for messages.
pub fn shorten(text: &str) -> String {
    let mut short = String::with_capacity(text.len().min(SHORT_MAX));
    push_short(&mut short, text);
    short
}

/// Like `shorten`, but appends to `out`.
pub fn push_short(out: &mut String, text: &str) {
    if text.len() <= SHORT_MAX && text.bytes().all(|b| (b' '..=b'~').contains(&b)) {
        return out.push_str(text);
    }
    let line = || text.chars().map(|c| if c.is_control() { ' ' } else { c });
    match line().nth(SHORT_MAX) {
        None => out.extend(line()),
        Some(_) => {
            out.extend(line().take(SHORT_MAX - 3));
            out.push_str("...");
        }
    }
}
