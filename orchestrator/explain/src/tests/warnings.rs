//! What a project keeps showing after a source has deployed it, and the deployment of the commit that runs.

use proto_model::compat::versions::UNATTENDED;
use proto_model::release_source::ReleaseSource;
use proto_model::route::Route;
use proto_model::source::{ATTEMPTS_KEPT, WARNINGS_MAX};
use proto_model::spec::{ContainerSpec, ProjectSpec, ServiceSpec};
use proto_model::states::SourceState;
use proto_model::variable::StoredValue;
use std::sync::Arc;

use super::sources::Lab;
use crate::warnings::of_project;
use orchestrator_engine::Command;
use orchestrator_engine::apply::REMOVED_VARIABLES_KEPT;
use orchestrator_engine::command::{ApplyContext, Omitted};
use orchestrator_engine::model::source::{Ending, SourceChange, SourceSettings, caller_name};
use orchestrator_engine::model::{SettingsChange, VariablesChange};

impl Lab {
    fn upgraded(mut self) -> Lab {
        self.world.done(Command::RaiseVersion { to: UNATTENDED });
        self
    }

    /// Each service has a route with that rule, unless it is empty.
    fn release_of(&self, commit: &str, services: &[(&str, &str)], warnings: &[String]) -> Command {
        let service = |rule: &str| ServiceSpec {
            container: Arc::new(ContainerSpec { image: format!("app:{commit}"), ..ContainerSpec::default() }),
            routes: Vec::from_iter((!rule.is_empty()).then(|| Route {
                name: "r".to_owned(),
                rule: rule.to_owned(),
                port: 80,
                ..Route::default()
            })),
            ..ServiceSpec::default()
        };
        let services = services.iter().map(|(name, rule)| (name.parse().unwrap(), service(rule))).collect();
        let (volumes, networks, directories, copies) = Default::default();
        let source_warnings = (self.world.0.version() >= UNATTENDED).then(|| warnings.to_vec());
        Command::PutRelease {
            spec: Box::new(ProjectSpec {
                name: self.project.clone(),
                services,
                volumes,
                networks,
                directories,
                copies,
            }),
            expected_release: None,
            omitted: Omitted::Kept,
            source: Some(ReleaseSource { commit: commit.to_owned(), dirty: Some(false), ..ReleaseSource::default() }),
            preview: None,
            context: Box::new(ApplyContext { source_warnings, ..ApplyContext::default() }),
        }
    }

    fn deploy(&mut self, commit: &str, services: &[(&str, &str)], warnings: &[String]) {
        assert!(self.poll(commit));
        let who = caller_name(&self.project, self.source().attempts.last().unwrap().number);
        assert!(self.by(who, self.release_of(commit, services, warnings)) && self.end(Ending::Deployed));
    }

    fn store(&mut self, set: &[String], unset: &[String]) {
        let set = set.iter().map(|name| (name.clone(), StoredValue::Plain("1".to_owned()))).collect();
        let change = VariablesChange { set, unset: unset.iter().cloned().collect(), env_file: None };
        let (project, change) = (Some(self.project.clone()), SettingsChange::Variables(change));
        self.world.done(Command::ChangeSettings { project, change });
    }

    fn warnings(&self) -> Vec<String> {
        of_project(&self.world.0, &self.project)
    }
}

const WEB: [(&str, &str); 1] = [("web", "")];

#[test]
fn the_warnings_of_a_commit_are_limited_and_last_while_it_runs() {
    let (mut lab, texts) = (Lab::new().upgraded(), Vec::from_iter((0..=WARNINGS_MAX).map(|number| number.to_string())));
    lab.deploy("a", &WEB, &texts[..WARNINGS_MAX]);
    assert_eq!(lab.warnings(), texts[..WARNINGS_MAX]);
    lab.deploy("b", &WEB, &texts);
    assert_eq!(lab.warnings()[WARNINGS_MAX - 1..], ["there are more warnings; see `ctl source logs shop`"]);
    for number in 0..=ATTEMPTS_KEPT {
        assert!(lab.poll(&number.to_string()) && lab.end(Ending::Failed));
    }
    assert_eq!(lab.warnings().len(), WARNINGS_MAX);
    lab.deploy("d", &WEB, &[]);
    assert_eq!(lab.warnings(), [""; 0]);
}

#[test]
fn what_state_12_has_let_through_keeps_running_with_a_warning() {
    let pair = [("api", "Host(`a.test`) || Host(`b.test`)"), ("web", "Host(`b.test`)")];
    let mut lab = Lab::new();
    lab.deploy("a", &[("mail", "")], &[]);
    lab.deploy("b", &pair, &[]);
    let mut lab = lab.upgraded();
    let shown = lab.warnings();
    assert!(shown[0].starts_with("`mail` is not in the commit") && shown[0].contains("--prune"), "{shown:?}");
    assert!(shown[1].starts_with("`api` and `web` both have a route"), "{shown:?}");

    let settings = Arc::new(SourceSettings { prune: true, ..(*lab.source().settings).clone() });
    assert!(lab.change(SourceChange::Put { settings, replace: true }));
    lab.deploy("c", &pair, &[]);
    assert_eq!(lab.warnings(), shown[1..]);
    let another = lab.release_of("d", &[pair[0], pair[1], ("www", "Host(`c.test`) || Host(`a.test`)")], &[]);
    assert!(lab.world.refused(another).to_string().contains("a.test"));
}

#[test]
fn after_an_undo_what_the_earlier_commit_has_is_no_leftover() {
    let mut lab = Lab::new().upgraded();
    lab.deploy("a", &[("cache", ""), WEB[0]], &[]);
    lab.deploy("b", &WEB, &[]);
    assert_eq!(lab.warnings().len(), 1);
    lab.world.say(Command::UndoProject { project: lab.project.clone(), to: Some(1) });
    assert_eq!(lab.warnings(), [""; 0]);
}

#[test]
fn an_undo_brings_back_what_the_source_has_pruned() {
    let mut lab = Lab::new().upgraded();
    let settings = Arc::new(SourceSettings { prune: true, ..(*lab.source().settings).clone() });
    assert!(lab.change(SourceChange::Put { settings, replace: true }));
    lab.deploy("a", &WEB, &[]);
    lab.deploy("b", &[("front", "")], &[]);
    lab.world.say(Command::UndoProject { project: lab.project.clone(), to: None });
    let spec = lab.world.0.project(&lab.project).unwrap().spec();
    assert_eq!(Vec::from_iter(spec.services.keys().map(|name| name.as_str())), ["web"]);
}

#[test]
fn changed_variables_are_shown_until_a_release_has_them() {
    let (mut lab, names) =
        (Lab::new().upgraded(), Vec::from_iter((0..=REMOVED_VARIABLES_KEPT).map(|n| format!("V{n}"))));
    let undeployed = |lab: &Lab| lab.world.0.undeployed_variables(&lab.project).len();
    lab.store(&names, &[]);
    lab.deploy("a", &WEB, &[]);
    assert_eq!(undeployed(&lab), 0);
    lab.store(&[], &names);
    assert_eq!(undeployed(&lab), REMOVED_VARIABLES_KEPT);
    assert!(lab.warnings()[0].ends_with("run `ctl source sync shop --keep-commit`"));
    lab.deploy("b", &WEB, &[]);
    assert_eq!(undeployed(&lab), 0);
}

#[test]
fn a_redeploy_takes_the_commit_that_runs_and_leaves_the_newest_as_it_is() {
    let mut lab = Lab::new().upgraded();
    assert!(!lab.change(SourceChange::Redeploy), "nothing runs yet");
    lab.deploy("a", &WEB, &[]);
    assert!(lab.poll("b") && !lab.change(SourceChange::Redeploy) && lab.end(Ending::Failed));
    assert!(lab.change(SourceChange::Redeploy));
    assert_eq!(lab.source().redeploy.as_deref(), Some("a"));
    let (configured, node) = (lab.source().configured, lab.source().attempts[0].node);
    let token = orchestrator_engine::model::source::AttemptToken { id: 99, hash: String::new() };
    assert!(lab.change(SourceChange::Begin { configured, commit: "a".to_owned(), node, token }));
    assert!(lab.by(caller_name(&lab.project, 3), lab.release_of("a", &WEB, &[])) && lab.end(Ending::Deployed));
    assert_eq!(lab.state(), SourceState::Failed);
}
