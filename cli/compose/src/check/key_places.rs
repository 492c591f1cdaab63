//! Maps the source positions of errors and notices to key paths.
//!
//! Stores paths only for the requested positions, as a manifest may have 100,000 values. Called by `check`.

use std::collections::BTreeMap;

use super::super::tree::{Mark, Node, Value, push_short};
use super::{Place, SECTIONS};

#[derive(Default)]
pub(super) struct KeyPlaces {
    /// For each requested position: the last node position up to it, and after the previous request, with its paths.
    asked: BTreeMap<Place, Option<(Place, Vec<String>)>>,
}

// === impl KeyPlaces ===

impl KeyPlaces {
    pub(super) fn asked_at(places: impl Iterator<Item = Place>) -> KeyPlaces {
        KeyPlaces { asked: places.map(|place| (place, None)).collect() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.asked.is_empty()
    }

    /// Records that the node with this `path` starts at `at`.
    pub(super) fn stands(&mut self, at: Place, path: &str) {
        let Some((_, found)) = self.asked.range_mut(at..).next() else { return };
        match found {
            Some((last, _)) if *last > at => {}
            Some((last, paths)) if *last == at => {
                if !paths.iter().any(|p| p == path) {
                    paths.push(path.to_owned());
                }
            }
            _ => *found = Some((at, vec![path.to_owned()])),
        }
    }

    /// Records all descendants of `node`, whose own path is `path`.
    pub(super) fn walk(&mut self, node: &Node, path: &mut String, place: &dyn Fn(Mark) -> Place) {
        let length = path.len();
        match &node.value {
            Value::Map(entries) => {
                let is_section = SECTIONS.contains(&path.as_str());
                for entry in entries {
                    path.push_str(if length == 0 { "" } else { "." });
                    push_short(path, &entry.key);
                    self.stands(place(entry.at), path);
                    let is_extension = entry.key.starts_with("x-") && entry.key != "x-wherry";
                    // Skip `x-` extensions: they matter only as anchors, which are checked where they are used.
                    if !is_extension || is_section {
                        self.value(&entry.value, path, place);
                    }
                    path.truncate(length);
                }
            }
            Value::List(items) => {
                for (index, item) in items.iter().enumerate() {
                    path.push_str(&format!("[{index}]"));
                    self.stands(place(item.at), path);
                    self.walk(item, path, place);
                    path.truncate(length);
                }
            }
            Value::Null | Value::Scalar(_) => {}
        }
    }

    /// Records a key's value. A block map starts at its first key, and that position is left to the key.
    fn value(&mut self, value: &Node, path: &mut String, place: &dyn Fn(Mark) -> Place) {
        let first = match &value.value {
            Value::Map(entries) => entries.first().map(|e| e.at),
            _ => None,
        };
        if first != Some(value.at) {
            self.stands(place(value.at), path);
        }
        self.walk(value, path, place);
    }

    /// The paths that start exactly at `place`.
    pub(super) fn at(&self, place: Place) -> &[String] {
        match self.asked.get(&place) {
            Some(Some((at, paths))) if *at == place => paths,
            _ => &[],
        }
    }

    /// The paths at `place`, or else at the nearest earlier position in the same file.
    pub(super) fn near(&self, place: Place) -> &[String] {
        match self.asked.range(..=place).rev().find_map(|(_, found)| found.as_ref()) {
            Some((at, paths)) if at.0 == place.0 => paths,
            _ => &[],
        }
    }
}
