//! `ctl logs --since` and `--until`: the nodes search their logs, including those of removed containers.

use proto::v1;

use super::{Printer, SEVERAL, containers, previous, query, run_output, stream, targets};
use crate::args::LogsArgs;
use crate::client::Client;
use crate::client::logs::Logs;
use crate::exit::{Exit, Failure};
use crate::moment::unix_ms;
use crate::name::{Scope, runs};
use crate::session::Session;

/// `None` if the nodes have nothing of a run or of a name that is not deployed, for which the caller knows more.
pub(super) async fn run(
    session: &mut Session,
    client: &Client,
    args: &LogsArgs,
    scope: &Scope,
    snapshot: &v1::Snapshot,
    printer: &mut Printer,
) -> Option<Result<Exit, Failure>> {
    let deployed = targets(&args.names, scope, snapshot).ok();
    let has_runs = |target: &v1::LogTarget| {
        let key = run_output::key(target);
        runs::job(snapshot, &key).is_some() || runs::find(snapshot, &key).is_some()
    };
    let are_services = deployed.as_ref().is_some_and(|targets| !targets.iter().any(has_runs));
    if args.follow && !are_services {
        return None;
    }
    // Among several names, a misspelt one would go unnoticed.
    let mut targets = deployed.or_else(|| previous::as_typed(&args.names, scope).filter(|all| all.len() == 1))?;
    // A job's newest run is named too, in case that only Docker can read its log.
    let mut newest = Vec::from_iter(targets.iter().filter(|target| has_runs(target)).cloned());
    if run_output::name_runs(&mut newest, snapshot, false).is_ok() {
        targets.extend(newest);
    }
    printer.containers = if args.follow { SEVERAL } else { containers(&targets, snapshot) };
    // The printer applies the pattern in any case.
    let pattern = args.grep.clone().filter(|text| proto_pattern::is_searchable(text)).unwrap_or_default();
    let search = v1::LogSearch { until_unix_ms: unix_ms(&args.until), pattern };
    let mut logs = Logs::new(client.clone(), targets, query(args, args.follow)).searching(search);
    let read = stream(session, &mut logs, printer, std::future::pending()).await;
    let is_known = logs.summary.is_some_and(|summary| summary.known);
    if !(are_services || is_known || read.has_lines || read.interrupted.is_some()) {
        read.missing.iter().filter(|gap| gap.source.is_empty()).for_each(|gap| gap.say(&mut session.terminal));
        return None;
    }
    Some(read.conclude(session))
}
