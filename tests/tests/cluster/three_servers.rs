//! Promise: three servers are one cluster: any of them answers, one may go, and what was acknowledged stays.

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use agent::clock::Clock;
use agent::identity::Join;
use agent::link::ServerAddress;
use agent::runtime::ImageInfo;
use agent::runtime::fake::FakeRuntime;
use cli_ctl::client::Client;
use cli_ctl::context::Contexts;
use cli_ctl::paths::Places;
use proto::event::EventKind;
use proto::id::RequestId;
use proto::join_token::{JoinToken, TokenKind};
use proto::v1;
use tests::council::Council;
use tests::site::{now_ms, shop, until};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tonic::Code;

/// The same number is the same request, also a second later.
fn request(number: u32) -> Option<v1::RequestId> {
    static BORN_MS: LazyLock<u64> = LazyLock::new(now_ms);
    Some(v1::RequestId { client: RequestId::client(*BORN_MS, number), sequence: 1 })
}

/// Applies `shop` by one of the servers.
async fn apply(council: &Council, at: usize, replicas: u32, number: u32) -> v1::ApplyProjectResponse {
    let mut project = shop(Vec::new());
    project.services.values_mut().for_each(|service| service.replicas = replicas);
    let asked = v1::ApplyProjectRequest { request: request(number), project: Some(project), ..Default::default() };
    council.control(at).apply_project(asked).await.expect("is applied").into_inner()
}

async fn replicas(council: &Council, at: usize) -> Option<u32> {
    Some(council.snapshot(at).await.ok()?.services.first()?.replicas)
}

/// An operator's context `prod` that names these servers; the one at `by` lets her in.
async fn context(council: &Council, by: usize, servers: Vec<String>) -> Contexts {
    let asked = v1::CreateTokenRequest {
        kind: "operator".into(),
        uses: 1,
        valid_ms: 600_000,
        role: "deployer".into(),
        name: "ada".into(),
        ..Default::default()
    };
    let token = council.control(by).create_token(asked).await.expect("a token").into_inner().token;
    let token = JoinToken::read(&token, TokenKind::Operator).expect("a token");
    let [state, config] = ["state", "config"].map(|name| council.dir.path().join(name));
    let contexts = Contexts::of(&Places { system_socket: state.join("api.sock"), state, config });
    contexts.join("prod", servers, &token).await.expect("joins");
    contexts
}

#[tokio::test(flavor = "multi_thread")]
async fn any_server_answers_and_one_may_go() {
    let mut council = Council::of(3).await;
    until("three vote", async || council.voters().await.filter(|(voters, _)| *voters == 3)).await;
    let leader = council.leader().await;
    let followers: Vec<usize> = council.running().into_iter().filter(|at| *at != leader).collect();

    // By one that does not lead; read by the other one.
    let applied = apply(&council, followers[0], 1, 1).await;
    assert!(applied.changed);
    assert_eq!(replicas(&council, followers[1]).await, Some(1), "what one has acknowledged every other knows");
    let again = apply(&council, followers[1], 1, 1).await;
    assert_eq!(again.revision, applied.revision, "the same request is answered with the first outcome");
    let passed_on: u64 = followers.iter().map(|at| council.metrics(*at).passed_on).sum();
    assert!(passed_on >= 2, "{passed_on}: they were answered by the leader, with others of their server");

    // An agent that knows a follower only.
    let token = council.control(followers[0]);
    let asked = v1::CreateTokenRequest { kind: "agent".into(), uses: 1, valid_ms: 600_000, ..Default::default() };
    let token = { token }.create_token(asked).await.expect("a token").into_inner().token;
    let file = council.dir.path().join("token");
    std::fs::write(&file, token).expect("writes");
    let engine = FakeRuntime::new();
    engine.add_to_registry("img:1", ImageInfo::default());
    let stop = CancellationToken::new();
    let config = agent::Config {
        data_dir: council.dir.path().join("agent"),
        server: ServerAddress::Join(Join {
            servers: followers.iter().map(|at| council.peers(*at).to_string()).collect(),
            token_file: Some(file),
        }),
        docker: "unix:///nowhere.sock".into(),
        labels: Default::default(),
        allow: Default::default(),
        advertised: Default::default(),
        log_limits: Default::default(),
        build_limits: Default::default(),
        watchdog: agent::watchdog::Watchdog::default(),
        halt: tokio_util::sync::CancellationToken::new(),
        shutdown: Default::default(),
        deny: Default::default(),
    };
    let node = tokio::spawn(agent::run_on(config, Arc::new(engine.clone()), Clock::real(), stop.clone()));
    let running = async |council: &Council, at: usize| {
        let tasks = council.snapshot(at).await.ok()?.tasks;
        let ready = tasks.iter().filter(|task| task.state == "ready").count();
        (ready == 1).then(|| tasks[0].id)
    };
    let task = until("its task runs", async || running(&council, followers[1]).await).await;

    // It was told of two servers, and learns of the third.
    let kept = council.dir.path().join("agent/servers");
    let third = council.peers(leader).to_string();
    until("the agent knows the third server", async || {
        std::fs::read_to_string(&kept).ok()?.lines().any(|line| line == third).then_some(())
    })
    .await;

    // The leader goes, in order: another takes over, and nothing that runs is touched.
    council.stop(leader).await;
    let applied = apply(&council, followers[1], 1, 2).await;
    assert!(!applied.changed);
    assert_eq!(until("the task is there", async || running(&council, followers[0]).await).await, task);
    let next = council.leader().await;
    assert_ne!(next, leader);

    // One more would be too many: it is not removed, and nothing changes.
    let other = followers.iter().copied().find(|at| *at != next).expect("two are left");
    let asked = v1::RemoveServerRequest { request: request(3), server: council.id(other) };
    let refused = until("the lost one is noticed", async || {
        let refused = council.control(next).remove_server(asked.clone()).await.err()?;
        (refused.code() == Code::FailedPrecondition).then_some(refused)
    })
    .await;
    assert!(refused.message().contains("would lose its quorum"), "{refused}");

    // It comes back with the same line, and everything is as before.
    council.start(leader).await;
    let id = council.id(leader);
    until("it has caught up", async || council.server(&id).await.filter(|s| s.state == "ready")).await;
    assert_eq!(council.voters().await.map(|(voters, _)| voters), Some(3));
    stop.cancel();
    node.await.expect("no panic").expect("ends in order");
    council.shutdown().await;
}

/// Its agent was told of a socket, and learns of the other servers from the start.
#[tokio::test(flavor = "multi_thread")]
async fn the_host_of_a_server_that_stops_is_used_by_the_others() {
    let mut council = Council::of(3).await;
    until("three vote", async || council.voters().await.filter(|(voters, _)| *voters == 3)).await;
    let leader = council.leader().await;
    let others: Vec<usize> = council.running().into_iter().filter(|at| *at != leader).collect();
    let engine = FakeRuntime::new();
    engine.add_to_registry("img:1", ImageInfo::default());
    let stop = CancellationToken::new();
    let config = agent::Config {
        data_dir: council.dir.path().join("agent"),
        server: ServerAddress::Unix(council.home(leader).join("agents.sock")),
        docker: "unix:///nowhere.sock".into(),
        labels: Default::default(),
        allow: Default::default(),
        advertised: Default::default(),
        log_limits: Default::default(),
        build_limits: Default::default(),
        watchdog: agent::watchdog::Watchdog::default(),
        halt: tokio_util::sync::CancellationToken::new(),
        shutdown: Default::default(),
        deny: Default::default(),
    };
    let node = tokio::spawn(agent::run_on(config, Arc::new(engine.clone()), Clock::real(), stop.clone()));
    until("the others know its node", async || {
        let known = council.control(others[0]).get_identities(v1::GetIdentitiesRequest {}).await.ok()?.into_inner();
        known.identities.iter().any(|identity| identity.kind == "agent").then_some(())
    })
    .await;
    let kept = council.dir.path().join("agent/identity.json");
    until("it has its certificate", async || kept.exists().then_some(())).await;

    council.stop(leader).await;
    apply(&council, others[0], 1, 1).await;
    // Whether a task runs there depends on this machine's ports; names reach every agent that is heard.
    let names = council.dir.path().join("agent/endpoints.json");
    until("it learns from another what was asked there", async || {
        std::fs::read_to_string(&names).ok().filter(|names| names.contains("web")).map(drop)
    })
    .await;
    let events = council.snapshot(others[0]).await.expect("it answers").events;
    assert!(events.iter().all(|event| event.kind() != EventKind::NodeDown), "it was never lost: {events:?}");
    stop.cancel();
    node.await.expect("no panic").expect("ends in order");
    council.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_voters_is_odd_and_a_removed_server_stays_away() {
    let mut council = Council::of(2).await;
    let (voters, leader) = council.voters().await.expect("one leads");
    assert_eq!((voters, leader), (1, council.id(0)), "the second is a spare");
    let third = council.add().await;
    until("three vote", async || council.voters().await.filter(|(voters, _)| *voters == 3)).await;

    let removed = council.id(third);
    let asked = v1::RemoveServerRequest { request: request(1), server: removed.clone() };
    council.control(0).remove_server(asked).await.expect("two stay");
    until("one votes", async || council.voters().await.filter(|(voters, _)| *voters == 1)).await;
    until("it is no member", async || council.server(&removed).await.is_none().then_some(())).await;
    council.stop(third).await;
    council.start(third).await;
    let told = council.control(third).get_snapshot(v1::GetSnapshotRequest::default()).await;
    assert!(told.is_err(), "it is not let in again: {told:?}");
    // A context that names it first goes on to the next one.
    let contexts =
        context(&council, 0, vec![council.operators(third).to_string(), council.operators(0).to_string()]).await;
    let remote = contexts.open("prod").await.expect("opens");
    let client = Client::remote("prod", &remote, contexts).await.expect("somebody answers");
    client.snapshot("", 0).await.expect("another one is asked");
    assert!(council.server(&removed).await.is_none());
    council.shutdown().await;
}

/// The first two servers are there when the second goes; those that lead when it comes back joined meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_was_away_hears_a_leader_that_it_does_not_know() {
    let mut council = Council::of(2).await;
    let away = council.id(1);
    council.stop(1).await;
    // Until then it could be given a vote.
    until("it is missed", async || (council.server(&away).await?.state != "ready").then_some(())).await;
    let newcomers = [council.add().await, council.add().await];
    until("three vote", async || council.voters().await.filter(|(voters, _)| *voters == 3)).await;
    council.stop(0).await;
    assert!(newcomers.contains(&council.leader().await));
    let applied = apply(&council, newcomers[0], 2, 1).await;
    assert!(applied.changed);

    council.start(1).await;
    until("it has read the log", async || replicas(&council, 1).await.filter(|replicas| *replicas == 2)).await;
    council.shutdown().await;
}

/// The second server is removed while it is away, so it never hears of the later leader. The context lists it twice,
/// as it does a server that it knows by name and by address.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_reaches_no_leader_does_not_lock_a_context_out() {
    let mut council = Council::of(2).await;
    let (away, address) = (council.id(1), council.operators(1).to_string());
    let contexts = context(&council, 1, vec![address.clone(), address]).await;
    let connect = async || {
        let remote = contexts.open("prod").await.expect("opens");
        Client::remote("prod", &remote, contexts.clone()).await.expect("somebody answers")
    };
    until("it knows the operator", async || connect().await.snapshot("", 0).await.ok()).await;
    council.stop(1).await;
    until("it is missed", async || (council.server(&away).await?.state != "ready").then_some(())).await;
    let newcomers = [council.add().await, council.add().await];
    until("three vote", async || council.voters().await.filter(|(voters, _)| *voters == 3)).await;
    let asked = v1::RemoveServerRequest { request: request(1), server: away.clone() };
    council.control(0).remove_server(asked).await.expect("three stay");
    until("it is no member", async || council.snapshot(0).await.ok().filter(|seen| seen.servers.len() == 3)).await;
    connect().await.snapshot("", 0).await.expect("the context learns of the newcomers");
    council.stop(0).await;
    assert!(newcomers.contains(&council.leader().await));

    council.start(1).await;
    let mut asked = tonic::Request::new(v1::GetSnapshotRequest::default());
    asked.metadata_mut().insert(proto::CAN_FAIL_OVER, "1".parse().expect("ASCII"));
    let told = council.control(1).get_snapshot(asked).await.expect_err("it reaches no leader");
    assert!(told.metadata().contains_key(proto::NO_LEADER), "{told:?}");
    connect().await.snapshot("", 0).await.expect("a call goes on to another server");
    connect().await.watch("", 0).await.expect("so does a stream");
    council.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_context_that_was_told_of_one_server_learns_of_the_others() {
    let mut council = Council::of(3).await;
    until("three vote", async || council.voters().await.filter(|(voters, _)| *voters == 3)).await;
    let contexts = context(&council, 0, vec![council.operators(0).to_string()]).await;
    let look = async || {
        let remote = contexts.open("prod").await.expect("opens");
        let client = Client::remote("prod", &remote, contexts.clone()).await?;
        client.snapshot("", 0).await
    };
    assert_eq!(look().await.expect("answers").servers.len(), 3);
    council.stop(0).await;
    assert_eq!(look().await.expect("another answers").servers.len(), 3);
    council.shutdown().await;
}

/// Passes connections on to `server`; once `deaf` is cancelled, only what the client says.
async fn relay(listener: TcpListener, server: SocketAddr, deaf: CancellationToken) -> std::io::Result<()> {
    let mut connections = tokio::task::JoinSet::new();
    loop {
        let (mut from, mut to, deaf) = (listener.accept().await?.0, TcpStream::connect(server).await?, deaf.clone());
        connections.spawn(async move {
            tokio::select! {
                biased;
                () = deaf.cancelled() => {}
                _ = tokio::io::copy_bidirectional(&mut from, &mut to) => return,
            }
            let _ = tokio::io::copy(&mut from, &mut to).await;
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_whose_answer_is_lost_is_sent_to_another_server() {
    let council = Council::of(3).await;
    until("three vote", async || council.voters().await.filter(|(voters, _)| *voters == 3)).await;
    let (listener, deaf) = (TcpListener::bind("127.0.0.1:0").await.expect("binds"), CancellationToken::new());
    let address = listener.local_addr().expect("it is bound").to_string();
    let relaying = tokio::spawn(relay(listener, council.operators(0), deaf.clone()));
    let contexts = context(&council, 0, vec![address]).await;
    let remote = contexts.open("prod").await.expect("opens");
    let client = Client::remote("prod", &remote, contexts).await.expect("connects");
    assert_eq!(client.snapshot("", 0).await.expect("answers").servers.len(), 3);
    deaf.cancel();
    let breaking = async {
        until("it is applied", async || council.snapshot(1).await.ok()?.projects.pop()).await;
        relaying.abort();
    };
    // Under another request id it would be refused, since the project exists.
    let first =
        v1::ApplyProjectRequest { project: Some(shop(Vec::new())), expected_release: Some(0), ..Default::default() };
    let (answer, ()) = tokio::join!(client.apply(first), breaking);
    assert!(answer.expect("it is sent again").changed);
    assert!(remote.turn() > 0, "no server was passed over");
    council.shutdown().await;
}
