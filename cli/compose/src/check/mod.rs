//! `ctl check`: reports each key of a manifest as honoured, translated or refused, with position and messages.
//!
//! Has no rules of its own: it loads the manifest like `load` and attributes the errors and notices to keys.

mod key_places;

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use proto_model::id::ProjectName;

use super::assemble::Assembled;
use super::lower::{self, Lowered};
use super::problem::{Notice, Position, Problem};
use super::tree::{Mark, Node};
use super::{LoadOptions, Loaded, Sources, Spans, assemble};
use crate::context::Context;
use key_places::KeyPlaces;

/// Top-level sections whose keys are user-chosen names.
const SECTIONS: [&str; 6] = ["services", "jobs", "volumes", "networks", "configs", "secrets"];

/// How Wherry treats a manifest key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Support {
    /// The key works as in Compose.
    Honoured,
    /// The key works differently or has no effect; a notice explains.
    Translated,
    /// The key prevents the manifest from being applied.
    Refused,
}

impl Support {
    pub fn as_str(self) -> &'static str {
        match self {
            Support::Honoured => "honoured",
            Support::Translated => "translated",
            Support::Refused => "refused",
        }
    }
}

/// An error or notice attached to a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyVerdict {
    pub text: String,
    pub hint: Option<String>,
}

/// The result for one key, or for an error that belongs to no key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyReport {
    /// Such as `services.web.image`. Empty for errors outside any key (in an env file, say), and if there are too many
    /// errors to attribute.
    pub path: String,
    /// Line 0 means the file as a whole.
    pub at: Position,
    pub verdict: Support,
    pub said: Vec<KeyVerdict>,
}

/// All verdicts about a manifest, in the order of its files.
#[derive(Debug, Clone)]
pub struct CheckReport {
    pub project: Option<ProjectName>,
    pub keys: Vec<KeyReport>,
    /// Notices that belong to no single key.
    pub remarks: Vec<Notice>,
    /// The project, if it can be applied. It has no notices and no positions.
    pub loaded: Option<Loaded>,
    /// The parsed manifest. Freeing a huge one takes as long as checking it, so the caller may leave that to exit.
    pub judged: Rest,
}

/// Owns the parsed manifest, only to defer dropping it.
#[derive(Debug, Clone, Default)]
pub struct Rest {
    _root: Option<Node>,
    _lowered: Option<Box<Lowered>>,
}

impl Rest {
    fn of(assembled: Option<Assembled>, lowered: Option<Lowered>) -> (Option<ProjectName>, Rest) {
        let (root, project) = assembled.map_or((None, None), |a| (Some(a.root), a.name));
        (project, Rest { _root: root, _lowered: lowered.map(Box::new) })
    }
}

impl CheckReport {
    /// The number of keys with this verdict.
    pub fn count(&self, verdict: Support) -> usize {
        self.keys.iter().filter(|key| key.verdict == verdict).count()
    }

    /// Whether `ctl apply` would send the manifest to the server.
    pub fn is_applyable(&self) -> bool {
        self.count(Support::Refused) == 0
    }
}

pub fn check(options: &LoadOptions, sources: &dyn Sources) -> CheckReport {
    let mut cx = Context::new(sources);
    cx.check_all_keys();
    let assembled = assemble::assemble(options, &mut cx);
    let mut lowered = assembled.as_ref().and_then(|a| lower::lower(&a.root, &mut cx, a.name.as_ref()));
    if cx.has_left_out() {
        return wrong_all_over(cx, assembled, lowered);
    }
    let files = FileIndex::of(cx.names());
    let (record, replaced) = (cx.take_record(), std::mem::take(&mut cx.replaced));
    let dir = cx.dir(Mark::default()).to_owned();
    let (relative_paths, external) = (std::mem::take(&mut cx.relative_paths), std::mem::take(&mut cx.external));
    let (variables, label_jobs) = (cx.take_variables(), std::mem::take(&mut cx.label_jobs));
    let (problems, notices) = cx.finish();
    let loaded = lowered.take_if(|_| problems.is_empty()).map(|(spec, blobs, builds)| Loaded {
        spec,
        blobs,
        builds,
        label_jobs,
        dir,
        relative_paths,
        external,
        notices: Vec::new(),
        spans: Spans::default(),
        variables,
    });
    let key_places = key_places(&files, &problems, &notices, &record, assembled.as_ref());
    let mut bench = Bench::new(files, record, key_places);
    for (path, at, by) in replaced {
        bench.replaced(path, at, by);
    }
    problems.into_iter().for_each(|problem| bench.problem(problem));
    let remarks = notices.into_iter().filter_map(|notice| bench.notice(notice)).collect();
    let (project, judged) = Rest::of(assembled, lowered);
    CheckReport { project, keys: bench.rows(), remarks, loaded, judged }
}

/// The report once the error limit is exceeded: just the errors, since per-key verdicts would be unreliable.
fn wrong_all_over(cx: Context<'_>, assembled: Option<Assembled>, lowered: Option<Lowered>) -> CheckReport {
    let (problems, remarks) = cx.finish();
    let keys = problems.into_iter().map(|p| KeyReport {
        path: String::new(),
        at: Position { file: p.path.into(), line: p.line, col: p.col },
        verdict: Support::Refused,
        said: vec![KeyVerdict { text: p.message, hint: p.hint }],
    });
    let (project, judged) = Rest::of(assembled, lowered);
    CheckReport { project, keys: keys.collect(), remarks, loaded: None, judged }
}

/// Finds the key paths at the positions of all errors and notices.
fn key_places(
    files: &FileIndex,
    problems: &[Problem],
    notices: &[Notice],
    record: &[(String, Mark)],
    assembled: Option<&Assembled>,
) -> KeyPlaces {
    let of_problems = problems.iter().filter_map(|p| Some((files.number(&p.path)?, p.line, p.col)));
    let of_notices = notices.iter().filter_map(|n| Some((files.number(&n.file)?, n.line, n.col)));
    let mut key_places = KeyPlaces::asked_at(of_problems.chain(of_notices));
    if !key_places.is_empty() {
        record.iter().for_each(|(path, at)| key_places.stands(files.place(*at), path));
        assembled.iter().for_each(|a| key_places.walk(&a.root, &mut String::new(), &|at| files.place(at)));
    }
    key_places
}

/// A sortable source position: file index, line and column.
type Place = (u16, u32, u32);

/// Maps file names to indexes and back. A file that was read twice gets one index.
struct FileIndex {
    names: Vec<Arc<str>>,
    /// The first index of each file name.
    numbers: HashMap<Arc<str>, u16>,
    /// For each index, the first index with the same file name.
    first: Vec<u16>,
}

// === impl FileIndex ===

impl FileIndex {
    fn of(names: Vec<Arc<str>>) -> FileIndex {
        let mut numbers: HashMap<Arc<str>, u16> = HashMap::new();
        let first = names.iter().zip(0..).map(|(name, n)| *numbers.entry(name.clone()).or_insert(n)).collect();
        FileIndex { names, numbers, first }
    }

    fn number(&self, name: &str) -> Option<u16> {
        self.numbers.get(name).copied()
    }

    /// The index of a file, assigning a new one to an unknown file such as an env file.
    fn number_or_next(&mut self, name: &str) -> u16 {
        if let Some(number) = self.number(name) {
            return number;
        }
        let number = u16::try_from(self.names.len()).unwrap_or(u16::MAX);
        let name: Arc<str> = name.into();
        self.names.push(name.clone());
        self.numbers.insert(name, number);
        number
    }

    fn place(&self, at: Mark) -> Place {
        (self.first.get(usize::from(at.file)).copied().unwrap_or(at.file), at.line, at.col)
    }

    fn position(&self, (file, line, col): Place) -> Position {
        Position { file: self.names.get(usize::from(file)).cloned().unwrap_or_default(), line, col }
    }
}

/// A key with its verdict so far.
struct Row {
    place: Place,
    path: String,
    verdict: Support,
    said: Vec<KeyVerdict>,
}

/// Working state for attributing errors and notices to keys.
struct Bench {
    files: FileIndex,
    /// One row per recorded key, sorted by position and path.
    rows: Vec<Row>,
    /// Messages that match no row, by position and path.
    others: BTreeMap<(Place, String), (Support, Vec<KeyVerdict>)>,
    /// Sorted (path hash, row index) pairs. A path has several rows if it occurs in several files.
    named: Vec<(u64, usize)>,
    hasher: RandomState,
    key_places: KeyPlaces,
}

// === impl Bench ===

impl Bench {
    fn new(files: FileIndex, record: Vec<(String, Mark)>, key_places: KeyPlaces) -> Bench {
        let row = |(path, at)| Row { place: files.place(at), path, verdict: Support::Honoured, said: Vec::new() };
        let mut rows: Vec<Row> = record.into_iter().map(row).collect();
        rows.sort_by(|a, b| (a.place, &a.path).cmp(&(b.place, &b.path)));
        rows.dedup_by(|a, b| (a.place, &a.path) == (b.place, &b.path));
        let hasher = RandomState::new();
        let mut named: Vec<(u64, usize)> = Vec::new();
        if !key_places.is_empty() {
            named.extend(rows.iter().enumerate().map(|(index, row)| (hasher.hash_one(row.path.as_str()), index)));
            named.sort_unstable();
        }
        Bench { files, rows, others: BTreeMap::new(), named, hasher, key_places }
    }

    fn replaced(&mut self, path: String, at: Mark, by: Mark) {
        let by = Position { line: by.line, col: by.col, ..self.files.position((by.file, 0, 0)) };
        let said = vec![KeyVerdict { text: format!("replaced by {by}"), hint: None }];
        let place = self.files.place(at);
        match self.rows.binary_search_by(|row| (row.place, &row.path).cmp(&(place, &path))) {
            Ok(index) => self.rows[index].said = said,
            Err(_) => _ = self.others.insert((place, path), (Support::Honoured, said)),
        }
    }

    /// The rows that a message at `place` refers to: the keys there, or those that enclose it.
    fn about(&self, place: Place, text: &str) -> Vec<usize> {
        let mut keys: Vec<&str> =
            self.key_places.near(place).iter().filter_map(|path| self.around(path.as_str())).collect();
        if keys.len() > 1 {
            // A proxy's label has a row of its own, beside that of its list.
            let all = keys.clone();
            let has_own_row =
                |list: &str| all.iter().any(|key| key.strip_prefix(list).is_some_and(|rest| rest.starts_with('.')));
            keys.retain(|key| !((key.ends_with(".labels") || key.ends_with(".environment")) && has_own_row(key)));
            only_meant(&mut keys, text);
        }
        let mut found: Vec<usize> = keys.into_iter().filter_map(|key| self.nearest(place, key)).collect();
        found.sort_unstable();
        found.dedup();
        found
    }

    /// `path` or its nearest ancestor that has a row. User-chosen names have none.
    fn around<'p>(&self, path: &'p str) -> Option<&'p str> {
        upwards(path).find(|path| self.rows_of(path).next().is_some())
    }

    /// Of the rows for `key`, which may occur in several files, the one closest to `place`.
    fn nearest(&self, place: Place, key: &str) -> Option<usize> {
        let far = |index: &usize| {
            let at = self.rows[*index].place;
            (at.0 != place.0, place.1.abs_diff(at.1))
        };
        self.rows_of(key).min_by_key(far)
    }

    /// The rows for `path`, in source order.
    fn rows_of<'b>(&'b self, path: &'b str) -> impl Iterator<Item = usize> + use<'b> {
        let hash = self.hasher.hash_one(path);
        let first = self.named.partition_point(|(other, _)| *other < hash);
        let alike = self.named[first..].iter().take_while(move |(other, _)| *other == hash);
        alike.map(|(_, index)| *index).filter(move |index| self.rows[*index].path == path)
    }

    fn problem(&mut self, problem: Problem) {
        let is_part = self.files.number(&problem.path).is_some();
        let place = (self.files.number_or_next(&problem.path), problem.line, problem.col);
        let said = KeyVerdict { text: problem.message, hint: problem.hint };
        let keys = if is_part && problem.line > 0 { self.about(place, &said.text) } else { Vec::new() };
        if keys.is_empty() {
            let key_places = self.key_places.at(place).first().cloned().unwrap_or_default();
            let (verdict, all) = self.others.entry((place, key_places)).or_insert((Support::Refused, Vec::new()));
            *verdict = Support::Refused;
            all.push(said);
            return;
        }
        for key in keys {
            let row = &mut self.rows[key];
            row.verdict = Support::Refused;
            row.said.push(said.clone());
        }
    }

    /// Attaches a notice to its keys. Returns it if it matches none.
    fn notice(&mut self, notice: Notice) -> Option<Notice> {
        let Some(number) = self.files.number(&notice.file).filter(|_| notice.line > 0) else { return Some(notice) };
        let keys = self.about((number, notice.line, notice.col), &notice.text);
        for key in &keys {
            let row = &mut self.rows[*key];
            if notice.kind.translates() {
                row.verdict = row.verdict.max(Support::Translated);
            }
            row.said.push(KeyVerdict { text: notice.text.clone(), hint: None });
        }
        keys.is_empty().then_some(notice)
    }

    fn rows(self) -> Vec<KeyReport> {
        let others = self.others.into_iter().map(|((place, path), (verdict, said))| Row { place, path, verdict, said });
        let mut rows = self.rows;
        if others.len() > 0 {
            rows.extend(others);
            rows.sort_by(|a, b| (a.place, &a.path).cmp(&(b.place, &b.path)));
        }
        let files = self.files;
        let judged = |row: Row| KeyReport {
            path: row.path,
            at: files.position(row.place),
            verdict: row.verdict,
            said: row.said,
        };
        rows.into_iter().map(judged).collect()
    }
}

/// Narrows several keys at one position down to those that the message `text` refers to.
fn only_meant(keys: &mut Vec<&str>, text: &str) {
    // Anchors and `extends` copy a value to several paths; prefer the path that the message names.
    let is_named = |path: &&str| text.contains(&format!("`{path}`")) || text.contains(&format!("`{path}:"));
    if keys.iter().any(is_named) {
        keys.retain(is_named);
    } else {
        // A list item and its first key share a position; prefer the item.
        let all = keys.clone();
        keys.retain(|key| !all.iter().any(|other| key.len() > other.len() && key.starts_with(other)));
    }
}

/// `path` and its ancestors, stopping before a top-level section such as `services`.
fn upwards(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| {
        let above = &path[..path.rfind(['.', '['])?];
        (!SECTIONS.contains(&above)).then_some(above)
    })
}
