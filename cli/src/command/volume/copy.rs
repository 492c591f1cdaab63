//! `ctl volume backup`, `restore` and `move`: lock the volumes, which stops their tasks, copy, and unlock.
//!
//! The data pass through this machine. If ctl dies, the lock expires and the tasks start again where they were.

use std::io;
use std::path::Path;
use std::time::Duration;

use futures_util::TryStreamExt;
use proto::states::{NodeState, ServiceState, VolumeState};
use proto::streams::{CHUNK_BYTES, Input, Output};
use proto::v1::{self, VolumeAction};
use tokio::fs::File;
use tokio::io::AsyncWriteExt;
use tokio::time::sleep;
use tokio_util::io::ReaderStream;

use super::choice::{ChosenVolume, choose};
use crate::args::{VolumeChoice, VolumeFileArgs, VolumeMoveArgs};
use crate::client::streams::TaskStream;
use crate::command::delete::confirm;
use crate::command::readiness::WaitGoal;
use crate::command::wait::{self, WaitOutcome};
use crate::console::{self, EndSignals};
use crate::exit::{Exit, Failure};
use crate::name::thing;
use crate::session::Session;
use crate::time::now_ms;

const PROLONG_EVERY: Duration = Duration::from_secs(8);
/// A lock that was not prolonged for so long may have expired; the cluster keeps it for 30 s.
const LOCK_TRUSTED_MS: u64 = 28_000;
const LOOK_EVERY: Duration = Duration::from_millis(200);
const RUNNING_WITHIN: Duration = Duration::from_secs(300);

pub(super) async fn backup(session: &mut Session, args: &VolumeFileArgs) -> Result<Exit, Failure> {
    let chosen = [choose(session, &args.choice, true).await?];
    let path = session.dir.join(&args.file);
    if args.file.as_os_str() == "-" || path.symlink_metadata().is_ok_and(|present| !present.is_file()) {
        return Err(
            Failure::usage(format!("`{}` is not a plain file", args.file.display())).hint("name one, such as data.tar")
        );
    }
    agree(session, args.choice.yes, &format!("Stop the tasks of {} for the backup?", chosen[0].title))?;
    let (partial, unwritable) = (format!("{}.{}.part", path.display(), std::process::id()), trouble("write", &path));
    let mut file =
        File::options().write(true).create_new(true).mode(0o600).open(&partial).await.map_err(&unwritable)?;
    let copy = async {
        let mut source = open(&chosen[0], false, "").await?;
        while let Output::Data(data) = source.output.next().await? {
            file.write_all(&data).await.map_err(&unwritable)?;
        }
        file.flush().await.and(file.sync_all().await).map_err(&unwritable)
    };
    let saved = locked(session, &chosen, copy)
        .await
        .and_then(|goals| std::fs::rename(&partial, &path).map(|()| goals).map_err(&unwritable));
    let goals = saved.inspect_err(|_| drop(std::fs::remove_file(&partial)))?;
    session.terminal.line(&format!("{} is saved in {}", chosen[0].title, args.file.display()))?;
    until_running(session, goals).await
}

pub(super) async fn restore(session: &mut Session, args: &VolumeFileArgs) -> Result<Exit, Failure> {
    let unreadable = trouble("read", &args.file);
    let mut file =
        ReaderStream::with_capacity(File::open(session.dir.join(&args.file)).await.map_err(&unreadable)?, CHUNK_BYTES);
    let chosen = [choose(session, &args.choice, true).await?];
    agree(session, args.choice.yes, &format!("Stop the tasks of {} and replace all its data?", chosen[0].title))?;
    let copy =
        async { write(open(&chosen[0], true, "").await?, async || file.try_next().await.map_err(&unreadable)).await };
    let goals = locked(session, &chosen, copy).await?;
    session.terminal.line(&format!("{} is restored from {}", chosen[0].title, args.file.display()))?;
    until_running(session, goals).await
}

pub(super) async fn relocate(session: &mut Session, args: &VolumeMoveArgs) -> Result<Exit, Failure> {
    let snapshot = session.client().await?.snapshot("", 0).await?;
    let node = thing::node(&args.to, &snapshot)?;
    let to = node.info.clone().unwrap_or_default();
    if node.state() != Some(NodeState::Ready) {
        return Err(Failure::refused(format!("{} is {}", to.hostname, node.state)).hint("name a node that is ready"));
    }
    let mut chosen = Vec::new();
    for volume in args.volumes.iter().cloned() {
        let one = choose(session, &VolumeChoice { volume, node: None, yes: true }, true).await?;
        let (project, name) = (&one.volume.project, &one.volume.name);
        if one.volume.node == to.id {
            session.terminal.line(&format!("{project}/{name} is on {} already", to.hostname))?;
        } else if snapshot.volumes.iter().any(|v| (&v.project, &v.name, &v.node) == (project, name, &to.id)) {
            let remove =
                format!("`{} volume remove {project}/{name} --node {}` deletes it", session.ctl(), to.hostname);
            return Err(
                Failure::refused(format!("{} has an earlier copy of {project}/{name}", to.hostname)).hint(remove)
            );
        } else {
            chosen.push(one);
        }
    }
    agree(session, args.yes || chosen.is_empty(), &format!("Stop their tasks and move them to {}?", to.hostname))?;
    let copy = async {
        for one in &chosen {
            let (mut source, target) = (open(one, false, "").await?, open(one, true, &to.id).await?);
            let next =
                async || Ok(if let Output::Data(data) = source.output.next().await? { Some(data) } else { None });
            write(target, next).await?;
        }
        for one in &chosen {
            one.client.change_volume(&one.volume, VolumeAction::Move, &to.id).await?;
        }
        Ok(())
    };
    let goals = locked(session, &chosen, copy).await?;
    for one in &chosen {
        session.terminal.line(&format!("{} has moved to {}; the old copy is kept", one.title, to.hostname))?;
    }
    until_running(session, goals).await
}

fn agree(session: &mut Session, yes: bool, question: &str) -> Result<(), Failure> {
    if yes || confirm(session, question, "nothing was changed")? { Ok(()) } else { Err(Failure::refused("")) }
}

fn trouble(verb: &str, path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::refused(format!("cannot {verb} {}: {error}", path.display()))
}

async fn open(one: &ChosenVolume, write: bool, to_node: &str) -> Result<TaskStream, Failure> {
    let v1::Volume { project, name, node, .. } = one.volume.clone();
    let copy = v1::CopyVolumeAction { project, name, node, write, to_node: to_node.to_owned(), ..Default::default() };
    one.client.open_volume(copy).await
}

async fn write(
    mut target: TaskStream,
    mut next: impl AsyncFnMut() -> Result<Option<prost::bytes::Bytes>, Failure>,
) -> Result<(), Failure> {
    let send = async {
        // If the stream has ended, its output says why.
        while let Some(data) = next().await?
            && target.input.send(Input::Data(data)).await.is_ok()
        {}
        let _ = target.input.send(Input::Eof(true)).await;
        Ok(())
    };
    tokio::try_join!(send, target.output.next()).map(drop)
}

/// Runs `work` while the volumes are locked and their tasks have stopped. Returns what ran before.
async fn locked(
    session: &mut Session,
    volumes: &[ChosenVolume],
    work: impl Future<Output = Result<(), Failure>>,
) -> Result<Vec<WaitGoal>, Failure> {
    let Some(client) = volumes.first().map(|one| &one.client) else { return Ok(Vec::new()) };
    let goals = running_services(&client.snapshot("", 0).await?, volumes);
    let any = async |holds: fn(&v1::Volume) -> bool| {
        let key = |v: &v1::Volume| (v.docker_name.clone(), v.node.clone());
        let all = client.snapshot("", 0).await?.volumes;
        Ok::<_, Failure>(all.iter().any(|v| holds(v) && volumes.iter().any(|one| key(&one.volume) == key(v))))
    };
    if any(|v| v.state == VolumeState::Locked.as_str()).await? {
        return Err(Failure::refused("the volume is being copied already")
            .hint("wait for that; a lock that was left behind ends within 30 s"));
    }
    let mut signals = EndSignals::catch()?;
    let stopped = async {
        change_all(volumes, VolumeAction::Lock).await?;
        session.terminal.say("stopping the tasks that have the volume; they start again afterwards");
        while any(|v| v.mounted).await? {
            sleep(LOOK_EVERY).await;
        }
        Box::pin(work).await
    };
    let ended = tokio::select! {
        lost = prolong(volumes) => lost,
        ended = Box::pin(stopped) => ended,
        kind = signals.next() => Err(Failure::new(console::killed_by(kind), "the copy was interrupted")),
    };
    // If this fails, the lock ends by itself.
    let _ = change_all(volumes, VolumeAction::Unlock).await;
    ended.map(|()| goals)
}

fn running_services(snapshot: &v1::Snapshot, volumes: &[ChosenVolume]) -> Vec<WaitGoal> {
    let of_project = |project: &v1::Project| {
        let running = snapshot.services.iter().filter(|s| s.state() == Some(ServiceState::Running) && !s.one_off);
        let own = running
            .filter_map(|s| Some((s.key.clone().filter(|key| key.project == project.name)?.service, s.replicas)));
        WaitGoal { project: project.name.clone(), services: own.collect(), ..WaitGoal::default() }
    };
    snapshot
        .projects
        .iter()
        .filter(|p| volumes.iter().any(|one| one.volume.project == p.name))
        .map(of_project)
        .collect()
}

async fn until_running(session: &mut Session, goals: Vec<WaitGoal>) -> Result<Exit, Failure> {
    let client = session.client().await?;
    for goal in goals {
        let project = goal.project.clone();
        let ended = wait::until(&mut session.terminal, &client, goal, RUNNING_WITHIN).await?;
        if !matches!(ended, WaitOutcome::Done(_)) {
            return wait::conclude(session, ended, RUNNING_WITHIN, &project);
        }
    }
    Ok(Exit::Done)
}

/// Returns only when the lock may have been lost. Uses wall time, which counts on while this machine sleeps.
async fn prolong(volumes: &[ChosenVolume]) -> Result<(), Failure> {
    let mut last = now_ms();
    loop {
        sleep(PROLONG_EVERY).await;
        let asked = now_ms();
        change_all(volumes, VolumeAction::Lock).await?;
        if now_ms().saturating_sub(std::mem::replace(&mut last, asked)) > LOCK_TRUSTED_MS {
            return Err(Failure::refused("the lock of the volume expired during the copy").hint("try again"));
        }
    }
}

async fn change_all(volumes: &[ChosenVolume], action: VolumeAction) -> Result<(), Failure> {
    for one in volumes {
        one.client.change_volume(&one.volume, action, "").await?;
    }
    Ok(())
}
