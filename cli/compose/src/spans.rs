//! Maps field paths to source positions, so that an error from the server can point at a manifest line.
//!
//! Holds no values. Built by `load`, used by the commands.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::problem::Position;
use super::tree::{Mark, Node, Value};

/// Maximum fields recorded; more than a manifest within the other limits has.
const SPANS_KEPT: usize = 50_000;
/// Levels of nesting remembered: `services.web.deploy.resources.limits.memory` has six.
const DEPTH: usize = 8;
const PATH_MAX_BYTES: usize = 256;

/// Source positions by field path, such as `services.web.ports[0]`.
#[derive(Debug, Clone, Default)]
pub struct Spans {
    files: Vec<Arc<str>>,
    marks: BTreeMap<String, Mark>,
}

impl Spans {
    /// Indexes a document. `files`: the file names, indexed by `Mark::file`. `implied`: paths that it lacks.
    pub(super) fn of(root: &Node, files: Vec<Arc<str>>, implied: BTreeMap<String, Mark>) -> Spans {
        let mut spans = Spans { files, marks: implied };
        spans.walk(root, "", 0);
        spans
    }

    fn walk(&mut self, node: &Node, path: &str, depth: usize) {
        if depth >= DEPTH {
            return;
        }
        match &node.value {
            Value::Map(entries) => {
                for entry in entries {
                    let dot = if path.is_empty() { "" } else { "." };
                    self.remember(format!("{path}{dot}{}", entry.key), entry.at, &entry.value, depth);
                }
            }
            Value::List(items) => {
                for (index, item) in items.iter().enumerate() {
                    self.remember(format!("{path}[{index}]"), item.at, item, depth);
                }
            }
            Value::Null | Value::Scalar(_) => {}
        }
    }

    fn remember(&mut self, path: String, at: Mark, below: &Node, depth: usize) {
        if path.len() > PATH_MAX_BYTES || self.marks.len() >= SPANS_KEPT {
            return;
        }
        self.walk(below, &path, depth + 1);
        self.marks.insert(path, at);
    }

    /// The position of a field or, if the manifest does not contain it, of its nearest ancestor.
    pub fn locate(&self, field: &str) -> Option<Position> {
        let mut path = field;
        loop {
            if let Some(mark) = self.marks.get(path).or_else(|| self.of_job(path)) {
                return Some(self.position(mark));
            }
            path = &path[..path.rfind(['.', '['])?];
        }
    }

    /// To the servers, a job is a service.
    fn of_job(&self, path: &str) -> Option<&Mark> {
        let below = path.strip_prefix("services.")?.replace(".deploy.placement", ".x-wherry.placement");
        self.marks.get(&format!("jobs.{below}"))
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, Position)> {
        self.marks.iter().map(move |(path, mark)| (path.as_str(), self.position(mark)))
    }

    fn position(&self, mark: &Mark) -> Position {
        let file = self.files.get(usize::from(mark.file)).cloned().unwrap_or_default();
        Position { file, line: mark.line, col: mark.col }
    }
}
