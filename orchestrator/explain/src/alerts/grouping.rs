//! Makes one condition of a project's many conditions of one kind, so that one mistake is not hundreds of messages.

use proto_model::id::ProjectName;
use proto_model::states::AlertKind;
use std::collections::BTreeMap;

use super::{Condition, Conditions, Moment, Words};
use orchestrator_engine::state::State;

/// Conditions of one project and kind that stay on their own.
pub const UNGROUPED_MAX: usize = 20;

/// A condition that the channels were told of stays on its own, or it would get a false all-clear. So does one that is
/// silenced. For the same reason, a group that has fired lasts until its last members have been told of on their own.
pub(super) fn group(state: &State, moment: &Moment, found: &mut Conditions) {
    let alerts = state.alerts();
    let mut alike: BTreeMap<(ProjectName, &str), (AlertKind, Vec<String>)> = BTreeMap::new();
    for (key, Condition { alert, .. }) in found.iter() {
        if let Some(project) = alert.project.clone().filter(|_| !alerts.is_silenced(alert, moment.wall)) {
            alike.entry((project, alert.kind.as_str())).or_insert((alert.kind, Vec::new())).1.push(key.clone());
        }
    }
    for ((project, _), (kind, keys)) in alike {
        let is_told = |key: &String| alerts.tracked.get(key).is_some_and(|tracked| tracked.fired.is_some());
        let (told, untold): (Vec<_>, Vec<_>) = keys.into_iter().partition(is_told);
        let rest = untold.iter().skip(UNGROUPED_MAX.saturating_sub(told.len()));
        let key = format!("group/{project}/{kind}");
        let members = match rest.len() {
            2.. => Vec::from_iter(rest.filter_map(|key| found.remove(key))),
            _ if is_told(&key) => Vec::from_iter(untold.iter().filter_map(|key| found.get(key).cloned())),
            _ => continue,
        };
        found.extend(of_members(&project, kind, &members).map(|group| (key, group)));
    }
}

fn of_members(project: &ProjectName, kind: AlertKind, members: &[Condition]) -> Option<Condition> {
    let first = &members.first()?.alert;
    let words = Words {
        summary: format!("project {project} has {} more alerts of the kind {kind}", members.len()),
        cause: format!("for {}: {}", first.subject, first.cause),
        next: first.next.clone(),
        command: first.command.clone(),
    };
    let delay_ms = members.iter().map(|member| member.delay_ms).min().unwrap_or_default();
    let mut group = Condition::new((kind, first.severity, delay_ms), project.to_string(), Some(project), words);
    members.iter().for_each(|member| group.absorb(project, member));
    group.is_expected = members.iter().all(|member| member.is_expected);
    Some(group)
}

#[cfg(test)]
mod tests {
    use super::*;
    use orchestrator_engine::model::TrackedAlert;
    use proto_model::states::Severity;
    use std::sync::Arc;

    fn failed(project: &str, count: usize) -> impl Iterator<Item = (String, Condition)> {
        (0..count).map(move |number| {
            let [summary, cause, next, command] = ["summary", "no such target", "add it", "ctl x"].map(str::to_owned);
            let (grade, subject) = ((AlertKind::BackupFailed, Severity::Warning, 0), format!("{project}/v{number:03}"));
            let words = Words { summary, cause, next, command };
            (subject.clone(), Condition::new(grade, subject, Some(&project.parse().unwrap()), words))
        })
    }

    #[test]
    fn only_the_many_conditions_of_one_project_are_grouped() {
        let mut found = Conditions::from_iter(failed("noisy", 250).chain(failed("shop", UNGROUPED_MAX + 1)));
        group(&State::empty(), &Moment::default(), &mut found);
        assert_eq!(found.len(), 2 * (UNGROUPED_MAX + 1));
        let alert = &found["group/noisy/backup-failed"].alert;
        assert_eq!(alert.summary, "project noisy has 230 more alerts of the kind backup-failed");
        assert_eq!(alert.cause, "for noisy/v020: no such target");
        assert_eq!([&alert.next, &alert.command], ["add it", "ctl x"]);
    }

    fn tell(state: &mut State, key: &str, condition: &Condition) {
        let (since, since_wall, gone_since) = Default::default();
        let fired = Some(Arc::new(condition.alert.clone()));
        orchestrator_engine::apply::world::track_alert(
            state,
            key,
            TrackedAlert { since, since_wall, fired, gone_since },
        );
    }

    #[test]
    fn a_group_does_not_end_before_its_last_members_have_fired() {
        let mut state = State::empty();
        let grouped = |state: &State, recovered| {
            let mut found = Conditions::from_iter(failed("noisy", UNGROUPED_MAX + 2).skip(recovered));
            group(state, &Moment::default(), &mut found);
            found
        };
        grouped(&State::empty(), 0).iter().for_each(|(key, condition)| tell(&mut state, key, condition));
        let found = grouped(&state, 1);
        assert!(found.contains_key("group/noisy/backup-failed") && found.contains_key("noisy/v021"));
        found.iter().for_each(|(key, condition)| tell(&mut state, key, condition));
        assert!(!grouped(&state, 1).contains_key("group/noisy/backup-failed"));
    }

    #[test]
    fn an_alert_that_was_sent_stays_on_its_own() {
        let (mut found, mut state) = (Conditions::from_iter(failed("noisy", 250)), State::empty());
        tell(&mut state, "noisy/v249", &found["noisy/v249"]);
        group(&state, &Moment::default(), &mut found);
        assert!(found.contains_key("noisy/v249") && found.len() == UNGROUPED_MAX + 1);
    }
}
