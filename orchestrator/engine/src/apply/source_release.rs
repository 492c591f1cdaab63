//! Judges a release that a Git source has just made by its notices, and records what the source must remember of it.

use proto_model::command;
use proto_model::hint::CommandLine;
use proto_model::id::ProjectName;
use proto_model::revision::Revision;
use proto_model::source::{Unattended, WARNINGS_MAX, apply_command};
use std::collections::BTreeSet;
use std::sync::Arc;

use super::leftovers::Leftovers;
use crate::git::sources::{bounded, running_attempt};
use crate::model::Origin;
use crate::model::source::{CALLER_PREFIX, Source, SourceSettings};
use crate::notice::{NoticeKind, Notices};
use crate::outcome::FieldProblem;
use crate::state::State;

/// `earlier` are the warnings from before the log. On an error, the caller discards the release.
pub(super) fn settle(
    state: &mut State,
    leftovers: &Leftovers<'_>,
    notices: &Notices,
    earlier: &[String],
) -> Result<(), Vec<FieldProblem>> {
    let project = &leftovers.file.name;
    let Some(mut source) = state.source(project).map(|source| (**source).clone()) else { return Ok(()) };
    // A source asks for that only in a preview, whose data is disposable, and in the dry run of an outline, which lacks
    // some mounts.
    let stopping = notices.that(Unattended::Stop).filter(|_| !leftovers.prunes_all);
    let problems = Vec::from_iter(stopping.map(|(kind, text)| refusal(&source, leftovers, *kind, text)));
    if !problems.is_empty() {
        return Err(problems);
    }
    let warnings = earlier.iter().chain(notices.that(Unattended::Warn).map(|(_, text)| text));
    let was_running = running_attempt(leftovers.state, project, &source).map(|attempt| attempt.id);
    keep_warnings(&mut source, limited(project, warnings), was_running);
    // Those that were just removed stay its own, since a rollback would bring them back.
    source.own_services.retain(|name| leftovers.kept.contains(name) || leftovers.removed.contains(name));
    source.own_services.extend(leftovers.file.services.keys().cloned());
    source.leftovers.clone_from(&leftovers.kept);
    state.sources.insert(project.clone(), Arc::new(source));
    if !leftovers.prunes_all && !leftovers.removed.is_empty() {
        state.edit_last_release(project, |release| release.pruned.clone_from(&leftovers.removed));
    }
    Ok(())
}

fn refusal(source: &Source, leftovers: &Leftovers<'_>, kind: NoticeKind, text: &str) -> FieldProblem {
    let SourceSettings { files, profiles, directory_modes, .. } = &*source.settings;
    let apply = apply_command(&leftovers.file.name, files, profiles, directory_modes);
    // That would also remove what people have deployed beside the source.
    let may_prune = leftovers.kept.is_subset(&source.own_services);
    let prunes = may_prune && (kind == NoticeKind::DataOfLeftover || !leftovers.removed.is_empty());
    let apply = CommandLine::from_iter([apply].into_iter().chain(prunes.then(|| command!("--prune"))));
    let hint = match kind {
        NoticeKind::RouteOfLeftover => String::new(),
        _ => format!(
            "a source leaves no data behind; if the change is intended, run `{apply}` once in a clone of this commit"
        ),
    };
    FieldProblem { field: "services".to_owned(), message: text.to_owned(), hint }
}

/// At most `WARNINGS_MAX` short lines.
pub fn limited<'a>(project: &ProjectName, warnings: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let mut all = Vec::from_iter(warnings.into_iter().filter(|text| seen.insert(*text)).map(|text| bounded(text)));
    if all.len() > WARNINGS_MAX {
        all.truncate(WARNINGS_MAX - 1);
        all.push(format!("there are more warnings; see `{}`", command!("ctl source logs {}", project)));
    }
    all
}

/// Those of the commit that has run until now are kept, too, for a rollback.
fn keep_warnings(source: &mut Source, warnings: Vec<String>, was_running: Option<Revision>) {
    let Some((running, earlier)) = source.attempts.split_last_mut() else { return };
    running.warnings = warnings;
    earlier.iter_mut().filter(|one| Some(one.id) != was_running).for_each(|one| one.warnings.clear());
}

/// Finds the services and leftovers of the sources that State 12 has, by the commits that their releases record.
pub(super) fn migrate(state: &mut State) {
    for (name, known) in state.sources.clone() {
        let Some(release) = state.project(&name).and_then(|project| project.releases.last()) else { continue };
        let is_own = |commit: &str| known.attempts.iter().any(|one| one.commit == commit && one.release.is_some());
        let own = release.service_sources.iter().filter(|(from, _)| is_own(&from.commit));
        let mut source =
            Source { own_services: own.flat_map(|(_, names)| names).cloned().collect(), ..(*known).clone() };
        // After an undo, a service may be from another commit although the file has it.
        let is_applied = release.origin == Origin::Applied && release.author.starts_with(CALLER_PREFIX);
        let main =
            release.service_sources.first().filter(|(from, _)| is_own(&from.commit) && from.dirty == Some(false));
        if let Some((_, of_commit)) = main.filter(|_| is_applied) {
            source.leftovers =
                release.spec.services.keys().filter(|name| !of_commit.contains(*name)).cloned().collect();
        }
        state.sources.insert(name, Arc::new(source));
    }
}
