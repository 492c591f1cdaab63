//! Saves one piece of a running database's write-ahead log, and then lets the database delete what lies before it.

use agent_postgres::wal::chain::{self, Break, Manifest, Mark, Saved, Uptime};
use agent_postgres::wal::piece::{self, LiveLog};
use agent_postgres::wal::status::{self, End, Settings};
use proto::digest::sha256_u64;
use proto::id::TaskId;
use proto::v1::{WalPosition, WalShip, WalShipped};
use std::io;
use std::path::Path;
use std::time::Duration;

use crate::copies::pass_limits::PassLimits;
use crate::copies::restic::{Restic, forget_pieces, save_piece};
use crate::copies::step::{Result, StepContext, blocking, problem, unless_cancelled};
use crate::copies::storage::{Storage, check_file_name};
use crate::postgres::Psql;
use crate::runtime::ImageInfo;

/// During a bulk load, a follower that is in sync can be minutes behind.
const COMMIT_WITHIN: Duration = Duration::from_secs(600);

/// What the database and Docker have said.
struct Database {
    settings: Settings,
    end: End,
    uptime: Uptime,
    image: ImageInfo,
    image_as_written: String,
    runtime: Option<String>,
}

/// A piece that is ready for its upload.
struct Collected {
    log: LiveLog,
    manifest: Manifest,
    tags: Vec<String>,
    shipped: WalShipped,
    broken: Option<Break>,
}

pub async fn run(
    context: &StepContext,
    limits: &PassLimits,
    storage: &Storage,
    restic: &Restic,
    order: WalShip,
) -> Result<WalShipped> {
    check_file_name(&order.volume)?;
    let task = context.views.borrow().containers.get(&TaskId(order.task)).cloned();
    let (container, name) = task.ok_or_else(|| problem("the database's container no longer exists"))?;
    let _permit = limits.take_for_log(name.split('/').next().unwrap_or_default(), &context.cancel).await?;
    let volume = context.access()?.plain_volume_dir(&order.volume).await?.ok_or_else(|| {
        problem(format!("Docker volume `{}` does not exist on this node as a plain local volume", order.volume))
    })?;
    let database = unless_cancelled(&context.cancel, Box::pin(ask(context, &container, TaskId(order.task)))).await??;
    let (scratch, given_tags, series) = (storage.temporary().await?, order.tags.clone(), order.series.clone());
    let dir = scratch.dir.clone();
    let Collected { log, manifest, tags, shipped, broken } =
        blocking(move || collect(&volume, database, order, &dir)).await?;
    let snapshot = save_piece(restic, &scratch.dir, &series, &[given_tags, tags].concat()).await?;
    if let Err(error) = blocking(move || log.check_kept(&manifest)).await {
        // If it stays, a replay to one of its new times notices the damage.
        let _ = forget_pieces(restic, &[snapshot]).await;
        return Err(error);
    }
    // Not to the piece's end, because the leader may never learn of this piece.
    let release = async {
        let mut psql = Psql::open(context.access()?, &container).await.map_err(problem)?;
        // The new chain's backup is replayed from its last checkpoint, which must follow the commits with later times.
        let checkpoint = if broken == Some(Break::ClockSetBack) { "CHECKPOINT;" } else { "" };
        psql.rows(&(status::release_query(shipped.from_lsn) + checkpoint)).await.map_err(problem)
    };
    if let Err(error) = unless_cancelled(&context.cancel, Box::pin(release)).await? {
        tracing::warn!(%error, task = name, "cannot release the log that was saved; the next pass tries again");
    }
    Ok(shipped)
}

async fn ask(context: &StepContext, container: &str, task: TaskId) -> Result<Database> {
    let spec = context.assignments.tasks.get(&task).map(|task| &task.container);
    let image_as_written = spec.map(|spec| spec.image.clone()).unwrap_or_default();
    let mut image = context.runtime.image_of(container).await?.unwrap_or_default();
    // A registry may have an unrelated image under the tag of one that was built or uploaded.
    if spec.is_none_or(|spec| !spec.image_id.is_empty()) {
        image.names.clear();
    }
    let runtime = context.access()?.special_runtime(container).await?;
    let mut psql = Psql::open(context.access()?, container).await.map_err(problem)?;
    let settings = Settings::parse(&psql.rows(&status::settings_query()).await.map_err(problem)?).map_err(problem)?;
    let time = psql.rows(&status::time_query()).await.map_err(problem)?;
    let boot = sha256_u64(&agent_mirror::boot_id()?);
    let uptime = Uptime { boot, seconds: u64::try_from(rustix::system::sysinfo().uptime).unwrap_or_default() };
    let commit = psql.rows_within(status::COMMIT_QUERY, COMMIT_WITHIN).await.map_err(problem)?;
    let end = End::parse(&[time, commit].concat()).map_err(problem)?;
    Ok(Database { settings, end, uptime, image, image_as_written, runtime })
}

/// Writes the piece into `dir`. Blocks.
fn collect(
    volume: &Path,
    Database { settings, end, uptime, image, image_as_written, runtime }: Database,
    order: WalShip,
    dir: &Path,
) -> io::Result<Collected> {
    let log = LiveLog::find(volume, &settings, end.timeline)?;
    let digest = chain::digest_before(&log, &log.layout, end.lsn).ok_or_else(piece::outside)?;
    let mut manifest = Manifest {
        system_id: settings.system_id,
        layout: log.layout.clone(),
        from: log.layout.last_segment_start(end.lsn),
        end: end.lsn,
        until_unix_ms: end.until_unix_ms,
        data_dir: log.data_dir.clone(),
        image_id: image.id,
        image_names: [image.digests, image.names].concat(),
        image_as_written,
        image_layers: image.layers,
        runtime,
        prepared_transactions: settings.prepared_transactions,
        tracks_commit_times: settings.tracks_commit_times,
    };
    let continued = order.shipped.map(|WalPosition { system_id, timeline, lsn, digest }| {
        let preferred = settings.affordable_start(order.start_lsn, end.lsn);
        let mark = Mark::parse(&digest).ok_or(Break::Replaced)?;
        let saved = Saved { system_id, timeline, lsn, intact_lsn: order.recorded_lsn, mark };
        chain::continuation(&log, &manifest, uptime, &saved, preferred)
            .map(|from| (from, lsn, saved.mark.since_unix_ms))
    });
    let (chain, (from, saved_lsn, since_unix_ms)) = match continued {
        Some(Ok(part)) => (order.chain, part),
        _ => (order.next_chain, (manifest.from, 0, end.until_unix_ms)),
    };
    let broken = continued.and_then(std::result::Result::err);
    manifest.from = from;
    log.write_piece(&manifest, saved_lsn, dir)?;
    let End { confirmed_lsn, until_unix_ms, timeline, lsn } = end;
    let digest = Mark { confirmed_lsn, since_unix_ms, until_unix_ms, uptime, digest }.text();
    let tags = vec![
        format!("wal-chain={chain}"),
        format!("wal-from={from}"),
        format!("wal-to={lsn}"),
        format!("wal-since={since_unix_ms}"),
        format!("wal-until={until_unix_ms}"),
        format!("wal-timeline={timeline}"),
        format!("wal-mark={digest}"),
    ];
    let shipped = WalShipped {
        chain,
        from_lsn: from,
        end: Some(WalPosition { system_id: settings.system_id, timeline, lsn, digest }),
        until_unix_ms,
        broken: broken.map(|why| why.to_string()).unwrap_or_default(),
    };
    Ok(Collected { log, manifest, tags, shipped, broken })
}
