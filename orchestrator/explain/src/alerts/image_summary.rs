//! The weekly summary of images. Unlike a condition, it is sent once and has no all-clear.

use proto_model::id::ProjectName;
use proto_model::revision::{Time, Wall};
use proto_model::states::{AlertKind, ChannelType, Severity};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::plain;
use crate::images::line;
use orchestrator_engine::image_updates::{UsedImage, used_by};
use orchestrator_engine::model::Alert;
use orchestrator_engine::model::images::ImageChange;
use orchestrator_engine::state::State;
use orchestrator_engine::words::ago;

pub const SUMMARY_EVERY_MS: u64 = 7 * 86_400_000;
/// With these two, a summary fits a log entry. Projects that have a channel of their own come on top.
pub const SUMMARY_PROJECTS_MAX: usize = 30;
pub const SUMMARY_LINES_MAX: usize = 8;

/// `None` unless one is due and has something to say.
pub fn image_summary(state: &State, now: Time, wall: Wall) -> Option<ImageChange> {
    let (previous, channels) = (state.image_checks().summarized_at, &state.alerts().channels);
    let readers =
        channels.values().filter(|it| ![ChannelType::PagerDuty, ChannelType::Heartbeat].contains(&it.channel_type));
    let readers = BTreeSet::from_iter(readers.map(|channel| channel.project.as_ref()));
    let is_recent = previous.is_some_and(|at| at.0.abs_diff(wall.0) < SUMMARY_EVERY_MS);
    if readers.is_empty() || is_recent || state.is_on_hold() || state.is_rehearsal() {
        return None;
    }
    let mut summary = Alert {
        kind: AlertKind::ImageSummary,
        severity: Severity::Warning,
        subject: "images".to_owned(),
        project: None,
        summary: "the weekly summary of image updates".to_owned(),
        cause: String::new(),
        next: String::new(),
        command: "ctl get images".to_owned(),
        affected: BTreeMap::new(),
    };
    let has_channel = |name: &ProjectName| readers.contains(&Some(name));
    for project in state.projects().filter(|project| readers.contains(&None) || has_channel(&project.name)) {
        let watched = used_by(state, project)
            .into_iter()
            .filter(|used| used.auto_update.is_some() || used.is_checked_daily(state));
        let lines = watched.filter_map(|used| line(state, &used, now, wall).or_else(|| installed(&used, wall)));
        let mut lines = Vec::from_iter(lines.map(|line| plain(&format!("{}: {line}", project.name))));
        if lines.len() > SUMMARY_LINES_MAX {
            let more = lines.split_off(SUMMARY_LINES_MAX).len();
            lines.push(format!("{}: and {more} more", project.name));
        }
        if lines.is_empty() {
            continue;
        } else if summary.affected.len() < SUMMARY_PROJECTS_MAX || has_channel(&project.name) {
            summary.affected.insert(project.name.clone(), lines);
        } else {
            "further projects are left out of this list".clone_into(&mut summary.next);
        }
    }
    let is_sent = !summary.affected.is_empty() && !state.alerts().is_silenced(&summary, wall);
    is_sent.then(|| ImageChange::Summarize { previous, summary: Arc::new(summary) })
}

fn installed(used: &UsedImage<'_>, wall: Wall) -> Option<String> {
    let installed = used.record()?.installed.as_ref().filter(|it| used.pins.contains(&it.digest))?;
    let is_recent = wall.0.abs_diff(installed.at.0) < SUMMARY_EVERY_MS;
    is_recent.then(|| format!("image {} was updated {}", used.name, ago(installed.at, wall)))
}
