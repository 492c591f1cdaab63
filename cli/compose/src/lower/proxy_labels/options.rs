//! The labels of one router, service or middleware, taken one by one, so that none can be overlooked.

use std::collections::BTreeMap;
use std::str::FromStr;

use proto_model::route::comma_list;

use crate::tree::Mark;

pub struct Label {
    pub key: String,
    pub value: String,
    pub at: Mark,
}

#[derive(Clone)]
pub struct Refusal {
    pub at: Mark,
    pub why: String,
}

impl Label {
    pub fn refusal(&self, why: &str) -> Refusal {
        Refusal { at: self.at, why: format!("`{:.200}`: {why}", self.key) }
    }

    pub fn unsupported(&self) -> Refusal {
        self.refusal(
            "Wherry's gateway does not support this setting or its value; replace it with one that \
         docs/guides/gateway.md lists",
        )
    }
}

#[derive(Clone)]
pub struct Options<'a> {
    /// For refusals that concern no single label.
    pub first: &'a Label,
    /// By the rest of their keys, in lower case.
    labels: BTreeMap<String, &'a Label>,
    /// What is wrong with the labels as a whole.
    flaw: Option<Refusal>,
}

impl<'a> Options<'a> {
    pub fn new(first: &'a Label) -> Options<'a> {
        Options { first, labels: BTreeMap::new(), flaw: None }
    }

    pub fn add(&mut self, key: &str, label: &'a Label) {
        if self.labels.insert(key.to_ascii_lowercase(), label).is_some_and(|earlier| earlier.value != label.value) {
            self.refuse(label.refusal("this setting appears twice with different values; remove one"));
        }
    }

    /// Makes `finish` fail.
    pub fn refuse(&mut self, refusal: Refusal) {
        self.flaw = Some(refusal);
    }

    /// Whether a key is this word, or begins with it and a dot.
    pub fn has(&self, word: &str) -> bool {
        self.labels.keys().any(|key| key.split('.').next() == Some(word))
    }

    pub fn take(&mut self, key: &str) -> Option<&'a Label> {
        self.labels.remove(key)
    }

    /// Those whose keys begin so, by the rest of their keys.
    pub fn take_below(&mut self, start: &str) -> Vec<(String, &'a Label)> {
        let taken = self.labels.extract_if(.., |key, _| key.starts_with(start));
        taken.map(|(key, label)| (key[start.len()..].to_owned(), label)).collect()
    }

    /// Takes the first key's first word off all keys that have it, and returns that word.
    pub fn enter(&mut self) -> String {
        let word = self.labels.keys().next().and_then(|key| key.split('.').next()).unwrap_or_default().to_owned();
        self.take_below(&format!("{word}.")).into_iter().for_each(|(key, label)| self.add(&key, label));
        word
    }

    /// Takes a label only with a value that means what the gateway does anyway.
    pub fn accept(&mut self, key: &str, values: &[&str]) -> bool {
        let fits = self.labels.get(key).is_some_and(|label| values.iter().any(|v| label.value.eq_ignore_ascii_case(v)));
        fits && self.take(key).is_some()
    }

    pub fn text(&mut self, key: &str) -> Option<String> {
        self.take(key).map(|label| label.value.clone())
    }

    pub fn required(&mut self, key: &str) -> Result<String, Refusal> {
        self.text(key).ok_or_else(|| self.first.refusal(&format!("`{key}` is missing")))
    }

    pub fn list(&mut self, key: &str) -> Vec<String> {
        comma_list(&self.text(key).unwrap_or_default())
    }

    /// Another value than true or false stays, and is refused at the end.
    pub fn flag(&mut self, key: &str) -> bool {
        !self.accept(key, &["false", "0"]) && self.accept(key, &["true", "1"])
    }

    pub fn number<T: FromStr>(&mut self, key: &str) -> Result<Option<T>, Refusal> {
        self.take(key)
            .map(|label| {
                label
                    .value
                    .trim()
                    .parse()
                    .map_err(|_| label.refusal("the value is not a whole number, or is out of range"))
            })
            .transpose()
    }

    pub fn finish(self) -> Result<(), Refusal> {
        self.flaw.or(self.labels.values().next().map(|label| label.unsupported())).map_or(Ok(()), Err)
    }
}
