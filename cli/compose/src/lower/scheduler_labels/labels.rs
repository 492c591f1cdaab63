//! The labels that define one job, read the way that both schedulers read them, and their verdicts.

use std::collections::BTreeMap;

use proto_model::spec::{Concurrency, Cron, JobSchedule, JobSpec};

use crate::context::Context;
use crate::cron::{CronError, read_cron, split_zone};
use crate::notice_kind::NoticeKind;
use crate::tree::Mark;

/// The remedy where `jobs:` can express what the labels cannot.
pub const USE_JOBS: &str = "Replace the job's labels with an entry under `jobs:` in the Compose file";

pub fn opt_out(scheduler: &str) -> String {
    format!(
        "If {scheduler} itself still runs, set `x-wherry: {{scheduler_labels: false}}` in this service, so \
     that the job does not run twice"
    )
}

pub struct Label {
    /// The whole name, escaped for messages.
    pub shown: String,
    /// Without the scheduler's prefix.
    pub key: String,
    pub value: String,
    pub at: Mark,
}

/// Why labels do not become a job.
pub struct Refusal {
    pub at: Mark,
    pub why: String,
}

/// The labels of one job, by the last part of their names.
pub struct Options<'a> {
    unread: BTreeMap<&'a str, &'a Label>,
    marks: Vec<Mark>,
    /// Where the job is reported: at its schedule, if it has one.
    pub at: Mark,
}

impl Label {
    pub fn refusal(&self, why: &str) -> Refusal {
        Refusal { at: self.at, why: format!("the label `{}` {why}", self.shown) }
    }

    pub fn text_of_form(&self, is_good: impl Fn(&str) -> bool) -> Result<String, Refusal> {
        if is_good(&self.value) { Ok(self.value.clone()) } else { Err(self.refusal("has an invalid value")) }
    }

    /// A JSON array of strings, or else one value.
    pub fn values(&self) -> Result<Vec<String>, Refusal> {
        if !self.value.trim_start().starts_with('[') {
            return Ok(vec![self.value.clone()]);
        }
        serde_json::from_str(&self.value)
            .map_err(|_| self.refusal(r#"must be a JSON array of strings, as in ["a", "b"]"#))
    }
}

/// As Go's `ParseBool`.
pub fn is_true(text: &str) -> bool {
    matches!(text, "1" | "t" | "T" | "true" | "True" | "TRUE")
}

impl<'a> Options<'a> {
    pub fn new(unread: BTreeMap<&'a str, &'a Label>, service_at: Mark) -> Self {
        let marks: Vec<Mark> = unread.values().map(|label| label.at).collect();
        let at = unread.get("schedule").map(|label| label.at).or(marks.iter().min().copied()).unwrap_or(service_at);
        Options { unread, marks, at }
    }

    /// An empty label counts as absent.
    pub fn take(&mut self, option: &str) -> Option<&'a Label> {
        self.unread.remove(option).filter(|label| !label.value.trim().is_empty())
    }

    pub fn require(&mut self, option: &str) -> Result<&'a Label, Refusal> {
        self.take(option).ok_or_else(|| self.refusal(format!("its `{option}` label is missing")))
    }

    pub fn flag(&mut self, option: &str) -> Result<bool, Refusal> {
        let Some(label) = self.take(option) else { return Ok(false) };
        match label.value.as_str() {
            text if is_true(text) => Ok(true),
            "0" | "f" | "F" | "false" | "False" | "FALSE" => Ok(false),
            _ => Err(label.refusal("must be true or false")),
        }
    }

    /// Accepts the options that `is_meant` picks, and says why they have no effect.
    pub fn ignore(&mut self, cx: &mut Context<'_>, is_meant: impl Fn(&str) -> bool, why: &str) {
        for (_, label) in self.unread.iter().filter(|(option, _)| is_meant(option)) {
            let text = format!("the label `{}` has no effect: {why}", label.shown);
            cx.notice(NoticeKind::IgnoredSetting, label.at, text);
        }
        self.unread.retain(|option, _| !is_meant(option));
    }

    /// A job with the schedule of these labels. `no_overlap` is the option that forbids overlapping runs.
    pub fn job(&mut self, no_overlap: &str) -> Result<(JobSpec, Cron), Refusal> {
        let cron = cron(self.require("schedule")?)?;
        let concurrency = if self.flag(no_overlap)? { Concurrency::Forbid } else { Concurrency::Allow };
        // Neither scheduler makes up for a time that it has missed.
        let schedules = vec![JobSchedule { cron: cron.clone(), concurrency, skips_missed: true }];
        Ok((JobSpec { schedules, ..JobSpec::default() }, cron))
    }

    /// An unknown option may change what the job does, so the job must not run without it.
    pub fn finish(&self) -> Result<(), Refusal> {
        self.unread.values().next().map_or(Ok(()), |label| Err(label.refusal(&format!("is not supported. {USE_JOBS}"))))
    }

    pub fn refusal(&self, why: impl Into<String>) -> Refusal {
        Refusal { at: self.at, why: why.into() }
    }

    /// Warns once; `ctl check` also marks the job's other labels.
    pub fn warn(&self, cx: &mut Context<'_>, scheduler: &str, job: &str, Refusal { at, why }: Refusal) {
        cx.notice(
            NoticeKind::LabelsWithoutJob,
            at,
            format!("the {scheduler} job `{job}` will not run on its schedule: {why}"),
        );
        if cx.checks_all_keys() {
            for other in self.marks.iter().filter(|other| **other != at) {
                let place = cx.elsewhere(at, *other);
                let text = format!("this label has no effect until you fix the {scheduler} job `{job}` {place}");
                cx.notice(NoticeKind::LabelsWithoutJob, *other, text);
            }
        }
    }
}

/// Reads an expression of the Go library robfig/cron, which may begin with its time zone.
fn cron(label: &Label) -> Result<Cron, Refusal> {
    let invalid = |error: CronError| label.refusal(&format!("is invalid ({error})"));
    let (timezone, expression) = split_zone(&label.value).unwrap_or(("", &label.value));
    // Normalised first, because `mon, wed` is one field.
    let expression = read_cron(expression, timezone).map_or_else(|_| expression.to_owned(), |cron| cron.expression);
    let mut fields: Vec<String> = expression.split_whitespace().map(str::to_owned).collect();
    let is_restricted = |field: &str| !matches!(field, "*" | "?" | "*/1");
    if let [_, _, .., day, _, weekday] = &mut fields[..]
        && is_restricted(day)
        && is_restricted(weekday)
    {
        // There, either day field may match even if one is `*/2`. In Debian's cron, that takes a range.
        (*day, *weekday) = (day.replace("*/", "1-31/"), weekday.replace("*/", "0-6/"));
    }
    read_cron(&fields.join(" "), timezone).map_err(invalid)
}
