//! `ctl logs`: prints container logs in timestamp order, with a coloured prefix per container.
//!
//! Missing output is reported and affects the exit code. `dev` uses the same printer.

mod period;
mod previous;
mod run_output;

use std::collections::BTreeMap;
use std::fmt::Write;

use anstyle::Style;
use jiff::tz::TimeZone;
use proto::id::TaskId;
use proto::log_lines::Line;
use proto::{command, v1};
use proto_pattern::Pattern;

use crate::args::LogsArgs;
use crate::client::CallError;
use crate::client::logs::Logs;
use crate::exit::{Exit, Failure};
use crate::manifest_loader;
use crate::moment::{in_zone, unix_ms};
use crate::name::{self, Scope, object, runs};
use crate::output::Terminal;
use crate::output::style::{DIM, PALETTE, PLAIN, paint};
use crate::session::Session;
use crate::time::rfc3339;

/// Unfinished lines are shown in pieces beyond these sizes, each and all together, so that memory stays bounded.
const LINE_MAX_BYTES: usize = 16 << 20;
const PARTIAL_MAX_BYTES: usize = 128 << 20;
/// From this many containers on, lines have a prefix.
const SEVERAL: usize = 2;
/// Lines may still be on their way when a run is over.
const LAST_LINES_WITHIN: std::time::Duration = std::time::Duration::from_secs(1);

pub async fn run(session: &mut Session, args: &LogsArgs) -> Result<Exit, Failure> {
    for text in &args.names {
        name::parse(text)?;
    }
    let scope = manifest_loader::scope(session, &args.scope);
    if args.names.is_empty() && scope.project().is_none() {
        return Err(Failure::usage(
            "no service was specified, and no Compose file in this directory defines a project",
        )
        .hint("specify a service or a project: `ctl logs NAME`; `ctl ps` lists them"));
    }
    let mut printer = Printer::of(args)?;
    if unix_ms(&args.since).zip(unix_ms(&args.until)).is_some_and(|(since, until)| until <= since) {
        session.terminal.notes(["the period is empty, because --until is not later than --since; a date means 00:00"]);
    }
    let client = session.client().await?;
    let snapshot = client.snapshot("", 0).await?;
    if !args.previous
        && (args.since.is_some() || args.until.is_some())
        && let Some(ended) = Box::pin(period::run(session, &client, args, &scope, &snapshot, &mut printer)).await
    {
        return ended;
    }
    let as_typed = || previous::as_typed(&args.names, &scope).filter(|_| args.previous);
    let mut targets = targets(&args.names, &scope, &snapshot).or_else(|unknown| as_typed().ok_or(unknown))?;
    run_output::name_runs(&mut targets, &snapshot, args.follow)?;
    if args.previous {
        return previous::run(session, &client, args, targets, printer).await;
    }
    // Beside other names, a run that is running is merged with them like a service.
    let is_alone = targets.len() == 1;
    let (of_runs, targets): (Vec<_>, Vec<_>) = targets.into_iter().partition(|target| {
        runs::find(&snapshot, &run_output::key(target))
            .is_some_and(|run| is_alone || !(run.is_active() && run.had_container()))
    });
    let mut printer = printer.for_several(of_runs.len() + containers(&targets, &snapshot) > 1 || args.follow);
    for target in &of_runs {
        let exit = Box::pin(run_output::show(session, &client, args, target, &mut printer)).await?;
        if exit != Exit::Done {
            return Ok(exit);
        }
    }
    if targets.is_empty() {
        return Ok(Exit::Done);
    }
    let mut logs = Logs::new(client, targets, query(args, args.follow));
    stream(session, &mut logs, &mut printer, std::future::pending()).await.conclude(session)
}

fn query(args: &LogsArgs, follow: bool) -> v1::LogQuery {
    v1::LogQuery { follow, tail: args.tail, since_unix_ms: unix_ms(&args.since), batched: true }
}

/// How reading from containers has ended.
#[derive(Default)]
struct Reading {
    has_lines: bool,
    missing: Vec<LogGap>,
    interrupted: Option<Exit>,
    failure: Option<Failure>,
}

impl Reading {
    fn conclude(self, session: &mut Session) -> Result<Exit, Failure> {
        match (self.failure, self.interrupted) {
            (Some(failure), _) => Err(failure),
            (None, Some(exit)) => Ok(exit),
            (None, None) => conclude(session, self.missing),
        }
    }
}

/// Prints lines until they end, or until `over` has succeeded and they have paused.
async fn stream(
    session: &mut Session,
    logs: &mut Logs,
    printer: &mut Printer,
    over: impl Future<Output = Result<(), Failure>>,
) -> Reading {
    let (mut read, follows, existing) = (Reading::default(), logs.follows(), printer.containers);
    let (mut interrupt, mut over) = (Box::pin(tokio::signal::ctrl_c()), Box::pin(over));
    let mut is_over = None;
    while read.failure.is_none() {
        let lines = tokio::select! {
            lines = logs.next() => lines,
            ended = &mut over, if is_over.is_none() => {
                is_over = Some(ended.is_ok());
                continue;
            }
            () = tokio::time::sleep(LAST_LINES_WITHIN), if is_over == Some(true) => break,
            _ = &mut interrupt => {
                read.interrupted = Some(if follows { Exit::Done } else { Exit::Interrupted });
                break;
            }
        };
        let Some(lines) = lines.transpose() else { break };
        // A program that reads one replica's lines gets them in the same form before and after a deploy.
        if session.terminal.width.is_some() {
            printer.containers = existing + logs.summary.map_or(0, |summary| summary.removed_containers as usize);
        }
        read.has_lines |= lines.iter().flatten().any(|lines| !lines.lengths.is_empty());
        match lines.map_err(cut_short).and_then(|lines| printer.print(&mut session.terminal, &lines)) {
            // Report problems after the output, where they are noticed, or immediately when following.
            Ok(problems) if follows => problems.iter().for_each(|problem| problem.say(&mut session.terminal)),
            Ok(mut problems) => {
                // A stream that is resumed repeats them.
                problems.retain(|problem| !read.missing.contains(problem));
                read.missing.extend(problems);
            }
            Err(failure) => read.failure = Some(failure),
        }
    }
    Reading { failure: printer.finish(&mut session.terminal).err().or(read.failure), ..read }
}

fn cut_short(problem: CallError) -> Failure {
    let is_cut = problem.may_pass();
    let failure = Failure::from(problem);
    if is_cut { failure.hint("some lines are missing; run the command again") } else { failure }
}

/// Reports missing logs. That is an error, unless the container has simply not started yet.
fn conclude(session: &mut Session, missing: Vec<LogGap>) -> Result<Exit, Failure> {
    let (failures, notes): (Vec<LogGap>, Vec<LogGap>) = missing.into_iter().partition(|problem| problem.is_failure);
    notes.iter().for_each(|note| note.say(&mut session.terminal));
    let Some((first, more)) = failures.split_first() else { return Ok(Exit::Done) };
    let ctl = session.ctl();
    Err(Failure::refused(first.text.clone()).lines(more.iter().map(|problem| problem.text.clone())).hint(command!(
        "{} why {}",
        ctl,
        first.source
    )))
}

/// Resolves each name as a service or slot, or else as a project. Without names, selects the current project.
pub(super) fn targets(names: &[String], scope: &Scope, snapshot: &v1::Snapshot) -> Result<Vec<v1::LogTarget>, Failure> {
    let whole = |project: &str| v1::LogTarget { project: project.to_owned(), ..v1::LogTarget::default() };
    if let (true, Some(project)) = (names.is_empty(), scope.project()) {
        return Ok(vec![whole(&object::project(project, snapshot)?.name)]);
    }
    let target = |text: &String| match name::find(text, scope, snapshot) {
        Ok(found) => Ok(v1::LogTarget { project: found.key.project, service: found.key.service, slot: found.slot }),
        Err(_) if scope.asked.is_none() && object::project(text, snapshot).is_ok() => Ok(whole(text)),
        Err(failure) => Err(failure),
    };
    names.iter().map(target).collect()
}

/// The number of tasks that match `targets`.
fn containers(targets: &[v1::LogTarget], snapshot: &v1::Snapshot) -> usize {
    let is_meant = |task: &&v1::Task| {
        let key = task.service.clone().unwrap_or_default();
        targets.iter().any(|t| {
            t.project == key.project
                && (t.service.is_empty() || t.service == key.service)
                && t.slot.is_none_or(|slot| slot == task.slot)
        })
    };
    snapshot.tasks.iter().filter(is_meant).count()
}

/// Why some output is missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogGap {
    source: String,
    text: String,
    is_failure: bool,
}

// === impl Problem ===

impl LogGap {
    fn of(lines: &v1::LogLines) -> Option<LogGap> {
        let text = match (lines.problem.as_str(), lines.source.as_str()) {
            ("", _) => return None,
            (problem, "") => problem.to_owned(),
            (problem, source) => format!("{source}: {problem}"),
        };
        Some(LogGap { source: lines.source.clone(), text, is_failure: lines.failure })
    }

    pub fn say(&self, terminal: &mut Terminal) {
        terminal.say(&paint(DIM, &self.text));
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub struct LogFormat {
    /// Start each line with its container's name.
    pub prefixed: bool,
    pub timestamps: bool,
    pub plain: bool,
}

/// Prints log lines, reassembling long ones that arrive in parts.
#[derive(Debug)]
pub struct Printer {
    format: LogFormat,
    json: bool,
    /// Of the timestamps, if they are not in UTC.
    zone: Option<TimeZone>,
    until_unix_ms: Option<u64>,
    pattern: Option<Pattern>,
    /// How many containers are shown, at least.
    containers: usize,
    width: usize,
    /// Each container's prefix and colour, by source and task id. Older servers send no task id.
    names: BTreeMap<(String, u64), (String, Style)>,
    partial: BTreeMap<(String, u64, bool), (u64, Vec<u8>)>,
}

// === impl Printer ===

impl Printer {
    pub fn new(format: LogFormat) -> Printer {
        Printer {
            format,
            json: false,
            zone: None,
            until_unix_ms: None,
            pattern: None,
            containers: SEVERAL,
            width: 0,
            names: BTreeMap::new(),
            partial: BTreeMap::new(),
        }
    }

    fn of(args: &LogsArgs) -> Result<Printer, Failure> {
        let timestamps = args.timestamps || args.local_time;
        let format = LogFormat { prefixed: !args.no_log_prefix, timestamps, plain: args.no_color };
        let compile = |text: &String| {
            Pattern::new(text).ok_or_else(|| {
                Failure::usage(format!("--grep: `{text}` is not a valid regular expression, or is too complex"))
                    .hint("put a backslash before ( [ { * + ? to match them literally")
            })
        };
        let pattern = args.grep.as_ref().map(compile).transpose()?;
        let (zone, until_unix_ms) = (args.local_time.then(TimeZone::system), unix_ms(&args.until));
        Ok(Printer { json: args.output.is_some(), zone, until_unix_ms, pattern, ..Printer::new(format) })
    }

    /// The lines of a single container get no prefix.
    pub(super) fn for_several(mut self, several: bool) -> Printer {
        self.containers = if several { SEVERAL } else { 1 };
        self
    }

    /// Prints the complete lines and returns any problems reported with them.
    pub fn print(&mut self, terminal: &mut Terminal, all: &[v1::LogLines]) -> Result<Vec<LogGap>, Failure> {
        let mut text = String::new();
        for lines in all.iter().filter(|lines| lines.problem.is_empty()) {
            let prefix = self.prefix(lines);
            for line in lines.lines() {
                self.line(&mut text, &prefix, lines, line);
            }
        }
        if !text.is_empty() {
            terminal.print(&text)?;
        }
        Ok(all.iter().filter_map(LogGap::of).collect())
    }

    /// Flushes partial lines.
    pub fn finish(&mut self, terminal: &mut Terminal) -> Result<(), Failure> {
        let mut text = String::new();
        for ((source, task, stderr), (at_unix_ns, bytes)) in std::mem::take(&mut self.partial) {
            let of = v1::LogLines { source, task, ..v1::LogLines::default() };
            let prefix = self.prefix(&of);
            self.write(&mut text, &prefix, &of, Line { at_unix_ns, stderr, bytes: &bytes });
        }
        Ok(terminal.print(&text)?)
    }

    fn line(&mut self, text: &mut String, prefix: &str, of: &v1::LogLines, line: Line<'_>) {
        if self.partial.is_empty()
            && let Some(whole) = line.bytes.strip_suffix(b"\n").filter(|whole| whole.len() <= LINE_MAX_BYTES)
        {
            return self.write(text, prefix, of, Line { bytes: whole, ..line });
        }
        let key = (of.source.clone(), of.task, line.stderr);
        let (mut at, mut bytes) = self.partial.remove(&key).unwrap_or((line.at_unix_ns, Vec::new()));
        let others: usize = self.partial.values().map(|(_, bytes)| bytes.len()).sum();
        for piece in line.bytes.split_inclusive(|byte| *byte == b'\n') {
            let end = piece.strip_suffix(b"\n");
            bytes.extend_from_slice(end.unwrap_or(piece));
            if end.is_some() || bytes.len() > LINE_MAX_BYTES || others + bytes.len() > PARTIAL_MAX_BYTES {
                self.write(text, prefix, of, Line { at_unix_ns: at, bytes: &std::mem::take(&mut bytes), ..line });
                at = line.at_unix_ns;
            }
        }
        if !bytes.is_empty() {
            self.partial.insert(key, (at, bytes));
        }
    }

    fn write(&self, text: &mut String, prefix: &str, of: &v1::LogLines, Line { at_unix_ns, stderr, bytes }: Line<'_>) {
        let words = String::from_utf8_lossy(bytes);
        let words = words.trim_end_matches('\r');
        let is_late = self.until_unix_ms.is_some_and(|until| at_unix_ns / 1_000_000 > until);
        if is_late || self.pattern.as_ref().is_some_and(|pattern| !pattern.matches(words.as_bytes())) {
            return;
        }
        if self.json {
            let (at, stream) = (self.timestamp(at_unix_ns / 1_000_000), if stderr { "stderr" } else { "stdout" });
            let id = TaskId(of.task).to_string();
            let line = serde_json::json!({"name": of.source, "id": id, "at": at, "stream": stream, "message": words});
            return text.push_str(&crate::output::json::to_json_line(&line));
        }
        text.push_str(prefix);
        if self.format.timestamps
            && at_unix_ns > 0
            && let Some(moment) = self.timestamp(at_unix_ns / 1_000_000)
        {
            let moment = format!("{moment} ");
            text.push_str(&if self.format.plain { moment } else { paint(DIM, &moment) });
        }
        text.push_str(words);
        text.push('\n');
    }

    fn timestamp(&self, at_unix_ms: u64) -> Option<String> {
        self.zone.as_ref().map_or_else(|| rfc3339(at_unix_ms), |zone| in_zone(at_unix_ms, zone))
    }

    /// A container's line prefix, such as `web.1 | `. Later containers of the same slot also get their task id.
    fn prefix(&mut self, lines: &v1::LogLines) -> String {
        if !self.format.prefixed || self.containers < SEVERAL {
            return String::new();
        }
        let key = (lines.source.clone(), lines.task);
        if !self.names.contains_key(&key) {
            let short = lines.source.split_once('/').map_or(lines.source.as_str(), |(_, rest)| rest);
            let mut name = short.to_owned();
            if self.names.range((key.0.clone(), 0)..=(key.0.clone(), u64::MAX)).next().is_some() {
                let _ = write!(name, " {}", TaskId(lines.task));
            }
            let style = if self.format.plain {
                PLAIN
            } else {
                PALETTE.get(self.names.len() % PALETTE.len()).copied().unwrap_or(PLAIN)
            };
            self.width = self.width.max(name.len());
            self.names.insert(key.clone(), (name, style));
        }
        self.names
            .get(&key)
            .map_or_else(String::new, |(name, style)| paint(*style, &format!("{name:width$} | ", width = self.width)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(source: &str, task: u64, parts: &[&str]) -> v1::LogLines {
        let mut lines = v1::LogLines { source: source.into(), task, ..Default::default() };
        for part in parts {
            lines.push(Line { at_unix_ns: 1_700_000_000_000_000_000, stderr: false, bytes: part.as_bytes() });
        }
        lines
    }

    fn printed(format: LogFormat, all: &[v1::LogLines]) -> String {
        let (mut terminal, out, _) = Terminal::buffered();
        let mut printer = Printer::new(format);
        for one in all {
            printer.print(&mut terminal, std::slice::from_ref(one)).expect("prints");
        }
        printer.finish(&mut terminal).expect("prints");
        out.text()
    }

    const PREFIXED: LogFormat = LogFormat { prefixed: true, timestamps: false, plain: false };

    #[test]
    fn parts_of_lines_are_put_together_per_container() {
        let all = [
            lines("s/web.1", 1, &["hel"]),
            lines("s/db.1", 2, &["ready\n"]),
            lines("s/web.1", 1, &["lo\n", "world\r\n"]),
            lines("s/web.1", 1, &["end"]),
        ];
        assert_eq!(printed(PREFIXED, &all), "db.1  | ready\nweb.1 | hello\nweb.1 | world\nweb.1 | end\n");
    }

    #[test]
    fn the_new_container_of_a_slot_has_another_name_than_the_old_one() {
        let all = [lines("s/web.1", 4, &["old\n"]), lines("s/web.1", 9, &["new\n"]), lines("s/web.1", 4, &["bye\n"])];
        assert_eq!(printed(PREFIXED, &all), "web.1 | old\nweb.1 t9 | new\nweb.1    | bye\n");
    }

    #[test]
    fn one_container_has_no_prefix_and_times_are_shown_when_asked() {
        let all = [lines("s/web.1", 1, &["a\n", "b\n"])];
        assert_eq!(printed(LogFormat::default(), &all), "a\nb\n");
        let timed = LogFormat { timestamps: true, ..LogFormat::default() };
        assert_eq!(printed(timed, &all[..1]), "2023-11-14T22:13:20.000Z a\n2023-11-14T22:13:20.000Z b\n");
    }

    #[test]
    fn a_line_without_end_does_not_fill_memory() {
        let piece = "x".repeat(16 << 10);
        let line_of = |pieces: usize| {
            let all = [lines("s/web.1", 1, &[vec![piece.as_str(); pieces], vec!["END\n"]].concat())];
            Vec::from_iter(printed(LogFormat::default(), &all).lines().map(str::len))
        };
        assert_eq!(line_of(64), [(1 << 20) + 3], "a line of a megabyte stays whole");
        assert_eq!(line_of(LINE_MAX_BYTES / piece.len() + 2).len(), 2);
    }
}
