//! Makes, lists and removes the snapshots of a repository.

use proto::v1::{MirrorResult, ResticBackup, ResticFilter, ResticSnapshot, Retention, WalList};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use super::process::{LOCKED, Options, Outcome, Restic};
use crate::copies::step::{Result, problem};
use crate::copies::storage::check_file_name;

const TAG: &str = "--tag=wherry";
/// The pieces of a write-ahead log have this tag instead, so that no version takes them for backups.
const PIECE_TAG: &str = "--tag=wherry-wal";
const LIST_MAX: usize = 5_000;
const PIECES_LISTED_MAX: usize = 3_000;
/// Of the older snapshots that are listed all the same.
const OLDER_MAX: usize = 1_000;
/// Bounds the length of a command line. The next backup removes more.
const FORGET_MAX: usize = 1_000;
/// Another node may be pruning. A lock that a dead host has left is stale after 30 minutes.
const BACKUP_LOCK_PATIENCE: Duration = Duration::from_secs(900);
const PIECE_LOCK_PATIENCE: Duration = Duration::from_secs(240);
const EXCLUSIVE_LOCK_PATIENCE: Duration = Duration::from_secs(60);
/// Less than a day, so that each nightly backup prunes.
const PRUNE_EVERY: Duration = Duration::from_secs(22 * 3600);

#[derive(Deserialize)]
struct Snapshot {
    id: String,
    time: String,
    /// The series.
    #[serde(default)]
    hostname: String,
    tags: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Summary {
    /// Abbreviated by restic 0.14.
    snapshot_id: String,
    #[serde(default)]
    total_bytes_processed: u64,
    #[serde(default)]
    data_added: u64,
}

#[derive(Deserialize)]
struct ForgetGroup {
    keep: Option<Vec<Snapshot>>,
    remove: Option<Vec<Snapshot>>,
}

pub async fn list(restic: &Restic, filter: &ResticFilter) -> Result<MirrorResult> {
    let selector = match (filter.only_id, filter.tag.as_str()) {
        (true, _) => check_file_name(&filter.id_prefix).map(|()| filter.id_prefix.clone())?,
        (false, "") => TAG.to_owned(),
        (false, tag) => format!("{TAG},{tag}"),
    };
    let mut found = find(restic, &selector, restic.quick()).await?;
    found.retain(|(_, snapshot)| snapshot.tags.iter().any(|tag| tag.starts_with(&filter.tag_prefix)));
    let count = found.len();
    let snapshots = cut(found, &filter.id_prefix);
    Ok(MirrorResult { omitted: (count - snapshots.len()) as u64, snapshots, ..MirrorResult::default() })
}

pub async fn list_pieces(restic: &Restic, wanted: &WalList) -> Result<MirrorResult> {
    let selector = if wanted.tag.is_empty() { PIECE_TAG.to_owned() } else { format!("{PIECE_TAG},{}", wanted.tag) };
    // There can be thousands, and a new node has none in its cache.
    let found = find(restic, &selector, Options::default()).await?.into_iter().map(|(_, snapshot)| snapshot);
    let mut found = found.filter(|snapshot| snapshot.at_unix_ms >= wanted.since_unix_ms);
    let snapshots = Vec::from_iter(found.by_ref().take(PIECES_LISTED_MAX));
    Ok(MirrorResult { snapshots, omitted: found.count() as u64, ..MirrorResult::default() })
}

/// Keeps the newest snapshots, those with the id that is asked for, and the newest one of each series.
fn cut(oldest_first: Vec<(String, ResticSnapshot)>, id_prefix: &str) -> Vec<ResticSnapshot> {
    let (mut series_seen, mut kept) = (BTreeSet::new(), Vec::new());
    for (series, snapshot) in oldest_first.into_iter().rev() {
        let is_needed = series_seen.insert(series) || !id_prefix.is_empty() && snapshot.id.starts_with(id_prefix);
        if kept.len() < LIST_MAX || is_needed && kept.len() < LIST_MAX + OLDER_MAX {
            kept.push(snapshot);
        }
    }
    kept.reverse();
    kept
}

/// Each with its series, oldest first.
async fn find(restic: &Restic, selector: &str, options: Options<'_>) -> Result<Vec<(String, ResticSnapshot)>> {
    let found: Option<Vec<Snapshot>> =
        parse(&restic.run(&["snapshots", "--no-lock", "--json", selector], options).await?)?;
    let mut found = Vec::from_iter(found.into_iter().flatten().map(|Snapshot { id, time, hostname, tags }| {
        (hostname, ResticSnapshot { id, at_unix_ms: unix_ms(&time), tags: tags.unwrap_or_default() })
    }));
    found.sort_by_key(|(_, snapshot)| snapshot.at_unix_ms);
    Ok(found)
}

/// Saves the entries of `dir` as the top level of a snapshot, and then applies the retention.
pub async fn backup(restic: &Restic, dir: &Path, backup: &ResticBackup) -> Result<MirrorResult> {
    restic.run(&["unlock", "--cleanup-cache"], restic.quick()).await?;
    let summary = save(restic, dir, &[TAG], &backup.series, &backup.tags, BACKUP_LOCK_PATIENCE).await?;
    let found = find(restic, &summary.snapshot_id, Options::default()).await?;
    let snapshots = Vec::from_iter(found.into_iter().map(|(_, snapshot)| snapshot));
    let [made] = &snapshots[..] else { return Err(problem("restic cannot find the snapshot it saved; try again")) };
    let removed = remove_old(restic, backup, &made.id).await;
    let warnings = Vec::from_iter(removed.err().map(|why| format!("cannot remove old snapshots: {why}")));
    let (bytes, sent_bytes) = (summary.total_bytes_processed, summary.data_added);
    Ok(MirrorResult { snapshots, warnings, bytes, sent_bytes, ..MirrorResult::default() })
}

/// Returns the snapshot's id. It usually runs restic only once, because it is called every few seconds.
pub async fn save_piece(restic: &Restic, dir: &Path, series: &str, tags: &[String]) -> Result<String> {
    // Without `--force`, restic reads every snapshot to find a parent.
    let attempt = |patience| save(restic, dir, &[PIECE_TAG, "--force"], series, tags, patience);
    let saved = match attempt(Duration::ZERO).await {
        Err(why) if why.to_string().contains(LOCKED) => {
            restic.run(&["unlock"], restic.quick()).await?;
            attempt(PIECE_LOCK_PATIENCE).await
        }
        other => other,
    };
    saved.map(|summary| summary.snapshot_id)
}

pub async fn forget_pieces(restic: &Restic, ids: &[String]) -> Result<()> {
    ids.iter().try_for_each(|id| check_file_name(id))?;
    restic.run(&["unlock"], restic.quick()).await?;
    forget(restic, Vec::from_iter(ids.iter().map(String::as_str).take(FORGET_MAX))).await
}

/// `flags` begins with the tag of the snapshot's kind.
async fn save(
    restic: &Restic,
    dir: &Path,
    flags: &[&str],
    series: &str,
    tags: &[String],
    lock_patience: Duration,
) -> Result<Summary> {
    if series.is_empty() || tags.iter().any(|tag| tag.contains(',')) {
        return Err(problem("Wherry chose an invalid series name or tag for this backup; report this bug"));
    }
    let names = std::fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<Result<Vec<_>>>()?;
    names.sort();
    let mut words = [&["backup", "--json", "--host", series], flags].concat();
    let others = tags.iter().filter(|tag| ![TAG, PIECE_TAG].contains(&&*format!("--tag={tag}")));
    words.extend(others.flat_map(|tag| ["--tag", tag]));
    words.push("--");
    words.extend(names.iter().map(String::as_str));
    let options = Options { dir: Some(dir), lock_patience, ..Options::default() };
    let Outcome { output, failure, .. } = restic.attempt(&words, options).await?;
    let summary = parse::<Summary>(&output);
    let Some(why) = failure else { return summary };
    // With exit code 3, restic has saved a snapshot that lacks files. Nobody should restore that.
    if let Ok(Summary { snapshot_id, .. }) = summary
        && restic.run(&["forget", &snapshot_id], exclusive()).await.is_err()
    {
        return Err(problem(format!("{why}; do not restore the incomplete snapshot {snapshot_id:.8}")));
    }
    Err(problem(why))
}

pub fn exclusive() -> Options<'static> {
    Options { lock_patience: EXCLUSIVE_LOCK_PATIENCE, ..Options::default() }
}

/// Asks first what the retention would remove: after a clock was wrong, that can be the snapshot just made.
async fn remove_old(restic: &Restic, backup: &ResticBackup, made: &str) -> Result<()> {
    let Some(keep) = backup.keep.filter(|keep| *keep != Retention::default()) else { return Ok(()) };
    let mut groups = plan_removal(restic, backup, keep_flags(keep, 0)).await?;
    // Snapshots from a clock that was ahead take the first place of each rule until their date has come.
    let limit_ms = proto::peer::now_ms().saturating_add(proto::wall_clock::JUMP_MIN_MS);
    let all = groups.iter().flat_map(|group| group.keep.iter().chain(&group.remove).flatten());
    if let future @ 1.. = all.filter(|one| unix_ms(&one.time) > limit_ms).count() {
        groups = plan_removal(restic, backup, keep_flags(keep, future)).await?;
    }
    let old = Vec::from_iter(
        groups
            .iter()
            .flat_map(|group| group.remove.iter().flatten())
            .map(|one| &*one.id)
            .filter(|id| *id != made && !backup.spared.iter().any(|spared| spared == id))
            .take(FORGET_MAX),
    );
    forget(restic, old).await
}

async fn forget(restic: &Restic, old: Vec<&str>) -> Result<()> {
    if old.is_empty() {
        return Ok(());
    }
    restic.run(&[&["forget"], &old[..]].concat(), exclusive()).await?;
    prune_if_due(restic).await
}

async fn plan_removal(restic: &Restic, backup: &ResticBackup, keep: [String; 6]) -> Result<Vec<ForgetGroup>> {
    let mut words = vec!["forget", "--dry-run", "--no-lock", "--json", TAG, "--group-by="];
    words.extend(backup.adopted_series.iter().chain([&backup.series]).flat_map(|series| ["--host", series]));
    words.extend(keep.iter().map(String::as_str));
    parse(&restic.run(&words, exclusive()).await?)
}

fn unix_ms(time: &str) -> u64 {
    time.parse().map_or(0, |at: jiff::Timestamp| at.as_millisecond().try_into().unwrap_or(0))
}

/// Each rule that is in use keeps `more` snapshots than it says.
fn keep_flags(Retention { last, hourly, daily, weekly, monthly, yearly }: Retention, more: usize) -> [String; 6] {
    [("last", last), ("hourly", hourly), ("daily", daily), ("weekly", weekly), ("monthly", monthly), ("yearly", yearly)]
        .map(|(period, count)| format!("--keep-{period}={}", if count == 0 { 0 } else { count as usize + more }))
}

async fn prune_if_due(restic: &Restic) -> Result<()> {
    let mark = restic.cache.join(format!("pruned-{}", proto::digest::short_hash(&restic.repository.location)));
    let age = mark.metadata().and_then(|mark| mark.modified()).ok().and_then(|at| at.elapsed().ok());
    if age.is_none_or(|age| age > PRUNE_EVERY) {
        restic.run(&["prune"], exclusive()).await?;
        tokio::fs::write(mark, "\n").await?;
    }
    Ok(())
}

/// The last line that is a `T`. Some versions print other lines too.
fn parse<T: DeserializeOwned>(output: &[u8]) -> Result<T> {
    let found = output.rsplit(|byte| *byte == b'\n').find_map(|line| serde_json::from_slice(line).ok());
    found.ok_or_else(|| {
        problem("cannot parse the output of this version of restic; report a bug that names the version")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_list_keeps_each_series_and_the_id_that_is_asked_for() {
        let one = |series: &str, id: String| (series.to_owned(), ResticSnapshot { id, ..Default::default() });
        let old = ["a1", "a2", "a3"].map(|id| one("ended", id.to_owned()));
        let kept = cut(old.into_iter().chain((0..=LIST_MAX).map(|n| one("busy", n.to_string()))).collect(), "a1");
        assert_eq!(Vec::from_iter(kept.iter().take(3).map(|snapshot| &*snapshot.id)), ["a1", "a3", "1"]);
        assert_eq!(kept.len(), LIST_MAX + 2);
        let many = (0..2 * LIST_MAX).map(|n| one(&n.to_string(), n.to_string()));
        assert_eq!(cut(many.collect(), "").len(), LIST_MAX + OLDER_MAX);
    }
}
