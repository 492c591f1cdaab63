//! `ctl volume backup`, `restore` and `move`: lock the volumes, which stops their tasks, copy, and unlock.
//!
//! The data pass through this machine. If ctl dies, the lock expires and the tasks start again where they were.
//! A live backup takes no lock, and a move is left to the cluster if that can copy between its nodes.

use std::time::Duration;

use futures_util::TryStreamExt;
use proto::inventory::is_path;
use proto::states::VolumeState;
use proto::streams::{CHUNK_BYTES, Input, Output};
use proto::v1::{self, VolumeAction};
use tokio::fs::{File, OpenOptions};
use tokio::io::AsyncWriteExt;
use tokio::time::sleep;
use tokio_util::io::ReaderStream;

use super::choice::{ChosenVolume, choose, inventory, is_lost, ready_node, say_still_awaited};
use super::copy_progress::{self, say_previous};
use super::users::{running_services, until_running, warn_of_migrations};
use crate::args::{VolumeChoice, VolumeFileArgs, VolumeMoveArgs, VolumeRestoreArgs};
use crate::client::Client;
use crate::client::copies::{CopyCall, CopyEnd};
use crate::client::streams::TaskStream;
use crate::command::delete::agree;
use crate::exit::{Exit, Failure, cannot};
use crate::output::volumes;
use crate::platform::files;
use crate::session::Session;
use crate::time::now_ms;
use crate::tty::{self, EndSignals};
use crate::wait::readiness::WaitGoal;

const PROLONG_EVERY: Duration = Duration::from_secs(8);
/// A lock that was not prolonged for so long may have expired; the cluster keeps it for 30 s.
const LOCK_TRUSTED_MS: u64 = 28_000;
const LOOK_EVERY: Duration = Duration::from_millis(200);

pub(super) async fn backup(session: &mut Session, args: &VolumeFileArgs, live: bool) -> Result<Exit, Failure> {
    let chosen = [choose(session, &args.choice, true).await?];
    let path = session.dir.join(&args.file);
    if args.file.as_os_str() == "-" || path.symlink_metadata().is_ok_and(|present| !present.is_file()) {
        return Err(Failure::usage(format!("`{}` is not a regular file", args.file.display()))
            .hint("specify a file, such as data.tar"));
    }
    readable(&chosen[0].client.snapshot("", 0).await?, &chosen[0])?;
    agree(
        session,
        args.choice.yes || live,
        &format!("Stop the tasks that use {} during the backup?", chosen[0].title),
    )?;
    let (partial, unwritable) = (format!("{}.{}.part", path.display(), std::process::id()), cannot("write", &path));
    let mut file =
        OpenOptions::from(files::private_file()).create_new(true).open(&partial).await.map_err(&unwritable)?;
    let copy = async {
        let mut source = chosen[0].client.open_volume(v1::CopyVolumeAction { live, ..action(&chosen[0]) }).await?;
        while let Output::Data(data) = source.output.next().await? {
            file.write_all(&data).await.map_err(&unwritable)?;
        }
        file.flush().await.and(file.sync_all().await).map_err(&unwritable)
    };
    let copied = match live {
        true => unlocked(session, copy).await.map(|()| Vec::new()),
        false => locked(session, &chosen, "", copy).await,
    };
    let saved = copied.and_then(|goals| std::fs::rename(&partial, &path).map(|()| goals).map_err(&unwritable));
    let goals = saved.inspect_err(|_| drop(std::fs::remove_file(&partial)))?;
    session.terminal.line(&format!("{} is saved in {}", chosen[0].title, args.file.display()))?;
    session.terminal.notes(files::privacy_warning(&path));
    until_running(session, goals).await
}

pub(super) async fn restore(session: &mut Session, args: &VolumeRestoreArgs) -> Result<Exit, Failure> {
    let VolumeFileArgs { choice, file: path } = &args.archive;
    let unreadable = cannot("read", path);
    let mut file =
        ReaderStream::with_capacity(File::open(session.dir.join(path)).await.map_err(&unreadable)?, CHUNK_BYTES);
    let chosen = [choose(session, choice, true).await?];
    let ChosenVolume { client, volume, title } = &chosen[0];
    let snapshot = client.snapshot("", 0).await?;
    let to = args.to.as_deref().map(|name| ready_node(name, &snapshot)).transpose()?.filter(|to| to.id != volume.node);
    let (to_node, onto) = to.map_or_else(Default::default, |to| (to.id, format!(" onto {}", to.hostname)));
    if to_node.is_empty() {
        reachable(&snapshot, &chosen[0])
            .map_err(|failure| failure.hint("restore the volume onto another node with --to NODE"))?;
    } else if !is_lost(&snapshot, volume) {
        check_together(&snapshot, &chosen).map_err(|failure| {
            failure
                .hint("move both volumes with `ctl volume move VOLUME VOLUME --to NODE`, and then restore without --to")
        })?;
    }
    agree(
        session,
        choice.yes,
        &format!("Stop the tasks that use {title}, and restore the volume{onto} from {}?", path.display()),
    )?;
    let mut previous = Vec::new();
    let copy = async {
        let next = async || file.try_next().await.map_err(&unreadable);
        previous.extend(write(open(&chosen[0], true, &to_node).await?, next).await?);
        if !to_node.is_empty() {
            client.change_volume(volume, VolumeAction::Move, &to_node).await?;
        }
        Ok(())
    };
    let goals = locked(session, &chosen, &to_node, copy).await?;
    if to_node.is_empty() && volume.state() == Some(VolumeState::Missing) {
        // Accepts a volume that something else had created again. If there was none, this is needless and may be refused.
        let _ = client.change_volume(volume, VolumeAction::Use, "").await;
    }
    session.terminal.line(&format!("{title} is restored{onto} from {}", path.display()))?;
    say_previous(session, &previous);
    if is_lost(&snapshot, volume) {
        say_still_awaited(session, &snapshot, volume);
    }
    let ended = until_running(session, goals).await;
    warn_of_migrations(session, client, &volume.project).await;
    ended
}

pub(super) async fn relocate(session: &mut Session, args: &VolumeMoveArgs) -> Result<Exit, Failure> {
    let (snapshot, _) = inventory(&session.client().await?, "", false).await?;
    let to = ready_node(&args.to, &snapshot)?;
    let mut chosen = Vec::new();
    for volume in args.volumes.iter().cloned() {
        let one = choose(session, &VolumeChoice { volume, node: None, yes: true }, true).await?;
        if one.volume.node == to.id {
            session.terminal.line(&format!("{} is already on {}", volumes::title(&one.volume), to.hostname))?;
            continue;
        }
        readable(&snapshot, &one)?;
        if snapshot.volumes.iter().any(|v| v.docker_name == one.volume.docker_name && v.node == to.id) {
            let (host, name) = (&to.hostname, &one.volume.docker_name);
            session.terminal.notes([format!(
                "{host} already has a Docker volume `{name}`; its content will be kept under a new name"
            )]);
        }
        chosen.push(one);
    }
    check_together(&snapshot, &chosen).map_err(|failure| failure.hint("specify both volumes in one command"))?;
    agree(
        session,
        args.yes || chosen.is_empty(),
        &format!("Stop the tasks that use these volumes, and move the volumes to {}?", to.hostname),
    )?;
    let goals = match Box::pin(move_directly(session, &chosen, &to)).await? {
        Some(goals) => goals,
        None => Box::pin(move_through_ctl(session, &chosen, &to)).await?,
    };
    until_running(session, goals).await
}

/// `None` if the cluster cannot move these volumes in one call; nothing has changed then.
async fn move_directly(
    session: &mut Session,
    chosen: &[ChosenVolume],
    to: &v1::NodeInfo,
) -> Result<Option<Vec<WaitGoal>>, Failure> {
    let Some(ChosenVolume { client, volume: v1::Volume { project, node, .. }, .. }) = chosen.first() else {
        return Ok(None);
    };
    if chosen
        .iter()
        .any(|one| (&one.volume.project, &one.volume.node) != (project, node) || is_path(&one.volume.docker_name))
    {
        return Ok(None);
    }
    let goals = prepare(client, chosen, &to.id).await?;
    let volumes = chosen.iter().map(ChosenVolume::api_name).collect();
    let request =
        v1::MoveVolumesRequest { project: project.clone(), volumes, node: node.clone(), to_node: to.id.clone() };
    let end = copy_progress::attempt(session, client, CopyCall::Move(request)).await?;
    Ok(matches!(end, CopyEnd::Done(_)).then_some(goals))
}

fn has_moved(one: &ChosenVolume, to: &v1::NodeInfo) -> String {
    format!("{} has moved to {}; the old copy is kept", one.title, to.hostname)
}

async fn move_through_ctl(
    session: &mut Session,
    chosen: &[ChosenVolume],
    to: &v1::NodeInfo,
) -> Result<Vec<WaitGoal>, Failure> {
    let mut previous = Vec::new();
    let copy = async {
        for one in chosen {
            let (mut source, target) = (open(one, false, "").await?, open(one, true, &to.id).await?);
            let next =
                async || Ok(if let Output::Data(data) = source.output.next().await? { Some(data) } else { None });
            previous.extend(write(target, next).await?);
        }
        for one in chosen {
            let v1::Volume { project, name, node, .. } = one.volume.clone();
            let (action, to_node) = (VolumeAction::Move.into(), to.id.clone());
            let request =
                v1::ChangeVolumeRequest { project, name, node, action, to_node, unchanged: true, ..Default::default() };
            one.client.call(request).await?;
        }
        Ok(())
    };
    // A volume that was copied before a failure has replaced the target's content already.
    let goals = locked(session, chosen, &to.id, copy).await.inspect_err(|_| say_previous(session, &previous))?;
    for one in chosen {
        session.terminal.line(&has_moved(one, to))?;
    }
    say_previous(session, &previous);
    Ok(goals)
}

fn reachable(snapshot: &v1::Snapshot, one: &ChosenVolume) -> Result<(), Failure> {
    match is_lost(snapshot, &one.volume) {
        true => Err(Failure::refused(format!("volume {} cannot be reached: its node is lost", one.title))),
        false => Ok(()),
    }
}

fn readable(snapshot: &v1::Snapshot, one: &ChosenVolume) -> Result<(), Failure> {
    if one.volume.state() == Some(VolumeState::Missing) {
        let failure = Failure::refused(format!("volume {} is missing, so there is nothing to copy", one.title));
        return Err(failure.hint("`ctl volume list` shows whether there is another copy"));
    }
    reachable(snapshot, one)
}

/// The server refuses to part a service from one of its volumes too, but only after the tasks have stopped.
fn check_together(snapshot: &v1::Snapshot, chosen: &[ChosenVolume]) -> Result<(), Failure> {
    let is_chosen = |v: &v1::Volume| chosen.iter().any(|one| one.volume.docker_name == v.docker_name);
    let services =
        Vec::from_iter(chosen.iter().flat_map(|one| one.volume.services.iter().map(|s| (s, &one.volume.node))));
    for other in snapshot.volumes.iter().filter(|v| !is_chosen(v) && !v.kept && v.service.is_none()) {
        if let Some(service) = other.services.iter().find(|service| services.contains(&(service, &other.node))) {
            return Err(Failure::refused(format!(
                "{service} also needs volume {}, and a service's volumes must stay on one node",
                volumes::title(other)
            )));
        }
    }
    Ok(())
}

fn action(one: &ChosenVolume) -> v1::CopyVolumeAction {
    let v1::Volume { project, name, node, .. } = one.volume.clone();
    v1::CopyVolumeAction { project, name, node, ..Default::default() }
}

async fn open(one: &ChosenVolume, write: bool, to_node: &str) -> Result<TaskStream, Failure> {
    one.client.open_volume(v1::CopyVolumeAction { write, to_node: to_node.to_owned(), ..action(one) }).await
}

/// Returns the name of the volume in which the node keeps the previous content, if there was any.
async fn write(
    mut target: TaskStream,
    mut next: impl AsyncFnMut() -> Result<Option<prost::bytes::Bytes>, Failure>,
) -> Result<Option<String>, Failure> {
    let send = async {
        // If the stream has ended, its output says why.
        while let Some(data) = next().await?
            && target.input.send(Input::Data(data)).await.is_ok()
        {}
        let _ = target.input.send(Input::Eof(true)).await;
        Ok(())
    };
    let ((), answer) = tokio::try_join!(send, target.output.next())?;
    Ok(if let Output::Data(name) = answer { Some(String::from_utf8_lossy(&name).into_owned()) } else { None })
}

/// Runs `work` while the volumes are locked and their tasks have stopped. Returns what ran before. `to_node`
/// is empty unless they move.
async fn locked(
    session: &mut Session,
    volumes: &[ChosenVolume],
    to_node: &str,
    work: impl Future<Output = Result<(), Failure>>,
) -> Result<Vec<WaitGoal>, Failure> {
    let Some(client) = volumes.first().map(|one| &one.client) else { return Ok(Vec::new()) };
    let goals = prepare(client, volumes, to_node).await?;
    let mut signals = EndSignals::catch()?;
    let stopped = async {
        for one in volumes {
            one.client.change_volume(&one.volume, VolumeAction::Lock, to_node).await?;
        }
        session.terminal.say("stopping the tasks that use the volume; they start again afterwards");
        while any(&client.snapshot("", 0).await?, volumes, |now, v| v.mounted && !is_lost(now, v)) {
            sleep(LOOK_EVERY).await;
        }
        Box::pin(work).await
    };
    let ended = tokio::select! {
        lost = prolong(volumes) => lost,
        ended = Box::pin(stopped) => ended,
        kind = signals.next() => Err(Failure::new(tty::killed_by(kind), "the copy was interrupted")),
    };
    // If this fails, the lock ends by itself.
    let _ = change_all(volumes, VolumeAction::Unlock).await;
    ended.map(|()| goals)
}

async fn unlocked(session: &mut Session, work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let mut signals = EndSignals::catch()?;
    session.terminal.say(
        "the node copies the volume first; the tasks that use it are paused only while the \
         last changes are copied",
    );
    tokio::select! {
        ended = Box::pin(work) => ended,
        kind = signals.next() => Err(Failure::new(tty::killed_by(kind), "the copy was interrupted")),
    }
}

/// Checks that nothing else uses the volumes, and returns what must run again afterwards.
async fn prepare(client: &Client, volumes: &[ChosenVolume], to_node: &str) -> Result<Vec<WaitGoal>, Failure> {
    let now = client.snapshot("", 0).await?;
    if any(&now, volumes, |_, v| v.state() == Some(VolumeState::Locked)) {
        return Err(Failure::refused("the volume is already being copied")
            .hint("wait for the other backup, restore or move to finish; if that was interrupted, try again in 30 s"));
    }
    refuse_foreign_users(&inventory(client, "", false).await?.0, volumes, to_node)?;
    Ok(running_services(&now, volumes))
}

fn any(now: &v1::Snapshot, volumes: &[ChosenVolume], holds: fn(&v1::Snapshot, &v1::Volume) -> bool) -> bool {
    let key = |v: &v1::Volume| (v.docker_name.clone(), v.node.clone());
    now.volumes.iter().any(|v| holds(now, v) && volumes.iter().any(|one| key(&one.volume) == key(v)))
}

/// The node refuses to copy such a volume too, but only after the tasks have stopped.
fn refuse_foreign_users(snapshot: &v1::Snapshot, volumes: &[ChosenVolume], to_node: &str) -> Result<(), Failure> {
    let is_copied = |v: &&v1::Volume| {
        let is_it = |own: &v1::Volume| own.docker_name == v.docker_name && (own.node == v.node || to_node == v.node);
        volumes.iter().any(|one| is_it(&one.volume)) && !is_lost(snapshot, v)
    };
    for volume in snapshot.volumes.iter().filter(is_copied) {
        if let Some(user) = volume.foreign_users.iter().find(|user| user.running) {
            let (name, host) = (&volume.docker_name, volumes::host(snapshot, volume));
            let failure =
                Failure::refused(format!("the container `{}` on {host} is using Docker volume `{name}`", user.name));
            return Err(failure.hint("stop that container first; nothing was changed"));
        }
    }
    Ok(())
}

/// Returns only when the lock may have been lost. Uses wall time, which counts on while this machine sleeps.
async fn prolong(volumes: &[ChosenVolume]) -> Result<(), Failure> {
    let mut last = now_ms();
    loop {
        sleep(PROLONG_EVERY).await;
        let asked = now_ms();
        change_all(volumes, VolumeAction::Lock).await?;
        if now_ms().saturating_sub(std::mem::replace(&mut last, asked)) > LOCK_TRUSTED_MS {
            return Err(Failure::refused(
                "copy failed: ctl was out of contact with the cluster for too long, so \
                 containers may have written to the volume meanwhile",
            )
            .hint("try again"));
        }
    }
}

async fn change_all(volumes: &[ChosenVolume], action: VolumeAction) -> Result<(), Failure> {
    for one in volumes {
        one.client.change_volume(&one.volume, action, "").await?;
    }
    Ok(())
}
