//! `ctl check`: reports whether each key of a manifest is supported.
//!
//! Checks what `ctl apply` would send, without building. A cluster is asked only for stored variables.

use anstyle::Style;
use compose::{CheckReport, KeyReport, Support};
use serde::Serialize;
use std::fmt::Write;

use crate::args::{CheckArgs, Format, ManifestArgs};
use crate::exit::{Exit, Failure};
use crate::manifest_loader::{self, Checkout};
use crate::name::plural;
use crate::output::json::{to_json, to_yaml};
use crate::output::style::{BAD, BOLD, DIM, GOOD, MOVING, paint};
use crate::output::timetable::{self, Entry};
use crate::session::Session;
use crate::ship::conditions::{self, Condition};

/// The JSON and YAML output. Stable: fields may be added, but never renamed or removed.
#[derive(Debug, Serialize)]
struct Report<'c> {
    kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    project: Option<&'c str>,
    /// Whether the manifest passes ctl's own validation.
    applyable: bool,
    honoured: usize,
    translated: usize,
    refused: usize,
    items: Vec<Item<'c>>,
    /// Notices that belong to no single key.
    remarks: Vec<Remark<'c>>,
    /// What must hold of the cluster for `ctl apply` to take it.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    conditions: &'c [Condition],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    schedules: &'c [Entry],
}

#[derive(Debug, Serialize)]
struct Item<'c> {
    /// The key's path; empty for an error that belongs to no key.
    name: &'c str,
    state: &'static str,
    file: &'c str,
    line: u32,
    col: u32,
    messages: Vec<Message<'c>>,
}

#[derive(Debug, Serialize)]
struct Message<'c> {
    text: &'c str,
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<&'c str>,
}

#[derive(Debug, Serialize)]
struct Remark<'c> {
    file: &'c str,
    line: u32,
    col: u32,
    text: &'c str,
}

pub async fn run(session: &mut Session, args: &CheckArgs) -> Result<Exit, Failure> {
    let manifest = match &args.path {
        Some(path) => ManifestArgs { file: vec![path.clone()], ..args.manifest.clone() },
        None => args.manifest.clone(),
    };
    let options = manifest_loader::options(session, &manifest)?;
    let mut checked = compose::check(&options, &Checkout::if_reachable(session, &options).await);
    checked.loaded.iter_mut().try_for_each(crate::confinement::confine)?;
    let conditions = checked.loaded.as_ref().map(conditions::of).unwrap_or_default();
    let now_ms = crate::time::now_ms();
    let schedules = checked.loaded.as_ref().map(|loaded| timetable::of(&loaded.spec, now_ms)).unwrap_or_default();
    let shown: Vec<&KeyReport> =
        checked.keys.iter().filter(|key| !args.quiet || key.verdict != Support::Honoured).collect();
    let text = match args.output.format {
        Format::Json => to_json(&report(&checked, &shown, &conditions, &schedules)),
        Format::Yaml => to_yaml(&report(&checked, &shown, &conditions, &schedules)),
        Format::Name => shown.iter().map(|key| format!("{}\n", key.path)).collect(),
        Format::Table | Format::Wide => lines(&checked, &shown, &conditions, &schedules),
    };
    session.terminal.print(&text)?;
    let exit = if checked.is_applyable() { Exit::Done } else { Exit::Refused };
    // The process is about to exit, so skip freeing what may be 100,000 keys.
    std::mem::forget(checked);
    Ok(exit)
}

fn report<'c>(
    checked: &'c CheckReport,
    shown: &[&'c KeyReport],
    conditions: &'c [Condition],
    schedules: &'c [Entry],
) -> Report<'c> {
    let item = |key: &&'c KeyReport| Item {
        name: &key.path,
        state: key.verdict.as_str(),
        file: &key.at.file,
        line: key.at.line,
        col: key.at.col,
        messages: key.said.iter().map(|s| Message { text: &s.text, hint: s.hint.as_deref() }).collect(),
    };
    let remark = |n: &'c compose::Notice| Remark { file: &n.file, line: n.line, col: n.col, text: &n.text };
    Report {
        kind: "KeyList",
        conditions,
        schedules,
        project: checked.project.as_ref().map(|name| name.as_str()),
        applyable: checked.is_applyable(),
        honoured: checked.count(Support::Honoured),
        translated: checked.count(Support::Translated),
        refused: checked.count(Support::Refused),
        items: shown.iter().map(item).collect(),
        remarks: checked.remarks.iter().map(remark).collect(),
    }
}

/// One line per key with `file:line:col`, verdict and path, followed by its messages.
fn lines(checked: &CheckReport, shown: &[&KeyReport], conditions: &[Condition], schedules: &[Entry]) -> String {
    let places: Vec<String> = shown.iter().map(|key| place(key)).collect();
    let width = places.iter().map(|place| place.chars().count()).max().unwrap_or(0);
    let verdicts = [Support::Honoured, Support::Translated, Support::Refused];
    let [honoured, translated, refused] = verdicts.map(|v| paint(style_of(v), &format!("{:10}", v.as_str())));
    let mut text = String::with_capacity(shown.len() * (width + 64));
    for (key, place) in shown.iter().zip(&places) {
        let verdict = match key.verdict {
            Support::Honoured => &honoured,
            Support::Translated => &translated,
            Support::Refused => &refused,
        };
        let _ = match key.path.as_str() {
            "" => writeln!(text, "{place:width$}  {}", paint(style_of(key.verdict), key.verdict.as_str())),
            path => writeln!(text, "{place:width$}  {verdict}  {path}"),
        };
        for said in &key.said {
            let _ = writeln!(text, "{:width$}    {}", "", said.text);
            let hint = said.hint.as_ref().map(|hint| format!("{:width$}    {} {hint}\n", "", paint(BOLD, "hint:")));
            text.push_str(&hint.unwrap_or_default());
        }
    }
    for remark in &checked.remarks {
        let _ = writeln!(text, "{} {remark}", paint(BOLD, "note:"));
    }
    text.extend(schedules.iter().map(|schedule| schedule.line() + "\n"));
    for condition in conditions {
        let _ = writeln!(text, "{} {}", paint(BOLD, "before you apply:"), condition.text);
    }
    text.push_str(&summary(checked));
    text
}

fn place(key: &KeyReport) -> String {
    match key.at.line {
        0 => key.at.file.to_string(),
        _ => key.at.to_string(),
    }
}

fn style_of(verdict: Support) -> Style {
    match verdict {
        Support::Honoured => GOOD,
        Support::Translated => MOVING,
        Support::Refused => BAD,
    }
}

fn summary(checked: &CheckReport) -> String {
    let keys = checked.keys.len();
    let counted = [Support::Honoured, Support::Translated, Support::Refused].map(|v| (checked.count(v), v));
    let parts: Vec<String> =
        counted.iter().filter(|(n, _)| *n > 0).map(|(n, v)| format!("{n} {}", v.as_str())).collect();
    let name = checked.project.as_ref().map(|name| format!("{name}: ")).unwrap_or_default();
    let (style, end) = match checked.is_applyable() {
        true => (GOOD, "can be applied"),
        false => (BAD, "cannot be applied"),
    };
    let counts = format!("{name}{keys} key{}, {}", plural(keys as u64), parts.join(", "));
    format!("{}: {}\n", paint(DIM, &counts), paint(style, end))
}
