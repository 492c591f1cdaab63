//! Downloads a chain of pieces, and replays it on a downloaded snapshot in a container without a network.

use agent_postgres::wal::chain::{ImageSource, Manifest, check_link};
use agent_postgres::wal::piece;
use agent_postgres::wal::replay::{self, DATA_MOUNT, LOG_MOUNT, PASSWD, Replay, Target, Transcript};
use agent_postgres::wal::stop::{early_stop, ends_later};
use futures_util::StreamExt;
use proto::id::TaskId;
use proto::login::RegistryAccess;
use proto::v1::WalReplay;
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;

use crate::copies::hooks;
use crate::copies::restic::{Restic, download_piece};
use crate::copies::step::{CopyError, Result, StepContext, blocking, problem, unless_cancelled};
use crate::copies::storage::{Storage, check_file_name, create_dir};
use crate::copies::swap::sync;
use crate::runtime::access::{AttachedProcess, IsolatedContainer, ProcessOutput};

const LOOK_EVERY: Duration = Duration::from_millis(200);
/// A replay may take this long, and a second more for each MiB of the log.
const BASE_LIMIT: Duration = Duration::from_secs(1800);

/// `restored` has a directory for each volume. Returns warnings.
pub async fn run(
    context: &StepContext,
    storage: &Storage,
    restic: &Restic,
    restored: &Path,
    order: &WalReplay,
) -> Result<Vec<String>> {
    check_file_name(&order.directory)?;
    let until = i64::try_from(order.until_unix_ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    let until = until.ok_or_else(|| problem("the time to restore is out of range"))?;
    let replayed = async {
        let scratch = storage.temporary().await?;
        let (volume, log) = (restored.join(&order.directory), scratch.dir.join("log"));
        let (from, last) = download(restic, &order.pieces, &scratch.dir.join("piece"), &log).await?;
        if order.until_unix_ms > last.until_unix_ms || order.end_lsn > last.end {
            return Err(problem("the saved log ends before that time; choose an earlier time"));
        }
        let image = image_for(context, &last, TaskId(order.task)).await?;
        let runtime = runtime_for(context, &last, TaskId(order.task)).await?;
        // `prepare` checks that no part of the first path is a symbolic link, and nothing else writes there.
        let data = volume.join(&last.data_dir);
        let mounts = vec![(data, DATA_MOUNT), (log.clone(), LOG_MOUNT), (log.join(PASSWD), "/etc/passwd")];
        let limit = BASE_LIMIT + Duration::from_secs(last.end.saturating_sub(from) >> 20);
        let (time, until_ms) =
            (Target::Time(until.strftime("%Y-%m-%d %H:%M:%S%.3f+00").to_string()), order.until_unix_ms);
        let prepared = blocking(move || {
            let start = replay::start_of(&volume, &last)?;
            // The leader's clock has dated the snapshot, and the database's may be ahead of that.
            if ends_later(&log, (from, start), &last, until_ms)? {
                return Err(std::io::Error::other(replay::TOO_LATE));
            }
            let target = early_stop(&log, from.max(start), &last, until_ms)?.map_or(time, Target::Before);
            Replay::prepare(&volume, &log, &last, &target)
        });
        let prepared = prepared.await?;
        let wanted =
            IsolatedContainer { image, runtime, command: replay::command(), user: prepared.user.clone(), mounts };
        let (transcript, exit_code) = run_container(context, &wanted, restored, limit).await?;
        let warnings = blocking(move || prepared.finish(transcript, exit_code)).await?;
        sync(restored.to_owned()).await.map(|()| warnings)
    };
    Box::pin(replayed).await.map_err(|error| match error {
        CopyError::Cancelled => error,
        _ => problem(format!("cannot replay the log of `{}` to {until}: {error}", order.directory)),
    })
}

/// Unpacks each piece into `log`, by way of `incoming`. Returns where the first begins, and the last's manifest.
async fn download(restic: &Restic, pieces: &[String], incoming: &Path, log: &Path) -> Result<(u64, Manifest)> {
    create_dir(log)?;
    let (mut from, mut last) = (u64::MAX, None);
    for id in pieces {
        download_piece(restic, id, incoming).await?;
        let (incoming, log) = (incoming.to_owned(), log.to_owned());
        let unpack =
            move || piece::unpack(&incoming, &log).and_then(|one| agent_mirror::remove_tree(&incoming).map(|()| one));
        let manifest = blocking(unpack).await.map_err(|why| problem(format!("snapshot {id:.8}: {why}")))?;
        last.map_or(Ok(()), |previous| check_link(&previous, &manifest)).map_err(problem)?;
        from = from.min(manifest.from);
        last = Some(manifest);
    }
    last.map(|last| (from, last)).ok_or_else(|| problem("no part of the log was saved"))
}

/// Prefers the image that wrote the log. PostgreSQL refuses the data if another one has another major version.
async fn image_for(context: &StepContext, last: &Manifest, task: TaskId) -> Result<String> {
    let (runtime, mut failure) = (&context.runtime, problem("it is in no registry"));
    for source in last.image_sources() {
        match source {
            ImageSource::Local(reference) => {
                if let Some(image) = runtime.image(reference).await? {
                    return Ok(image.id);
                }
            }
            ImageSource::Registry(name) => {
                match unless_cancelled(&context.cancel, runtime.pull(name, None, &RegistryAccess::default())).await? {
                    Ok(()) => return Ok(name.to_owned()),
                    Err(error) => failure = error.into(),
                }
            }
        }
    }
    let name = &last.image_as_written;
    let present = match hooks::container_of(context, task) {
        Ok(container) => runtime.image_of(&container).await?,
        Err(_) if name.is_empty() || last.image_layers.is_empty() => None,
        Err(_) => runtime.image(name).await?.filter(|image| image.layers == last.image_layers),
    };
    present.map(|image| image.id).ok_or_else(|| {
        problem(format!(
            "this node lacks the database's image `{name}`, and cannot pull it ({failure}); pull or load the \
             same image on the node under that name, or start the service there, and try again"
        ))
    })
}

/// The image's code must not run outside a sandbox that the service has now, or had when it wrote the log.
async fn runtime_for(context: &StepContext, last: &Manifest, task: TaskId) -> Result<Option<String>> {
    let present = match hooks::container_of(context, task) {
        Ok(container) => context.access()?.special_runtime(&container).await?,
        Err(_) => None,
    };
    Ok(present.or_else(|| last.runtime.clone()))
}

async fn run_container(
    context: &StepContext,
    wanted: &IsolatedContainer,
    disk: &Path,
    limit: Duration,
) -> Result<(Transcript, i32)> {
    let access = context.access()?;
    let container = access.create_isolated(&context.identity, wanted).await?;
    let ran = async {
        let process = access.attach(&container, false, false).await?;
        context.runtime.start(&container).await?;
        tokio::select! {
            exited = follow(process) => exited,
            () = until_full(disk) => Err(problem("the node's disk is nearly full; free some space")),
            () = sleep(limit) => Err(problem(format!("PostgreSQL did not finish within {} minutes", limit.as_secs() / 60))),
            () = context.cancel.cancelled() => Err(CopyError::Cancelled),
        }
    };
    let ran = Box::pin(ran).await;
    if let Err(error) = access.remove_scratch(&container).await {
        tracing::warn!(%error, container, "cannot remove the container of a replay; the agent's next start removes it");
    }
    ran
}

async fn follow(mut process: AttachedProcess) -> Result<(Transcript, i32)> {
    let mut transcript = Transcript::default();
    while let Some(output) = process.output.next().await {
        if let ProcessOutput::Stderr(bytes) = output? {
            transcript.add(&bytes);
        }
    }
    loop {
        match process.control.exit_code().await? {
            Some(code) => return Ok((transcript, code)),
            None => sleep(LOOK_EVERY).await,
        }
    }
}

async fn until_full(disk: &Path) {
    while !agent_mirror::spare_bytes(disk).is_ok_and(|spare| spare == 0) {
        sleep(LOOK_EVERY).await;
    }
}
