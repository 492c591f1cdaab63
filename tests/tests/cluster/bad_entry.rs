//! Promise: a server that keeps crashing on one log entry names it, and `recover --skip-entry` brings the cluster back.
//!
//! The crashes are real, and come from `WHERRY_TEST_CRASH`, which only debug builds have.

use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Output;

use proto::v1;
use proto::v1::control_client::ControlClient;
use rustix::process::Signal;
use tests::lab::Lab;
use tests::scratch::Scratch;
use tests::site::{Guest, PATIENCE, client_id, shop, snapshot};
use tonic::transport::Channel;

use super::lone_server::{LoneServer, orchestrator};

/// The servers crash on commands that contain this, and must never print it.
const SECRET: &str = "hunter2";
const ADVICE: &str = "this server keeps crashing";

fn manifest(project: &str, password: &str) -> String {
    format!("name: {project}\nservices:\n  web:\n    image: img:1\n    environment: {{PASSWORD: {password}}}\n")
}

/// Whether a project without tasks was accepted. Unlike ctl, this does not retry.
async fn put(mut control: ControlClient<Channel>, name: &str, label: &str) -> bool {
    let mut project = v1::ProjectSpec { name: name.to_owned(), ..shop(Vec::new()) };
    for service in project.services.values_mut() {
        service.replicas = 0;
        service.labels.insert("password".to_owned(), label.to_owned());
    }
    let request = Some(v1::RequestId { client: client_id(), sequence: 1 });
    control
        .apply_project(v1::ApplyProjectRequest { request, project: Some(project), ..Default::default() })
        .await
        .is_ok()
}

async fn projects(control: ControlClient<Channel>) -> Vec<String> {
    let found = snapshot(control, v1::GetSnapshotRequest::default()).await.expect("it answers");
    found.projects.into_iter().map(|project| project.name).collect()
}

/// Without its last part, the length of the log, which grows with each election.
fn advice(log: &str) -> Option<&str> {
    assert!(!log.contains(SECRET), "{log}");
    Some(log[log.rfind(ADVICE)?..].split_once("; this log ends at entry ")?.0)
}

/// The flags of the printed command that follow `--dir DIR`.
fn flags<'a>(advice: &'a str, dir: &Path) -> Vec<&'a str> {
    let command = advice.split('`').nth(1).expect("a command");
    let flags = command.strip_prefix(&format!("wherry server recover --dir {} ", dir.display()));
    flags.unwrap_or_else(|| panic!("{advice}")).split(' ').collect()
}

/// The part of `wherry server recover --dir DIR` that needs no Docker. Also returns its error output.
fn recover(dir: &Path, crash: &str, flags: &[&str]) -> (Output, String) {
    let mut command = orchestrator(&dir.join("server"), &dir.join("keys/seal.key"), crash);
    let output = command.arg("recover").args(flags).output().expect("it starts");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    (output, said)
}

fn containers(node: &Guest) -> String {
    format!("{:?}", node.engine.containers())
}

/// Two starts that crash are counted, and the third names the entry.
async fn restart_until_advised(server: &mut LoneServer, signal: Signal) -> String {
    for start in 1..=3 {
        assert_eq!(server.start().await.expect_err("it crashes").signal(), Some(signal.as_raw()), "{}", server.log());
        assert_eq!(advice(&server.log()).is_some(), start == 3, "start {start}: {}", server.log());
    }
    advice(&server.log()).expect("it was just seen").to_owned()
}

async fn one_server_comes_back(how: &str, signal: Signal) {
    let mut server = LoneServer::on(Scratch::new());
    server.crash = format!("{how}:{SECRET}");
    server.start().await.expect("it starts");
    let node = server.node().await;
    server.apply(&manifest("shop", "harmless"));
    let before = containers(&node);

    assert!(!put(server.control(), "bad", SECRET).await);
    let ended = server.until("it crashes", async |_| None::<()>).await.expect_err("nothing else ends the wait");
    assert_eq!(ended.signal(), Some(signal.as_raw()));
    let told = restart_until_advised(&mut server, signal).await;
    assert!(told.contains(": put_project, by local)"), "{told}");

    let dir = server.dir.path().to_owned();
    for wrong in [&[][..], &["--skip-entry", "2"]] {
        let (output, said) = recover(&dir, &server.crash, wrong);
        assert_eq!((output.status.signal(), advice(&said)), (Some(signal.as_raw()), Some(&*told)), "{said}");
    }
    let (output, said) = recover(&dir, &server.crash, &flags(&told, &dir));
    assert!(output.status.success() && output.stdout.is_empty() && advice(&said).is_none(), "{said}");
    assert!(said.contains("leaving out entry") && said.contains("no later change is refused"), "{said}");

    server.start().await.expect("it starts");
    server.ctl("cluster adopt --yes --timeout 40s");
    assert_eq!(projects(server.control()).await, ["shop"]);
    assert!(server.ctl("get audit").contains("SkipEntry"));
    server.apply(&manifest("shop", "harmless"));
    assert_eq!(containers(&node), before);
    assert!(put(server.control(), "later", "harmless").await);

    // The earlier files are whole: a program without the bug applies the entry.
    server.kill();
    let mut fixed = LoneServer::on(Scratch::new());
    for (from, to) in [("server/before-1", "server"), ("keys", "keys")] {
        std::fs::rename(server.path(from), fixed.path(to)).expect("it was kept");
    }
    fixed.start().await.expect("it starts");
    assert_eq!(projects(fixed.control()).await, ["bad", "shop"]);
    fixed.kill();
    let (output, said) = recover(fixed.dir.path(), "", &flags(&told, &dir));
    assert!(output.status.code() == Some(1) && said.contains("does not crash on entry"), "{said}");
    fixed.start().await.expect("nothing was changed");
    assert_eq!(advice(&fixed.log()), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_server_comes_back_from_a_panic() {
    one_server_comes_back("panic", Signal::ABORT).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_server_comes_back_from_a_segmentation_fault() {
    one_server_comes_back("segv", Signal::SEGV).await;
}

async fn revisions_of_scaling(server: &LoneServer) -> Vec<u64> {
    let audit = server.control().get_audit(v1::GetAuditRequest::default()).await.expect("it answers").into_inner();
    audit.records.iter().filter(|record| record.call == "ScaleService").map(|record| record.revision).collect()
}

/// As after an upgrade to a version with a new bug: the entry was applied once, and the node has acted on it.
#[tokio::test(flavor = "multi_thread")]
async fn later_changes_are_listed_or_kept_and_their_containers_run_on() {
    let mut server = LoneServer::on(Scratch::new());
    server.start().await.expect("it starts");
    let node = server.node().await;
    server.apply(&manifest("bad", SECRET));
    server.ctl("scale bad/web=2");
    server.apply(&manifest("good", "harmless"));
    server.ctl("scale good/web=3");
    let before = (containers(&node), revisions_of_scaling(&server).await);
    assert_eq!((node.engine.containers().len(), before.1.len()), (5, 2));
    for _ in 0..3 {
        server.kill();
        server.start().await.expect("it starts");
        assert_eq!(advice(&server.log()), None, "a kill is no crash");
    }

    server.kill();
    server.crash = format!("overflow:{SECRET}");
    let told = restart_until_advised(&mut server, Signal::ABORT).await;
    let (output, said) = recover(server.dir.path(), &server.crash, &flags(&told, server.dir.path()));
    assert!(output.status.success() && !said.contains(SECRET), "{said}");
    let listed = Vec::from_iter(said.lines().filter(|line| line.contains("scale_service")));
    assert!(listed.len() == 1 && listed[0].ends_with("does not exist") && listed[0].contains("bad"), "{said}");

    // The node's report has the same text, but not the command that the bug is in.
    server.crash.clear();
    server.start().await.expect("it starts");
    let table = server.ctl("cluster adopt --yes --timeout 40s");
    assert!(table.contains("not in the restored state"), "{table}");
    server.ctl("scale good/web=3 bad/web=2");
    assert_eq!(containers(&node), before.0);
    let after = revisions_of_scaling(&server).await;
    assert!(before.1.iter().all(|revision| after.contains(revision)), "{:?} became {after:?}", before.1);
}

#[tokio::test(flavor = "multi_thread")]
async fn three_servers_come_back() {
    const ALL: [usize; 3] = [0, 1, 2];
    let (mut lab, crash) = (Lab::of(3).await, format!("segv:{SECRET}"));
    for at in ALL {
        lab.set_variable(at, "WHERRY_TEST_CRASH", &crash);
        lab.stop(at);
        lab.start(at).await;
    }
    // The lab's servers join through the first, so that one must have the entry. Without the third, it does.
    lab.stop(2);
    lab.leader(&[0, 1]).await;
    assert!(put(lab.control(0), "shop", "harmless").await);
    assert!(!put(lab.control(0), "bad", SECRET).await);

    // What systemd does.
    let end = tokio::time::Instant::now() + 2 * PATIENCE;
    let (told, teller) = loop {
        if let Some(found) = ALL.iter().find_map(|at| Some((advice(&lab.log(*at))?.to_owned(), *at))) {
            break found;
        }
        assert!(tokio::time::Instant::now() < end, "no server names the entry: {}", lab.log(0));
        for at in ALL {
            if !lab.runs(at) {
                lab.spawn(at).await;
            }
        }
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    };
    let dir = |at| lab.data_dir(at).parent().expect("it is in a directory").to_owned();
    let (flags, first) = (flags(&told, &dir(teller)), dir(0));
    for at in ALL {
        if lab.runs(at) {
            lab.kill(at);
        }
    }
    // A server that has not crashed often enough itself does so now. ctl repeats the step in the same way.
    let mut attempts = (0..3).map(|_| recover(&first, &crash, &flags));
    let (output, said) = attempts.find(|(output, _)| output.status.code().is_some()).expect("it stops crashing");
    assert!(output.status.success(), "{said}");
    assert_eq!(String::from_utf8_lossy(&output.stdout).lines().count(), 2, "the other servers are named");

    lab.start(0).await;
    lab.ctl(0, &["cluster", "adopt", "--yes"]).expect(0);
    for at in [1, 2] {
        lab.wipe(at);
        lab.start(at).await;
    }
    lab.leader(&ALL).await;
    assert!(put(lab.control(1), "later", "harmless").await);
    assert_eq!(projects(lab.control(2)).await, ["later", "shop"]);
}
