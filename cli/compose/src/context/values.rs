//! Typed accessors for YAML values. A wrong type or an unknown key is reported as an error.
//!
//! Knows no Compose keys. Used throughout `lower`, as methods of `Context` and `Fields`.

use std::collections::{BTreeMap, BTreeSet};

use super::Context;
use super::fields::{Field, Fields};
use crate::notice_kind::NoticeKind;
use crate::tree::{Entry, Mark, Node, Scalar, ScalarKind, Value, shorten};
use crate::{own_keys, words};

impl Context<'_> {
    /// Reports a type error: `expected X, found Y`.
    pub fn mismatch(&mut self, field: &Field<'_>, expected: &str) {
        let hint = match (&field.node.value, expected) {
            (Value::Scalar(s), "a string") if s.kind() != ScalarKind::Text => {
                format!("put the value in quotes: \"{}\"", shorten(&s.text))
            }
            _ => String::new(),
        };
        let message = format!("`{}`: expected {expected}, found {}", field.path, field.node.describe());
        self.problem(field.node.at, message, &hint);
    }

    /// A scalar of any kind.
    pub fn scalar<'n>(&mut self, field: &Field<'n>, expected: &str) -> Option<&'n Scalar> {
        match &field.node.value {
            Value::Scalar(scalar) => Some(scalar),
            _ => {
                self.mismatch(field, expected);
                None
            }
        }
    }

    pub fn text<'n>(&mut self, field: &Field<'n>) -> Option<&'n str> {
        match &field.node.value {
            Value::Scalar(scalar) if scalar.kind() == ScalarKind::Text => Some(&scalar.text),
            _ => {
                self.mismatch(field, "a string");
                None
            }
        }
    }

    /// A string that is not empty.
    pub fn filled_text<'n>(&mut self, field: &Field<'n>) -> Option<&'n str> {
        let text = self.text(field)?;
        if text.trim().is_empty() {
            self.empty(field, "");
            return None;
        }
        Some(text)
    }

    /// Reports an empty value, with a hint if an interpolated variable may be the cause.
    pub fn empty(&mut self, field: &Field<'_>, hint: &str) {
        let by_variable = matches!(&field.node.value, Value::Scalar(s) if s.substituted);
        let hint = if by_variable { "a variable in this value is empty or not set" } else { hint };
        self.problem(field.node.at, format!("`{}` is empty", field.path), hint);
    }

    pub fn boolean(&mut self, field: &Field<'_>) -> Option<bool> {
        let value = match &field.node.value {
            Value::Scalar(scalar) => words::boolean(&scalar.text),
            _ => None,
        };
        if value.is_none() {
            self.mismatch(field, "true or false");
        }
        value
    }

    /// A whole number, perhaps quoted, at least `min` and at most `max`.
    pub fn whole(&mut self, field: &Field<'_>, min: i64, max: i64) -> Option<i64> {
        let value = match &field.node.value {
            Value::Scalar(scalar) => words::whole::<i64>(&scalar.text),
            _ => None,
        };
        if value.is_none() {
            self.mismatch(field, "a whole number");
        }
        let value = value?;
        if !(min..=max).contains(&value) {
            self.problem(field.node.at, format!("`{}`: {value} is not between {min} and {max}", field.path), "");
            return None;
        }
        Some(value)
    }

    /// Parses a scalar with `read`, such as a duration parser. Its error becomes the hint.
    pub fn word<T>(
        &mut self,
        field: &Field<'_>,
        expected: &str,
        read: impl FnOnce(&Scalar) -> Result<T, String>,
    ) -> Option<T> {
        let scalar = self.scalar(field, expected)?;
        match read(scalar) {
            Ok(value) => Some(value),
            Err(mut hint) => {
                let mut found = format!("found {}", field.node.describe());
                if let Some(name) = self.variables.emptied.get(&field.node.at) {
                    found = format!("but the variable `{name}` is not set");
                    hint = match self.sources.stored() {
                        Some(stored) => stored.hint_to_set_plain(name),
                        None => "set it in the shell or in `.env`, or with `ctl env set --plain NAME=VALUE`".into(),
                    };
                }
                self.problem(field.node.at, format!("`{}`: expected {expected}, {found}", field.path), &hint);
                None
            }
        }
    }

    pub fn duration_ms(&mut self, field: &Field<'_>) -> Option<u64> {
        self.word(field, "a duration", |s| words::duration_ms(&s.text))
    }

    /// A duration that is not 0.
    pub fn timeout_ms(&mut self, field: &Field<'_>) -> Option<u64> {
        self.word(field, "a duration above 0", |s| match words::duration_ms(&s.text)? {
            0 => Err("use a longer duration, or remove the key".to_owned()),
            ms => Ok(ms),
        })
    }

    /// A whole number from 0 to `max`.
    pub fn count(&mut self, field: &Field<'_>, max: u32) -> Option<u32> {
        self.whole(field, 0, max.into())?.try_into().ok()
    }

    pub fn permission_bits(&mut self, field: &Field<'_>) -> Option<u32> {
        self.word(field, "permission bits", |s| words::mode(&s.text, s.kind() == ScalarKind::Number))
    }

    pub fn list<'n>(&mut self, field: &Field<'n>) -> Option<Vec<Field<'n>>> {
        self.list_or(field, "a list")
    }

    /// Like `list`, with a custom description of the `expected` type for the error.
    pub fn list_or<'n>(&mut self, field: &Field<'n>, expected: &str) -> Option<Vec<Field<'n>>> {
        let Value::List(items) = &field.node.value else {
            self.mismatch(field, expected);
            return None;
        };
        let item =
            |(index, node): (usize, &'n Node)| Field { path: format!("{}[{index}]", field.path), at: node.at, node };
        Some(items.iter().enumerate().map(item).collect())
    }

    /// A list of strings, with source positions.
    pub fn text_list(&mut self, field: &Field<'_>) -> Option<Vec<(String, Mark)>> {
        let Value::List(items) = &field.node.value else {
            self.mismatch(field, "a list");
            return None;
        };
        let texts = items.iter().enumerate();
        Some(texts.filter_map(|(index, item)| Some((self.item(field, index, item)?.to_owned(), item.at))).collect())
    }

    /// A list item as a string. Builds the item's path only if there is an error.
    fn item<'n>(&mut self, field: &Field<'_>, index: usize, node: &'n Node) -> Option<&'n str> {
        match &node.value {
            Value::Scalar(scalar) if scalar.kind() == ScalarKind::Text => Some(&scalar.text),
            _ => self.text(&Field { path: format!("{}[{index}]", field.path), at: node.at, node }),
        }
    }

    pub fn map<'n>(&mut self, field: &Field<'n>) -> Option<Fields<'n>> {
        self.map_or(field, "a map")
    }

    /// Like `map`, with a custom description of the `expected` type for the error.
    pub fn map_or<'n>(&mut self, field: &Field<'n>, expected: &str) -> Option<Fields<'n>> {
        let Value::Map(entries) = &field.node.value else {
            self.mismatch(field, expected);
            return None;
        };
        Some(Fields::of(field, entries, self.record.clone()))
    }

    /// A map of names to scalars, or a list of `NAME=value`. A name without a value has `None`.
    pub fn pairs(&mut self, field: &Field<'_>) -> Vec<(String, Option<String>, Mark)> {
        match &field.node.value {
            Value::Map(entries) => entries.iter().filter_map(|entry| self.pair(field, entry)).collect(),
            _ => self.listed_pairs(field),
        }
    }

    fn pair(&mut self, field: &Field<'_>, entry: &Entry) -> Option<(String, Option<String>, Mark)> {
        let value = match &entry.value.value {
            Value::Null => None,
            Value::Scalar(scalar) => Some(scalar.text.clone()),
            _ => {
                let path = format!("{}.{}", field.path, shorten(&entry.key));
                self.mismatch(&Field { path, at: entry.at, node: &entry.value }, "a string, a number or a boolean");
                return None;
            }
        };
        Some((entry.key.clone(), value, entry.at))
    }

    fn listed_pairs(&mut self, field: &Field<'_>) -> Vec<(String, Option<String>, Mark)> {
        let Value::List(items) = &field.node.value else {
            self.mismatch(field, "a map or a list");
            return Vec::new();
        };
        let mut seen: BTreeSet<&str> = BTreeSet::new();
        let mut pairs = Vec::new();
        for (index, item) in items.iter().enumerate() {
            let Some(text) = self.item(field, index, item) else { continue };
            let (name, value) = match text.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (text, None),
            };
            if !seen.insert(name) {
                let message = format!("`{}` appears twice in `{}`: the last value is used", shorten(name), field.path);
                self.notice(NoticeKind::DuplicateEntry, item.at, message);
            }
            pairs.push((name.to_owned(), value, item.at));
        }
        pairs
    }

    /// Parses labels. A missing value is empty; the prefix `wherry.` is reserved.
    pub fn labels(&mut self, field: &Field<'_>) -> BTreeMap<String, String> {
        let mut labels = BTreeMap::new();
        for (name, value, at) in self.pairs(field) {
            if name.is_empty() {
                self.problem(at, format!("a label of `{}` has no name", field.path), "");
            } else if name.starts_with("wherry.") {
                self.reserved_label(at, &name);
            } else {
                if name.starts_with(own_keys::EXTENSION) {
                    let advice = "Wherry reads its settings from the key `x-wherry`, outside `labels`";
                    let text = format!("`{}` is only a label here: {advice}", shorten(&name));
                    self.notice(NoticeKind::MisplacedSetting, at, text);
                }
                labels.insert(name, value.unwrap_or_default());
            }
        }
        labels
    }

    /// Reports a label with the reserved prefix.
    pub fn reserved_label(&mut self, at: Mark, name: &str) {
        let message = format!("the label `{}` is reserved", shorten(name));
        self.problem(at, message, "labels that begin with `wherry.` are set by Wherry itself");
    }

    /// Reports a reference to an undeclared name, suggesting a similar `known` one.
    pub fn undefined<'w>(
        &mut self,
        at: Mark,
        what: &str,
        name: &str,
        declare: &str,
        known: impl IntoIterator<Item = &'w str>,
    ) {
        let hint = match self.suggest(name, known) {
            Some(meant) => format!("did you mean `{meant}`?"),
            None => declare.to_owned(),
        };
        self.problem(at, format!("there is no {what} `{}`", shorten(name)), &hint);
    }

    /// A non-empty string that passes `is_good`; `expected` describes it for the error.
    pub fn text_of_form(
        &mut self,
        field: &Field<'_>,
        expected: &str,
        is_good: impl Fn(&str) -> bool,
    ) -> Option<String> {
        let text = self.filled_text(field)?;
        if !is_good(text) {
            self.mismatch(field, expected);
            return None;
        }
        Some(text.to_owned())
    }

    /// `command` or `entrypoint`: a list as it is, a string split as a shell would split it.
    pub fn command(&mut self, field: &Field<'_>) -> Option<Vec<String>> {
        if let Value::List(_) = field.node.value {
            return Some(self.text_list(field)?.into_iter().map(|(text, _)| text).collect());
        }
        let Value::Scalar(_) = field.node.value else {
            self.mismatch(field, "a string or a list");
            return None;
        };
        let text = self.text(field)?;
        match words::split_command(text) {
            Ok(split) => {
                if let Some(character) = split.shell_character {
                    let message = format!(
                        "`{}` does not run in a shell, so `{character}` is passed to the program \
                         literally; to use a shell, write [\"sh\", \"-c\", \"...\"]",
                        field.path
                    );
                    self.notice(NoticeKind::LikelyMistake, field.at, message);
                }
                Some(split.words)
            }
            Err(why) => {
                self.problem(
                    field.node.at,
                    format!("`{}` {why}", field.path),
                    "close the quote, or write the command as a list",
                );
                None
            }
        }
    }
}

impl Fields<'_> {
    /// Reports each key that was not consumed. `not_yet`: valid Compose keys that we do not support, with hints.
    pub fn finish(self, cx: &mut Context<'_>, not_yet: &[(&'static str, &'static str)]) {
        #[cfg(test)]
        crate::tests::own_schema::note_finished(&self.path, not_yet);
        for (index, entry) in self.entries.iter().enumerate() {
            let key = entry.key.as_str();
            if self.asked.contains(&key) {
                continue;
            }
            let is_extension = key.starts_with("x-");
            if cx.is_full() && !is_extension {
                cx.leave_out();
                continue;
            }
            let path = self.field(entry).path;
            self.record.note(|| path.clone(), entry.at);
            if is_extension {
                if let Some(advice) = own_keys::advice(entry, &self.path, &self.asked) {
                    cx.notice(NoticeKind::MisplacedSetting, entry.at, format!("`{path}` is ignored: {advice}"));
                }
                continue;
            }
            if let Some((_, hint)) = not_yet.iter().find(|(name, _)| *name == key) {
                cx.problem(entry.at, format!("`{path}` is not supported"), hint);
                continue;
            }
            let known = self.asked.iter().copied().chain(not_yet.iter().map(|(name, _)| *name));
            let follows_comma = self.entries[..index].last().is_some_and(|before| before.at.line == entry.at.line);
            let hint = match cx.suggest(key, known) {
                _ if follows_comma && entry.value.value == Value::Null && !key.contains(':') => {
                    "a comma ends a value within `{...}`; if this is part of the value before it, put that value in quotes".into()
                }
                Some(meant) => format!("did you mean `{meant}`?"),
                None => own_keys::hint(key, &self.path, &self.asked),
            };
            cx.problem(entry.at, format!("unknown key `{path}`"), &hint);
        }
    }
}
