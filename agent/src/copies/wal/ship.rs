//! Saves one piece of a running database's write-ahead log, and then lets the database delete what lies before it.

use agent_postgres::wal::chain::{self, Break, Manifest, Mark, Saved};
use agent_postgres::wal::piece::{self, LiveLog};
use agent_postgres::wal::status::{self, END_QUERY, End, Settings};
use proto::id::TaskId;
use proto::v1::{WalPosition, WalShip, WalShipped};
use std::io;
use std::path::Path;

use crate::copies::pass_limits::PassLimits;
use crate::copies::restic::{Restic, forget_pieces, save_piece};
use crate::copies::step::{Result, StepContext, blocking, problem, unless_cancelled};
use crate::copies::storage::{Storage, check_file_name};
use crate::postgres::Psql;
use crate::runtime::ImageInfo;

/// What the database and Docker have said.
struct Database {
    settings: Settings,
    end: End,
    image: ImageInfo,
    runtime: Option<String>,
    node: u64,
}

/// A piece that is ready for its upload.
struct Collected {
    log: LiveLog,
    manifest: Manifest,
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
    let database = unless_cancelled(&context.cancel, Box::pin(ask(context, &container))).await??;
    let (scratch, mut tags, series) = (storage.temporary().await?, order.tags.clone(), order.series.clone());
    let dir = scratch.dir.clone();
    let Collected { log, manifest, shipped, broken } =
        blocking(move || collect(&volume, database, order, &dir)).await?;
    tags.extend([
        format!("wal-chain={}", shipped.chain),
        format!("wal-from={}", manifest.from),
        format!("wal-to={}", manifest.end),
        format!("wal-until={}", manifest.until_unix_ms),
    ]);
    let snapshot = save_piece(restic, &scratch.dir, &series, &tags).await?;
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

async fn ask(context: &StepContext, container: &str) -> Result<Database> {
    let image = context.runtime.image_of(container).await?.unwrap_or_default();
    let runtime = context.access()?.special_runtime(container).await?;
    let mut psql = Psql::open(context.access()?, container).await.map_err(problem)?;
    let settings = Settings::parse(&psql.rows(&status::settings_query()).await.map_err(problem)?).map_err(problem)?;
    let end = End::parse(&psql.rows(END_QUERY).await.map_err(problem)?).map_err(problem)?;
    Ok(Database { settings, end, image, runtime, node: context.identity.node.0 })
}

/// Writes the piece into `dir`. Blocks.
fn collect(
    volume: &Path,
    Database { settings, end, image, runtime, node }: Database,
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
        runtime,
        prepared_transactions: settings.prepared_transactions,
        tracks_commit_times: settings.tracks_commit_times,
    };
    let continued = order.shipped.map(|WalPosition { system_id, timeline, lsn, digest }| {
        let preferred = settings.affordable_start(order.start_lsn, end.lsn);
        let saved = Saved { system_id, timeline, lsn, mark: Mark::parse(&digest).ok_or(Break::Replaced)? };
        chain::continuation(&log, &manifest, &saved, preferred, node).map(|from| (from, lsn))
    });
    let (chain, (from, saved_lsn)) = match continued {
        Some(Ok(part)) => (order.chain, part),
        _ => (order.next_chain, (manifest.from, 0)),
    };
    let broken = continued.and_then(std::result::Result::err);
    manifest.from = from;
    log.write_piece(&manifest, saved_lsn, dir)?;
    let digest = Mark { node, until_unix_ms: end.until_unix_ms, digest }.text();
    let shipped = WalShipped {
        chain,
        from_lsn: from,
        end: Some(WalPosition { system_id: settings.system_id, timeline: end.timeline, lsn: end.lsn, digest }),
        until_unix_ms: end.until_unix_ms,
        broken: broken.map(|why| why.to_string()).unwrap_or_default(),
    };
    Ok(Collected { log, manifest, shipped, broken })
}
