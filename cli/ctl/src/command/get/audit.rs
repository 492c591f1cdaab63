//! `ctl get audit`: who changed what, which secrets went to whom, what was refused.

use proto::limits::AUDIT_ANSWER_MAX;
use proto::states::AuditCategory;
use proto::v1;
use serde::Serialize;

use crate::args::{Format, GetArgs};
use crate::exit::{Exit, Failure};
use crate::output::table::{Cell, Table};
use crate::session::Session;
use crate::time::rfc3339;

/// The default for `--limit`.
const LIMIT: u32 = 200;

pub async fn run(session: &mut Session, args: &GetArgs) -> Result<Exit, Failure> {
    if args.watch {
        return Err(Failure::usage("the audit log cannot be watched").hint(
            "to get only newer records, replace --watch with --after and the NUMBER of the last record you saw",
        ));
    }
    let limit = args.limit.unwrap_or(LIMIT);
    if !(1..=u32::try_from(AUDIT_ANSWER_MAX).unwrap_or(u32::MAX)).contains(&limit) {
        return Err(Failure::usage(format!("--limit must be between 1 and {AUDIT_ANSWER_MAX}"))
            .hint("to get more records, pass the number of the last record to --after"));
    }
    let asked = v1::GetAuditRequest {
        project: args.scope.project.clone().unwrap_or_default(),
        since_unix_ms: crate::moment::unix_ms(&args.since).unwrap_or(0),
        who: args.name.clone().unwrap_or_default(),
        after: args.after,
        limit,
    };
    let answer = session.client().await?.call(asked).await?;
    if answer.records.is_empty() {
        session.terminal.say("no matching audit records");
    }
    for loss in answer.losses.iter().filter(|loss| loss.lost > 0) {
        let (records, were) = if loss.lost == 1 { ("record", "was") } else { ("records", "were") };
        session.terminal.say(&format!(
            "{} older audit {records} {were} discarded, because the log keeps only the newest {} {}",
            loss.lost, loss.kept, loss.kind
        ));
    }
    let format = args.output.format;
    let width = format.width(session.terminal.width);
    let page = || table(&answer, format == Format::Wide).map_or_else(String::new, |t| t.render(width));
    let text = format.render(&AuditList::from(&answer), answer.records.iter().map(|r| r.number), page);
    session.terminal.print(&text)?;
    Ok(Exit::Done)
}

#[derive(Debug, Serialize)]
struct AuditList<'a> {
    kind: &'static str,
    revision: u64,
    /// The number of the newest record there is.
    made: u64,
    lost: LostRecords,
    items: Vec<Item<'a>>,
}

#[derive(Debug, Serialize, Default)]
struct LostRecords {
    changes: u64,
    reads: u64,
    refusals: u64,
}

#[derive(Debug, Serialize)]
struct Item<'a> {
    name: String,
    state: &'a str,
    number: u64,
    at: Option<String>,
    revision: u64,
    who: &'a str,
    from: &'a str,
    call: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    project: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    object: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    detail: &'a str,
}

impl<'a> From<&'a v1::GetAuditResponse> for AuditList<'a> {
    fn from(answer: &'a v1::GetAuditResponse) -> AuditList<'a> {
        let mut lost = LostRecords::default();
        for loss in &answer.losses {
            match loss.kind() {
                Some(AuditCategory::Changes) => lost.changes = loss.lost,
                Some(AuditCategory::Reads) => lost.reads = loss.lost,
                _ => lost.refusals = loss.lost,
            }
        }
        let item = |r: &'a v1::AuditRecord| Item {
            name: r.number.to_string(),
            state: &r.outcome,
            number: r.number,
            at: rfc3339(r.at_unix_ms),
            revision: r.revision,
            who: &r.who,
            from: &r.from,
            call: &r.call,
            project: &r.project,
            object: &r.object,
            detail: &r.detail,
        };
        let items = answer.records.iter().map(item).collect();
        AuditList { kind: "AuditList", revision: answer.revision, made: answer.made, lost, items }
    }
}

fn table(answer: &v1::GetAuditResponse, wide: bool) -> Option<Table> {
    let mut table = Table::new(&["NUMBER", "WHEN", "WHO", "FROM", "CALL", "PROJECT", "OBJECT", "OUTCOME", "DETAIL"]);
    for r in &answer.records {
        table.row(vec![
            Cell::from(r.number.to_string()),
            Cell::from(rfc3339(r.at_unix_ms).unwrap_or_default()),
            Cell::from(r.who.as_str()),
            Cell::from(if wide { r.from.as_str() } else { "" }),
            Cell::from(r.call.as_str()),
            Cell::from(r.project.as_str()),
            Cell::from(r.object.as_str()),
            Cell::state(&r.outcome),
            Cell::from(r.detail.as_str()),
        ]);
    }
    (!table.is_empty()).then_some(table)
}
