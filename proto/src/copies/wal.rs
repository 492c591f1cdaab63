//! What the snapshots of a repository say about a database's write-ahead log: which times can be restored, from which
//! snapshots, and which snapshots the retention must keep. `mirror.proto` defines chains and pieces.
//!
//! # Guarantees
//! A span never reaches over a missing piece, and the retention never shortens a span after its horizon. If the clock
//! was set back into a span, the part that it may have skipped or shown twice is marked.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::v1::{BackupSnapshot, RestorableSpan, WalBase};

/// The leader's clock dates a backup, and the database's clock dates its commits.
pub const BASE_MARGIN_MS: u64 = 1_000;
/// The clocks of two hosts may differ by this much.
const SKEW_MS: u64 = 2_000;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Piece {
    /// It has one volume.
    pub snapshot: BackupSnapshot,
    pub chain: String,
    /// Orders the pieces of a chain.
    pub pass: u64,
    pub from_lsn: u64,
    pub to_lsn: u64,
    /// When the chain began and when the piece ends, both by the database's clock.
    pub since_unix_ms: u64,
    pub until_unix_ms: u64,
    /// With `to_lsn`, these are its `WalPosition`.
    pub timeline: u32,
    pub mark: String,
}

/// Pieces of one chain that follow each other without a hole.
#[derive(Debug)]
pub struct Run<'a> {
    /// There is at least one.
    pieces: Vec<&'a Piece>,
    /// The backups from which it can be replayed, oldest first, each with the index of the first piece that it needs.
    bases: Vec<(&'a BackupSnapshot, usize)>,
}

/// Each chain's runs are in order. A piece that a later one supersedes is in none.
pub fn runs<'a>(pieces: &'a [Piece], backups: &'a [BackupSnapshot]) -> Vec<Run<'a>> {
    let mut in_order = Vec::from_iter(pieces);
    in_order.sort_by_key(|piece| (piece.pass, piece.until_unix_ms));
    let mut chains = BTreeMap::<&str, Vec<&Piece>>::new();
    for piece in in_order {
        let chain = chains.entry(&piece.chain).or_default();
        chain.truncate(chain.partition_point(|earlier| earlier.from_lsn < piece.from_lsn));
        chain.push(piece);
    }
    let unbroken = chains.values().flat_map(|chain| chain.chunk_by(|one, next| next.from_lsn <= one.to_lsn));
    unbroken.map(|pieces| Run::new(pieces, backups)).collect()
}

/// The last piece of a chain, if that is not the one with this mark and end. A server that has gone back in time uses
/// times and numbers again, so either can show that a piece is later.
pub fn successor<'a>(pieces: &[&'a Piece], chain: &str, mark: &str, until_unix_ms: u64) -> Option<&'a Piece> {
    let (recorded, others): (Vec<&Piece>, Vec<&Piece>) =
        pieces.iter().filter(|piece| piece.chain == chain).partition(|piece| piece.mark == mark);
    let is_later =
        |piece: &&Piece| piece.until_unix_ms > until_unix_ms || recorded.iter().any(|own| own.pass <= piece.pass);
    others.into_iter().filter(is_later).max_by_key(|piece| piece.pass)
}

/// A run is split where the doubt about its clock begins.
pub fn spans(runs: &[Run]) -> Vec<RestorableSpan> {
    let mut newest_first = Vec::from_iter(runs);
    newest_first
        .sort_by_key(|run| (&run.last().snapshot.project, &run.last().snapshot.volumes, Reverse(run.last().pass)));
    // For each database, the earliest beginning of a later chain.
    let (mut earliest, mut spans) = (BTreeMap::new(), Vec::new());
    for chain in newest_first.chunk_by(|one, other| one.last().chain == other.last().chain) {
        let Piece { snapshot, since_unix_ms, .. } = chain[0].last();
        let BackupSnapshot { origin, project, volumes, of_earlier_project, .. } = snapshot;
        let later = earliest.entry((origin, project, volumes, of_earlier_project)).or_insert(u64::MAX);
        spans.extend(chain.iter().flat_map(|run| run.spans(later.saturating_add(SKEW_MS))));
        *later = *since_unix_ms.min(later);
    }
    spans.reverse();
    spans
}

impl BackupSnapshot {
    /// Its place in the log of the volume with this name in Docker.
    pub fn wal_base(&self, docker_name: &str) -> Option<&WalBase> {
        self.wal.get(self.volumes.iter().find(|(_, name)| *name == docker_name)?.0)
    }
}

fn restorable_from(base: &BackupSnapshot) -> u64 {
    base.at_unix_ms.saturating_add(BASE_MARGIN_MS)
}

impl<'a> Run<'a> {
    fn new(pieces: &[&'a Piece], backups: &'a [BackupSnapshot]) -> Run<'a> {
        let base = |backup: &'a BackupSnapshot| {
            let place = backup.wal.values().find(|place| place.chain == pieces[0].chain)?;
            let first = pieces.partition_point(|piece| piece.from_lsn <= place.lsn).checked_sub(1)?;
            (pieces[first].to_lsn >= place.lsn).then_some((backup, first))
        };
        let mut bases = Vec::from_iter(backups.iter().filter_map(base));
        bases.sort_by_key(|(backup, _)| backup.at_unix_ms);
        Run { pieces: pieces.to_vec(), bases }
    }

    pub fn last(&self) -> &'a Piece {
        self.pieces[self.pieces.len() - 1]
    }

    pub fn has_base(&self) -> bool {
        !self.bases.is_empty()
    }

    fn span(&self) -> Option<RestorableSpan> {
        let Piece { snapshot, since_unix_ms, until_unix_ms, .. } = self.last();
        // The database's clock may be far ahead of the leader's.
        let bases = self.bases.iter().map(|(base, _)| (base.id.clone(), restorable_from(base).max(*since_unix_ms)));
        let bases = BTreeMap::from_iter(bases.filter(|(_, from)| from <= until_unix_ms));
        Some(RestorableSpan {
            target: snapshot.target.clone(),
            project: snapshot.project.clone(),
            volume: snapshot.volumes.keys().next()?.clone(),
            from_unix_ms: *bases.values().min()?,
            until_unix_ms: *until_unix_ms,
            origin: snapshot.origin.clone(),
            provenance: snapshot.provenance,
            of_earlier_project: snapshot.of_earlier_project,
            bases,
            clock_in_doubt: false,
        })
    }

    /// The part that is in doubt, because the clock has later shown `repeated_ms`, and the part before it.
    fn spans(&self, repeated_ms: u64) -> Vec<RestorableSpan> {
        let Some(whole) = self.span() else { return Vec::new() };
        let ends = self.pieces.iter().map(|piece| piece.until_unix_ms);
        let certain = ends.rev().find(|until| *until <= repeated_ms).unwrap_or(0);
        let from_unix_ms = whole.from_unix_ms.max(certain.saturating_add(1));
        let doubted = RestorableSpan { from_unix_ms, clock_in_doubt: true, ..whole.clone() };
        let parts = [doubted, RestorableSpan { until_unix_ms: certain, ..whole }];
        parts.into_iter().filter(|part| part.from_unix_ms <= part.until_unix_ms).collect()
    }

    /// The pieces that bring the backup with this id to a time, if the run can.
    pub fn pieces_for(&self, base: &str, at_unix_ms: u64) -> Option<&[&'a Piece]> {
        let (_, first) = self.bases.iter().find(|(one, _)| one.id == base && restorable_from(one) <= at_unix_ms)?;
        let pieces = &self.pieces[*first..];
        Some(&pieces[..=pieces.iter().position(|piece| piece.until_unix_ms >= at_unix_ms)?])
    }
}

/// The ids of the backups and pieces that keep every time from `horizon_ms` on restorable. The newest span is kept even
/// if it ended before then. The arguments are those of one volume.
pub fn needed<'a>(pieces: &'a [Piece], backups: &'a [BackupSnapshot], horizon_ms: u64) -> BTreeSet<&'a str> {
    let (runs, mut needed) = (runs(pieces, backups), BTreeSet::new());
    let newest = runs.iter().filter_map(Run::span).map(|span| span.until_unix_ms).max().unwrap_or(u64::MAX);
    for run in runs.iter().filter(|run| run.last().until_unix_ms >= horizon_ms.min(newest)) {
        // The later backups stay too, or none of them would live to take the place of the first.
        let reach_ms = horizon_ms.min(run.last().until_unix_ms);
        let bases =
            &run.bases[run.bases.iter().rposition(|(base, _)| restorable_from(base) <= reach_ms).unwrap_or(0)..];
        let first = bases.iter().map(|(_, first)| *first).min().unwrap_or(usize::MAX);
        let kept =
            run.pieces.iter().enumerate().filter(|(at, piece)| *at >= first || piece.until_unix_ms >= horizon_ms);
        needed.extend(kept.map(|(_, piece)| &*piece.snapshot.id).chain(bases.iter().map(|(base, _)| &*base.id)));
    }
    needed
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each is `(chain, from_lsn, to_lsn, until in seconds)`. Their ids are `p0` and so on.
    fn pieces(all: &[(&str, u64, u64, u64)]) -> Vec<Piece> {
        let piece = |(pass, (chain, from_lsn, to_lsn, until)): (u64, &(&str, u64, u64, u64))| {
            let volumes = [("d".to_owned(), "p_d".to_owned())].into();
            let snapshot = BackupSnapshot { id: format!("p{pass}"), volumes, ..Default::default() };
            let (from_lsn, to_lsn) = (*from_lsn, *to_lsn);
            let (chain, until_unix_ms) = (chain.to_string(), until * 1_000);
            let since_unix_ms = if chain == "a" { 0 } else { 55_000 };
            Piece { snapshot, chain, pass, from_lsn, to_lsn, since_unix_ms, until_unix_ms, ..Piece::default() }
        };
        // The repository's order is that of the nodes' clocks, which must not matter.
        Vec::from_iter((0..).zip(all).map(piece)).into_iter().rev().collect()
    }

    /// Each is `(chain, lsn, restorable from)`. Their ids are `b0` and so on.
    fn bases(all: &[(&str, u64, u64)]) -> Vec<BackupSnapshot> {
        let base = |(number, (chain, lsn, from)): (usize, &(&str, u64, u64))| BackupSnapshot {
            id: format!("b{number}"),
            at_unix_ms: from * 1_000 - BASE_MARGIN_MS,
            wal: [("d".to_owned(), WalBase { chain: chain.to_string(), lsn: *lsn })].into(),
            ..Default::default()
        };
        all.iter().enumerate().map(base).collect()
    }

    fn spans(pieces: &[Piece], bases: &[BackupSnapshot]) -> Vec<(u64, u64)> {
        let spans = super::spans(&runs(pieces, bases)).into_iter();
        spans.map(|span| (span.from_unix_ms / 1_000, span.until_unix_ms / 1_000)).collect()
    }

    fn replayed(pieces: &[Piece], bases: &[BackupSnapshot], base: &str, at: u64) -> Option<String> {
        let ids = |found: &[&Piece]| Vec::from_iter(found.iter().map(|piece| &*piece.snapshot.id)).join(" ");
        runs(pieces, bases).iter().find_map(|run| run.pieces_for(base, at * 1_000).map(ids))
    }

    const HISTORY: [(&str, u64, u64, u64); 5] =
        [("a", 0, 5, 10), ("a", 0, 20, 20), ("a", 16, 40, 30), ("a", 32, 50, 40), ("a", 48, 50, 50)];

    #[test]
    fn a_restore_takes_the_pieces_from_its_backup_to_its_time() {
        let (pieces, bases) = (pieces(&HISTORY), bases(&[("a", 5, 12), ("a", 40, 33), ("other", 5, 2)]));
        assert_eq!(spans(&pieces, &bases), [(12, 50)]);
        let asked = [("b0", 11), ("b0", 12), ("b0", 21), ("b1", 32), ("b1", 50), ("b1", 51), ("b2", 20)];
        let expected = [None, Some("p1"), Some("p1 p2"), None, Some("p3 p4"), None, None];
        assert_eq!(asked.map(|(base, at)| replayed(&pieces, &bases, base, at)), expected.map(|it| it.map(Into::into)));
    }

    #[test]
    fn a_missing_piece_is_a_gap_until_the_next_backup() {
        let (mut pieces, bases) = (pieces(&HISTORY), bases(&[("a", 5, 12), ("a", 25, 25), ("a", 50, 45)]));
        pieces.retain(|piece| piece.snapshot.id != "p2");
        assert_eq!(spans(&pieces, &bases), [(12, 20), (45, 50)]);
        assert_eq!(["b0", "b1"].map(|base| replayed(&pieces, &bases, base, 35)), [None, None]);
    }

    #[test]
    fn the_times_that_a_clock_may_have_skipped_or_repeated_are_in_doubt() {
        let found = |first_until, second_until| {
            let pieces = pieces(&[("a", 0, 20, first_until), ("a", 16, 40, second_until), ("b", 32, 50, 950)]);
            let spans = super::spans(&runs(&pieces, &bases(&[("a", 5, 12), ("b", 35, 50)])));
            Vec::from_iter(spans.iter().map(|span| (span.from_unix_ms, span.until_unix_ms, span.clock_in_doubt)))
        };
        let later = (55_000, 950_000, false);
        assert_eq!(found(20, 57), [(12_000, 57_000, false), later]);
        assert_eq!(found(20, 9_000), [(12_000, 20_000, false), (20_001, 9_000_000, true), later]);
        assert_eq!(found(58, 900), [(12_000, 900_000, true), later]);
    }

    #[test]
    fn the_pass_after_a_failover_replaces_what_only_the_old_primary_had() {
        let pieces = pieces(&[("a", 0, 20, 20), ("a", 16, 33, 30), ("a", 32, 34, 40), ("a", 16, 31, 50)]);
        assert_eq!(replayed(&pieces, &bases(&[("a", 5, 12)]), "b0", 35).as_deref(), Some("p0 p3"));
    }

    #[test]
    fn a_piece_that_the_servers_have_forgotten_is_later_by_its_time_or_by_its_number() {
        let found = |chain: &str, pass, until_unix_ms| {
            let own = Piece { chain: "a".into(), pass: 5, until_unix_ms: 50, mark: "own".into(), ..Piece::default() };
            let other = Piece { chain: chain.into(), pass, until_unix_ms, ..Piece::default() };
            successor(&[&own, &other], "a", "own", 50).is_some_and(|piece| *piece == other)
        };
        assert!(found("a", 4, 51) && found("a", 5, 49) && found("a", 6, 50));
        assert!(!found("a", 4, 50) && !found("b", 6, 51));
    }

    #[test]
    fn the_retention_keeps_every_time_after_its_horizon_and_no_more() {
        let pieces = pieces(&[&HISTORY[..], &[("b", 0, 9, 70), ("c", 0, 3, 90)]].concat());
        let bases = bases(&[("a", 5, 12), ("a", 40, 33), ("a", 50, 45), ("b", 2, 60)]);
        let kept = |horizon: u64| Vec::from_iter(needed(&pieces, &bases, horizon * 1_000)).join(" ");
        assert_eq!(kept(0), "b0 b1 b2 b3 p1 p2 p3 p4 p5 p6");
        assert_eq!(kept(32), kept(0));
        assert_eq!(kept(33), "b1 b2 b3 p3 p4 p5 p6");
        assert_eq!(kept(51), "b3 p5 p6");
        assert_eq!(kept(1_000), "b3 p5");
        let (mut left, mut left_bases) = (pieces.clone(), bases.clone());
        for horizon in 0..80 {
            let needed = BTreeSet::from_iter(needed(&left, &left_bases, horizon * 1_000).into_iter().map(String::from));
            left.retain(|piece| needed.contains(&piece.snapshot.id));
            left_bases.retain(|base| needed.contains(&base.id));
            let has = |spans: &[(u64, u64)], at| spans.iter().any(|(from, until)| (*from..=*until).contains(&at));
            let (before, after) = (spans(&pieces, &bases), spans(&left, &left_bases));
            assert!((horizon..100).all(|at| has(&before, at) == has(&after, at)), "{horizon}: {after:?}");
        }
    }
}
