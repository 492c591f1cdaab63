//! `mirror!` generates both protobuf conversions for a struct whose field names match the message's.
//!
//! Each field names its conversion: `same`; `number` (always sent; absent is 0); `word` (an enum), `word_or_default`, `word_if`; `text` (parsed string),
//! `text_if`, `texts`, `set`; `list` and `map` of messages; `message_if` (optional), `message` (required); `part` (optional, omitted when
//! default); `later` (optional, always sent); `strings`; `port`, `port_or_zero`; `digest`; `hex` (an id); `via(TO,
//! FROM)` (custom functions). The `_if` forms are for `Option` fields. Fields after a `;` exist only in the message.

macro_rules! mirror {
    ($name:ident { $($field:ident: $kind:ident $(($to:path, $from:path))?),+ $(,)? $(; $($wire_only:ident),+)? }) => {
        impl From<&$name> for v1::$name {
            fn from(value: &$name) -> Self {
                v1::$name { $($field: to_wire!($kind $(($to))? &value.$field),)+ $($($wire_only: None),+)? }
            }
        }
        impl TryFrom<v1::$name> for $name {
            type Error = ConvertError;
            fn try_from(wire: v1::$name) -> Result<Self, ConvertError> {
                let mut errors = $crate::convert::Errors::default();
                match ($(errors.keep(from_wire!($kind $(($from))? stringify!($field), wire.$field)),)+) {
                    ($(Some($field),)+) => Ok($name { $($field),+ }),
                    _ => Err(errors.into_one()),
                }
            }
        }
    };
}

macro_rules! to_wire {
    (same $v:expr) => {
        Clone::clone($v)
    };
    (number $v:expr) => {
        Some(*$v)
    };
    (word $v:expr) => {
        $crate::convert::WireEnum::number(*$v)
    };
    (word_or_default $v:expr) => {
        $crate::convert::WireEnum::number(*$v)
    };
    (word_if $v:expr) => {
        $v.map($crate::convert::WireEnum::number)
    };
    (text $v:expr) => {
        ToString::to_string($v)
    };
    (text_if $v:expr) => {
        $v.as_ref().map(ToString::to_string)
    };
    (texts $v:expr) => {
        $crate::convert::texts($v)
    };
    (set $v:expr) => {
        $crate::convert::texts($v)
    };
    (list $v:expr) => {
        $crate::convert::list_to($v)
    };
    (map $v:expr) => {
        $crate::convert::map_to($v)
    };
    (message $v:expr) => {
        Some($v.into())
    };
    (message_if $v:expr) => {
        $v.as_ref().map(Into::into)
    };
    (later $v:expr) => {
        Some($v.into())
    };
    (part $v:expr) => {
        $crate::convert::said($v)
    };
    (strings $v:expr) => {
        Clone::clone($v).map(|items| v1::StringList { items })
    };
    (port $v:expr) => {
        (*$v).into()
    };
    (port_or_zero $v:expr) => {
        (*$v).into()
    };
    (hex $v:expr) => {
        ToString::to_string($v)
    };
    (digest $v:expr) => {
        ToString::to_string($v)
    };
    (via($to:path) $v:expr) => {
        $to($v)
    };
}

macro_rules! from_wire {
    (same $name:expr, $w:expr) => {
        Ok($w)
    };
    (number $name:expr, $w:expr) => {
        Ok($w.unwrap_or_default())
    };
    (word $name:expr, $w:expr) => {
        $crate::convert::enumerated($name, $w)
    };
    (word_or_default $name:expr, $w:expr) => {
        $crate::convert::number_or_default($name, $w)
    };
    (word_if $name:expr, $w:expr) => {
        $w.map(|number| $crate::convert::enumerated($name, number)).transpose()
    };
    (text $name:expr, $w:expr) => {
        $crate::convert::parsed($name, &$w)
    };
    (text_if $name:expr, $w:expr) => {
        $w.map(|text| $crate::convert::parsed($name, &text)).transpose()
    };
    (texts $name:expr, $w:expr) => {
        $crate::convert::parsed_list($name, &$w)
    };
    (set $name:expr, $w:expr) => {
        Ok($w.into_iter().collect())
    };
    (list $name:expr, $w:expr) => {
        $crate::convert::list_from($name, $w)
    };
    (map $name:expr, $w:expr) => {
        $crate::convert::map_from($name, $w)
    };
    (message $name:expr, $w:expr) => {
        $crate::convert::required($name, $w)
    };
    (message_if $name:expr, $w:expr) => {
        $w.map(|message| $crate::convert::required($name, Some(message))).transpose()
    };
    (later $name:expr, $w:expr) => {
        $crate::convert::or_default($name, $w)
    };
    (part $name:expr, $w:expr) => {
        $crate::convert::or_default($name, $w)
    };
    (strings $name:expr, $w:expr) => {
        Ok($w.map(|list| list.items))
    };
    (port $name:expr, $w:expr) => {
        $crate::convert::port($name, $w)
    };
    (port_or_zero $name:expr, $w:expr) => {
        $crate::convert::port_or_zero($name, $w)
    };
    (hex $name:expr, $w:expr) => {
        $crate::convert::hex_id($name, &$w)
    };
    (digest $name:expr, $w:expr) => {
        $crate::convert::blob_digest($name, $w)
    };
    (via($from:path) $name:expr, $w:expr) => {
        $from($name, $w)
    };
}
