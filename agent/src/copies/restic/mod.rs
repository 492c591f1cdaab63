//! Backups off the cluster, by the host's restic 0.14 or later. It only ever reads and writes mirrors, never volumes.

mod losses;
mod process;
mod program;
mod retries;
mod snapshots;

use proto::restic::SPARSE_SINCE;
use proto::streams::Input;
use proto::v1::restic_step::Command;
use proto::v1::{MirrorResult, ResticRestore, ResticStep};
use std::path::Path;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::step::{AGENT_TOO_OLD, CopyError, LeaderStream, Result, blocking, problem, unless_cancelled};
use super::storage::{Mirror, Purpose, Storage, check_file_name, create_dir, save};
use super::swap::{DirectoryId, sync};
pub(super) use process::{Limits, Restic};
use process::{NO_BUCKET, Options};
pub use program::Program;
use snapshots::exclusive;
pub(super) use snapshots::{forget_pieces, save_piece};

const NO_CONFIG: &str = "unable to open config file";

/// Only a restore and the backup of a mirror use `name`.
pub(super) async fn perform(
    storage: &Storage,
    name: &str,
    owner: &str,
    step: ResticStep,
    limits: Limits,
    LeaderStream { inputs, outputs }: LeaderStream,
    cancel: &CancellationToken,
) -> Result<MirrorResult> {
    let restic = Restic::new(storage, step.repository.unwrap_or_default(), limits, outputs, cancel).await?;
    let mut result = MirrorResult::default();
    match step.command.ok_or_else(|| problem(AGENT_TOO_OLD))? {
        Command::Init(_) => result.created = init(&restic).await?,
        Command::List(_) => result = snapshots::list(&restic, &step.filter.unwrap_or_default()).await?,
        Command::Backup(backup) if backup.file_name.is_empty() => {
            let mirror = storage.open(name, Purpose::Other, cancel).await?;
            let (dir, version) = (mirror.whole_copy(backup.generation).await?.dir, restic.program.version);
            result = snapshots::backup(&restic, &dir, &backup).await?;
            result.warnings.extend(blocking(move || losses::warnings(&dir, version)).await.unwrap_or_default());
        }
        Command::Backup(backup) => {
            let temporary = storage.temporary().await?;
            spool(inputs, &temporary.dir, &backup.file_name, cancel).await?;
            result = snapshots::backup(&restic, &temporary.dir, &backup).await?;
        }
        Command::Restore(wanted) => {
            let mirror = storage.open(name, Purpose::Other, cancel).await?;
            mirror.claim(owner).await?;
            restore(&restic, &mirror, &wanted, async { Ok(()) }).await?;
        }
        Command::WalShip(_) => return Err(problem(AGENT_TOO_OLD)),
        Command::WalList(wanted) => result = snapshots::list_pieces(&restic, &wanted).await?,
        Command::WalForget(old) => forget_pieces(&restic, &old.snapshots).await?,
        Command::Check(check) => {
            restic.run(&["unlock"], restic.quick()).await?;
            restic.run(if check.read_data { &["check", "--read-data"] } else { &["check"] }, exclusive()).await?;
        }
    }
    Ok(result)
}

/// Returns whether the repository is new.
async fn init(restic: &Restic) -> Result<bool> {
    let options = restic.quick();
    let Some(why) = restic.attempt(&["cat", "config", "--no-lock"], options).await?.failure else { return Ok(false) };
    // restic 0.14 says the same of a storage that it cannot reach. Then `init` fails, and it never overwrites.
    if !why.contains(NO_CONFIG) && !why.contains(NO_BUCKET) {
        return Err(problem(why));
    }
    match restic.run(&["init"], options).await {
        Err(CopyError::Problem(timeout)) if options.deadline.is_some_and(|deadline| !deadline.elapsed().is_zero()) => {
            Err(problem(init_timeout(&timeout, &why)))
        }
        other => other.map(|_| true),
    }
}

/// Adds why the config could not be read, unless it was only absent, as it is in every new repository.
pub(super) fn init_timeout(timeout: &str, config_failure: &str) -> String {
    let cause = config_failure.split_once(NO_CONFIG).and_then(|(_, rest)| rest.split("; ").next());
    match cause.filter(|cause| !cause.contains("no such file") && !cause.contains("does not exist")) {
        Some(cause) => format!("{timeout}. Likely cause{cause}"),
        None => timeout.to_owned(),
    }
}

/// Writes the whole input to a file. Reading from a pipe, restic would take a cut stream for a complete one.
async fn spool(mut inputs: mpsc::Receiver<Input>, dir: &Path, name: &str, cancel: &CancellationToken) -> Result<()> {
    check_file_name(name)?;
    let mut file = tokio::fs::File::options().write(true).create_new(true).mode(0o600).open(dir.join(name)).await?;
    loop {
        match unless_cancelled(cancel, inputs.recv()).await? {
            Some(Input::Data(data)) if agent_mirror::spare_bytes(dir)? < data.len() as u64 => {
                return Err(problem("the node's disk is nearly full; free some space"));
            }
            Some(Input::Data(data)) => file.write_all(&data).await?,
            Some(Input::Eof(_)) => return Ok(file.flush().await?),
            _ => return Err(CopyError::Cancelled),
        }
    }
}

/// The mirror counts as whole only after `finish` has succeeded.
pub(super) async fn restore(
    restic: &Restic,
    mirror: &Mirror,
    wanted: &ResticRestore,
    finish: impl Future<Output = Result<()>>,
) -> Result<()> {
    wanted.directories.iter().chain([&wanted.snapshot]).try_for_each(|name| check_file_name(name))?;
    mirror.clear().await?;
    let restored = async {
        download(restic, &mirror.restored(), wanted).await?;
        finish.await
    };
    if let Err(error) = Box::pin(restored).await {
        // If this fails too, a sweep removes the rest.
        let _ = mirror.clear().await;
        return Err(error);
    }
    save(mirror.restored_mark(), &wanted.generation).await
}

pub(super) async fn download_piece(restic: &Restic, snapshot: &str, dir: &Path) -> Result<()> {
    check_file_name(snapshot)?;
    create_dir(dir)?;
    let options = Options { dir: Some(dir), fills_disk: true, ..Options::default() };
    restic.run(&["restore", snapshot, "--no-lock", "--verify", "--target=."], options).await.map(drop)
}

async fn download(restic: &Restic, dir: &Path, wanted: &ResticRestore) -> Result<()> {
    create_dir(dir)?;
    if wanted.seed_bytes > 0 && !crate::host_checks::has_room_for_seed(dir, wanted.seed_bytes)? {
        let size = proto::size::with_unit(wanted.seed_bytes);
        return Err(problem(format!(
            "{size} would leave less than 15% of Docker's disk free; free some space, or use a smaller seed"
        )));
    }
    let includes = Vec::from_iter(wanted.directories.iter().map(|name| format!("--include=/{name}")));
    let mut words = vec!["restore", &wanted.snapshot, "--no-lock", "--verify", "--target=."];
    words.extend(includes.iter().map(String::as_str));
    words.extend((restic.program.version >= SPARSE_SINCE).then_some("--sparse"));
    restic.run(&words, Options { dir: Some(dir), fills_disk: true, ..Options::default() }).await?;
    if let Some(name) = wanted.directories.iter().find(|name| DirectoryId::of(&dir.join(name)).is_none()) {
        return Err(problem(format!(
            "snapshot {:.8} has no volume `{name}`; choose another snapshot",
            wanted.snapshot
        )));
    }
    sync(dir.to_owned()).await
}
