//! Conversions between the domain types and the generated protobuf types.
//!
//! Encoding cannot fail. Decoding checks every field, never panics, and reports errors with the field's path. Semantic
//! validation is left to admission. Used by the server, the agent and ctl.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::str::FromStr;

use crate::chain::shorten;
use crate::id::{BlobDigest, RequestId, ServiceKey};
use crate::limits::{ECHO_MAX_BYTES, PROBLEMS_MAX};
use crate::v1;

/// An enum that messages hold as its protobuf number.
pub trait WireEnum: Sized {
    fn number(self) -> i32;
    fn from_number(number: i32) -> Result<Self, ConvertError>;
}

/// Generates both protobuf conversions for an enum with matching variant names, including prost's `i32` form.
macro_rules! enumeration {
    ($name:ident { $($variant:ident),+ $(,)? }) => {
        impl From<&$name> for v1::$name {
            fn from(value: &$name) -> Self {
                match value {
                    $($name::$variant => v1::$name::$variant,)+
                }
            }
        }
        impl TryFrom<v1::$name> for $name {
            type Error = ConvertError;
            fn try_from(wire: v1::$name) -> Result<Self, ConvertError> {
                match wire {
                    $(v1::$name::$variant => Ok($name::$variant),)+
                    v1::$name::Unspecified => Err(ConvertError::new("is missing")),
                }
            }
        }
        impl $crate::convert::WireEnum for $name {
            fn number(self) -> i32 {
                v1::$name::from(&self).into()
            }
            fn from_number(number: i32) -> Result<Self, ConvertError> {
                let unknown = |_| ConvertError::new(format!(
                    "{number} is not a known value; check that ctl, servers and agents run the same version of Wherry"
                ));
                v1::$name::try_from(number).map_err(unknown)?.try_into()
            }
        }
    };
}

#[macro_use]
mod mirror;

mod artifact;
mod assignment;
mod calls;
mod container;
mod discovery;
mod endpoint;
mod export;
mod inventory;
mod load;
mod node;
mod preview;
mod release_source;
mod replication;
mod route;
mod schedules;
mod spec;
mod states;
mod status;
mod variable;

pub use artifact::checked_manifest;
#[cfg(test)]
pub(crate) mod tests;

/// Why a protobuf message is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}{problem}", place(.field))]
pub struct ConvertError {
    /// Path of the field, such as `services.web.ports[0].target`; empty if the whole message is at fault.
    pub field: String,
    pub problem: String,
    /// The problems that were found after this one.
    pub more: Vec<ConvertError>,
}

fn place(field: &str) -> String {
    if field.is_empty() { String::new() } else { format!("`{field}`: ") }
}

impl ConvertError {
    /// A problem with the value as a whole.
    pub fn new(problem: impl Display) -> Self {
        ConvertError { field: String::new(), problem: problem.to_string(), more: Vec::new() }
    }

    /// Prefixes the error's path with `outer`, the field name in the enclosing message.
    pub fn under(self, outer: impl Display) -> Self {
        let outer = shorten(&outer.to_string(), ECHO_MAX_BYTES);
        let dot = if self.field.is_empty() || self.field.starts_with('[') { "" } else { "." };
        let more = self.more.into_iter().map(|other| other.under(outer.as_str())).collect();
        ConvertError { field: format!("{outer}{dot}{}", self.field), problem: self.problem, more }
    }

    /// This problem and the further ones.
    pub fn all(mut self) -> impl Iterator<Item = ConvertError> {
        let more = std::mem::take(&mut self.more);
        std::iter::once(self).chain(more)
    }
}

/// Collects the errors of a message's parts.
#[derive(Default)]
struct Errors(Vec<ConvertError>);

impl Errors {
    fn keep<T>(&mut self, part: Result<T, ConvertError>) -> Option<T> {
        let room = PROBLEMS_MAX - self.0.len();
        part.map_err(|error| self.0.extend(error.all().take(room))).ok()
    }

    fn into_one(self) -> ConvertError {
        let mut all = self.0.into_iter();
        let first = all.next().unwrap_or_else(|| ConvertError::new("is not valid"));
        ConvertError { more: all.collect(), ..first }
    }
}

/// Like `collect`, but goes on after an error.
fn collect_all<T, C: FromIterator<T>>(parts: impl Iterator<Item = Result<T, ConvertError>>) -> Result<C, ConvertError> {
    let mut errors = Errors::default();
    let whole = parts.filter_map(|part| errors.keep(part)).collect();
    if errors.0.is_empty() { Ok(whole) } else { Err(errors.into_one()) }
}

// === to the wire ===

fn list_to<'a, T, W: From<&'a T>>(items: &'a [T]) -> Vec<W> {
    items.iter().map(W::from).collect()
}

fn map_to<'a, K: Display, T, W: From<&'a T>>(map: &'a BTreeMap<K, T>) -> BTreeMap<String, W> {
    map.iter().map(|(key, value)| (key.to_string(), W::from(value))).collect()
}

fn texts<T: Display>(items: impl IntoIterator<Item = T>) -> Vec<String> {
    items.into_iter().map(|item| item.to_string()).collect()
}

/// Encodes a set of enums.
pub fn numbers<T: WireEnum + Copy>(set: &BTreeSet<T>) -> Vec<i32> {
    set.iter().map(|value| value.number()).collect()
}

/// Encodes an optional sub-message, omitting it if it has its default value.
fn said<'a, T: Default + PartialEq, W: From<&'a T>>(part: &'a T) -> Option<W> {
    (*part != T::default()).then(|| W::from(part))
}

// === from the wire ===

/// Decodes an enum added after the first version; 0 (unset) gives the default.
fn number_or_default<T: Default + WireEnum>(field: &str, number: i32) -> Result<T, ConvertError> {
    if number == 0 { Ok(T::default()) } else { enumerated(field, number) }
}

/// Decodes a sub-message added after the first version; absent gives the default.
fn or_default<W, T: Default + TryFrom<W, Error = ConvertError>>(
    field: &str,
    wire: Option<W>,
) -> Result<T, ConvertError> {
    wire.map_or_else(|| Ok(T::default()), |wire| T::try_from(wire).map_err(|e| e.under(field)))
}

/// Decodes a required sub-message. `field` is its name, for errors.
pub fn required<W, T: TryFrom<W, Error = ConvertError>>(field: &str, wire: Option<W>) -> Result<T, ConvertError> {
    let wire = wire.ok_or_else(|| ConvertError::new("is missing").under(field))?;
    T::try_from(wire).map_err(|e| e.under(field))
}

/// Decodes an enum from its protobuf number.
pub fn enumerated<T: WireEnum>(field: &str, number: i32) -> Result<T, ConvertError> {
    T::from_number(number).map_err(|e| e.under(field))
}

/// Decodes a set of enums.
pub fn enumerated_set<T: WireEnum + Ord>(field: &str, numbers: Vec<i32>) -> Result<BTreeSet<T>, ConvertError> {
    numbers.into_iter().map(|number| enumerated(field, number)).collect()
}

/// Parses a string field, such as a name or an address.
pub fn parsed<T: FromStr<Err: Display>>(field: &str, text: &str) -> Result<T, ConvertError> {
    text.parse().map_err(|e| ConvertError::new(format!("`{}`: {e}", shorten(text, ECHO_MAX_BYTES))).under(field))
}

/// A node, server or cluster id: exactly 16 hexadecimal digits, as ids are printed.
pub fn hex_id<T: FromStr<Err: Display>>(field: &str, text: &str) -> Result<T, ConvertError> {
    if text.len() != 16 || !text.bytes().all(|b| b.is_ascii_hexdigit()) {
        return Err(ConvertError::new(format!("`{text}` is not 16 hexadecimal digits")).under(field));
    }
    parsed(field, text)
}

/// Validates a blob digest. Only hexadecimal digits are allowed, because digests are used in file names.
pub fn blob_digest(field: &str, text: String) -> Result<BlobDigest, ConvertError> {
    if text.len() != 64 || !text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f')) {
        return Err(ConvertError::new(format!("`{text}` is not 64 lower-case hexadecimal digits")).under(field));
    }
    Ok(BlobDigest(text))
}

fn list_from<W, T: TryFrom<W, Error = ConvertError>>(field: &str, wire: Vec<W>) -> Result<Vec<T>, ConvertError> {
    let convert = |(i, item)| T::try_from(item).map_err(|e: ConvertError| e.under(format!("{field}[{i}]")));
    collect_all(wire.into_iter().enumerate().map(convert))
}

fn map_from<K, W, T>(field: &str, wire: BTreeMap<String, W>) -> Result<BTreeMap<K, T>, ConvertError>
where
    K: TryFrom<String, Error: Display> + Ord,
    T: TryFrom<W, Error = ConvertError>,
{
    let convert = |(text, item): (String, W)| {
        let value = T::try_from(item).map_err(|e| e.under(format!("{field}.{text}")))?;
        let key = K::try_from(text.clone()).map_err(|e| ConvertError::new(e).under(format!("{field}.{text}")))?;
        Ok((key, value))
    };
    collect_all(wire.into_iter().map(convert))
}

fn parsed_list<T: FromStr<Err: Display>>(field: &str, wire: &[String]) -> Result<Vec<T>, ConvertError> {
    collect_all(wire.iter().enumerate().map(|(i, text)| parsed(&format!("{field}[{i}]"), text)))
}

fn port(field: &str, number: u32) -> Result<u16, ConvertError> {
    match port_or_zero(field, number)? {
        0 => Err(ConvertError::new("0 is not a valid port (1 to 65535)").under(field)),
        port => Ok(port),
    }
}

fn port_or_zero(field: &str, number: u32) -> Result<u16, ConvertError> {
    u16::try_from(number)
        .map_err(|_| ConvertError::new(format!("{number} is not a valid port (1 to 65535)")).under(field))
}

// === ids ===

mirror!(ServiceKey { project: text, service: text });
mirror!(RequestId { client: same, sequence: same });
