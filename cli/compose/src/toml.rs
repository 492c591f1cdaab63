//! Reads TOML into the same tree as YAML. Traefik's configuration comes in either.

use std::ops::Range;

use toml_edit::{Document, Item, TableLike};

use crate::tree::{Entry, Fault, Mark, Node, Scalar, Value};

pub fn parse(text: &str, file: u16) -> Result<Node, Fault> {
    let starts = std::iter::once(0).chain(text.match_indices('\n').map(|(at, _)| at + 1));
    let lines = Lines { file, starts: starts.collect() };
    match Document::parse(text) {
        Ok(document) => Ok(lines.item(document.as_item(), lines.mark(None))),
        Err(error) => {
            Err(Fault::new(lines.mark(error.span()), format!("the file is not valid TOML: {}", error.message()), ""))
        }
    }
}

struct Lines {
    file: u16,
    /// The offset of each line.
    starts: Vec<usize>,
}

impl Lines {
    /// The column counts bytes.
    fn mark(&self, span: Option<Range<usize>>) -> Mark {
        let offset = span.map_or(0, |span| span.start);
        let line = self.starts.partition_point(|start| *start <= offset);
        Mark { file: self.file, line: line as u32, col: (offset - self.starts[line - 1] + 1) as u32 }
    }

    fn item(&self, item: &Item, at: Mark) -> Node {
        match item {
            Item::None => Node::new(at, Value::Null),
            Item::Value(value) => self.value(value, at),
            Item::Table(table) => self.table(table, at),
            Item::ArrayOfTables(tables) => {
                Node::new(at, Value::List(tables.iter().map(|t| self.table(t, at)).collect()))
            }
        }
    }

    fn table(&self, table: &dyn TableLike, at: Mark) -> Node {
        let entries = table.iter().map(|(key, item)| {
            let at = self.mark(table.key(key).and_then(toml_edit::Key::span));
            Entry { key: key.to_owned(), at, value: self.item(item, at) }
        });
        Node::new(at, Value::Map(entries.collect()))
    }

    fn value(&self, value: &toml_edit::Value, at: Mark) -> Node {
        use toml_edit::Value::{Array, Boolean, Datetime, Float, InlineTable, Integer, String};
        let text = match value {
            Array(items) => return Node::new(at, Value::List(items.iter().map(|item| self.value(item, at)).collect())),
            InlineTable(table) => return self.table(table, at),
            String(text) => text.value().clone(),
            Integer(number) => number.value().to_string(),
            Float(number) => number.value().to_string(),
            Boolean(flag) => flag.value().to_string(),
            Datetime(time) => time.value().to_string(),
        };
        Node::new(at, Value::Scalar(Scalar { text, plain: false, substituted: false }))
    }
}
