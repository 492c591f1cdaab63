//! The faults that a provider's panel and a wrong clock cause: a host goes back to an earlier copy of its directory, exists
//! twice, or jumps by a year. The cluster must name each within a minute.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use proto::node::{CONNECTED, SESSION_FILE};
use proto::v1;
use serde_json::Value;
use tests::docker::clock::{WallClock, YEAR_S, remove_shared_memory};
use tests::docker::dev::{project, service};
use tests::docker::private_engine::PrivateEngine;
use tests::docker::quorum::eventually;
use tests::docker::snapshot::{Scope, Snapshot, kill_programs};
use tests::lab::Lab;
use tests::lab_node::Node;
use tests::site::{now_ms, snapshot, until};

use crate::chaos::database::keep_volume_in_doubt;
use crate::chaos::world::{ALL, World, start_server};

const NAMED_WITHIN: Duration = Duration::from_secs(60);
/// The servers make one event of all the evidence within 15 s, and an earlier round may have lost entries too.
const OTHER_REVERT_AFTER: Duration = Duration::from_secs(15);
/// An offset that certificates tolerate, so the host goes on working with it.
const HALF_AN_HOUR_S: i64 = 1_800;
/// The project that is deployed after a node's copy was taken.
const LATER: &str = "later";

/// Watches the events and alerts through a server that the fault does not strike.
struct Watch {
    through: usize,
    last_event: u64,
}

impl Watch {
    async fn begin(lab: &Lab, victim: usize) -> Watch {
        let mut watch = Watch { through: (victim + 1) % ALL.len(), last_event: 0 };
        let events = until("the events", async || watch.events(lab).await).await;
        watch.last_event = events.iter().map(|event| event.number).max().unwrap_or(0);
        watch
    }

    async fn events(&self, lab: &Lab) -> Option<Vec<v1::Event>> {
        let request = v1::GetSnapshotRequest { project: String::new(), events: 1_000, tasks: None };
        let events = snapshot(lab.control(self.through), request).await?.events;
        Some(events.into_iter().filter(|event| event.number > self.last_event).collect())
    }

    /// The kinds of the new events and of the open alerts.
    async fn kinds(&self, lab: &Lab) -> Vec<String> {
        let alerts = lab.ctl(self.through, &["get", "alerts", "-o", "json"]).out;
        let alerts = serde_json::from_str::<Value>(&alerts).unwrap_or_default();
        let of_alerts = alerts["items"].as_array().into_iter().flatten().filter_map(|alert| alert["kind"].as_str());
        let of_events = self.events(lab).await.into_iter().flatten().map(|event| event.kind);
        of_alerts.map(str::to_owned).chain(of_events).collect()
    }

    async fn until_named(&self, lab: &Lab, kind: &str) {
        let begun = Instant::now();
        loop {
            let mut kinds = self.kinds(lab).await;
            assert!(kinds.iter().all(|one| one != "state-went-back"), "one host was taken for the whole cluster");
            if kinds.iter().any(|one| one == kind) {
                return eprintln!("{kind} after {} ms", begun.elapsed().as_millis());
            }
            kinds.dedup();
            assert!(begun.elapsed() < NAMED_WITHIN, "no event or alert is `{kind}`: {kinds:?}");
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }
}

/// The id and start time of a node's container of the later project.
fn later_container(node: &Node) -> String {
    let id = node.engine.docker(&["ps", "-q", "--filter", &format!("name={LATER}-")]);
    node.engine.attempt(&["inspect", "-f", "{{.Id}} {{.State.StartedAt}}", &id]).unwrap_or_default()
}

/// The copy's list of tasks lacks a container that runs on the node. Returns that container.
pub async fn roll_node_back(world: &mut World, at: usize) -> String {
    let (lab, node) = (&world.lab, &mut world.nodes[at]);
    let (dir, watch) = (node.dir(), Watch::begin(lab, at).await);
    let copy = Snapshot::take(&node.engine, &dir, Scope::Wherry);
    let everywhere = service("app", "trap exit TERM; sleep 9000 & wait", "    deploy: {mode: global}\n");
    fs::write(lab.dir().join("later.yaml"), project(LATER, &[everywhere])).expect("writes");
    lab.ctl(0, &["apply", "-f", "later.yaml"]).expect(0);
    let lists_it = || fs::read_to_string(dir.join("assignments.json")).expect("it has a list").contains(LATER);
    let container = later_container(node);
    assert!(lists_it() && !container.is_empty(), "the later project does not run on the node");
    node.kill_agent();
    kill_programs(&node.engine, &dir);
    copy.write_to(&mut node.engine, &dir);
    assert!(!lists_it(), "the node has not gone back");
    node.start_agent();
    watch.until_named(lab, "node-reverted").await;
    eventually("the node has the present list", lists_it);
    keep_volume_in_doubt(lab);
    container
}

pub fn delete_later(world: &World, at: usize, container: &str) {
    assert_eq!(later_container(&world.nodes[at]), container, "an old list has cost a container");
    world.lab.ctl(0, &["delete", "project", LATER, "--yes"]).expect(0);
    let lists_it =
        || fs::read_to_string(world.nodes[at].dir().join("assignments.json")).is_ok_and(|t| t.contains(LATER));
    eventually("the later project is gone", || {
        !lists_it() && world.nodes.iter().all(|node| later_container(node).is_empty())
    });
}

pub async fn clone_node(world: &World, at: usize) -> Node {
    let (lab, original) = (&world.lab, &world.nodes[at]);
    let (engine, watch) = (PrivateEngine::start(original.engine.options()), Watch::begin(lab, at).await);
    let clone = original.start_clone(lab, ALL.len(), engine);
    watch.until_named(lab, "node-cloned").await;
    clone
}

pub fn remove_clone(lab: &Lab, clone: Node) {
    assert_eq!(clone.engine.docker(&["ps", "--all", "--quiet"]), "", "the clone has made containers");
    lab.switch().sh(&format!("ip link del n{}", ALL.len()));
    drop(clone);
}

/// The files of a server's disk by their relative paths, each directory before its content. A directory has no bytes.
struct DiskCopy(BTreeMap<PathBuf, (Permissions, Option<Vec<u8>>)>);

impl DiskCopy {
    fn of(lab: &Lab, at: usize) -> DiskCopy {
        let (root, mut files, mut pending) = (lab.disk_dir(at), BTreeMap::new(), vec![PathBuf::new()]);
        lab.pause(at);
        while let Some(dir) = pending.pop() {
            for entry in fs::read_dir(root.join(&dir)).expect("readable").flatten() {
                let (path, found) = (dir.join(entry.file_name()), entry.metadata().expect("readable"));
                pending.extend(found.is_dir().then(|| path.clone()));
                let bytes = found.is_file().then(|| fs::read(entry.path()).expect("readable"));
                files.insert(path, (found.permissions(), bytes));
            }
        }
        lab.resume(at);
        DiskCopy(files)
    }

    /// Syncs everything, since a later round may cut the power.
    fn write_to(&self, root: &Path) {
        for entry in fs::read_dir(root).expect("readable").flatten() {
            fs::remove_dir_all(entry.path()).expect("nothing writes there");
        }
        for (path, (mode, bytes)) in &self.0 {
            let path = root.join(path);
            let made = match bytes {
                Some(bytes) => File::create(&path).and_then(|mut file| file.write_all(bytes)),
                None => fs::create_dir(&path),
            };
            made.and_then(|()| fs::set_permissions(&path, mode.clone())).expect("writable");
        }
        for path in self.0.keys().map(|path| root.join(path)).chain([root.to_owned()]) {
            File::open(path).and_then(|file| file.sync_all()).expect("it syncs");
        }
    }
}

async fn applied_revision(lab: &Lab, at: usize) -> u64 {
    until("it tells its revision", async || lab.stale(at).await).await.revision
}

/// A follower forgets entries that it has acknowledged. Raft promises nothing if the leader fails before it has them again.
pub async fn roll_server_back(lab: &mut Lab, at: usize) {
    tokio::time::sleep(OTHER_REVERT_AFTER).await;
    let (watch, copy) = (Watch::begin(lab, at).await, DiskCopy::of(lab, at));
    let copied = applied_revision(lab, at).await;
    until("it has applied more", async || (applied_revision(lab, at).await > copied + 100).then_some(())).await;
    let reached = applied_revision(lab, at).await;
    lab.kill(at);
    copy.write_to(&lab.disk_dir(at));
    lab.cut(at);
    start_server(lab, at).await;
    assert!(applied_revision(lab, at).await < reached, "the server has not gone back");
    lab.heal(at);
    watch.until_named(lab, "server-reverted").await;
    until("it has caught up", async || (applied_revision(lab, at).await >= reached).then_some(())).await;
}

pub async fn clone_server(lab: &mut Lab, at: usize) {
    let (watch, clone) = (Watch::begin(lab, at).await, lab.add_clone_host(at));
    DiskCopy::of(lab, at).write_to(&lab.disk_dir(clone));
    lab.spawn(clone).await;
    let process = lab.process(clone);
    assert!(!lab.ended(clone).await && lab.log(clone).contains("is a clone"), "{}", lab.log(clone));
    watch.until_named(lab, "server-cloned").await;
    assert!(lab.runs(at), "the original has ended");
    remove_shared_memory(process);
    lab.remove_clone_host();
}

/// Forward first, or back first.
fn years(seed: u64) -> [i64; 2] {
    if seed.is_multiple_of(2) { [YEAR_S, -YEAR_S] } else { [-YEAR_S, YEAR_S] }
}

fn server_clock(lab: &Lab, at: usize) -> WallClock {
    WallClock::in_file(lab.dir().join(format!("clock{at}")))
}

/// Restarts the servers with clocks of their own. A restart in the round itself would cost the victim its leadership.
pub async fn give_servers_clocks(lab: &mut Lab) {
    for at in ALL {
        server_clock(lab, at).variables().iter().for_each(|(name, value)| lab.set_variable(at, name, value));
        lab.kill(at);
        start_server(lab, at).await;
        lab.leader(&ALL).await;
    }
}

async fn set_server_clock(lab: &Lab, at: usize, clock: &WallClock, offset_s: i64) {
    clock.set_offset(offset_s);
    if offset_s < 0 {
        // It never reports a time before its State's, so only a leader's event shows this jump.
        return;
    }
    let is_set = |at_unix_ms: u64| at_unix_ms.abs_diff(now_ms().saturating_add_signed(offset_s * 1_000)) < 100_000;
    until("its clock has jumped", async || is_set(lab.stale(at).await?.at_unix_ms).then_some(())).await;
}

/// The clocks of the server and of the leader jump a year each way. The server's then stays half an hour ahead.
pub async fn jump_server_clock(lab: &Lab, at: usize, seed: u64) -> WallClock {
    for offset_s in years(seed) {
        // A jump can cost the leader its leadership.
        let leader = lab.leader(&ALL).await;
        for server in [Some(leader), (at != leader).then_some(at)].into_iter().flatten() {
            let (clock, watch) = (server_clock(lab, server), Watch::begin(lab, server).await);
            set_server_clock(lab, server, &clock, offset_s).await;
            // A follower's clock is named by its host's agent, and the lab's servers have none.
            if server == leader {
                // The alert of an earlier jump may still be open. Look at once, as the clients' events push this one out.
                let is_jump = |event: &v1::Event| event.kind == "clock-jumped";
                until("an event names the jump", async || watch.events(lab).await?.into_iter().find(is_jump)).await;
                watch.until_named(lab, "clock-jumped").await;
            }
            tokio::time::sleep(Duration::from_secs(2)).await;
            set_server_clock(lab, server, &clock, 0).await;
        }
    }
    let clock = server_clock(lab, at);
    set_server_clock(lab, at, &clock, HALF_AN_HOUR_S).await;
    clock
}

/// An agent's clock jumps a year one way, returns, and stays a year off the other way. The first time, that takes a
/// restart with libfaketime.
pub async fn jump_node_clock(world: &mut World, at: usize, seed: u64) -> WallClock {
    let (lab, node) = (&world.lab, &mut world.nodes[at]);
    let file = node.engine.beside().join("clock");
    let (is_first, clock) = (!file.exists(), WallClock::in_file(file));
    if is_first {
        clock.variables().iter().for_each(|(name, value)| node.set_variable(name, value));
        node.kill_agent();
        let session = node.dir().join(SESSION_FILE);
        fs::remove_file(&session).expect("it had a session");
        node.start_agent();
        eventually("the agent has a session", || fs::read_to_string(&session).is_ok_and(|text| text == CONNECTED));
        remove_shared_memory(node.agent());
    }
    for offset_s in years(seed) {
        clock.set_offset(0);
        let watch = until("no clock is named", async || {
            let watch = Watch::begin(lab, at).await;
            watch.kinds(lab).await.iter().all(|kind| kind != "clock-differs").then_some(watch)
        })
        .await;
        clock.set_offset(offset_s);
        watch.until_named(lab, "clock-differs").await;
    }
    clock
}
