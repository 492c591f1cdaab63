//! A job's `triggers`, and the cron expressions that backups and image updates have too.

use proto_model::spec::{Concurrency, Cron, JOB_SCHEDULES_MAX, JobSchedule, JobSpec};

use crate::context::{Context, Field};
use crate::cron::{CronError, read_cron, six_fields_warning};
use crate::notice_kind::NoticeKind;
use crate::tree::Value;

pub const HINT: &str = "write `triggers: {manual: true}`, or `triggers: {schedule: [\"0 3 * * *\"]}`";

pub fn triggers(cx: &mut Context<'_>, field: &Field<'_>) -> JobSpec {
    let Some(mut keys) = cx.map(field) else { return JobSpec::default() };
    let (manual, schedule) = (keys.take("manual"), keys.take("schedule"));
    keys.finish(cx, &[]);
    let schedule = schedule.filter(|schedule| schedule.node.value != Value::List(Vec::new()));
    let is_manual = manual.as_ref().and_then(|f| cx.boolean(f));
    match (&manual, is_manual, &schedule) {
        (None, _, None) => cx.problem(field.at, format!("`{}` has neither `manual` nor a schedule", field.path), HINT),
        (Some(manual), Some(true), Some(_)) => {
            let message = format!("`{}: true` and `schedule` cannot be used together", manual.path);
            cx.problem(
                manual.at,
                message,
                "remove `manual`: you can still start a scheduled job manually with `ctl run`",
            );
        }
        (Some(manual), Some(false), None) => {
            let text = format!("the job can never start, because it has `{}: false` and no schedule", manual.path);
            cx.notice(NoticeKind::JobNeverStarts, manual.at, text);
        }
        _ => {}
    }
    let schedules = schedule.map(|f| schedules(cx, &f)).unwrap_or_default();
    JobSpec { schedules, forbids_manual: is_manual == Some(false), ..JobSpec::default() }
}

fn schedules(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<JobSchedule> {
    let items = cx.list_or(field, "a list such as [\"0 3 * * *\"]").unwrap_or_default();
    if items.len() > JOB_SCHEDULES_MAX {
        let message =
            format!("`{}` has {} entries, but at most {JOB_SCHEDULES_MAX} are allowed", field.path, items.len());
        cx.problem(field.at, message, "combine schedules by using comma-separated values, as in \"0 3,15 * * *\"");
        return Vec::new();
    }
    let mut all: Vec<JobSchedule> = Vec::new();
    for schedule in items.iter().filter_map(|item| schedule(cx, item)) {
        // A later file repeats an expression to change its settings.
        all.retain(|earlier| earlier.cron != schedule.cron);
        all.push(schedule);
    }
    all
}

fn schedule(cx: &mut Context<'_>, item: &Field<'_>) -> Option<JobSchedule> {
    if let Value::Scalar(_) = item.node.value {
        return Some(JobSchedule { cron: job_cron(cx, item, None)?, ..JobSchedule::default() });
    }
    let mut keys = cx.map_or(item, "a cron expression or a map")?;
    let (expression, timezone) = (keys.take("cron"), keys.take_filled("timezone"));
    let concurrency = keys.take_filled("concurrency").and_then(|f| concurrency(cx, &f)).unwrap_or_default();
    let skips_missed = keys.take_filled("missed_fires").and_then(|f| skips_missed(cx, &f)).unwrap_or_default();
    keys.finish(cx, &[]);
    if expression.is_none() {
        cx.problem(item.at, format!("`{}` has no `cron`", item.path), "write `cron: \"0 3 * * *\"`");
    }
    Some(JobSchedule { cron: job_cron(cx, &expression?, timezone.as_ref())?, concurrency, skips_missed })
}

fn job_cron(cx: &mut Context<'_>, field: &Field<'_>, timezone: Option<&Field<'_>>) -> Option<Cron> {
    let cron = cron(cx, field, timezone)?;
    let extension = match &cron.expression {
        text if text.starts_with('@') => "a shorthand with `@`",
        text if text.split_whitespace().count() > 5 => "a first field for seconds",
        _ if cron.has_last_day() => "`L`",
        text if text.contains(|c: char| c.is_alphabetic() || c == '?') => "day names, month names or `?`",
        _ => return Some(cron),
    };
    let text = format!(
        "`{}` works in Wherry. Change it only if you also use Docker Compose, which does not accept \
         {extension}",
        field.path
    );
    cx.notice(NoticeKind::NotPortable, field.node.at, text);
    Some(cron)
}

/// Checks an expression and its time zone, and reports an error at the one that is wrong.
pub fn cron(cx: &mut Context<'_>, field: &Field<'_>, zone: Option<&Field<'_>>) -> Option<Cron> {
    let timezone = zone.and_then(|f| cx.text(f)).unwrap_or_default();
    let expression = cx.filled_text(field)?.trim();
    let read = read_cron(expression, timezone).map_err(|error| {
        let wrong = zone.filter(|_| matches!(error, CronError::Timezone(_))).unwrap_or(field);
        cx.problem(wrong.node.at, format!("`{}`: {error}", wrong.path), "");
    });
    let cron = read.ok()?;
    if let Some(warning) = six_fields_warning(&cron.expression) {
        cx.notice(NoticeKind::LikelyMistake, field.node.at, format!("`{}` {warning}", field.path));
    }
    Some(cron)
}

fn concurrency(cx: &mut Context<'_>, field: &Field<'_>) -> Option<Concurrency> {
    let concurrency = cx.word(field, "a policy for overlapping runs", |scalar| match &*scalar.text {
        "forbid" => Ok(Concurrency::Forbid),
        "queue" => Ok(Concurrency::Queue),
        "allow" => Ok(Concurrency::Allow),
        _ => Err("write `forbid`, `queue` or `allow`".to_owned()),
    });
    if concurrency == Some(Concurrency::Allow) {
        let text = format!(
            "`{}: allow` works in Wherry. Change it only if you also use Docker Compose, which does not accept it",
            field.path
        );
        cx.notice(NoticeKind::NotPortable, field.at, text);
    }
    concurrency
}

fn skips_missed(cx: &mut Context<'_>, field: &Field<'_>) -> Option<bool> {
    cx.word(field, "a policy for missed runs", |scalar| match &*scalar.text {
        "one" => Ok(false),
        "skip" => Ok(true),
        _ => Err("write `one` or `skip`".to_owned()),
    })
}
