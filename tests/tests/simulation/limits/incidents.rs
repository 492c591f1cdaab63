//! The limits on incidents, and on what the leader remembers of requests.

use orchestrator::engine::Command;
use orchestrator::engine::load::{Observer, PATHS_REMEMBERED_MAX, ROUTES_NAMED_MAX, ROUTES_WITH_PATHS_MAX};
use orchestrator::engine::model::incident::{INCIDENTS_KEPT, PROJECT_INCIDENTS_KEPT};
use orchestrator::engine::model::outage::OUTAGES_KEPT;
use orchestrator::engine::model::{ErrorStep, FailedRequests, LifecycleAction, LoadStep};
use proto::id::{NodeId, ServiceKey};
use proto::load::{LoadReport, REPORTED_PATHS_MAX, RouteResponses};
use proto::route::traffic::RouteTraffic;
use proto::spec::ServiceSpec;

use super::{Cluster, key, name, project, put, route, service};

fn suffer(cluster: &mut Cluster, of: &str, incidents: usize) -> ServiceKey {
    cluster.accept(put(project(of, [("web", service(0))])));
    let key: ServiceKey = name(format!("{of}/web"));
    for _ in 0..incidents {
        cluster.pass(1_000);
        let steps = [ErrorStep::Begin { ago_ms: 0, figures: FailedRequests::default() }, ErrorStep::End { ago_ms: 0 }];
        cluster.accept(Command::StepLoad { steps: steps.map(|step| (key.clone(), LoadStep::Errors(step))).into() });
    }
    key
}

#[test]
fn projects_with_many_incidents_lose_their_own_oldest() {
    let mut cluster = Cluster::new();
    let quiet = suffer(&mut cluster, "quiet", 1);
    for number in 0..=INCIDENTS_KEPT / PROJECT_INCIDENTS_KEPT {
        let noisy = suffer(&mut cluster, &format!("noisy{number}"), PROJECT_INCIDENTS_KEPT + 2);
        let kept = &cluster.state.alerts().incidents[&noisy];
        assert!(kept.len() <= PROJECT_INCIDENTS_KEPT && kept.last().unwrap().began == cluster.wall());
    }
    cluster.restart();
    assert_eq!(cluster.state.alerts().incidents.values().map(Vec::len).sum::<usize>(), INCIDENTS_KEPT);
    assert!(cluster.state.alerts().incidents.contains_key(&quiet));
    cluster.accept(Command::DeleteProject { project: name("quiet"), volumes: false, expected_release: None });
    cluster.settle();
    assert!(!cluster.state.alerts().incidents.contains_key(&quiet), "a new project of that name would see it");
}

#[test]
fn routes_beyond_the_limit_are_judged_without_their_paths() {
    let (mut cluster, mut observer) = (Cluster::with_nodes(1), Observer::default());
    let many = ServiceSpec { routes: (1..=ROUTES_WITH_PATHS_MAX).map(route).collect(), ..service(1) };
    cluster.accept(put(project("shop", [("a", many), ("b", ServiceSpec { routes: vec![route(0)], ..service(1) })])));
    cluster.start();
    let mut traffic = RouteTraffic::default();
    (0..=REPORTED_PATHS_MAX).for_each(|path| traffic.paths.entry(format!("/`{path}`")).or_default().count(500, 0));
    let all = cluster.state.services().flat_map(|one| one.spec.routes.iter().map(|route| (&one.key, &route.name)));
    let routes = Vec::from_iter(all.map(|(key, route)| RouteResponses::of(key.clone(), route.clone(), &traffic)));
    for _ in 0..10 {
        cluster.pass(5_000);
        let report = LoadReport { routes: routes.clone(), ..LoadReport::default() };
        observer.report(&cluster.state, NodeId(1), report, cluster.now);
    }
    let steps = observer.steps(&cluster.state, cluster.now);
    cluster.accept(Command::StepLoad { steps });
    let [a, b] = ["a", "b"].map(|one| &cluster.state.alerts().open_incident(&key(one)).unwrap().latest);
    assert_eq!((a.routes.len(), a.paths[0].as_str()), (ROUTES_NAMED_MAX, "/_0_"));
    assert_eq!((b.percent(), b.paths.len()), (100, 0));
}

#[test]
fn the_paths_that_were_last_requested_longest_ago_are_forgotten() {
    let (mut cluster, mut observer) = (Cluster::with_nodes(1), Observer::default());
    cluster.accept(put(project("shop", [("web", ServiceSpec { routes: vec![route(0)], ..service(1) })])));
    cluster.start();
    let mut serve = |reports: usize, paths: &[usize], status: u16| {
        let mut traffic = RouteTraffic::default();
        (0..50).for_each(|_| traffic.paths.entry("/".to_owned()).or_default().count(200, 0));
        for path in paths.iter().cycle().take(5 * paths.len()) {
            traffic.paths.entry(format!("/p{path}")).or_default().count(status, 0);
        }
        for _ in 0..reports {
            cluster.pass(5_000);
            let routes = vec![RouteResponses::of(key("web"), route(0).name, &traffic)];
            observer.report(&cluster.state, NodeId(1), LoadReport { routes, ..LoadReport::default() }, cluster.now);
        }
    };
    (0..=PATHS_REMEMBERED_MAX).for_each(|path| serve(8, &[path], 200));
    serve(1_500, &[0, PATHS_REMEMBERED_MAX], 500);
    let steps = observer.steps(&cluster.state, cluster.now);
    cluster.accept(Command::StepLoad { steps });
    let figures = &cluster.state.alerts().open_incident(&key("web")).expect("an incident").latest;
    assert_eq!(figures.paths, [format!("/p{PATHS_REMEMBERED_MAX}")]);
}

#[test]
fn an_incident_keeps_a_few_outages_and_none_while_older_servers_read_it() {
    for (version, kept) in [(12, 0), (13, OUTAGES_KEPT)] {
        let mut cluster = Cluster::of_version(version);
        let others = Vec::from_iter((0..=OUTAGES_KEPT).map(|number| format!("s{number}")));
        let names = others.iter().map(String::as_str).chain(["web"]);
        cluster.accept(put(project("shop", names.map(|one| (one, service(1))))));
        let (services, action) = (others.iter().map(name).collect(), LifecycleAction::Stop);
        cluster.accept(Command::ChangeLifecycle { project: name("shop"), services, action, message: None });
        let begin = ErrorStep::Begin { ago_ms: 0, figures: FailedRequests::default() };
        cluster.accept(Command::StepLoad { steps: vec![(key("web"), LoadStep::Errors(begin))] });
        cluster.restart();
        assert_eq!(cluster.state.alerts().open_incident(&key("web")).unwrap().outages.len(), kept);
    }
}
