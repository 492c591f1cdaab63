//! Which backup a restore to a time starts from.

use proto_model::command;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::choice::Refusal;
use super::short_id;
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
        return Err(refusal.hint(
            "if the volume has `wal` under its `backup` key, run `ctl backup run` while the database runs, and try \
             again. Otherwise, omit --at to restore a snapshot",
        ));
    }
    let is_foreign = |span: &RestorableSpan| span.provenance() == BackupProvenance::Foreign;
    // Another cluster's project of this name may be anything, so it does not fill the gaps of this one.
    let has_own = all.iter().any(|span| !is_foreign(span));
    let is_meant =
        |span: &RestorableSpan| asked.from.as_ref().map_or(is_foreign(span) != has_own, |from| span.origin == *from);
    let has_time = |span: &RestorableSpan| (span.from_unix_ms..=span.until_unix_ms).contains(&at_unix_ms);
    let mut found = Vec::from_iter(all.iter().copied().filter(|span| is_meant(span) && has_time(span)));
    let lines = all.iter().filter(|span| !span.clock_in_doubt).map(|span| {
        let of =
            if is_foreign(span) { format!(", with `{}`", command!("--from {}", span.origin)) } else { String::new() };
        format!("it can be restored from {} to {}{of}", show(span.from_unix_ms), show(span.until_unix_ms))
    });
    if !has_own && BTreeSet::from_iter(found.iter().map(|span| &span.origin)).len() > 1 {
        let refusal = Refusal::new(format!("several other clusters have the log of {title}; nothing was changed"));
        return Err(refusal.lines(lines).hint("one may be a staging cluster; choose the cluster with --from CLUSTER"));
    }
    let base_of = |span: &RestorableSpan| {
        let is_named = |id: &str| id.starts_with(asked.snapshot.as_deref().unwrap_or_default());
        let (id, _) = span
            .bases
            .iter()
            .filter(|(id, from)| **from <= at_unix_ms && is_named(id))
            .max_by_key(|(_, from)| **from)?;
        let mut base = listed.backups.iter().find(|backup| backup.id == *id && backup.target == span.target)?.clone();
        base.volumes.retain(|key, _| *key == asked.volume);
        Some(base).filter(|base| !base.volumes.is_empty())
    };
    // A doubted span that ends in the future was dated by a clock that was ahead, so another span is the right one.
    let present = all.iter().filter(|span| is_meant(span) && !span.clock_in_doubt).map(|span| span.until_unix_ms).max();
    let has_other = found.iter().any(|span| !span.clock_in_doubt);
    let is_open = |span: &&RestorableSpan| span.clock_in_doubt && (!has_other || Some(span.until_unix_ms) <= present);
    if asked.snapshot.is_none() && found.iter().any(is_open) {
        let choices = found.iter().filter_map(|span| {
            let when = if span.clock_in_doubt { "before" } else { "after" };
            let option = command!("--snapshot {}", short_id(&base_of(span)?));
            Some(format!("`{option}` goes by the clock as it was {when} it was set back"))
        });
        let refusal = Refusal::new(format!(
            "the clock of the host of {title} may have been wrong at {at}, so a restore could lack commits; nothing \
             was changed"
        ));
        let hint = "choose a time that `ctl backup list` does not doubt, or add that option, restore with --as, and \
                    check the result";
        return Err(refusal.lines(choices).hint(hint));
    }
    found.sort_by_key(|span| (span.clock_in_doubt, span.provenance(), Reverse(span.from_unix_ms)));
    let base = found.iter().find_map(|span| base_of(span));
    let refusal = || Refusal::new(format!("{title} cannot be restored to {at}; nothing was changed"));
    let is_past_end = has_own && all.iter().all(|span| is_foreign(span) || span.until_unix_ms < at_unix_ms);
    let hint = match found.is_empty() {
        true if is_past_end => {
            "the newest log may still be on the database's host. To ship it, start the database if it is stopped, and \
             run `ctl backup run`. Otherwise, choose one of these times"
        }
        true => "choose one of these times",
        false => "omit --snapshot, or choose a snapshot from between the start of the span and that time",
    };
    base.ok_or_else(|| refusal().lines(lines).hint(hint))
}

#[cfg(test)]
mod tests {
    use super::*;
    use BackupProvenance::{Foreign, Own};

    fn listed(spans: &[(&str, BackupProvenance, u64, u64)]) -> v1::ListBackupsResponse {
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
        listed
    }

    fn answer(listed: &v1::ListBackupsResponse, asked: PlanRestoreRequest, at: u64) -> String {
        let asked = PlanRestoreRequest { volume: "d".to_owned(), ..asked };
        choose(&asked, at, listed, |at| at.to_string()).map_or_else(|why| why.lines.join("; "), |base| base.id)
    }

    fn chosen(spans: &[(&str, BackupProvenance, u64, u64)], from: Option<&str>, at: u64) -> String {
        answer(&listed(spans), PlanRestoreRequest { from: from.map(Into::into), ..Default::default() }, at)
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
    fn a_time_at_which_the_clock_may_have_been_wrong_needs_a_named_snapshot() {
        let chosen = |doubted_until, snapshot: Option<&str>, at| {
            let mut listed = listed(&[("a", Own, 10, doubted_until), ("a", Own, 30, 40)]);
            listed.spans[0].clock_in_doubt = true;
            answer(&listed, PlanRestoreRequest { snapshot: snapshot.map(Into::into), ..Default::default() }, at)
        };
        let before = "`--snapshot a15` goes by the clock as it was before it was set back";
        assert_eq!([20, 32, 41].map(|at| chosen(900, None, at)), [before, "a30", before]);
        let both = format!("{before}; `--snapshot a30` goes by the clock as it was after it was set back");
        assert_eq!([32, 34].map(|at| chosen(33, None, at)), [&both, "a30"]);
        assert_eq!(["a15", "a30"].map(|id| chosen(33, Some(id), 32)), ["a15", "a30"]);
    }

    #[test]
    fn a_new_cluster_takes_the_only_cluster_that_has_the_time() {
        let spans = [("a", Foreign, 10, 20), ("b", Foreign, 18, 50)];
        assert_eq!([11, 21].map(|at| chosen(&spans, None, at)), ["a10", "b18"]);
        assert!(chosen(&spans, None, 19).contains("with `--from a`"));
    }
}
