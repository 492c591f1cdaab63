//! YAML text to a spanned tree, within limits: size, depth, one document, no key twice, a budget for aliases.
//!
//! Never knows what a manifest means. Called by `load`; the only file that knows the YAML parser.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};

use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError, Span, Tag};
use proto_model::limits::{MANIFEST_MAX_BYTES, MANIFEST_MAX_DEPTH};

use super::encoding::mark_after;
use super::tree::{Entry, Fault, Mark, Merging, Node, Scalar, Value, shorten};
use super::typography::plain_quote;

/// Limit on nodes copied by aliases in one file, against "billion laughs" input. Far above any real manifest.
const ALIAS_MAX_NODES: usize = 20_000;
/// Bytes of text that aliases may copy in one file.
const ALIAS_MAX_BYTES: usize = 4 << 20;

/// Parses one YAML document; `None` if it is empty. `file` is the index to put in its positions.
pub fn parse(text: &str, file: u16) -> Result<Option<Node>, Fault> {
    check(text)?;
    let mut builder = Builder { file, ..Builder::default() };
    // As under Compose, a block of text gets no line feed that the file does not have.
    let options = granit_parser::options! { block_scalar_eof_without_line_feed: true };
    for next in Parser::new_from_str_with_options(text, options) {
        let (event, span) = next.map_err(|e| scan_fault(text, &e))?;
        builder.take(event, span)?;
    }
    Ok(builder.root.filter(|node| node.value != Value::Null))
}

/// Rejects oversized input and control characters before parsing.
fn check(text: &str) -> Result<(), Fault> {
    if text.len() > MANIFEST_MAX_BYTES {
        let message = format!("the file has {} bytes, but at most {MANIFEST_MAX_BYTES} are allowed", text.len());
        return Err(Fault::new(
            Mark::default(),
            message,
            "move long text values into separate files, and list those files under `configs:`",
        ));
    }
    let is_junk = |c: char| (c.is_control() && !matches!(c, '\t' | '\n' | '\r' | '\u{85}')) || c == '\u{feff}';
    if let Some(at) = text.find(is_junk) {
        let code = text[at..].chars().next().map_or(0, u32::from);
        let message = format!("the control character U+{code:04X} is not allowed in YAML");
        return Err(Fault::new(mark_after(&text[..at]), message, "check that this is a text file"));
    }
    Ok(())
}

/// Converts a 0-based index to a 1-based number.
fn count(n: usize) -> u32 {
    u32::try_from(n).unwrap_or(u32::MAX).saturating_add(1)
}

fn scan_fault(text: &str, error: &ScanError) -> Fault {
    let at = Mark {
        line: u32::try_from(error.marker().line()).unwrap_or(u32::MAX).max(1),
        col: count(error.marker().col()),
        ..Mark::default()
    };
    if *error.kind() == ErrorKind::RecursionLimitExceeded {
        return too_deep(at);
    }
    if let Some(tab) = tab_near(text, at.line) {
        return Fault::new(tab, "YAML does not allow tabs for indentation", "use spaces");
    }
    if let Some(first) = reserved_start(text, at) {
        let message = format!("in YAML, a value without quotes cannot begin with \"{first}\"");
        return Fault::new(at, message, "put the value in quotes");
    }
    if *error.kind() == ErrorKind::UnknownAnchor {
        return Fault::new(
            at,
            "this alias refers to an anchor that is not defined earlier in the file",
            "define the anchor with `&NAME` before you use the alias",
        );
    }
    let is_quote = *error.kind() == ErrorKind::UnclosedQuotedScalar;
    let hint = match is_quote.then(|| turned_quote_before(text, at.line)).flatten() {
        Some((line, quote)) => {
            format!("an editor turned a quote on line {line} into {quote}: replace it with a plain quote")
        }
        None => plain_hint(error.kind()).to_owned(),
    };
    Fault::new(at, format!("this is not valid YAML: {}", plain_words(error)), &hint)
}

/// The first character of the value at `at`, if YAML reserves it, as in `@daily` and `*/15`. `*name` is meant as an alias.
fn reserved_start(text: &str, at: Mark) -> Option<char> {
    let mut rest = text.lines().nth(at.line as usize - 1)?.chars().skip(at.col as usize - 1);
    let (first, is_name) = (rest.next()?, rest.next().is_some_and(|c| c.is_alphanumeric() || c == '_'));
    (at.col > 1 && (matches!(first, '@' | '%' | '`') || first == '*' && !is_name)).then_some(first)
}

/// The last typographic quote up to `line`, a likely cause of an unclosed string.
fn turned_quote_before(text: &str, line: u32) -> Option<(u32, char)> {
    let lines = (1..=line).zip(text.lines());
    lines.filter_map(|(number, text)| Some((number, text.chars().rfind(|c| plain_quote(*c).is_some())?))).last()
}

fn plain_words(error: &ScanError) -> String {
    match error.kind() {
        ErrorKind::MappingValueNotAllowed | ErrorKind::InvalidColonPlacement => "a `:` is not allowed here".into(),
        ErrorKind::SimpleKeyExpected | ErrorKind::InvalidSimpleKey => {
            "a key must be followed by `:` on the same line".into()
        }
        ErrorKind::UnclosedQuotedScalar => "a quote is not closed".into(),
        ErrorKind::InvalidIndentation => "the indentation does not match any earlier line".into(),
        ErrorKind::ExpectedBlockMappingKey => "a key is expected here".into(),
        ErrorKind::ExpectedBlockSequenceEntry => "a `- ` is expected here".into(),
        ErrorKind::ExpectedFlowMappingSeparator => "a `,` or a `}` is expected here".into(),
        ErrorKind::ExpectedFlowSequenceSeparator => "a `,` or a `]` is expected here".into(),
        ErrorKind::UnclosedFlowCollection { open } => format!("a `{open}` is not closed"),
        ErrorKind::MismatchedFlowCollectionEnd { open, close } => format!("a `{open}` is closed by `{close}`"),
        ErrorKind::MisplacedFlowCollectionEnd => "a closing bracket has no matching opening bracket".into(),
        _ => error.info(),
    }
}

fn plain_hint(kind: &ErrorKind) -> &'static str {
    match kind {
        ErrorKind::MappingValueNotAllowed => {
            "check the indentation, and put quotes around any value that contains `: `"
        }
        ErrorKind::InvalidColonPlacement => "check the earlier lines for an unclosed bracket or quote",
        ErrorKind::SimpleKeyExpected | ErrorKind::InvalidSimpleKey => "write `key: value`",
        ErrorKind::ExpectedBlockMappingKey | ErrorKind::ExpectedBlockSequenceEntry | ErrorKind::InvalidIndentation => {
            "all keys of a map, and all items of a list, must start in the same column"
        }
        _ => "",
    }
}

/// The tab that indents the given line or the one before it, if there is one.
fn tab_near(text: &str, line: u32) -> Option<Mark> {
    let first = line.saturating_sub(1).max(1);
    (first..=line).find_map(|number| {
        let content = text.lines().nth(number as usize - 1)?;
        let indent = content.len() - content.trim_start_matches([' ', '\t']).len();
        let tab = content[..indent].find('\t')?;
        Some(Mark { line: number, col: count(tab), ..Mark::default() })
    })
}

fn too_deep(at: Mark) -> Fault {
    Fault::new(at, format!("the YAML is nested deeper than {MANIFEST_MAX_DEPTH} levels"), "")
}

/// The size of a subtree, for the limits on alias and `extends` expansion.
#[derive(Debug, Default, Clone, Copy)]
pub struct Weight {
    pub nodes: usize,
    /// Bytes of keys and texts.
    pub bytes: usize,
    pub depth: usize,
}

/// The size of a value and all below it.
pub fn weigh(node: &Node) -> Weight {
    let mut sum = Weight { nodes: 1, bytes: 0, depth: 0 };
    let mut add = |child: Weight, key_bytes: usize| {
        sum.nodes += child.nodes;
        sum.bytes += child.bytes + key_bytes;
        sum.depth = sum.depth.max(child.depth + 1);
    };
    match &node.value {
        Value::Null => {}
        Value::Scalar(s) => sum.bytes = s.text.len(),
        Value::List(items) => items.iter().for_each(|item| add(weigh(item), 0)),
        Value::Map(entries) => entries.iter().for_each(|e| add(weigh(&e.value), e.key.len())),
    }
    sum
}

/// A list or map that is still being parsed.
struct Open {
    at: Mark,
    anchor: usize,
    merging: Merging,
    content: Content,
}

enum Content {
    List(Vec<Node>),
    Map { entries: Entries, key: Option<(String, Mark, bool)>, merges: Vec<Node> },
}

#[derive(Default)]
struct Builder {
    file: u16,
    open: Vec<Open>,
    anchors: HashMap<usize, (Node, Weight)>,
    copied: Weight,
    documents: usize,
    root: Option<Node>,
}

impl Builder {
    fn take(&mut self, event: Event<'_>, span: Span) -> Result<(), Fault> {
        let line = u32::try_from(span.start.line()).unwrap_or(u32::MAX).max(1);
        let at = Mark { file: self.file, line, col: count(span.start.col()) };
        match event {
            Event::DocumentStart { .. } => self.start_document(at),
            Event::Scalar { value, style, anchor_id, tag, .. } => {
                let (is_string, merging) = meaning(at, tag.as_deref())?;
                let plain = matches!(style, ScalarStyle::Plain { .. }) && !is_string;
                self.finish_node(Node { merging, ..scalar(value.into_owned(), plain, at) }, anchor_id, plain)
            }
            Event::SequenceStart { anchor_id: anchor, tag, .. } => {
                let (_, merging) = meaning(at, tag.as_deref())?;
                self.start(Open { at, anchor, merging, content: Content::List(Vec::new()) })
            }
            Event::MappingStart { anchor_id: anchor, tag, .. } => {
                let (_, merging) = meaning(at, tag.as_deref())?;
                let (entries, key, merges) = Default::default();
                self.start(Open { at, anchor, merging, content: Content::Map { entries, key, merges } })
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.close(),
            Event::Alias { anchor_id, .. } => self.alias(anchor_id, at),
            _ => Ok(()),
        }
    }

    fn start_document(&mut self, at: Mark) -> Result<(), Fault> {
        self.documents += 1;
        if self.documents > 1 {
            return Err(Fault::new(
                at,
                "a second YAML document begins here",
                "keep one document per file, without a second `---`",
            ));
        }
        Ok(())
    }

    fn start(&mut self, open: Open) -> Result<(), Fault> {
        if self.open.len() >= MANIFEST_MAX_DEPTH {
            return Err(too_deep(open.at));
        }
        self.open.push(open);
        Ok(())
    }

    fn close(&mut self) -> Result<(), Fault> {
        let Some(Open { at, anchor, merging, content }) = self.open.pop() else { return Ok(()) };
        let value = match content {
            Content::List(items) => Value::List(items),
            Content::Map { mut entries, merges, .. } => {
                for merge in merges {
                    merge_into(&mut entries, merge)?;
                }
                Value::Map(entries.all)
            }
        };
        self.finish_node(Node { at, value, merging }, anchor, false)
    }

    fn alias(&mut self, id: usize, at: Mark) -> Result<(), Fault> {
        let Some((node, weight)) = self.anchors.get(&id) else {
            return Err(Fault::new(at, "this alias is inside the value it refers to", "aliases cannot be recursive"));
        };
        if self.open.len() + weight.depth > MANIFEST_MAX_DEPTH {
            return Err(too_deep(at));
        }
        self.copied.nodes += weight.nodes;
        self.copied.bytes += weight.bytes;
        if self.copied.nodes > ALIAS_MAX_NODES || self.copied.bytes > ALIAS_MAX_BYTES {
            let message =
                format!("YAML aliases expand to more than {ALIAS_MAX_NODES} values or {ALIAS_MAX_BYTES} bytes");
            return Err(Fault::new(at, message, "use fewer nested `*aliases`"));
        }
        let node = node.clone();
        self.finish_node(node, 0, false)
    }

    fn finish_node(&mut self, node: Node, anchor: usize, plain: bool) -> Result<(), Fault> {
        if anchor > 0 {
            let weight = weigh(&node);
            self.anchors.insert(anchor, (node.clone(), weight));
        }
        match self.open.last_mut() {
            None => self.root = Some(node),
            Some(Open { content: Content::List(items), .. }) => push(items, node),
            Some(Open { content: Content::Map { entries, key, merges }, .. }) => match key.take() {
                None => *key = Some(map_key(node, plain)?),
                Some((text, _, true)) if text == "<<" => merges.push(node),
                Some((text, at, _)) => add_entry(entries, text, at, node)?,
            },
        }
        Ok(())
    }
}

fn scalar(text: String, plain: bool, at: Mark) -> Node {
    let is_null = plain && matches!(text.as_str(), "" | "~" | "null" | "Null" | "NULL");
    let value = if is_null { Value::Null } else { Value::Scalar(Scalar { text, plain, substituted: false }) };
    Node::new(at, value)
}

fn map_key(node: Node, plain: bool) -> Result<(String, Mark, bool), Fault> {
    match node.value {
        Value::Scalar(s) => Ok((s.text, node.at, plain)),
        _ => Err(Fault::new(node.at, format!("a key must be text, found {}", node.describe()), "")),
    }
}

fn add_entry(entries: &mut Entries, key: String, at: Mark, mut value: Node) -> Result<(), Fault> {
    if let Some(first) = entries.find(&key) {
        let message =
            format!("`{}` is written twice: on line {} and on line {}", shorten(&key), first.at.line, at.line);
        return Err(Fault::new(at, message, "remove one of the duplicate keys"));
    }
    if value.value == Value::Null {
        value.at = at;
    }
    entries.push(Entry { key, at, value });
    Ok(())
}

/// Applies the YAML 1.1 merge key `<<`: explicit keys win, and earlier maps win over later ones.
fn merge_into(entries: &mut Entries, source: Node) -> Result<(), Fault> {
    match source.value {
        Value::Map(more) => {
            for entry in more {
                if entries.find(&entry.key).is_none() {
                    entries.push(entry);
                }
            }
            Ok(())
        }
        Value::List(sources) if sources.iter().all(|s| matches!(s.value, Value::Map(_))) => {
            sources.into_iter().try_for_each(|s| merge_into(entries, s))
        }
        _ => {
            let message = format!("`<<` expects a map or a list of maps, found {}", source.describe());
            Err(Fault::new(source.at, message, "write `<<: *anchor`"))
        }
    }
}

/// Maps up to this size use a linear search.
const FEW: usize = 16;

/// The entries of a map being parsed, with fast duplicate detection that does not copy the keys.
#[derive(Default)]
struct Entries {
    all: Vec<Entry>,
    /// Hashes of all keys, once there are more than a few.
    hashes: HashSet<u64>,
    hasher: RandomState,
}

// === impl Entries ===

impl Entries {
    fn find(&self, key: &str) -> Option<&Entry> {
        let may_be_there = self.hashes.is_empty() || self.hashes.contains(&self.hasher.hash_one(key));
        self.all.iter().filter(|_| may_be_there).find(|entry| entry.key == key)
    }

    fn push(&mut self, entry: Entry) {
        if !self.hashes.is_empty() {
            self.hashes.insert(self.hasher.hash_one(&entry.key));
        } else if self.all.len() == FEW {
            let keys = self.all.iter().chain([&entry]).map(|e| self.hasher.hash_one(&e.key));
            self.hashes = keys.collect();
        }
        push(&mut self.all, entry);
    }
}

/// Pushes with an initial capacity of 1. Most collections are tiny, so `Vec`'s default of 4 would waste memory.
fn push<T>(all: &mut Vec<T>, one: T) {
    if all.is_empty() {
        all.reserve_exact(1);
    }
    all.push(one);
}

/// Interprets a tag: whether it forces a string, and how the value merges. Accepts only YAML's and Compose's tags.
fn meaning(at: Mark, tag: Option<&Tag>) -> Result<(bool, Merging), Fault> {
    let Some(tag) = tag else { return Ok((false, Merging::Merge)) };
    match tag.core_suffix() {
        Some("str") => return Ok((true, Merging::Merge)),
        Some("int" | "float" | "bool" | "null" | "map" | "seq") => return Ok((false, Merging::Merge)),
        _ => {}
    }
    // `!!merge` is what some programs write before `<<`.
    if tag.suffix_in_namespace("tag:yaml.org,2002:").is_some_and(|name| name == "merge") {
        return Ok((false, Merging::Merge));
    }
    let name = shorten(&tag.original());
    match name.as_str() {
        "!reset" => Ok((false, Merging::Reset)),
        "!override" => Ok((false, Merging::Override)),
        _ => Err(Fault::new(at, format!("the YAML tag `{name}` is not supported here"), "remove the tag")),
    }
}
