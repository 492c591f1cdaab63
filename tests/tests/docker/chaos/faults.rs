//! The faults. `inject` returns only when it has seen its fault happen.

use std::path::{Path, PathBuf};

use proto::v1;
use rustix::process::{Signal, kill_process};
use tests::disk::{Fault as DiskFault, Survivors};
use tests::docker::clock::WallClock;
use tests::docker::dev::gone;
use tests::lab::Lab;
use tests::lab_node::Node;
use tests::site::until;

use crate::chaos::links::{SlowLink, Undo, drop_packets, isolate};
use crate::chaos::resources::MemoryLimit;
use crate::chaos::snapshots;
use crate::chaos::witness::FENCED;
use crate::chaos::world::{ALL, World, start_server};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    Kill,
    Pause,
    Partition,
    /// A server receives nothing.
    Deaf,
    /// A server sends nothing.
    Mute,
    /// Two servers do not reach each other; the third reaches both.
    Bridge,
    PacketLoss,
    Delay,
    SlowDisk,
    FullDisk,
    FailingSync,
    /// A follower's disk only pretends to sync, then loses power.
    LyingDisk,
    /// Of all servers that are not spared.
    PowerCut,
    /// Of a server and of the leader, by a year each way.
    ClockJump,
    OutOfMemory,
    /// A server loses its disk, is removed, and joins as a new one.
    Replacement,
    AgentKill,
    /// Two of the three nodes are cut off.
    MostNodesCut,
    AgentPause,
    EngineRestart,
    /// Docker stays stopped until the node's tasks count as lost.
    EngineStop,
    /// A node hands its tasks over, and then its agent and Docker stop.
    Shutdown,
    /// Of the node that has the fenced task.
    HostLoss,
    /// The agent that builds a commit is killed.
    BuilderKill,
    /// The leader is cut off while a commit is rolled out.
    RolloutCut,
    /// The Git server refuses connections while a commit is pushed.
    ForgeOutage,
    /// The leader is cut off just after it has accepted a preview.
    PreviewCut,
    /// A node's data plane, which answers for the zone, is killed.
    NameServerKill,
    /// An agent is killed, and the files of its log archive lose their second half.
    ArchiveDamage,
    /// A node's directory goes back to a copy whose list of tasks lacks a container.
    NodeRevert,
    /// A follower's disk goes back to an earlier copy.
    ServerRevert,
    /// A copy of a node's directory starts on another host.
    NodeClone,
    /// A copy of a server's disk starts at another address.
    ServerClone,
    /// Of an agent, by a year each way.
    NodeClockJump,
}

use Fault::*;

pub const FAULTS: [Fault; 34] = [
    Kill,
    Pause,
    Partition,
    Deaf,
    Mute,
    Bridge,
    PacketLoss,
    Delay,
    SlowDisk,
    FullDisk,
    FailingSync,
    LyingDisk,
    PowerCut,
    ClockJump,
    OutOfMemory,
    Replacement,
    AgentKill,
    MostNodesCut,
    AgentPause,
    EngineRestart,
    EngineStop,
    Shutdown,
    HostLoss,
    BuilderKill,
    RolloutCut,
    ForgeOutage,
    PreviewCut,
    NameServerKill,
    ArchiveDamage,
    NodeRevert,
    ServerRevert,
    NodeClone,
    ServerClone,
    NodeClockJump,
];

/// Those of `snapshots`.
pub const OF_SNAPSHOTS: [Fault; 6] = [NodeRevert, ServerRevert, NodeClone, ServerClone, ClockJump, NodeClockJump];

/// Those that need the project of `deploys`.
pub const OF_DEPLOYS: [Fault; 6] = [BuilderKill, RolloutCut, ForgeOutage, PreviewCut, NameServerKill, ArchiveDamage];

/// Those that can strike, and show it, whatever else is wrong.
pub const OVERLAPPING: [Fault; 5] = [Kill, Pause, Partition, PacketLoss, AgentKill];

impl Fault {
    /// Whether it gives the cluster cause to start or stop containers.
    pub fn may_touch_containers(self) -> bool {
        matches!(self, AgentPause | EngineRestart | EngineStop | Shutdown | HostLoss)
    }

    pub fn ends_a_process(self) -> bool {
        matches!(self, Kill | FullDisk | FailingSync | LyingDisk | OutOfMemory | Replacement | ServerRevert)
            || matches!(self, AgentKill | Shutdown | NameServerKill | ArchiveDamage | NodeRevert | NodeClockJump)
    }

    /// Raft promises nothing if a disk lies or goes back while another server fails. `PowerCut` and `Replacement` leave no server to
    /// strike, and the faults of deployments that are listed here choose their victim themselves.
    /// An agent with a clock that is a year off cannot open a new session, so it must not lose its server. The remedy
    /// of `NodeRevert` needs a leader.
    pub fn allows_overlap(self) -> bool {
        !matches!(self, LyingDisk | ServerRevert | PowerCut | Replacement | NodeClockJump)
            && !matches!(self, BuilderKill | RolloutCut | PreviewCut | NodeRevert)
    }
}

/// What ends a fault.
pub enum Remedy {
    Start(Vec<usize>),
    Resume(usize),
    Unblock(Undo),
    SpeedUp(SlowLink),
    MendDisk(usize),
    SetClock(WallClock),
    /// With the node that went back, and its container of that project.
    DeleteLaterProject(usize, String),
    RemoveClone(Box<Node>),
    StartAgent(usize),
    ResumeAgent(usize),
    StartEngine(usize),
    Boot(usize),
    /// The cluster has to recover by itself.
    None,
}

/// Strikes server or node `at`. A power cut strikes the servers `mortal`.
pub async fn inject(world: &mut World, fault: Fault, at: usize, mortal: &[usize], seed: u64) -> Remedy {
    let (lab, next) = (&mut world.lab, (at + 1) % ALL.len());
    let drops = |matches: &[String]| Remedy::Unblock(drop_packets(lab, matches));
    match fault {
        Partition => return Remedy::Unblock(isolate(lab, &format!("p{at}"))),
        Deaf => return drops(&[format!("oifname p{at}")]),
        Mute => return drops(&[format!("iifname p{at}")]),
        Bridge => return drops(&[format!("iifname {{ p{at}, p{next} }} oifname {{ p{at}, p{next} }}")]),
        PacketLoss => {
            return drops(&["iifname", "oifname"].map(|way| format!("{way} p{at} numgen random mod 100 < 10")));
        }
        Delay => return Remedy::SpeedUp(SlowLink::to(lab, at)),
        Pause => {
            lab.pause(at);
            return Remedy::Resume(at);
        }
        SlowDisk => {
            strike_disk(lab, at, DiskFault::SyncLate(50 + seed % 400)).await;
            return Remedy::MendDisk(at);
        }
        PowerCut => {
            lab.cut_power(mortal, if seed.is_multiple_of(2) { Survivors::None } else { Survivors::Half(seed) });
            return Remedy::Start(mortal.to_vec());
        }
        ClockJump => return Remedy::SetClock(snapshots::jump_server_clock(lab, at, seed).await),
        NodeClockJump => return Remedy::SetClock(snapshots::jump_node_clock(world, at, seed).await),
        NodeRevert => return Remedy::DeleteLaterProject(at, snapshots::roll_node_back(world, at).await),
        NodeClone => return Remedy::RemoveClone(Box::new(snapshots::clone_node(world, at).await)),
        ServerRevert => {
            snapshots::roll_server_back(lab, at).await;
            return Remedy::None;
        }
        ServerClone => {
            snapshots::clone_server(lab, at).await;
            return Remedy::None;
        }
        AgentKill | MostNodesCut | AgentPause | EngineRestart | EngineStop | Shutdown | HostLoss => {
            return strike_node(world, fault, at).await;
        }
        BuilderKill | RolloutCut | ForgeOutage | PreviewCut | NameServerKill | ArchiveDamage => {
            return strike_deploys(world, fault, at).await;
        }
        Kill => lab.kill(at),
        FullDisk => {
            lab.disk(at).set_fault(DiskFault::Full);
            ends_with(lab, at, "No space left").await;
        }
        FailingSync => {
            lab.disk(at).set_fault(DiskFault::SyncFails);
            ends_with(lab, at, "Input/output error").await;
        }
        LyingDisk => {
            strike_disk(lab, at, DiskFault::SyncLies).await;
            lab.cut_power(&[at], Survivors::None);
        }
        OutOfMemory => {
            let limit = MemoryLimit::on(lab.process(at));
            until("it hits the limit", async || limit.was_hit().then_some(())).await;
            lab.kill(at);
        }
        Replacement => replace(lab, at).await,
    }
    Remedy::Start(vec![at])
}

async fn strike_node(world: &mut World, fault: Fault, at: usize) -> Remedy {
    let remedy = match fault {
        AgentKill => {
            world.nodes[at].kill_agent();
            return Remedy::StartAgent(at);
        }
        EngineRestart => {
            world.nodes[at].engine.stop();
            return Remedy::StartEngine(at);
        }
        EngineStop => {
            world.nodes[at].engine.stop();
            let id = world.node_id(at);
            let is_told = |found: &v1::Snapshot| {
                let is_down = |node: &v1::Node| node.state == "degraded" && node.info.iter().all(|info| info.id == id);
                let is_web =
                    |task: &&v1::Task| task.state == "ready" && task.service.iter().all(|key| key.service == "web");
                found.nodes.iter().any(is_down)
                    && found.tasks.iter().all(|task| task.node != id || task.state != "ready")
                    && found.tasks.iter().filter(is_web).count() == 3
            };
            world.until("its tasks count as lost, and all replicas run", is_told).await;
            return Remedy::StartEngine(at);
        }
        Shutdown => {
            kill_process(world.nodes[at].agent(), Signal::USR1).expect("it runs");
            until("the agent has handed over", || std::future::ready(world.nodes[at].has_agent_ended().then_some(())))
                .await;
            world.nodes[at].engine.stop();
            Remedy::Boot(at)
        }
        AgentPause => {
            kill_process(world.nodes[at].agent(), Signal::STOP).expect("it runs");
            Remedy::ResumeAgent(at)
        }
        MostNodesCut => Remedy::Unblock(isolate(&world.lab, &format!("n{at}, n{}", (at + 1) % ALL.len()))),
        _ => return lose_fenced_host(world).await,
    };
    let id = world.node_id(at);
    let is_lost = |node: &v1::Node| node.state == "down" && node.info.iter().all(|info| info.id == id);
    world.until("the node counts as lost", |found| found.nodes.iter().any(is_lost)).await;
    remedy
}

async fn strike_deploys(world: &mut World, fault: Fault, at: usize) -> Remedy {
    let (lab, deploys) = (&world.lab, world.deploys.as_mut().expect("the run has the project"));
    match fault {
        BuilderKill => {
            let at = deploys.push_until_building(lab);
            world.nodes[at].kill_agent();
            return Remedy::StartAgent(at);
        }
        ForgeOutage => return Remedy::Unblock(deploys.push_unseen(lab)),
        NameServerKill => {
            let killed = world.nodes[at].dataplane();
            kill_process(killed, Signal::KILL).expect("it runs");
            until("the data plane has exited", async || gone(killed).then_some(())).await;
            return Remedy::None;
        }
        ArchiveDamage => {
            world.nodes[at].kill_agent();
            let files = files_below(&world.nodes[at].engine.beside().join("agent/logs"));
            assert!(!files.is_empty(), "the node has archived nothing");
            for path in files {
                let file = std::fs::File::options().write(true).open(path).expect("it is writable");
                file.metadata().and_then(|found| file.set_len(found.len() / 2)).expect("it is writable");
            }
            deploys.has_damaged_logs = true;
            return Remedy::StartAgent(at);
        }
        RolloutCut => deploys.push_until_rolling_out(lab),
        _ => deploys.start_preview(lab),
    }
    Remedy::Unblock(isolate(lab, &format!("p{}", lab.leader(&ALL).await)))
}

fn files_below(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

async fn lose_fenced_host(world: &World) -> Remedy {
    let node = |found: &v1::Snapshot| {
        let runs = |task: &&v1::Task| task.state == "ready" && task.service.iter().all(|key| key.service == FENCED);
        found.tasks.iter().find(runs).map(|task| task.node.clone())
    };
    let before = node(&world.until("the fenced task runs", |found| node(found).is_some()).await);
    let at = ALL.into_iter().find(|at| Some(world.node_id(*at)) == before).expect("one of the nodes");
    let cut = isolate(&world.lab, &format!("n{at}"));
    world.until("it runs elsewhere", |found| node(found).is_some() && node(found) != before).await;
    Remedy::Unblock(cut)
}

async fn strike_disk(lab: &Lab, at: usize, fault: DiskFault) {
    let before = lab.disk(at).struck();
    lab.disk(at).set_fault(fault);
    until("syncs are struck", async || (lab.disk(at).struck() > before + 2).then_some(())).await;
}

async fn ends_with(lab: &mut Lab, at: usize, words: &str) {
    assert!(!lab.ended(at).await && lab.log(at).lines().rev().take(10).any(|line| line.contains(words)), "{words}");
    lab.disk(at).set_fault(DiskFault::None);
}

async fn replace(lab: &mut Lab, at: usize) {
    let id = lab.id(at);
    lab.kill(at);
    lab.wipe(at);
    let lab = &*lab;
    until("it is removed", async || {
        lab.ctl(0, &["server", "remove", &id]);
        lab.servers_seen(0).await?.iter().all(|server| server.id != id).then_some(())
    })
    .await;
}

pub async fn heal(world: &mut World, remedy: Remedy) {
    match remedy {
        Remedy::Start(servers) => {
            for at in servers {
                start_server(&mut world.lab, at).await;
            }
        }
        Remedy::Resume(at) => world.lab.resume(at),
        Remedy::Unblock(rules) => drop(rules),
        Remedy::SpeedUp(link) => drop(link),
        Remedy::MendDisk(at) => world.lab.disk(at).set_fault(DiskFault::None),
        Remedy::SetClock(clock) => clock.set_offset(0),
        Remedy::DeleteLaterProject(at, container) => snapshots::delete_later(world, at, &container),
        Remedy::RemoveClone(clone) => snapshots::remove_clone(&world.lab, *clone),
        Remedy::StartAgent(at) => world.nodes[at].start_agent(),
        Remedy::ResumeAgent(at) => kill_process(world.nodes[at].agent(), Signal::CONT).expect("it is there"),
        Remedy::StartEngine(at) => world.nodes[at].engine.begin(),
        Remedy::None => {}
        Remedy::Boot(at) => {
            world.nodes[at].engine.begin();
            world.nodes[at].start_agent();
        }
    }
}
