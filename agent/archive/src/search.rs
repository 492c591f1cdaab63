//! Merges the matching lines of many logs by time. The caller pulls, so a slow or absent client costs no thread.
//!
//! A log is opened only when the merge reaches its first line, and the open ones share one allowance of memory.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{self, ErrorKind};
use std::path::Path;

use crate::block::Decoder;
use crate::gap::Gap;
use crate::manifest::{Manifest, project_gaps, subdirectories};
use crate::query::{Line, Query};
use crate::reader::{Reader, cause_of};

const WAITING_BYTES: usize = 1 << 20;
const BATCH_BYTES: usize = 128 << 10;
/// After this many blocks, a batch is returned even if it is empty, so that the search can be cancelled.
const BATCH_STEPS: usize = 64;

/// What a search will read.
#[derive(Debug, Default)]
pub struct Coverage {
    /// The tasks whose containers exist. Others have to be read from Docker.
    pub tasks: Vec<u64>,
    /// The removed containers with output in the period.
    pub removed: u32,
    /// Whether the node has or had any log of the targets, whatever its time.
    pub is_known: bool,
    /// Why the start of the period may be missing.
    pub note: Option<String>,
}

/// Consecutive lines of one container.
#[derive(Debug)]
pub struct Run {
    /// `PROJECT/SERVICE.SLOT`.
    pub source: String,
    pub task: u64,
    pub lines: Vec<Line>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Unopened {
    from_ns: u64,
    has_container: bool,
    dir: Box<Path>,
}

pub struct Search {
    query: Query,
    /// The earliest is last.
    unopened: Vec<Unopened>,
    /// By the time of the next line, and a number that breaks ties.
    open: BTreeMap<(u64, usize), Box<Reader>>,
    decoder: Decoder,
    gaps: Vec<Gap>,
}

impl Search {
    pub(crate) fn new(archive: &Path, query: Query) -> io::Result<(Search, Coverage)> {
        let projects = BTreeSet::from_iter(query.targets.iter().map(|target| target.project.to_string()));
        let mut search = Search {
            query,
            unopened: Vec::new(),
            open: BTreeMap::new(),
            decoder: Decoder::default(),
            gaps: Vec::new(),
        };
        let mut coverage = Coverage::default();
        for project in projects {
            for dir in subdirectories(&archive.join(&project))? {
                match Manifest::load(&dir) {
                    Ok(manifest) if search.query.wants(&manifest) => search.include(&dir, manifest, &mut coverage),
                    Err(error) if error.kind() != ErrorKind::NotFound => {
                        search.note([Gap::of_unknown_log(&project, search.query.now_ns)]);
                    }
                    _ => {}
                }
            }
            let mut gaps = project_gaps(&archive.join(&project))
                .unwrap_or_else(|_| vec![Gap::of_unknown_log(&project, search.query.now_ns)]);
            gaps.retain(|gap| search.query.is_affected_by(gap));
            search.note(gaps);
        }
        search.unopened.sort_unstable_by(|one, other| other.cmp(one));
        Ok((search, coverage))
    }

    fn include(&mut self, dir: &Path, manifest: Manifest, coverage: &mut Coverage) {
        coverage.is_known = true;
        let has_container = manifest.has_container();
        // Only Docker can count from the end of a log and follow it in one step.
        if has_container && self.query.tail.is_some() && self.query.followed_from_ns.is_some() {
            return;
        }
        let periods = manifest.chunks.iter().filter_map(|chunk| chunk.period.within(self.query.period()));
        let from_ns = if manifest.files.is_some() { Some(0) } else { periods.map(|period| period.from).min() };
        let Some(from_ns) = from_ns else { return self.note(manifest.gaps) };
        coverage.tasks.extend(has_container.then_some(manifest.task));
        coverage.removed += u32::from(!has_container);
        self.unopened.push(Unopened { from_ns, has_container, dir: dir.into() });
    }

    fn note(&mut self, gaps: impl IntoIterator<Item = Gap>) {
        gaps.into_iter().filter_map(|gap| self.query.clip(gap)).for_each(|gap| gap.add_to(&mut self.gaps));
    }

    /// The next lines, which may be none; `None` at the end.
    pub fn next_batch(&mut self) -> Option<Vec<Run>> {
        let (mut runs, mut bytes, mut steps) = (Vec::<Run>::new(), 0, 0);
        while bytes < BATCH_BYTES && steps < BATCH_STEPS {
            let earliest_ns = self.open.first_key_value().map_or(u64::MAX, |((at, _), _)| *at);
            if let Some(log) = self.unopened.pop_if(|log| log.from_ns <= earliest_ns) {
                self.open_log(log);
                steps += 1;
                continue;
            }
            let Some(((_, number), mut reader)) = self.open.pop_first() else {
                return (!runs.is_empty()).then_some(runs);
            };
            if let Some(line) = reader.matches.lines.pop_front() {
                bytes += line.memory_bytes();
                match runs.last_mut().filter(|run| run.task == reader.task) {
                    Some(run) => run.lines.push(line),
                    None => runs.push(Run { source: reader.source.clone(), task: reader.task, lines: vec![line] }),
                }
            } else {
                reader.matches.lines.shrink_to_fit();
                reader.step(&self.query, &mut self.decoder, (WAITING_BYTES / (self.open.len() + 2)).max(1024));
                steps += 1;
            }
            self.put_back(number, reader);
        }
        Some(runs)
    }

    fn open_log(&mut self, Unopened { from_ns, has_container, dir }: Unopened) {
        let project = dir.parent().and_then(Path::file_name).unwrap_or_default().to_string_lossy().into_owned();
        match Reader::open(dir, &self.query, has_container, &mut self.decoder.block) {
            Ok(reader) => self.put_back(usize::MAX - self.unopened.len(), Box::new(reader)),
            Err(error) => {
                let mut gap = Gap::of_unknown_log(&project, self.query.now_ns);
                (gap.period.from, gap.cause) = (from_ns, cause_of(&error));
                self.note([gap]);
            }
        }
    }

    fn put_back(&mut self, number: usize, mut reader: Box<Reader>) {
        self.note(std::mem::take(&mut reader.gaps));
        if let Some(at) = reader.next_time() {
            self.open.insert((at, number), reader);
        }
    }

    /// Which parts of the period are missing, and why. It is complete after the last batch.
    pub fn gaps(&self) -> Vec<String> {
        self.gaps.iter().map(Gap::to_string).collect()
    }
}

impl fmt::Debug for Search {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Search").field("targets", &self.query.targets).finish_non_exhaustive()
    }
}
