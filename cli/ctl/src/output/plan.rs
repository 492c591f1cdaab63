//! Renders `ctl plan`: the changed manifest fields, the predicted steps, and what cannot be scheduled. Pure.

use std::collections::BTreeMap;

use proto::states::ServiceChange;
use proto::v1;

use super::style::{BAD, BOLD, DIM, GOOD, MOVING, PLAIN, paint};
use super::table::{cut, one_line, wrap};
use crate::name::{full, plural};
use anstyle::Style;
use unicode_width::UnicodeWidthStr;

/// Steps shown without `-o wide`, and the maximum width of their aligned column.
const STEPS_SHOWN: usize = 30;
const ALIGNED: usize = 48;
/// Columns taken by the number and the spacing in a step's line.
const STEP_COLUMNS: usize = 8;
/// Maximum changes listed for other projects.
const ELSEWHERE_SHOWN: usize = 3;
/// The only fields shown for a new service.
const TOLD_OF_NEW: [&str; 6] =
    ["image", "deploy.replicas", "ports", "x-wherry.scale.min", "x-wherry.scale.max", "x-wherry.update.canary.steps"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlanDetail {
    /// Abridged, with lines truncated to the terminal's width, if any.
    Within(Option<usize>),
    Whole,
}

pub fn page(project: &str, answer: &v1::PlanProjectResponse, shown: PlanDetail) -> String {
    let mut page = Page { text: String::new(), shown };
    let applied = answer.apply.clone().unwrap_or_default();
    page.head(project, answer, &applied);
    if applied.changed {
        page.services(answer, &applied);
    }
    page.steps(answer);
    page.unplaced(answer);
    page.text
}

struct Page {
    text: String,
    shown: PlanDetail,
}

// === impl Page ===

impl Page {
    /// Appends a line, truncated to the terminal's width.
    fn line(&mut self, style: Style, text: &str) {
        let text = one_line(text);
        let text = match self.shown {
            PlanDetail::Within(Some(width)) => cut(&text, width),
            _ => text,
        };
        self.text += &format!("{}\n", paint(style, &text));
    }

    fn head(&mut self, project: &str, answer: &v1::PlanProjectResponse, applied: &v1::ApplyProjectResponse) {
        let name = paint(BOLD, project);
        self.text += &match (applied.changed, answer.present_release) {
            (false, release) => format!("{name} release {release}: no change\n"),
            (true, 0) => format!("{name}: new, release {}\n", applied.release),
            (true, release) => format!("{name}: release {release} -> {}\n", applied.release),
        };
    }

    fn services(&mut self, answer: &v1::PlanProjectResponse, applied: &v1::ApplyProjectResponse) {
        let width = applied.services.iter().map(|s| s.service.len()).max().unwrap_or(0);
        for service in &applied.services {
            let (sign, style, word) = match service.change() {
                Some(ServiceChange::Created) => ("+", GOOD, "created"),
                Some(ServiceChange::Replaced) => ("~", MOVING, "replaced: new containers"),
                Some(ServiceChange::Updated) => ("~", MOVING, "updated in place"),
                Some(ServiceChange::Removed) => ("-", BAD, "removed"),
                Some(ServiceChange::Unchanged) => (" ", DIM, "unchanged"),
                None => ("~", MOVING, service.change.as_str()),
            };
            self.line(style, &format!("  {sign} {:width$}  {word}", service.service));
            let difference = answer.differences.iter().find(|d| d.service == service.service);
            let is_new = service.change() == Some(ServiceChange::Created);
            self.fields(difference.map(|d| d.fields.as_slice()).unwrap_or_default(), is_new);
        }
    }

    fn fields(&mut self, fields: &[v1::FieldChange], is_new: bool) {
        let told: Vec<&v1::FieldChange> =
            fields.iter().filter(|f| !is_new || TOLD_OF_NEW.contains(&f.field.as_str())).collect();
        let width = told.iter().map(|f| f.field.len()).max().unwrap_or(0);
        for field in told {
            let text = match (&field.before, &field.after) {
                _ if field.hidden => "changes; the value is not shown".to_owned(),
                (Some(before), Some(after)) => format!("{before} -> {after}"),
                (None, Some(after)) if is_new => after.clone(),
                (None, Some(after)) => format!("+ {after}"),
                (Some(before), None) => format!("- {before}"),
                (None, None) => String::new(),
            };
            self.line(PLAIN, &format!("      {:width$}  {text}", field.field));
        }
    }

    fn steps(&mut self, answer: &v1::PlanProjectResponse) {
        let (elsewhere, now): (Vec<_>, Vec<_>) = answer.changes.iter().partition(|c| c.elsewhere);
        let all: Vec<&v1::PlannedChange> = now.iter().copied().chain(&answer.foreseen).collect();
        let limit = if self.shown == PlanDetail::Whole { usize::MAX } else { STEPS_SHOWN };
        let shown = &all[..all.len().min(limit)];
        let width = shown.iter().map(|c| c.change.len()).filter(|w| *w <= ALIGNED).max().unwrap_or(0);
        // Never truncate reasons: if one does not fit, put each on its own line below its step.
        let widest = shown.iter().map(|c| c.change.width().max(width) + c.reason.width()).max().unwrap_or(0);
        let is_narrow = matches!(self.shown, PlanDetail::Within(Some(columns)) if STEP_COLUMNS + widest > columns);
        // The server also counts a first step in which the project only waits, for example for a node's inventory.
        let skipped = shown.first().map_or(0, |first| first.step.saturating_sub(1));
        for (index, change) in shown.iter().enumerate() {
            let step = change.step.saturating_sub(skipped);
            if index == 0 && !now.is_empty() {
                self.heading("immediately");
            }
            if index == now.len() {
                self.heading(if now.is_empty() { "later" } else { "then, as each step succeeds" });
            }
            if is_narrow {
                self.line(PLAIN, &format!("  {step:>2}  {}", change.change));
                self.reason(&change.reason);
            } else {
                self.line(PLAIN, &format!("  {step:>2}  {:width$}  {}", change.change, change.reason));
            }
        }
        if shown.len() < all.len() {
            self.line(DIM, &format!("      and {} more; -o wide shows all", all.len() - shown.len()));
        } else if answer.cut {
            self.line(DIM, "      the preview ends here; `ctl apply` will take more steps than these");
        }
        self.elsewhere(&elsewhere);
    }

    fn reason(&mut self, reason: &str) {
        const MARGIN: usize = 8;
        let PlanDetail::Within(Some(columns)) = self.shown else { return };
        for line in wrap(&one_line(reason), Some(columns.saturating_sub(MARGIN))) {
            self.line(DIM, &format!("{:MARGIN$}{line}", ""));
        }
    }

    fn elsewhere(&mut self, changes: &[&v1::PlannedChange]) {
        if changes.is_empty() {
            return;
        }
        self.heading("changes that happen whether or not you apply");
        let limit = if self.shown == PlanDetail::Whole { usize::MAX } else { ELSEWHERE_SHOWN };
        for change in changes.iter().take(limit) {
            self.line(DIM, &format!("      {}  {}", change.change, change.reason));
        }
        if changes.len() > limit {
            self.line(DIM, &format!("      and {} more", changes.len() - limit));
        }
    }

    fn heading(&mut self, text: &str) {
        self.text += &format!("\n{}\n", paint(BOLD, &format!("{text}:")));
    }

    fn unplaced(&mut self, answer: &v1::PlanProjectResponse) {
        let mut by_service: BTreeMap<String, Vec<&v1::UnplacedSlot>> = BTreeMap::new();
        for slot in &answer.unplaced {
            by_service.entry(full(&slot.service.clone().unwrap_or_default())).or_default().push(slot);
        }
        if by_service.is_empty() {
            return;
        }
        self.heading("cannot be scheduled");
        for (service, slots) in by_service {
            let [first, ..] = slots.as_slice() else { continue };
            let numbers: Vec<u32> = slots.iter().map(|s| s.slot).collect();
            self.line(
                BAD,
                &format!("  {service} replica{} {}: {}", plural(numbers.len()), ranges(&numbers), first.why),
            );
            if first.nodes > 1 {
                let (word, number) =
                    (first.filters.iter().map(|f| f.filter.len()).max(), first.nodes.to_string().len());
                let word = word.unwrap_or(0);
                for f in &first.filters {
                    let text = format!("      {:word$}  {:>number$}  {}: {}", f.filter, f.nodes, f.example, f.refusal);
                    self.line(PLAIN, &text);
                }
            }
        }
    }
}

/// Formats sorted numbers as ranges, such as `1, 3-5`.
fn ranges(numbers: &[u32]) -> String {
    let mut runs: Vec<(u32, u32)> = Vec::new();
    for number in numbers {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == *number => *last = *number,
            _ => runs.push((*number, *number)),
        }
    }
    let word = |(first, last): &(u32, u32)| if first == last { first.to_string() } else { format!("{first}-{last}") };
    runs.iter().map(word).collect::<Vec<_>>().join(", ")
}
