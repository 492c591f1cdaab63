//! Which backup a restore to a time starts from.

use proto_model::command;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::choice::Refusal;
use crate::v1::{self, BackupProvenance, BackupSnapshot, PlanRestoreRequest, RestorableSpan};

/// The newest backup that can be brought to the time, with only the volume that is asked for. `show` formats a time.
pub fn choose(
    asked: &PlanRestoreRequest,
    at_unix_ms: u64,
    listed: &v1::ListBackupsResponse,
    show: impl Fn(u64) -> String,
) -> Result<BackupSnapshot, Refusal> {
    let (title, at) = (format!("{}/{}", asked.project, asked.volume), show(at_unix_ms));
    if !listed.problems.is_empty() {
        let refusal = Refusal::new("cannot determine what can be restored, because a backup target could not be read");
        return Err(refusal.lines(listed.problems.clone()).hint("fix the backup target, or choose one with --target"));
    }
    let all = Vec::from_iter(listed.spans.iter().filter(|s| s.project == asked.project && s.volume == asked.volume));
    if all.is_empty() {
        let refusal = Refusal::new(format!("{title} cannot be restored to a time: no backup has its write-ahead log"));
        return Err(refusal.hint("that needs `wal` under the volume's `backup` key; omit --at to restore a snapshot"));
    }
    let is_foreign = |span: &RestorableSpan| span.provenance() == BackupProvenance::Foreign;
    // Another cluster's project of this name may be anything, so it does not fill the gaps of this one.
    let has_own = all.iter().any(|span| !is_foreign(span));
    let is_meant =
        |span: &RestorableSpan| asked.from.as_ref().map_or(is_foreign(span) != has_own, |from| span.origin == *from);
    let has_time = |span: &RestorableSpan| (span.from_unix_ms..=span.until_unix_ms).contains(&at_unix_ms);
    let found = Vec::from_iter(all.iter().copied().filter(|span| is_meant(span) && has_time(span)));
    let lines = all.iter().map(|span| {
        let of =
            if is_foreign(span) { format!(", with `{}`", command!("--from {}", span.origin)) } else { String::new() };
        format!("it can be restored from {} to {}{of}", show(span.from_unix_ms), show(span.until_unix_ms))
    });
    if !has_own && BTreeSet::from_iter(found.iter().map(|span| &span.origin)).len() > 1 {
        let refusal = Refusal::new(format!("several other clusters have the log of {title}; nothing was changed"));
        return Err(refusal.lines(lines).hint("one may be a staging cluster; choose the cluster with --from CLUSTER"));
    }
    let base = found.iter().min_by_key(|span| (span.provenance(), Reverse(span.from_unix_ms))).and_then(|span| {
        let is_named = |id: &str| id.starts_with(asked.snapshot.as_deref().unwrap_or_default());
        let (id, _) = span
            .bases
            .iter()
            .filter(|(id, from)| **from <= at_unix_ms && is_named(id))
            .max_by_key(|(_, from)| **from)?;
        let mut base = listed.backups.iter().find(|backup| backup.id == *id && backup.target == span.target)?.clone();
        base.volumes.retain(|key, _| *key == asked.volume);
        Some(base).filter(|base| !base.volumes.is_empty())
    });
    let refusal = || Refusal::new(format!("{title} cannot be restored to {at}; nothing was changed"));
    let hint = match found.is_empty() {
        true => "choose one of these times",
        false => "omit --snapshot, or choose a snapshot from between the start of the span and that time",
    };
    base.ok_or_else(|| refusal().lines(lines).hint(hint))
}

#[cfg(test)]
mod tests {
    use super::*;
    use BackupProvenance::{Foreign, Own};

    fn chosen(spans: &[(&str, BackupProvenance, u64, u64)], from: Option<&str>, at: u64) -> String {
        let mut listed = v1::ListBackupsResponse::default();
        for &(origin, provenance, from_unix_ms, until_unix_ms) in spans {
            let bases = [from_unix_ms, from_unix_ms + 5].map(|from| (format!("{origin}{from}"), from));
            let volumes = [("d".to_owned(), "p_d".to_owned())].into();
            let backup = BackupSnapshot { volumes, ..Default::default() };
            listed.backups.extend(bases.iter().map(|(id, _)| BackupSnapshot { id: id.clone(), ..backup.clone() }));
            listed.spans.push(RestorableSpan {
                volume: "d".to_owned(),
                origin: origin.to_owned(),
                provenance: provenance.into(),
                from_unix_ms,
                until_unix_ms,
                bases: bases.into(),
                ..Default::default()
            });
        }
        let asked = PlanRestoreRequest { volume: "d".to_owned(), from: from.map(Into::into), ..Default::default() };
        choose(&asked, at, &listed, |at| at.to_string()).map_or_else(|why| why.lines.join("; "), |base| base.id)
    }

    #[test]
    fn a_time_in_a_gap_is_refused_even_if_another_cluster_has_it() {
        let spans = [("a", Own, 10, 20), ("a", Own, 30, 40), ("b", Foreign, 0, 50)];
        assert_eq!([10, 14, 15, 20, 40].map(|at| chosen(&spans, None, at)), ["a10", "a10", "a15", "a15", "a35"]);
        let refusal = "it can be restored from 10 to 20; it can be restored from 30 to 40; it can be restored from 0 to \
                       50, with `--from b`";
        assert_eq!([9, 21, 41].map(|at| chosen(&spans, None, at)), [refusal; 3]);
        assert_eq!(chosen(&spans, Some("b"), 25), "b5");
    }

    #[test]
    fn a_span_that_was_ended_by_a_clock_which_was_ahead_gives_way_to_the_next() {
        assert_eq!(chosen(&[("a", Own, 10, 900), ("a", Own, 30, 40)], None, 32), "a30");
    }

    #[test]
    fn a_new_cluster_takes_the_only_cluster_that_has_the_time() {
        let spans = [("a", Foreign, 10, 20), ("b", Foreign, 18, 50)];
        assert_eq!([11, 21].map(|at| chosen(&spans, None, at)), ["a10", "b18"]);
        assert!(chosen(&spans, None, 19).contains("with `--from a`"));
    }
}
