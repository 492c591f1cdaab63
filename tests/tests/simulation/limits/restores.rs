//! What an adoption keeps of named middlewares, variables and previews, and the limits of what nodes report of them.

use orchestrator::engine::adoption::FOUND_ROUTES_MAX_BYTES;
use orchestrator::engine::copies::{Group, backup};
use orchestrator::engine::model::copies::{BackupTarget, CopyChange, CopyKind, CopyPlace, GoodCopy, Mirror};
use orchestrator::engine::model::gateway::GatewayChange;
use orchestrator::engine::model::preview::{PreviewChange, PreviewSettings};
use orchestrator::engine::model::{Content, Grant, LifecycleAction, RecoveryStep, SettingsChange, VariablesChange};
use orchestrator::engine::{Command, State, adoption, assignments, endpoints};
use orchestrator::explain::alerts::{self, Moment};
use orchestrator::explain::{dry_run, warnings};
use proto::id::{BlobDigest, NodeId, ServerId, SessionId};
use proto::identity::OperatorRole;
use proto::node::NodeConditions;
use proto::preview::adapt;
use proto::route::{BasicAuth, Middleware, Route};
use proto::spec::{
    BackupPolicy, BlobKind, CopyPolicy, Cron, FileMount, ProjectSpec, Retention, SealedValue, ServiceSpec,
    StandbyPolicy,
};
use proto::states::AlertKind;
use proto::variable::{StoredValue, VARIABLES_MAX};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tests::sim::commands::preview_settings;

use super::previews::with_data;
use super::{Cluster, key, name, project, put, put_web, route, service};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Agent {
    Current,
    /// It keeps no fingerprints.
    Old,
}

fn login(users: &[&str]) -> Middleware {
    let users = users.iter().map(|user| format!("{user}:$apr1$sample$pFzWs7dlFl5Xh9OkZ770E1")).collect();
    Middleware::BasicAuth(BasicAuth { users, realm: String::new(), remove_header: false })
}

fn import(users: &[&str]) -> Command {
    let middlewares = [("staff".to_owned(), vec![login(users)])].into();
    Command::ChangeGateway { change: GatewayChange::PutMiddlewares { middlewares, replace: true } }
}

fn guarded(number: usize) -> ServiceSpec {
    let middlewares = vec![Middleware::Named("staff".to_owned()), Middleware::BodyLimit(9)];
    ServiceSpec { routes: vec![Route { middlewares, error_percent: Some(5), ..route(number) }], ..service(1) }
}

fn settings(change: SettingsChange) -> Command {
    Command::ChangeSettings { project: Some(name("shop")), change }
}

fn of_previews(change: PreviewChange) -> Command {
    Command::ChangePreview { parent: name("shop"), change: Box::new(change) }
}

fn variables(set: &[(&str, &str)], unset: &[&str]) -> Command {
    let set = set.iter().map(|(name, text)| ((*name).to_owned(), StoredValue::Plain((*text).to_owned()))).collect();
    let unset = unset.iter().map(|name| (*name).to_owned()).collect();
    settings(SettingsChange::Variables(VariablesChange { set, unset, env_file: None }))
}

impl Cluster {
    fn report_from(&mut self, lost: &State, node: NodeId, agent: Agent) {
        let (mut set, mut table) = (assignments(lost, node, SessionId(1)).expect("a node"), endpoints(lost));
        if agent == Agent::Old {
            set.tasks.values_mut().for_each(|task| task.fingerprints = Default::default());
            Arc::make_mut(&mut table.gateway).middleware_fingerprints.clear();
        }
        let info = (*lost.node(node).expect("a node").info).clone();
        let statuses = lost.tasks_on(node).map(|task| (task.id, task.status.clone())).collect();
        for command in adoption::report(&self.state, info, &set, &table, &statuses, &BTreeMap::new()) {
            self.accept(command);
        }
    }

    /// Returns the differences that the admin was shown.
    fn restore(&mut self, backup: State, agent: Agent) -> String {
        let lost = std::mem::replace(&mut self.state, backup);
        self.accept(Command::Recover { step: RecoveryStep::Restore { server: ServerId(9), new_key: false } });
        self.report_from(&lost, NodeId(1), agent);
        self.restart();
        let shown =
            dry_run::adoption(&self.state).into_iter().map(|one| format!("{}: {}\n", one.service, one.difference));
        let shown = shown.collect();
        self.accept(Command::Recover { step: RecoveryStep::Adopt { force: false } });
        self.restart();
        shown
    }

    /// The services with a route that this user can log in to.
    fn open_to(&self, user: &str) -> Vec<String> {
        let admits = |step: &Middleware| match step {
            Middleware::BasicAuth(auth) => auth.users.iter().any(|line| line.starts_with(user)),
            _ => true,
        };
        let table = endpoints(&self.state);
        let open = table.gateway.routes.iter().filter(|one| one.route.refused.is_none());
        open.filter(|one| one.route.middlewares.iter().all(admits)).map(|one| one.service.to_string()).collect()
    }

    fn restore_alerts(&self) -> Vec<String> {
        let all = alerts::conditions(&self.state, &Moment::default()).into_values().map(|one| one.alert);
        all.filter(|alert| alert.kind == AlertKind::RestoreIncomplete).map(|alert| alert.subject).collect()
    }

    fn warnings(&self) -> String {
        warnings::of_project(&self.state, &name("shop")).join("\n")
    }

    fn unconfirmed(&self) -> (Vec<String>, usize) {
        let own = self.state.settings_of(Some(&name("shop"))).cloned().unwrap_or_default().unconfirmed;
        (own.names.into_iter().collect(), own.unnamed.len())
    }
}

#[test]
fn an_adopted_route_keeps_its_reference_and_its_threshold() {
    for agent in [Agent::Current, Agent::Old] {
        let mut cluster = Cluster::with_nodes(1);
        cluster.accept(import(&["ada", "bob"]));
        cluster.accept(put(project("shop", [("web", guarded(1)), ("moved", guarded(2))])));
        cluster.run();
        let backup = cluster.state.clone();
        let mut moved = guarded(2);
        moved.routes[0].rule = route(3).rule;
        cluster.accept(put(project("shop", [("web", guarded(1)), ("moved", moved.clone()), ("new", guarded(4))])));
        cluster.run();
        let shown = cluster.restore(backup, agent);
        assert!(shown.contains("shop/web: \n"), "{shown}");
        assert_eq!(cluster.state.service(&key("moved")).unwrap().spec.routes, moved.routes);
        assert_eq!((cluster.warnings(), cluster.open_to("bob").len()), (String::new(), 3));
        cluster.accept(import(&["ada"]));
        assert_eq!((cluster.open_to("ada").len(), cluster.open_to("bob").len()), (3, 0), "{agent:?}");
    }
}

#[test]
fn a_user_who_was_removed_after_the_backup_stays_out() {
    for agent in [Agent::Current, Agent::Old] {
        let mut cluster = Cluster::with_nodes(1);
        cluster.accept(import(&["ada", "bob"]));
        let file = project("shop", [("web", guarded(1)), ("idle", guarded(2))]);
        cluster.accept(put(file.clone()));
        let with_login = PreviewSettings { login: Some("staff".to_owned()), ..preview_settings(2) };
        cluster.accept(of_previews(PreviewChange::Enable { settings: with_login, replace: false }));
        cluster.deploy(project("shop-demo", [("web", ServiceSpec { routes: vec![route(1)], ..service(1) })]));
        let (project, services) = (name("shop"), [name("idle")].into());
        cluster.accept(Command::ChangeLifecycle { project, services, action: LifecycleAction::Stop, message: None });
        cluster.run();
        let backup = cluster.state.clone();
        cluster.accept(import(&["ada"]));

        let shown = cluster.restore(backup.clone(), agent);
        assert!(shown.contains("shop/web: newer settings; routes were detached"), "{shown}");
        assert_eq!(cluster.open_to("bob"), [""; 0], "{agent:?}");
        assert_eq!(cluster.open_to("ada"), ["shop/idle", "shop/web"]);
        assert_eq!(cluster.restore_alerts(), ["staff", "shop/idle", "shop/web"]);
        cluster.refuse(put(file.clone()), "ctl gateway middleware import FILE --replace");
        cluster.restore(backup, agent);
        assert_eq!(cluster.open_to("bob"), [""; 0], "after a second restore");

        cluster.accept(import(&["ada"]));
        assert_eq!((cluster.open_to("ada").len(), cluster.open_to("bob").len()), (3, 0));
        assert!(cluster.warnings().contains("web: routes were detached"), "{}", cluster.warnings());
        cluster.accept(put(file));
        assert_eq!((cluster.warnings(), cluster.restore_alerts()), (String::new(), Vec::new()));
        cluster.accept(import(&["cyd"]));
        assert_eq!(cluster.open_to("ada"), [""; 0]);
    }
}

#[test]
fn a_changed_login_that_no_route_used_is_outdated_too() {
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(import(&["ada", "bob"]));
    cluster.accept(put_web(ServiceSpec { routes: vec![route(1)], ..service(1) }));
    let backup = cluster.state.clone();
    cluster.accept(import(&["ada"]));
    cluster.restore(backup, Agent::Current);
    cluster.refuse(put_web(guarded(1)), "`staff` was changed or removed after the backup");
    cluster.accept(Command::ChangeGateway { change: GatewayChange::RemoveMiddlewares(["staff".to_owned()].into()) });
    assert_eq!(cluster.restore_alerts(), [""; 0]);
}

#[test]
fn routes_that_do_not_fit_into_a_report_are_refused() {
    let count = FOUND_ROUTES_MAX_BYTES / 4_000;
    let users = Vec::from_iter((0..100).map(|number| format!("ada{number}")));
    let mut users = Vec::from_iter(users.iter().map(String::as_str).chain(["bob"]));
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(import(&users));
    let idle = |number| (format!("web{number}"), ServiceSpec { replicas: 0, ..guarded(number) });
    cluster.accept(put(project("shop", (0..count).map(idle))));
    let backup = cluster.state.clone();
    users.pop();
    cluster.accept(import(&users));
    let shown = cluster.restore(backup, Agent::Current);
    assert!(shown.contains("answer 503") && (1..count).contains(&cluster.open_to("ada").len()), "{shown}");
    assert_eq!(cluster.open_to("bob"), [""; 0]);
}

#[test]
fn variables_that_changed_after_the_backup_stop_an_apply() {
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(variables(&[("SAME", "1"), ("VOL", "pg16"), ("GONE", "1")], &[]));
    cluster.accept(put_web(service(1)));
    cluster.run();
    let backup = cluster.state.clone();
    cluster.accept(put_web(service(2)));
    cluster.restore(backup.clone(), Agent::Current);
    assert_eq!(cluster.unconfirmed(), (Vec::new(), 0));

    cluster.accept(variables(&[("VOL", "pg17"), ("NEW", "1")], &["GONE"]));
    for _ in 0..2 {
        let shown = cluster.restore(backup.clone(), Agent::Current);
        assert!(shown.contains("(GONE, VOL, and 1 of unknown name)"), "{shown}");
    }
    assert!(cluster.warnings().contains("ctl env confirm -p shop"));
    assert_eq!(cluster.restore_alerts(), ["shop"]);
    for change in [variables(&[("VOL", "pg17")], &[]), variables(&[], &["GONE"]), variables(&[("NEW", "1")], &[])] {
        cluster.refuse(put_web(service(1)), "ctl env set --plain KEY=VALUE -p shop");
        cluster.accept(change);
    }
    cluster.accept(put_web(service(1)));
    assert_eq!(cluster.restore_alerts(), [""; 0]);

    cluster.restore(backup, Agent::Current);
    cluster.accept(settings(SettingsChange::ConfirmVariables));
    assert!(cluster.warnings().contains("not deployed yet (GONE, VOL)"), "{}", cluster.warnings());
    cluster.accept(put_web(service(1)));
    assert_eq!(cluster.warnings(), "");
}

#[test]
fn an_old_agent_tells_of_variables_by_its_containers() {
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(variables(&[("VOL", "pg16")], &[]));
    cluster.accept(put_web(service(1)));
    cluster.run();
    let backup = cluster.state.clone();
    cluster.restore(backup.clone(), Agent::Old);
    assert_eq!(cluster.unconfirmed(), (Vec::new(), 0));

    let (mut web, digest) = (service(1), cluster.blob());
    Arc::make_mut(&mut web.container).sealed.push(SealedValue { name: "PW".to_owned(), digest });
    cluster.accept(put_web(web));
    cluster.run();
    cluster.restore(backup, Agent::Old);
    assert_eq!(cluster.unconfirmed(), (vec!["PW".to_owned(), "VOL".to_owned()], 0));
}

#[test]
fn unconfirmed_variables_are_bounded() {
    let all = |round: usize| Vec::from_iter((0..VARIABLES_MAX).map(|number| format!("V{round}_{number}")));
    let set = |names: &[String]| variables(&Vec::from_iter(names.iter().map(|name| (name.as_str(), "1"))), &[]);
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(put_web(service(1)));
    cluster.run();
    let mut backup = cluster.state.clone();
    for round in 0..3 {
        cluster.accept(settings(SettingsChange::ConfirmVariables));
        cluster.accept(set(&all(round)));
        cluster.restore(backup, Agent::Current);
        assert_eq!(cluster.unconfirmed(), (Vec::new(), VARIABLES_MAX));
        backup = cluster.state.clone();
    }
}

#[test]
fn settings_that_nodes_do_not_report_are_not_lost_without_a_word() {
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(put_web(service(1)));
    cluster.run();
    let (backup, web) = (cluster.state.clone(), ServiceSpec { drain_ms: 9_000, ..service(1) });
    cluster.accept(put_web(web.clone()));
    let shown = cluster.restore(backup, Agent::Current);
    assert!([shown, cluster.warnings()].iter().all(|text| text.contains("settings that nodes do not report")));
    cluster.accept(put_web(web));
    assert_eq!(cluster.warnings(), "");
}

#[test]
fn a_backup_policy_from_after_the_backup_is_reported() {
    let mut cluster = Cluster::with_nodes(1);
    let mut spec = with_data("shop");
    cluster.accept(put(spec.clone()));
    cluster.run();
    let backup = cluster.state.clone();
    let standby = Some(StandbyPolicy { every_ms: 60_000, max_age_ms: None, sync: None });
    spec.copies.insert("data".to_owned(), CopyPolicy { standby, ..CopyPolicy::default() });
    cluster.accept(put(spec));
    assert!(cluster.restore(backup, Agent::Current).contains("such as placement or backups"));
}

#[test]
fn a_restored_keep_deletes_nothing_while_it_is_in_doubt() {
    let keeping = |last| {
        let schedule = Cron { expression: "0 3 * * *".to_owned(), timezone: String::new() };
        let keep = Retention { last, ..Retention::default() };
        BackupPolicy { schedule, target: "far".to_owned(), keep, ..BackupPolicy::default() }
    };
    let file = |last| {
        let policy = CopyPolicy { backup: Some(keeping(last)), ..CopyPolicy::default() };
        put(ProjectSpec { copies: [("data".to_owned(), policy)].into(), ..with_data("shop") })
    };
    let kept = |state: &State| {
        let group = Group::of_one(state.volumes().next().expect("it has one"));
        backup::retention(state, &group, &keeping(1)).last
    };
    let (new, old) = (Agent::Current, Agent::Old);
    let cases = [(1, false, new, 1), (100, false, new, 0), (100, true, new, 0), (100, false, old, 0)];
    for (last, is_stopped, agent, expected) in cases {
        let mut cluster = Cluster::with_nodes(1);
        let (projects, state_schedule, state_keep, state_backups, created_at) = Default::default();
        let (location, repository) = ("s3:far.test/b".to_owned(), cluster.blob());
        let target =
            BackupTarget { location, repository, projects, state_schedule, state_keep, state_backups, created_at };
        let change = CopyChange::PutTarget { name: "far".to_owned(), target: Box::new(target), replace: false };
        cluster.accept(Command::ChangeCopies { change: Box::new(change) });
        cluster.accept(file(1));
        cluster.run();
        let backup = cluster.state.clone();
        cluster.accept(file(last));
        if is_stopped {
            let (project, services) = (name("shop"), Default::default());
            cluster.accept(Command::ChangeLifecycle {
                project,
                services,
                action: LifecycleAction::Stop,
                message: None,
            });
            cluster.run();
        }
        cluster.restore(backup, agent);
        assert_eq!(kept(&cluster.state), expected, "{last} {is_stopped} {agent:?}");
        cluster.accept(file(1));
        assert_eq!(kept(&cluster.state), 1);
    }
}

#[test]
fn a_secret_that_was_replaced_before_it_was_first_mounted_stops_an_apply() {
    for mounted_as in ["pw", "other"] {
        let store = |cluster: &mut Cluster, digit: &str| {
            let (digest, content) = (BlobDigest(digit.repeat(64)), Content::Plain { bytes: vec![1] });
            cluster.accept(Command::PutBlob { digest: digest.clone(), kind: BlobKind::Secret, content });
            let change = SettingsChange::PutSecret { name: "pw".to_owned(), digest: digest.clone(), replace: true };
            cluster.accept(settings(change));
            let (mut web, name, target) = (service(1), mounted_as.to_owned(), "/run/secrets/pw".to_owned());
            let file = FileMount { kind: BlobKind::Secret, name, digest, target, uid: 0, gid: 0, mode: 0o444 };
            Arc::make_mut(&mut web.container).files.push(file);
            put_web(web)
        };
        let mut cluster = Cluster::with_nodes(1);
        let old = store(&mut cluster, "1");
        cluster.accept(put_web(service(1)));
        cluster.run();
        let (backup, new) = (cluster.state.clone(), store(&mut cluster, "2"));
        cluster.accept(new);
        cluster.run();
        cluster.restore(backup, Agent::Current);
        cluster.refuse(old, "--replace -p shop`");
    }
}

#[test]
fn nobody_knows_the_variables_of_a_project_without_tasks() {
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(variables(&[("VOL", "pg16")], &[]));
    cluster.accept(put_web(service(1)));
    cluster.run();
    let backup = cluster.state.clone();
    cluster.accept(variables(&[("VOL", "pg17")], &[]));
    let (project, services) = (name("shop"), Default::default());
    cluster.accept(Command::ChangeLifecycle { project, services, action: LifecycleAction::Stop, message: None });
    cluster.run();
    cluster.restore(backup, Agent::Current);
    cluster.refuse(put_web(service(1)), "stored variables (VOL)");
}

#[test]
fn a_secret_that_was_replaced_after_the_backup_stops_an_apply() {
    for (scope, hint) in [(Some(name("shop")), "--replace -p shop`"), (None, "--replace --all-projects`")] {
        let store = |cluster: &mut Cluster, digit: &str| {
            let (digest, content) = (BlobDigest(digit.repeat(64)), Content::Plain { bytes: vec![1] });
            cluster.accept(Command::PutBlob { digest: digest.clone(), kind: BlobKind::Secret, content });
            let change = SettingsChange::PutSecret { name: "pw".to_owned(), digest: digest.clone(), replace: true };
            cluster.accept(Command::ChangeSettings { project: scope.clone(), change });
            let (mut web, name, target) = (service(1), "pw".to_owned(), "/run/secrets/pw".to_owned());
            let file = FileMount { kind: BlobKind::Secret, name, digest, target, uid: 0, gid: 0, mode: 0o444 };
            Arc::make_mut(&mut web.container).files.push(file);
            put_web(web)
        };
        let mut cluster = Cluster::with_nodes(1);
        let old = store(&mut cluster, "1");
        cluster.accept(old.clone());
        cluster.run();
        let backup = cluster.state.clone();
        for _ in 0..2 {
            let new = store(&mut cluster, "2");
            cluster.accept(new);
            cluster.run();
            cluster.restore(backup.clone(), Agent::Old);
            cluster.refuse(old.clone(), hint);
            assert_eq!(cluster.restore_alerts(), ["shop"]);
        }
        cluster.accept(settings(SettingsChange::ConfirmVariables));
        cluster.accept(old.clone());

        cluster.accept(Command::ScaleService { service: key("web"), replicas: 0 });
        cluster.run();
        cluster.restore(cluster.state.clone(), Agent::Current);
        cluster.refuse(old, hint);
    }
}

#[test]
fn a_project_that_was_created_after_the_backup_keeps_its_identity() {
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(put_web(service(1)));
    cluster.run();
    let backup = cluster.state.clone();
    cluster.accept(Command::DeleteProject { project: name("shop"), volumes: true, expected_release: None });
    cluster.run();
    cluster.accept(put_web(service(1)));
    cluster.accept(put(project("blog", [("web", service(1))])));
    cluster.run();
    let ids = |state: &State| Vec::from_iter(state.projects().map(|project| project.uid));
    let before = ids(&cluster.state);
    cluster.restore(backup, Agent::Current);
    assert_eq!(ids(&cluster.state), before);
}

#[test]
fn a_project_that_was_created_again_after_the_backup_gets_nothing_of_its_predecessor() {
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(variables(&[("OLD", "planted")], &[]));
    let planted = || super::with_image("planted:1", service(1));
    cluster.accept(put(project("shop", [("web", planted()), ("worker", planted())])));
    cluster.run();
    let backup = cluster.state.clone();
    cluster.accept(Command::DeleteProject { project: name("shop"), volumes: true, expected_release: None });
    cluster.accept(variables(&[("NEW", "own")], &["OLD"]));
    cluster.run();
    cluster.accept(put_web(service(1)));
    cluster.run();
    let own = Vec::from_iter(cluster.state.tasks().map(|task| task.id));
    let shown = cluster.restore(backup, Agent::Current);
    assert!(shown.contains("shop/web: the project was deleted and created again after the backup"), "{shown}");
    cluster.run();
    let (state, shop) = (&cluster.state, name("shop"));
    let seen =
        format!("{:?}", (state.project(&shop), Vec::from_iter(state.services()), state.settings_of(Some(&shop))));
    assert!(!seen.contains("planted"), "{seen}");
    assert_eq!(Vec::from_iter(state.tasks().map(|task| task.id)), own);
    assert_eq!(state.project(&shop).map(|project| project.first_task), Some(own[0].0));
    assert_eq!(cluster.restore_alerts(), ["shop"], "its own variable is missing");
}

#[test]
fn a_node_that_was_away_during_the_deletion_adds_nothing_to_the_next_project() {
    for is_late in [false, true] {
        let mut cluster = Cluster::with_nodes(2);
        cluster.accept(put(project("shop", [("worker", super::with_image("planted:1", service(2)))])));
        cluster.run();
        let backup = cluster.state.clone();
        cluster.accept(put(project("blog", [("web", service(2))])));
        cluster.run();
        let away = cluster.state.clone();
        assert_eq!(away.tasks_on(NodeId(2)).count(), 2, "one task of each project");
        cluster.accept(Command::DeleteProject { project: name("shop"), volumes: true, expected_release: None });
        cluster.run();
        cluster.accept(put_web(service(2)));
        cluster.run();
        let lost = std::mem::replace(&mut cluster.state, backup);
        cluster.accept(Command::Recover { step: RecoveryStep::Restore { server: ServerId(9), new_key: false } });
        cluster.report_from(&lost, NodeId(1), Agent::Current);
        if is_late {
            cluster.accept(Command::Recover { step: RecoveryStep::Adopt { force: true } });
        }
        cluster.report_from(&away, NodeId(2), Agent::Current);
        cluster.accept(Command::Recover { step: RecoveryStep::Adopt { force: false } });
        cluster.restart();
        let services = Vec::from_iter(cluster.state.services().map(|service| service.key.to_string()));
        assert_eq!(services, ["blog/web", "shop/web"], "{is_late}");
        assert_eq!(cluster.state.tasks_on(NodeId(2)).count(), 1, "that of the blog is adopted");
    }
}

#[test]
fn a_late_node_does_not_merge_a_project_with_its_predecessor() {
    for is_applied in [false, true] {
        let planted = || put_web(super::with_image("planted:1", service(1)));
        let mut cluster = Cluster::with_nodes(1);
        cluster.accept(planted());
        cluster.run();
        let backup = cluster.state.clone();
        cluster.accept(Command::DeleteProject { project: name("shop"), volumes: true, expected_release: None });
        cluster.run();
        cluster.accept(put(project("shop", [("next", super::with_image("own:1", service(1)))])));
        cluster.run();
        let lost = std::mem::replace(&mut cluster.state, backup);
        cluster.accept(Command::Recover { step: RecoveryStep::Restore { server: ServerId(9), new_key: false } });
        cluster.accept(Command::Recover { step: RecoveryStep::Adopt { force: true } });
        if is_applied {
            cluster.accept(put_web(super::with_image("planted:2", service(1))));
        }
        cluster.report_from(&lost, NodeId(1), Agent::Current);
        cluster.accept(Command::Recover { step: RecoveryStep::Adopt { force: false } });
        cluster.restart();
        let seen = format!("{:?}", (cluster.state.project(&name("shop")), Vec::from_iter(cluster.state.services())));
        assert_eq!([seen.contains("planted"), seen.contains("own:1")], [is_applied, !is_applied], "{seen}");
    }
}

#[test]
fn a_service_with_data_that_the_backup_lacks_has_a_warning_until_it_is_applied() {
    let standby = Some(StandbyPolicy { every_ms: 60_000, max_age_ms: None, sync: None });
    let copies = BTreeMap::from([("data".to_owned(), CopyPolicy { standby, ..CopyPolicy::default() })]);
    let file = || put(ProjectSpec { copies: copies.clone(), ..with_data("shop") });
    let mut cluster = Cluster::with_nodes(1);
    let backup = cluster.state.clone();
    cluster.accept(file());
    cluster.run();
    cluster.restore(backup, Agent::Current);
    assert!(cluster.warnings().contains("such as placement or backups"), "{}", cluster.warnings());
    cluster.accept(file());
    assert!(!cluster.warnings().contains("such as placement or backups"), "{}", cluster.warnings());
}

#[test]
fn a_project_with_the_name_of_an_earlier_preview_gets_nothing_of_it() {
    let demo = |image| project("shop-demo", [("web", super::with_image(image, service(1)))]);
    for is_preview in [false, true] {
        let mut cluster = Cluster::with_previews(preview_settings(2));
        cluster.deploy(demo("planted:1"));
        let backup = cluster.state.clone();
        if is_preview {
            cluster.accept(Command::DeleteProject { project: name("shop"), volumes: true, expected_release: None });
            cluster.run();
            cluster.accept(put_web(service(1)));
            cluster.deploy(demo("own:1"));
        } else {
            cluster.accept(of_previews(PreviewChange::Remove(name("shop-demo"))));
            cluster.run();
            let set = [("OWN".to_owned(), StoredValue::Plain("1".to_owned()))].into_iter().collect();
            let change = SettingsChange::Variables(VariablesChange { set, unset: Default::default(), env_file: None });
            cluster.accept(Command::ChangeSettings { project: Some(name("shop-demo")), change });
            cluster.accept(put(demo("own:1")));
            cluster.run();
        }
        cluster.restore(backup, Agent::Current);
        cluster.run();
        let (state, project) = (&cluster.state, name("shop-demo"));
        let seen = format!("{:?}", state.project(&project));
        assert!(seen.contains("own:1") && !seen.contains("planted"), "{seen}");
        assert_eq!(state.preview(&project).is_some_and(|preview| !preview.is_removing()), is_preview);
        assert_eq!(adoption::unconfirmed_values(state, &project).is_some(), !is_preview, "its variable is missing");
        assert_eq!(state.settings_of(Some(&name("shop-previews"))), None);
    }
}

fn file_with_standby() -> Command {
    let standby = Some(StandbyPolicy { every_ms: 60_000, max_age_ms: None, sync: None });
    let copies = BTreeMap::from([("data".to_owned(), CopyPolicy { standby, ..CopyPolicy::default() })]);
    put(ProjectSpec { copies, ..with_data("shop") })
}

fn only_group(state: &State) -> Group {
    Group::of_one(state.volumes().next().expect("it has one"))
}

/// The volume is on node 1, and its standby copy on node 2.
fn with_standby_copy() -> Cluster {
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(file_with_standby());
    cluster.run();
    cluster.add_nodes(2..=2);
    let mirror = Mirror { node: NodeId(2), name: "copy".to_owned(), generation: cluster.state.revision() };
    let (place, taken, taken_at) = (CopyPlace::Mirror(mirror), cluster.now, cluster.wall());
    let outcome = Ok(GoodCopy { place, taken, taken_at, bytes: 1, pause_ms: 0 });
    let (set, kind) = (only_group(&cluster.state).set(), CopyKind::Standby);
    let change = Box::new(CopyChange::Copied { set, kind, outcome, warnings: Vec::new() });
    cluster.accept(Command::ChangeCopies { change });
    cluster
}

/// An agent whose disk was full has lost reports too.
#[test]
fn only_the_leaders_proof_of_a_reverted_node_holds_its_volumes() {
    let (mut cluster, node) = (with_standby_copy(), NodeId(1));
    let conditions = NodeConditions { is_reverted: true, ..NodeConditions::default() };
    cluster.accept(Command::ReportConditions { node, conditions });
    assert!(!only_group(&cluster.state).first().is_reverted);
    cluster.accept(Command::NoteNodeRevert { node });
    assert!(only_group(&cluster.state).first().is_in_doubt);
}

#[test]
fn the_standby_copy_of_a_predecessor_is_not_promoted_automatically() {
    let mut cluster = with_standby_copy();
    let backup = cluster.state.clone();
    assert!(!only_group(&backup).is_outdated(CopyKind::Standby));
    cluster.accept(Command::DeleteProject { project: name("shop"), volumes: false, expected_release: None });
    cluster.run();
    cluster.accept(file_with_standby());
    cluster.run();
    let lost = std::mem::replace(&mut cluster.state, backup);
    cluster.accept(Command::Recover { step: RecoveryStep::Restore { server: ServerId(9), new_key: false } });
    [1, 2].into_iter().for_each(|node| cluster.report_from(&lost, NodeId(node), Agent::Current));
    cluster.accept(Command::Recover { step: RecoveryStep::Adopt { force: false } });
    assert!(only_group(&cluster.state).is_outdated(CopyKind::Standby));
}

/// No node can tell these projects apart, so the roles must be as old as the project that returns.
#[test]
fn a_predecessor_that_returns_is_not_open_to_the_next_team() {
    for (agent, replicas) in [(Agent::Old, 1), (Agent::Current, 0)] {
        let mut cluster = Cluster::with_nodes(1);
        cluster.accept(put_web(service(1)));
        cluster.run();
        let backup = cluster.state.clone();
        cluster.accept(Command::DeleteProject { project: name("shop"), volumes: true, expected_release: None });
        cluster.run();
        let (role, project) = (Some(OperatorRole::Deployer), Some(name("shop")));
        let grant = Grant::Program { name: name("next"), role, project, more_roles: Vec::new() };
        cluster.accept(Command::PutToken { token: super::token(1, grant, u64::MAX) });
        cluster.accept(put_web(super::with_image("next:1", service(replicas))));
        cluster.run();
        let shown = cluster.restore(backup, agent);
        assert!(shown.contains("is newer than the restored one") || shown.contains("stays stopped"), "{shown}");
        assert!(cluster.state.token(1).is_none());
    }
}

#[test]
fn of_two_reports_of_one_table_that_with_fingerprints_counts() {
    let mut cluster = Cluster::with_nodes(2);
    cluster.accept(import(&["ada", "bob"]));
    cluster.accept(put_web(ServiceSpec { routes: vec![route(1)], ..service(1) }));
    let backup = cluster.state.clone();
    cluster.accept(import(&["ada"]));
    let lost = std::mem::replace(&mut cluster.state, backup);
    cluster.accept(Command::Recover { step: RecoveryStep::Restore { server: ServerId(9), new_key: false } });
    cluster.report_from(&lost, NodeId(1), Agent::Old);
    cluster.report_from(&lost, NodeId(2), Agent::Current);
    cluster.accept(Command::Recover { step: RecoveryStep::Adopt { force: false } });
    assert_eq!(cluster.restore_alerts(), ["staff"]);
}

#[test]
fn only_previews_are_adopted_as_previews() {
    for agent in [Agent::Current, Agent::Old] {
        let mut cluster = Cluster::with_previews(preview_settings(5));
        let again = ["shop-again", "shop-pr-1"];
        again.iter().for_each(|preview| cluster.deploy(with_data(preview)));
        let backup = cluster.state.clone();
        again.iter().for_each(|preview| _ = cluster.accept(of_previews(PreviewChange::Remove(name(preview)))));
        cluster.run();
        ["shop-again", "shop-new", "shop-pr-1"].iter().for_each(|preview| cluster.deploy(with_data(preview)));
        cluster.deploy(project("shop-pr-2", [("web", service(1))]));
        // It has the label of a preview's containers, and a volume whose name ends like a preview's.
        let (mut lookalike, mut terms) =
            (with_data("shop-archive"), cluster.state.preview_terms(&name("shop-new")).unwrap());
        terms.project = name("shop-archive");
        adapt(&mut lookalike, &terms);
        cluster.accept(put(lookalike));
        cluster.run();
        let shown = cluster.restore(backup, agent);
        assert!(shown.contains("adopted as a preview of shop"), "{shown}");
        cluster.pass(2 * 86_400_000);
        cluster.run();
        let lasting = match agent {
            Agent::Current => &["shop", "shop-archive"][..],
            Agent::Old => &["shop", "shop-again", "shop-archive", "shop-new"],
        };
        let with_data_left = BTreeSet::from_iter(cluster.state.volumes().map(|volume| volume.key.project.as_str()));
        assert_eq!(Vec::from_iter(cluster.state.projects().map(|project| project.name.as_str())), lasting);
        assert_eq!(Vec::from_iter(with_data_left), lasting);
        cluster.deploy(with_data("shop-pr-1"));
    }
}
