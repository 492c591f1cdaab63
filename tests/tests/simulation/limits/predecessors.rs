//! What a deletion ends, what it keeps for whom, and how long State remembers that.

use orchestrator::engine::command::Enrolling;
use orchestrator::engine::git::sources::stopped_service;
use orchestrator::engine::model::preview::PreviewChange;
use orchestrator::engine::model::source::{AttemptToken, Ending, SourceChange, caller_name};
use orchestrator::engine::model::{
    AlertChange, AlertStep, ArtifactChange, Asker, Grant, RecoveryStep, SettingsChange, Token,
};
use orchestrator::engine::{Command, Outcome, STATE_VERSION, Stamped, apply};
use orchestrator::explain::source::status;
use proto::artifact::Manifest;
use proto::compat::versions::PROJECT_IDENTITY;
use proto::id::{NodeId, ProjectName, ServerId};
use proto::identity::OperatorRole;
use proto::revision::Wall;
use tests::sim::commands::{alert, channel, preview_settings, what_runs};

use super::previews::with_data;
use super::{Cluster, key, name, put, put_web, service};

fn shop() -> ProjectName {
    name("shop")
}

fn delete(volumes: bool) -> Command {
    Command::DeleteProject { project: shop(), volumes, expected_release: None }
}

fn of_source(change: SourceChange) -> Command {
    Command::ChangeSource { project: shop(), change: Box::new(change) }
}

impl Cluster {
    /// As a caller who is restricted to `shop`.
    fn restricted(&mut self, who: &str, command: Command) -> Result<Outcome, String> {
        let by = Some(Asker { who: who.to_owned(), from: String::new(), project: Some(shop()) });
        let stamped = Stamped { at: self.now, wall: self.wall(), request: None, by, command };
        match apply(&mut self.state, &stamped) {
            Outcome::Rejected(why) => Err(why.to_string()),
            outcome => Ok(outcome),
        }
    }

    /// Returns whether an attempt has begun.
    fn push(&mut self, commit: &str) -> bool {
        let source = self.state.source(&shop()).cloned().expect("it has one");
        let (configured, commit) = (source.configured, commit.repeat(40));
        self.accept(of_source(SourceChange::Polled { configured, sync: source.sync, commit: Ok(commit.clone()) }));
        let token = AttemptToken { id: self.state.revision().0, hash: String::new() };
        let begin = SourceChange::Begin { configured, commit, node: NodeId(1), token };
        !matches!(self.ask(None, of_source(begin)), Outcome::Rejected(_))
    }

    /// One node, on which a source has deployed `web`.
    fn with_source(version: u32, replicas: usize) -> Cluster {
        let mut cluster = Cluster::of_version(version);
        cluster.add_nodes(1..=1);
        cluster.follow_forge();
        assert!(cluster.push("a"));
        cluster.restricted(&caller_name(&shop(), 1), put_web(service(replicas))).expect("it releases");
        cluster.run();
        let attempt = cluster.state.source(&shop()).expect("it has one").attempts[0].id;
        let (cause, subject) = Default::default();
        cluster.accept(of_source(SourceChange::End { attempt, ending: Ending::Deployed, cause, subject }));
        cluster
    }
}

#[test]
fn the_source_of_a_deleted_project_is_no_projects_until_an_admin_resumes_it() {
    for version in [PROJECT_IDENTITY - 1, STATE_VERSION] {
        let mut cluster = Cluster::with_source(version, 1);
        cluster.accept(delete(true));
        cluster.run();
        cluster.restricted("operator/eve", put_web(service(1))).expect("nothing was kept");
        cluster.accept(Command::RaiseVersion { to: STATE_VERSION });
        cluster.pass(30 * 86_400_000);
        cluster.run();
        cluster.restart();
        let stored = cluster.state.stored_source(&shop()).expect("it is kept");
        assert!(cluster.state.source(&shop()).is_none() && stored.attempts.len() == 1);
        assert!(stored.settings.blobs().all(|digest| cluster.state.blob(digest).is_some()));
        let refusal = cluster.restricted("operator/eve", of_source(SourceChange::Resume)).expect_err("refused");
        assert!(refusal.contains("has no source"), "{refusal}");
        cluster.refuse(of_source(SourceChange::Redeploy), "the source is paused");

        cluster.accept(of_source(SourceChange::Resume));
        assert_eq!(cluster.state.source(&shop()).map(|source| source.attempts.len()), Some(0));
        assert!(!cluster.push("a") && cluster.push("b"), "it waits for the next commit");
    }
}

#[test]
fn a_service_that_is_scaled_to_zero_holds_its_source_back() {
    let scale = |replicas| Command::ScaleService { service: key("web"), replicas };
    let mut cluster = Cluster::with_source(STATE_VERSION, 1);
    assert!(cluster.push("b"));
    cluster.accept(scale(0));
    assert!(cluster.restricted(&caller_name(&shop(), 2), put_web(service(1))).is_err(), "its build is cancelled");
    cluster.restart();
    assert!(!cluster.push("c"));
    let said = status(&cluster.state, &shop(), cluster.state.source(&shop()).expect("it has one"), cluster.wall());
    assert!(said.cause.contains("shop/web is scaled to zero"), "{said:?}");
    assert!(said.next.contains("`ctl scale shop/web=1`"), "{said:?}");
    cluster.accept(scale(1));
    assert!(cluster.push("c"));

    cluster.accept(scale(0));
    cluster.accept(put_web(service(0)));
    assert_eq!(stopped_service(&cluster.state, &shop()), None, "the file has none now");

    let mut cluster = Cluster::with_source(STATE_VERSION, 0);
    cluster.accept(scale(1));
    cluster.accept(scale(0));
    assert!(cluster.push("d"), "it is as in the file again");
}

#[test]
fn previews_are_removed_with_their_project() {
    let mut cluster = Cluster::with_previews(preview_settings(2));
    cluster.deploy(with_data("shop-demo"));
    cluster.follow_forge();
    cluster.list(Ok([1, 2].map(|number| (number, format!("{number:040}"))).into()));
    assert_eq!(cluster.state.previews().count(), 2, "one pull request waits for a place");
    cluster.accept(delete(false));
    cluster.run();
    assert_eq!((cluster.state.previews().count(), cluster.state.projects().count()), (0, 0));
    assert_eq!(Vec::from_iter(cluster.state.volumes().map(|volume| volume.key.project.as_str())), ["shop"]);
    assert!(cluster.state.preview_policy(&shop()).is_some_and(|policy| policy.pull_requests.is_empty()));
}

#[test]
fn what_a_deletion_keeps_passes_on_only_through_the_deleter_or_an_admin() {
    let settings = |change| Command::ChangeSettings { project: Some(shop()), change };
    let (mut cluster, file) = (Cluster::with_nodes(1), || put(with_data("shop")));
    let digest = cluster.blob();
    cluster.accept(settings(SettingsChange::PutSecret { name: "pin".to_owned(), digest, replace: false }));
    cluster.restricted("operator/dan", file()).expect("what is stored before a first apply is its own");
    for heir in [Some("operator/dan"), None] {
        cluster.run();
        cluster.restricted("operator/dan", delete(false)).expect("deleted");
        cluster.run();
        cluster.restart();
        assert!(cluster.restricted("operator/eve", file()).expect_err("refused").contains("a deleted project shop"));
        let outcome = match heir {
            Some(who) => cluster.restricted(who, file()).expect("applied"),
            None => cluster.accept(file()),
        };
        assert!(format!("{outcome:?}").contains("has left: volumes, stored secrets"), "{outcome:?}");
        cluster.restricted("operator/eve", file()).expect("it has been passed on");
    }

    let manifest = Manifest::of_directory("./html", &format!("sha256:{:064}", 1));
    let change = ArtifactChange::AddHolder { manifest, node: NodeId(1), sizes: Vec::new() };
    cluster.accept(Command::ChangeArtifact { project: shop(), change });
    cluster.accept(delete(true));
    cluster.run();
    assert!(cluster.state.is_withheld_from(&shop(), "operator/dan"));
    cluster.accept(settings(SettingsChange::RemoveSecret { name: "pin".to_owned() }));
    assert_eq!(cluster.state.artifacts().count(), 0);
    let digest = cluster.blob();
    cluster.accept(settings(SettingsChange::PutSecret { name: "new".to_owned(), digest, replace: false }));
    cluster.restricted("operator/eve", file()).expect("the deletion is forgotten with the last thing that it kept");
}

#[test]
fn what_an_earlier_version_kept_is_withheld_after_the_upgrade() {
    #[derive(Debug, Clone, Copy, PartialEq)]
    enum Case {
        Audited,
        StillDeleting,
        Namesake,
        NotAudited,
        NeverApplied,
    }
    for case in [Case::Audited, Case::StillDeleting, Case::Namesake, Case::NotAudited, Case::NeverApplied] {
        let mut cluster = Cluster::of_version(PROJECT_IDENTITY - 1);
        cluster.add_nodes(1..=1);
        let change = SettingsChange::PutSecret { name: "pin".to_owned(), digest: cluster.blob(), replace: false };
        cluster.accept(Command::ChangeSettings { project: Some(shop()), change });
        if case != Case::NeverApplied {
            cluster.accept(put(with_data("shop")));
            cluster.run();
            match case {
                Case::NotAudited => cluster.accept(delete(false)),
                _ => cluster.restricted("program/ci", delete(true)).expect("deleted"),
            };
        }
        if case != Case::StillDeleting {
            cluster.run();
        }
        if case == Case::Namesake {
            let (role, project) = (Some(OperatorRole::Deployer), Some(shop()));
            let grant = Grant::Program { name: name("ci"), role, project, more_roles: Vec::new() };
            let token = Token { made: Wall(cluster.wall().0 + 1), ..super::token(1, grant, u64::MAX) };
            cluster.accept(Command::PutToken { token });
        }
        cluster.accept(Command::RaiseVersion { to: STATE_VERSION });
        cluster.run();
        cluster.restart();
        let withheld = ["operator/eve", "program/ci"].map(|who| cluster.state.is_withheld_from(&shop(), who));
        let expected = [case != Case::NeverApplied, matches!(case, Case::Namesake | Case::NotAudited)];
        assert_eq!(withheld, expected, "{case:?}");
    }
}

#[test]
fn a_new_caller_with_the_deleters_name_is_not_the_deleter() {
    let (role, more_roles) = (OperatorRole::Deployer, Vec::new);
    let program = |project: &str| Grant::Program {
        name: name("ci"),
        role: Some(role),
        project: Some(name(project)),
        more_roles: more_roles(),
    };
    let operator = Grant::Operator { role, project: Some(shop()), name: name("ci"), more_roles: more_roles() };
    let store = |id, grant| Command::PutToken { token: super::token(id, grant, 86_400_000) };
    let enrol = Command::Enrol { token: 3, hash: String::new(), who: Enrolling::Operator, key: vec![1] };
    let namesakes =
        [("program/ci", vec![store(2, program("shop"))]), ("operator/ci-1", vec![store(3, operator), enrol])];
    for (who, commands) in namesakes {
        let mut cluster = Cluster::with_nodes(1);
        cluster.restricted(who, put(with_data("shop"))).expect("applied");
        cluster.run();
        cluster.restricted(who, delete(false)).expect("deleted");
        cluster.run();
        cluster.accept(store(1, program("blog")));
        assert!(!cluster.state.is_withheld_from(&shop(), who), "that one has no role here");
        commands.into_iter().for_each(|command| _ = cluster.accept(command));
        cluster.restart();
        assert!(cluster.restricted(who, put(with_data("shop"))).expect_err("refused").contains("a deleted project"));
    }
}

#[test]
fn the_stored_values_of_previews_are_kept_from_others_too() {
    let of_previews = |change| Command::ChangeSettings { project: Some(name("shop-previews")), change };
    let mut cluster = Cluster::with_previews(preview_settings(1));
    let digest = cluster.blob();
    cluster.accept(of_previews(SettingsChange::PutSecret { name: "pin".to_owned(), digest, replace: false }));
    cluster.accept(delete(true));
    cluster.run();
    cluster.accept(Command::ChangePreview { parent: shop(), change: Box::new(PreviewChange::Disable) });
    assert!(cluster.restricted("operator/eve", put_web(service(1))).is_err());
    cluster.accept(of_previews(SettingsChange::RemoveSecret { name: "pin".to_owned() }));
    cluster.restricted("operator/eve", put_web(service(1))).expect("nothing is kept any more");
}

#[test]
fn alerts_and_silences_end_with_their_project() {
    let alerts = |change| Command::ChangeAlerts { change };
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(put_web(service(1)));
    let channel = Box::new(channel(cluster.blob(), None));
    cluster.accept(alerts(AlertChange::PutChannel { name: "ops".to_owned(), channel, replace: false }));
    let mut of_node = alert("node1", None);
    of_node.affected.insert(shop(), vec!["shop/web has no replica".to_owned()]);
    let fired = [("service/shop/web", alert("shop/web", Some(shop()))), ("node/1", of_node)];
    cluster
        .accept(alerts(AlertChange::Track(fired.map(|(key, it)| (key.to_owned(), AlertStep::Fire(it.into()))).into())));
    for subject in ["shop", "shop/web", "shopping"] {
        cluster.accept(alerts(AlertChange::Silence { subject: subject.to_owned(), for_ms: 86_400_000 }));
    }
    cluster.accept(delete(true));
    cluster.run();
    let left = cluster.state.alerts();
    assert_eq!(Vec::from_iter(left.silences.keys()), ["shopping"]);
    assert!(left.tracked.len() == 1 && !format!("{:?}", left.tracked).contains("shop/web"), "{:?}", left.tracked);
    let all_clear =
        |subject: &str| left.channels["ops"].queue.iter().any(|it| it.ended.is_some() && it.alert.subject == subject);
    assert!(all_clear("shop/web") && !all_clear("node1"));
}

#[test]
fn the_history_of_a_project_that_an_adoption_creates_begins_with_its_oldest_task() {
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(put_web(service(1)));
    cluster.run();
    cluster.accept(delete(true));
    cluster.run();
    let (backup, backup_end) = (cluster.state.clone(), cluster.state.ends_of_predecessors(0)["shop"]);
    // The backup knows nothing of this predecessor, which leaves its logs on the node.
    cluster.accept(put_web(service(2)));
    cluster.run();
    cluster.accept(delete(true));
    cluster.run();
    cluster.accept(put_web(super::with_image("app:2", service(1))));
    cluster.run();
    let lost = std::mem::replace(&mut cluster.state, backup);
    cluster.accept(Command::Recover { step: RecoveryStep::Restore { server: ServerId(9), new_key: false } });
    let reports = what_runs(&cluster.state, &lost, lost.node(NodeId(1)).expect("it has joined"));
    for command in reports.into_iter().chain([Command::Recover { step: RecoveryStep::Adopt { force: false } }]) {
        cluster.accept(command);
    }
    let [ran, adopted] = [&lost, &cluster.state].map(|state| state.project(&shop()).expect("it is there"));
    assert_eq!(adopted.first_task, ran.first_task);
    assert!(adopted.created_at >= ran.created_at);
    assert_eq!(cluster.state.ends_of_predecessors(0)["shop"], backup_end);
}

#[test]
fn an_adoption_that_repeats_a_deletion_ends_all_events_of_the_predecessor() {
    let mut cluster = Cluster::with_source(STATE_VERSION, 1);
    let backup = cluster.state.clone();
    let last = backup.events().next_back().cloned().expect("the end of its attempt");
    assert_eq!(last.subject, "shop", "it is about the project as a whole");
    cluster.accept(delete(true));
    cluster.run();
    cluster.accept(put_web(service(1)));
    cluster.run();
    let lost = std::mem::replace(&mut cluster.state, backup);
    cluster.accept(Command::Recover { step: RecoveryStep::Restore { server: ServerId(9), new_key: false } });
    let reports = what_runs(&cluster.state, &lost, lost.node(NodeId(1)).expect("it has joined"));
    for command in reports.into_iter().chain([Command::Recover { step: RecoveryStep::Adopt { force: false } }]) {
        cluster.accept(command);
    }
    let end = cluster.state.ends_of_predecessors(0)["shop"];
    assert!((last.revision..cluster.state.revision()).contains(&end), "{end} {last:?}");
}
