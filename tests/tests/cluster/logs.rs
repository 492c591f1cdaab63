//! Promise: what containers write reaches who reads it: all of it, once, by time; over a lost node, a slow reader, a new leader.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent::clock::Clock;
use agent::identity::Join;
use agent::link::ServerAddress;
use agent::runtime::ImageInfo;
use agent::runtime::fake::FakeRuntime;
use clap::Parser;
use cli_ctl::args::{Args, Target};
use cli_ctl::client::Client;
use cli_ctl::client::logs::Logs;
use cli_ctl::output::{Buffer, Terminal};
use cli_ctl::paths::Places;
use cli_ctl::session::Session;
use proto::id::TaskId;
use proto::revision::Wall;
use proto::v1;
use proto::v1::control_client::ControlClient;
use tests::council::Council;
use tests::site::{LONG, Site, channel_as, now_ms, shop, until};
use tokio_util::sync::CancellationToken;
use tonic::Code;

/// Runs a line of ctl on a server's own host, as it goes on: exit code; what it prints is in the buffers.
async fn ctl(dir: &Path, line: &str, (out, err): (Buffer, Buffer)) -> u8 {
    let args = Args::try_parse_from(std::iter::once("ctl").chain(line.split_whitespace())).expect("is a command line");
    let places = Places { state: dir.join("state"), system_socket: dir.join("api.sock"), config: dir.join("config") };
    let terminal = Terminal::on(out, err);
    let mut session = Session {
        checkout: None,
        terminal,
        target: Target::default(),
        places,
        dir: dir.to_owned(),
        env: Default::default(),
    };
    cli_ctl::run_and_report(&mut session, &args.command).await.code()
}

pub(super) async fn said(dir: &Path, line: &str) -> (u8, String, String) {
    let (out, err) = (Buffer::default(), Buffer::default());
    let exit = ctl(dir, line, (out.clone(), err.clone())).await;
    (exit, out.text(), err.text())
}

/// Applies `shop` with these services, each with its image and replicas, without waiting.
async fn apply(site: &Site, services: &[(&str, &str, u32)]) {
    let model = shop(Vec::new()).services.remove("web").expect("it has one");
    let service = |(name, image, replicas): &(&str, &str, u32)| {
        let mut spec = model.clone();
        spec.replicas = *replicas;
        spec.container.as_mut().expect("it has one").image = (*image).to_owned();
        ((*name).to_owned(), spec)
    };
    let project =
        v1::ProjectSpec { name: "shop".into(), services: services.iter().map(service).collect(), ..Default::default() };
    let client = Client::connect(&site.dir.path().join("api.sock")).await.expect("connects");
    client
        .apply(v1::ApplyProjectRequest { project: Some(project), prune: true, ..Default::default() })
        .await
        .expect("is applied");
}

async fn running(site: &Site, count: usize) -> Vec<v1::Task> {
    until("tasks run", async || {
        let tasks = site.snapshot().await.tasks;
        let ready: Vec<v1::Task> = tasks.into_iter().filter(|task| task.state == "ready").collect();
        (ready.len() == count).then_some(ready)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn all_lines_of_several_services_come_by_time_and_a_missing_container_is_told() {
    let site = Site::new(LONG).await;
    let guest = site.run_agent("first", ServerAddress::Unix(site.dir.path().join("agents.sock")));
    apply(&site, &[("api", "img:1", 1), ("web", "img:1", 2)]).await;
    let tasks = running(&site, 3).await;
    let begun = now_ms();
    // More than fits into all the queues on the way.
    for number in 0..60_000_u64 {
        guest.engine.set_now(Wall(begun + number));
        let task = &tasks[usize::try_from(number % 7 % 3).expect("small")];
        guest.engine.write_log(TaskId(task.id), number % 5 == 0, format!("line {number}\n").as_bytes());
    }
    let (exit, out, err) = said(site.dir.path(), "logs -p shop").await;
    assert_eq!((exit, err.as_str()), (0, ""));
    let numbers: Vec<u64> = out.lines().filter_map(|l| l.rsplit_once("line ")?.1.parse().ok()).collect();
    assert!(numbers.iter().copied().eq(0..60_000), "{} lines", numbers.len());
    assert!(out.starts_with("api.1 | line 0\nweb.1 | line 1\nweb.2 | line 2\n"), "{}", &out[..100]);

    let (_, out, _) = said(site.dir.path(), "logs shop --tail 2 --no-log-prefix").await;
    assert_eq!(out.lines().count(), 6, "two of each container: {out}");
    let (exit, out, _) = said(site.dir.path(), "logs web.2 --tail 1").await;
    assert_eq!((exit, out.lines().count()), (0, 1));

    // This node has no files to search, so its engine is read.
    let (exit, out, err) = said(site.dir.path(), "logs shop --since 1h --grep e.59999 --no-log-prefix").await;
    assert_eq!((exit, out.as_str(), err.as_str()), (0, "line 59999\n", ""));
    let client = Client::connect(&site.dir.path().join("api.sock")).await.expect("connects");
    for (targets, pattern, why) in
        [(1, "(".to_owned(), "regular"), (1, "x".repeat(4097), "4096"), (257, String::new(), "256")]
    {
        let targets = vec![v1::LogTarget { project: "shop".into(), ..Default::default() }; targets];
        let search = v1::LogSearch { pattern, until_unix_ms: None };
        let refused = Logs::new(client.clone(), targets, Default::default()).searching(search).next().await;
        assert!(format!("{refused:?}").contains(why), "{refused:?}");
    }

    // Who may see another project only is refused, whatever else is asked for.
    let guest_of_blog = channel_as(&site.operator("bob", "viewer", "blog").await, site.operators());
    let target = |project: &str| v1::LogTarget { project: project.into(), ..Default::default() };
    let asked = v1::LogsRequest { targets: vec![target("blog"), target("shop")], ..Default::default() };
    let refused = ControlClient::new(guest_of_blog).logs(asked).await.expect_err("it is not his");
    assert_eq!(refused.code(), Code::PermissionDenied, "{refused}");

    // An image that nobody has: the others are shown, and it is said why this one has nothing.
    apply(&site, &[("api", "img:1", 1), ("new", "nobody/has:it", 1), ("web", "img:1", 2)]).await;
    until("it has failed", async || {
        site.snapshot()
            .await
            .tasks
            .iter()
            .any(|t| t.status.as_ref().is_some_and(|s| s.failures_in_a_row > 0))
            .then_some(())
    })
    .await;
    let (exit, out, err) = said(site.dir.path(), "logs -p shop --tail 1").await;
    assert_eq!((exit, out.lines().count()), (1, 3), "{err}");
    assert!(
        err.contains("shop/new.1: ") && err.contains("nobody/has:it") && err.contains("ctl why shop/new.1"),
        "{err}"
    );
    guest.stop().await.expect("ends in order");
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_node_does_not_hide_the_others() {
    let site = Site::new(LONG).await;
    let first = site.run_agent("first", ServerAddress::Unix(site.dir.path().join("agents.sock")));
    let token = site.token_file("token", &site.agent_token(1).await);
    let second = site.run_agent("second", site.api(&token));
    until("both are ready", async || {
        (site.snapshot().await.nodes.iter().filter(|n| n.state == "ready").count() == 2).then_some(())
    })
    .await;
    apply(&site, &[("web", "img:1", 2)]).await;
    for task in running(&site, 2).await {
        [&first, &second].iter().for_each(|guest| guest.engine.write_log(TaskId(task.id), false, b"here\n"));
    }
    second.stop().await.expect("ends in order");
    until("it is lost", async || site.snapshot().await.tasks.iter().any(|t| t.state == "lost").then_some(())).await;
    let (exit, out, err) = said(site.dir.path(), "logs web").await;
    assert_eq!((exit, out.matches("here").count()), (1, 1), "{out}{err}");
    assert!(err.contains("cannot be reached"), "{err}");
    first.stop().await.expect("ends in order");
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_that_have_left_a_quiet_container_free_their_places() {
    let site = Site::new(LONG).await;
    let agent = site.run_agent("first", ServerAddress::Unix(site.dir.path().join("agents.sock")));
    apply(&site, &[("web", "img:1", 1)]).await;
    running(&site, 1).await;
    let address = format!("unix://{}", site.dir.path().join("api.sock").display());
    let control = ControlClient::connect(address).await.expect("connects");
    let request = v1::LogsRequest {
        service: Some(v1::ServiceKey { project: "shop".into(), service: "web".into() }),
        query: Some(v1::LogQuery { follow: true, ..Default::default() }),
        ..Default::default()
    };
    // More than a node has places for.
    for _ in 0..300 {
        until("a follower gets a place", async || control.clone().logs(request.clone()).await.ok().map(drop)).await;
    }
    agent.stop().await.expect("ends in order");
    site.shutdown().await;
}

/// The leader ends, twice, while containers write: whoever follows sees each line once.
#[tokio::test(flavor = "multi_thread")]
async fn following_goes_on_with_the_next_leader_without_a_gap() {
    let mut council = Council::of(3).await;
    until("three vote", async || council.voters().await.filter(|(voters, _)| *voters == 3)).await;
    let asked = v1::CreateTokenRequest { kind: "agent".into(), uses: 1, valid_ms: 600_000, ..Default::default() };
    let token = council.control(0).create_token(asked).await.expect("a token").into_inner().token;
    let file = council.dir.path().join("token");
    std::fs::write(&file, token).expect("writes");
    let engine = FakeRuntime::new();
    engine.add_to_registry("img:1", ImageInfo::default());
    let stop = CancellationToken::new();
    let servers = (0..3).map(|at| council.peers(at).to_string()).collect();
    let config = agent::Config {
        data_dir: council.dir.path().join("agent"),
        server: ServerAddress::Join(Join { servers, token_file: Some(file) }),
        docker: "unix:///nowhere.sock".into(),
        labels: Default::default(),
        allow: Default::default(),
        advertised: Default::default(),
        log_limits: Default::default(),
        build_limits: Default::default(),
        watchdog: agent::watchdog::Watchdog::default(),
        halt: CancellationToken::new(),
        shutdown: Default::default(),
        deny: Default::default(),
    };
    let node = tokio::spawn(agent::run_on(config, Arc::new(engine.clone()), Clock::real(), stop.clone()));
    let leader = council.leader().await;
    // By a server that stays: it passes on what only the leader can answer.
    let stays = (0..3).find(|at| *at != leader).expect("there are three");
    let client = Client::connect(&council.socket(stays)).await.expect("connects");
    client
        .apply(v1::ApplyProjectRequest { project: Some(shop(Vec::new())), ..Default::default() })
        .await
        .expect("is applied");
    let task = until("it runs", async || {
        let tasks = council.snapshot(stays).await.ok()?.tasks;
        tasks.iter().find(|task| task.state == "ready").map(|task| TaskId(task.id))
    })
    .await;

    let writer = {
        let engine = engine.clone();
        tokio::spawn(async move {
            for number in 0..=u64::MAX {
                // Several of one time.
                engine.set_now(Wall(now_ms()));
                for part in 0..3 {
                    engine.write_log(task, part == 1, format!("{}\n", 3 * number + part).as_bytes());
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
    };
    let target = v1::LogTarget { project: "shop".into(), ..Default::default() };
    let query = v1::LogQuery { follow: true, batched: true, ..Default::default() };
    let mut logs = Logs::new(client, vec![target], query);
    let mut numbers: Vec<u64> = Vec::new();
    let mut read = async |logs: &mut Logs, more: usize| {
        let end = numbers.len() + more;
        while numbers.len() < end {
            let next = tokio::time::timeout(Duration::from_secs(40), logs.next()).await.expect("it goes on");
            for lines in next.expect("no failure").expect("no end") {
                assert!(!lines.failure, "{}", lines.problem);
                numbers.extend(
                    lines.lines().filter_map(|l| std::str::from_utf8(l.bytes).ok()?.trim().parse::<u64>().ok()),
                );
            }
        }
    };
    read(&mut logs, 300).await;
    council.stop(leader).await;
    read(&mut logs, 300).await;
    council.start(leader).await;
    let next = council.leader().await;
    if next != stays {
        council.stop(next).await;
    }
    read(&mut logs, 2_000).await;
    assert!(numbers.iter().copied().eq(0..numbers.len() as u64), "a gap, a double or another order");
    writer.abort();
    stop.cancel();
    node.await.expect("no panic").expect("ends in order");
    council.shutdown().await;
}
