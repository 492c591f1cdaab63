//! Promise: whoever is restricted to a project reads nothing of a deleted project that had its name, through any call.
//!
//! The calls come from the table of calls, so a new one fails this test until `requests` knows it. Simulated
//! containers leave no history on their node, so the Docker test of this name covers that.

use agent::link::ServerAddress;
use orchestrator::engine::model::source::{AttemptToken, Ending, SourceChange, SourceSettings};
use orchestrator::engine::model::{ArtifactChange, ErrorStep, FailedRequests, LoadStep};
use orchestrator::engine::{Command, State};
use prost::Message;
use proto::artifact::Manifest;
use proto::calls::{Retry, Right, Row, TABLE};
use proto::id::TaskId;
use proto::revision::Wall;
use proto::v1;
use proto::v1::control_client::ControlClient;
use proto::v1::projects_client::ProjectsClient;
use proto::v1::sources_client::SourcesClient;
use std::collections::BTreeMap;
use std::sync::Arc;
use tests::sim::commands::source_settings;
use tests::site::{Guest, LONG, Site, channel_as, now_ms, shop, until};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, Request};

use super::logs::said;
use super::rights::Raw;

/// All markers begin with it.
const PLANTED: &str = "planted-";
/// Each marker, and a call that shows it while the project exists.
const MARKERS: [(&str, &str); 18] = [
    ("env", "GetContainer"),
    ("command", "GetContainer"),
    ("service", "WatchEvents"),
    ("service", "GetSnapshot"),
    ("job", "WatchSnapshot"),
    ("message", "GetReleases"),
    ("host", "GetGateway"),
    ("volume", "ListVolumes"),
    ("line", "Logs"),
    ("variable", "GetSettings"),
    ("secret", "GetDeployment"),
    ("upload", "GetDeployment"),
    ("password", "RevealLogin"),
    ("url", "GetSources"),
    ("cause", "GetSources"),
    ("domain", "GetPreviews"),
    ("path", "GetAlerts"),
    ("service", "GetAlerts"),
];
const MANIFEST: &str = "
name: shop
services:
  web:
    image: img:1
    command: planted-command
    environment: {planted-env: planted-value}
    x-wherry: {http: {host: planted-host.localhost, port: 80}}
  planted-service: {image: 'img:1', volumes: ['planted-volume:/data']}
jobs:
  planted-job: {image: 'img:1', triggers: {schedule: [{cron: '0 3 1 1 *'}]}}
volumes: {planted-volume: {}}
";

/// The requests with which a call is made; none for one that reads nothing.
fn requests(row: &Row) -> Vec<Vec<u8>> {
    let project = || "shop".to_owned();
    let service = Some(v1::ServiceKey { project: project(), service: "web".to_owned() });
    let targets = vec![v1::LogTarget { project: project(), ..Default::default() }];
    let spec = Some(shop(Vec::new()));
    let named_or_not = |make: &dyn Fn(String) -> Vec<u8>| vec![make(project()), make(String::new())];
    // In these, the project is the first field.
    let of_project = |project| v1::GetDeploymentRequest { project }.encode_to_vec();
    match row.call.rsplit('/').next().expect("a name") {
        _ if row.deployer == Right::No || row.retry == Retry::Change => Vec::new(),
        // They change something, or reach only into a running container. `Copies` has tests with a real repository.
        "Renew" | "MakeChanges" | "Exec" | "Attach" | "CopyIn" | "CopyOut" | "PortForward" | "PutArtifact"
        | "Build" | "ImportBuild" | "PullImage" | "NotifySource" | "RunBackup" | "TestBackups" | "OpenTerminal"
        | "WriteTerminal" | "BeginSignIn" | "SignIn" | "SignOut" | "UpdateImages" => Vec::new(),
        "GetVersion" | "GetCaller" | "Check" | "Watch" | "ServerReflectionInfo" => vec![Vec::new()],
        "GetDeployment" | "GetChannels" | "GetExports" | "GetSources" | "GetPreviews" | "ListBackups"
        | "GetGateway" | "ListVolumes" | "PreviewUndo" | "GetCalls" | "GetReleases" | "GetBuildSecrets"
        | "SealVariable" | "KeepArtifact" | "GetImages" | "CheckImages" => named_or_not(&of_project),
        "GetSettings" => named_or_not(&|project| v1::GetSettingsRequest { project, pools: true }.encode_to_vec()),
        "GetSnapshot" | "WatchSnapshot" => {
            named_or_not(&|project| v1::GetSnapshotRequest { project, events: 1_000, tasks: None }.encode_to_vec())
        }
        "WatchEvents" => named_or_not(&|project| {
            v1::WatchEventsRequest { project, once: true, ..Default::default() }.encode_to_vec()
        }),
        "GetAlerts" => named_or_not(&|project| {
            v1::GetAlertsRequest { project, incidents_since_unix_ms: Some(0), release: Some(1) }.encode_to_vec()
        }),
        "GetUsage" => named_or_not(&|project| {
            let chart = !project.is_empty();
            let service = if chart { "web".to_owned() } else { String::new() };
            let (span_ms, traffic, paths) = (3_600_000, true, true);
            v1::GetUsageRequest { project, service, span_ms, traffic, paths, chart, ..Default::default() }
                .encode_to_vec()
        }),
        "PlanProject" => {
            let (prune, knows_variables) = (true, true);
            vec![
                v1::ApplyProjectRequest { project: spec, prune, knows_variables, ..Default::default() }.encode_to_vec(),
            ]
        }
        "ResolveImages" | "CheckHostPaths" => vec![v1::ResolveImagesRequest { project: spec }.encode_to_vec()],
        "GetHistory" | "GetContainer" => vec![v1::GetHistoryRequest { service }.encode_to_vec()],
        "Why" => [(service, String::new()), (None, project())]
            .map(|(service, project)| v1::WhyRequest { service, project, ..Default::default() }.encode_to_vec())
            .into(),
        "Logs" => [None, Some(v1::LogSearch::default())]
            .map(|search| v1::LogsRequest { targets: targets.clone(), search, ..Default::default() }.encode_to_vec())
            .into(),
        "GetPreviousLogs" => [(None, false), (Some(0), false), (None, true)]
            .map(|(since_unix_ms, deleted)| {
                let targets = targets.clone();
                v1::GetPreviousLogsRequest { targets, since_unix_ms, until_unix_ms: None, deleted }.encode_to_vec()
            })
            .into(),
        "RevealLogin" => {
            vec![v1::RevealLoginRequest { project: project(), registry: "registry.test".to_owned() }.encode_to_vec()]
        }
        "GetSourceLog" => vec![v1::GetSourceLogRequest { project: project(), attempt: 1, offset: 0 }.encode_to_vec()],
        other => panic!("say in `requests` how {other} is made, or that it reads nothing"),
    }
}

/// All that each reading call answers, including its errors.
async fn read_all(channel: &Channel) -> BTreeMap<&'static str, String> {
    let mut all = BTreeMap::<_, String>::new();
    for (row, message) in TABLE.iter().flat_map(|row| requests(row).into_iter().map(move |one| (row, one))) {
        let name = row.call.rsplit('/').next().expect("a name");
        let mut client = tonic::client::Grpc::new(channel.clone());
        client.ready().await.expect("connects");
        let read = async {
            let request = Request::new(tokio_stream::once(message));
            let mut stream = client.streaming(request, PathAndQuery::from_static(row.call), Raw).await?.into_inner();
            while let Some(bytes) = stream.message().await? {
                all.entry(name).or_default().push_str(&String::from_utf8_lossy(&bytes));
                // These do not end, and each message is complete.
                if ["Watch", "WatchSnapshot"].contains(&name) {
                    break;
                }
            }
            Ok::<_, tonic::Status>(())
        };
        if let Err(status) = read.await {
            all.entry(name).or_default().push_str(status.message());
        }
    }
    all
}

async fn assert_nothing_planted(readers: &[&Channel], when: &str) {
    for reader in readers {
        let found = Vec::from_iter(read_all(reader).await.into_iter().filter(|(_, text)| text.contains(PLANTED)));
        assert!(found.is_empty(), "{when}: {found:#?}");
    }
}

/// Runs ctl as an admin, and returns both of its outputs.
async fn admin(site: &Site, line: &str) -> String {
    let (exit, out, err) = said(site.dir.path(), line).await;
    assert_eq!(exit, 0, "{line}: {out}{err}");
    out + &err
}

/// Waits for a ready task of `web`, and has it write a line.
async fn web_writes(site: &Site, guest: &Guest, line: &str) {
    let is_it = |task: &v1::Task| task.state == "ready" && task.service.as_ref().is_some_and(|it| it.service == "web");
    let id = until("web runs", async || site.snapshot().await.tasks.into_iter().find(is_it)).await.id;
    guest.engine.set_now(Wall(now_ms()));
    guest.engine.write_log(TaskId(id), false, format!("{line}\n").as_bytes());
}

/// A source with a failed attempt, an upload and an incident.
fn next_planted(step: u32, state: &State) -> Option<Command> {
    let project: proto::id::ProjectName = "shop".parse().expect("a name");
    let (node, commit) = (state.nodes().next()?.info.id, "a".repeat(40));
    let change = match (step, state.source(&project)) {
        (0, _) => {
            let url = "https://git.test/planted-url".to_owned();
            let hosts = vec!["web=planted-source-host.localhost".to_owned()];
            let usual = source_settings(&state.blobs().next()?.digest);
            let settings = Arc::new(SourceSettings { url, hosts, forge: None, ..(*usual).clone() });
            SourceChange::Put { settings, replace: false }
        }
        (1, Some(source)) => {
            SourceChange::Polled { configured: source.configured, sync: source.sync, commit: Ok(commit) }
        }
        (2, Some(source)) => {
            let token = AttemptToken { id: 1, hash: String::new() };
            SourceChange::Begin { configured: source.configured, commit, node, token }
        }
        (3, Some(source)) => {
            let (cause, subject) = ("planted-cause".to_owned(), "planted-subject".to_owned());
            SourceChange::End { attempt: source.attempts[0].id, ending: Ending::Failed, cause, subject }
        }
        (4, _) => {
            let manifest = Manifest::of_directory("./planted-upload", &format!("sha256:{:064}", 1));
            let change = ArtifactChange::AddHolder { manifest, node, sizes: Vec::new() };
            return Some(Command::ChangeArtifact { project, change });
        }
        (5, _) => {
            let paths = vec!["/planted-path".to_owned()];
            let figures = FailedRequests { failed: 9, requests: 9, statuses: vec![500], paths, ..Default::default() };
            let step = LoadStep::Errors(ErrorStep::Begin { ago_ms: 0, figures });
            return Some(Command::StepLoad { steps: vec![("shop/web".parse().expect("a key"), step)] });
        }
        _ => return None,
    };
    Some(Command::ChangeSource { project, change: Box::new(change) })
}

async fn plant(site: Site, guest: &Guest) -> Site {
    std::fs::write(site.dir.path().join("compose.yaml"), MANIFEST).expect("writes");
    admin(&site, "apply -m planted-message").await;
    web_writes(&site, guest, "planted-line").await;
    for line in ["run -d planted-job", "preview enable shop --domain planted-domain.test"] {
        admin(&site, line).await;
    }
    let silence = v1::SilenceRequest { request: None, subject: "shop/planted-service".to_owned(), for_ms: 3_600_000 };
    let dan = channel_as(&site.operator("dan", "deployer", "shop").await, site.operators());
    v1::alerts_client::AlertsClient::new(dan.clone()).silence(silence).await.expect("silenced");
    let (mut projects, project) = (ProjectsClient::new(dan), "shop".to_owned());
    let set = vec![v1::NewVariable { name: "V".to_owned(), value: "planted-variable".to_owned(), plain: true }];
    let variables = v1::ChangeVariablesRequest { project: project.clone(), set, ..Default::default() };
    projects.change_variables(variables).await.expect("stored");
    let (name, content) = ("planted-secret".to_owned(), "pin".into());
    let secret = v1::PutSecretRequest { project: project.clone(), name, content, ..Default::default() };
    projects.put_secret(secret).await.expect("stored");
    let [registry, username, password] = ["registry.test", "planted-user", "planted-password"].map(str::to_owned);
    let login = Some(v1::Login { registry, username, password });
    projects.put_login(v1::PutLoginRequest { project, login, ..Default::default() }).await.expect("stored");
    let mut steps = 0..;
    site.restart_with(LONG, |state| next_planted(steps.next()?, state)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn no_reading_call_shows_a_recreated_projects_deployer_anything_of_its_predecessor() {
    let site = Site::new(LONG).await;
    let guest = site.run_agent("first", ServerAddress::Unix(site.dir.path().join("agents.sock")));
    let site = plant(site, &guest).await;
    let eve = channel_as(&site.operator("eve", "deployer", "shop").await, site.operators());
    let vera = channel_as(&site.operator("vera", "viewer", "shop").await, site.operators());
    let bob = channel_as(&site.staging_deployer("bob", &["deployer:shop"]).await, site.operators());
    until("each marker can be read", async || {
        let all = read_all(&eve).await;
        let missing =
            Vec::from_iter(MARKERS.iter().filter(|(what, call)| !all[call].contains(&format!("{PLANTED}{what}"))));
        println!("not found yet: {missing:?}");
        missing.is_empty().then_some(())
    })
    .await;

    admin(&site, "delete project shop --yes").await;
    assert_nothing_planted(&[&eve, &vera, &bob], "while its data is kept").await;
    let apply = async |name: &str, channel: &Channel, replicas| {
        let mut project = v1::ProjectSpec { name: name.to_owned(), ..shop(Vec::new()) };
        project.services.values_mut().for_each(|service| service.replicas = replicas);
        let request = v1::ApplyProjectRequest { project: Some(project), ..Default::default() };
        ControlClient::new(channel.clone()).apply_project(request).await.map(drop)
    };
    let refusal = apply("shop", &eve, 1).await.expect_err("it would get the data");
    assert!(refusal.code() == Code::PermissionDenied && refusal.message().contains("deleted project"), "{refusal}");
    apply("staging", &bob, 0).await.expect("the other role still counts");

    for line in [
        "env unset V -p shop",
        "secret remove planted-secret -p shop",
        "registry logout registry.test -p shop",
        "preview disable shop --yes",
        "volume remove shop/planted-volume --yes",
    ] {
        admin(&site, line).await;
    }
    until("the volume is gone", async || site.snapshot().await.volumes.is_empty().then_some(())).await;
    assert_nothing_planted(&[&eve, &vera, &bob], "while the name is free").await;

    apply("shop", &eve, 1).await.expect("nothing is kept any more");
    web_writes(&site, &guest, "its own line").await;
    assert_nothing_planted(&[&eve, &vera, &bob], "in the new project").await;
    let all = read_all(&eve).await;
    assert!(all["Logs"].contains("its own line") && all["WatchEvents"].contains("release 1"), "{all:#?}");
    assert!(all["GetSourceLog"].contains("has no attempt 1"));
    let action = v1::SteerSourceAction::Resume.into();
    let resume = v1::SteerSourceRequest { request: None, project: "shop".to_owned(), action };
    assert!(SourcesClient::new(eve).steer_source(resume).await.expect_err("refused").message().contains("no source"));

    // An admin reaches all of it, and none of it passes for the new project's.
    let events = admin(&site, "events -p shop -o wide").await;
    let (old, new): (Vec<_>, Vec<_>) = events.lines().partition(|line| line.contains("(deleted project)"));
    assert!(old.concat().contains("planted-cause") && !new.concat().contains(PLANTED), "{events}");
    assert!(new.concat().contains("release 1"), "{events}");
    assert!(admin(&site, "source list -o json").await.contains("planted-url"));
    guest.stop().await.expect("it ends");
    site.shutdown().await;
}
