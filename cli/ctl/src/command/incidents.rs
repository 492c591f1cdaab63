//! The part of `ctl why --since` about the past: the alerts that were sent, and each incident with the failing paths
//! and the log lines of its first minute. Called by `why`.

use std::collections::BTreeMap;

use proto::event::EventKind;
use proto::{command, hint, v1};
use proto_pattern::Pattern;
use serde::Serialize;

use crate::client::logs::Logs;
use crate::client::{CallError, Client};
use crate::exit::Failure;
use crate::name::full;
use crate::output::paths::{self, PathRow};
use crate::output::style::{BOLD, DIM, paint};
use crate::output::table::{cut, one_line};
use crate::session::Session;
use crate::time::{age, rfc3339};

/// Each costs a search on the nodes. Later ones are listed with the command that shows them.
const INCIDENTS_IN_FULL: usize = 3;
const ALERTS_SHOWN: usize = 20;
const PATHS_SHOWN: usize = 10;
const LINES_SHOWN: usize = 15;
/// Of lines that differ only in their digits, so that a steady error does not hide the one that matters.
const ALIKE_SHOWN: usize = 3;
/// Of the services behind a proxy. Each costs a search on the nodes.
const BACKENDS_READ: usize = 2;
const LINES_READ_MAX: usize = 2_000;
const LINE_COLUMNS: usize = 400;
/// The first minute begins this long before the first failures were reported, since their cause precedes them.
const LEAD_MS: u64 = 15_000;
const MINUTE_MS: u64 = 60_000;
/// The console has the same.
const ERROR_WORDS: &str = "(?i)error|exception|fatal|panic|fail|critical";

#[derive(Debug, Default, Serialize)]
pub struct IncidentReport {
    alerts: Vec<Entry>,
    incidents: Vec<Incident>,
    /// Those of the whole period, if it had no incident.
    paths: Vec<PathRow>,
    /// What could not be read, and why.
    missing: Vec<String>,
    /// The commands that would show nothing more than this report.
    #[serde(skip)]
    covered: Vec<String>,
}

/// An alert or a log line.
#[derive(Debug, Serialize)]
struct Entry {
    at: String,
    name: String,
    message: String,
}

#[derive(Debug, Default, Serialize)]
struct Incident {
    name: String,
    began: String,
    ended: Option<String>,
    release: Option<u64>,
    cause: String,
    paths: Vec<PathRow>,
    log: Vec<Entry>,
    /// It shows more.
    command: String,
    #[serde(skip)]
    lasted_ms: Option<u64>,
    #[serde(skip)]
    log_title: &'static str,
}

fn time(unix_ms: u64) -> String {
    rfc3339(unix_ms).unwrap_or_default()
}

impl IncidentReport {
    /// An empty `of.service` means the whole project.
    pub async fn read(
        session: &mut Session,
        client: &Client,
        of: &v1::ServiceKey,
        since: u64,
    ) -> Result<IncidentReport, Failure> {
        let request =
            v1::GetAlertsRequest { project: of.project.clone(), incidents_since_unix_ms: Some(since), release: None };
        let too_old =
            || Failure::refused("this cluster is too old for --since").hint("upgrade it with `ctl cluster upgrade`");
        let all = client.call(request).await?.incidents.ok_or_else(too_old)?.items;
        let mut past = IncidentReport { alerts: sent_alerts(client, of, since).await?, ..IncidentReport::default() };
        let is_own = |one: &v1::Incident| {
            of.service.is_empty() || one.service.as_ref() == Some(of) || one.backends.contains(&of.service)
        };
        for found in all.into_iter().filter(is_own) {
            let (key, began, ctl) = (found.service.clone().unwrap_or_default(), found.began_unix_ms, session.ctl());
            let logged = logged_services(&found, &of.service);
            let mut incident = Incident::new(found);
            if past.incidents.len() < INCIDENTS_IN_FULL {
                let minute = [began.saturating_sub(LEAD_MS), began + MINUTE_MS - LEAD_MS];
                incident.paths = past.failing_paths(client, &key, minute).await;
                (incident.log_title, incident.log) = past.excerpt(client, &logged, minute, began).await;
                let ([from, to], names) = (minute.map(time), hint::list(logged.iter().map(full)));
                let logs = command!("{} logs {} --since {} --until {}", ctl, names, from, to);
                past.covered.push(std::mem::replace(&mut incident.command, logs.into()));
            }
            past.incidents.push(incident);
        }
        if past.incidents.is_empty() {
            past.paths = past.failing_paths(client, of, [since, 0]).await;
            past.covered.push(command!("ctl why {} --since 5m", full(of)).into());
        }
        past.missing.sort();
        past.missing.dedup();
        Ok(past)
    }

    async fn failing_paths(&mut self, client: &Client, of: &v1::ServiceKey, period: [u64; 2]) -> Vec<PathRow> {
        let (v1::ServiceKey { project, service }, [since_unix_ms, until_unix_ms]) = (of.clone(), period);
        let request =
            v1::GetUsageRequest { project, service, paths: true, since_unix_ms, until_unix_ms, ..Default::default() };
        let usage =
            client.call(request).await.inspect_err(|why| self.missing.push(why.to_string())).unwrap_or_default();
        self.missing.extend(usage.problems);
        let has_errors =
            |row: &v1::PathTraffic| row.counts.as_ref().is_some_and(|counts| counts.errors > 0 || counts.stalled > 0);
        usage
            .paths
            .unwrap_or_default()
            .rows
            .into_iter()
            .filter(has_errors)
            .take(PATHS_SHOWN)
            .map(PathRow::new)
            .collect()
    }

    /// The first lines that look like errors, or else the first since the failures `began`, with a title that says
    /// which. Each service has a share, so that a proxy's access log does not crowd out the app's.
    async fn excerpt(
        &mut self,
        client: &Client,
        services: &[v1::ServiceKey],
        minute: [u64; 2],
        began: u64,
    ) -> (&'static str, Vec<Entry>) {
        let searches = [
            ("the first log lines of that minute that look like errors:", minute, ERROR_WORDS),
            ("the first log lines since the requests began to fail:", [began, minute[1]], ""),
            ("the first log lines of that minute:", minute, ""),
        ];
        for (title, period, pattern) in searches {
            let (mut all, mut has_failed) = (Vec::new(), false);
            for (at, service) in services.iter().enumerate() {
                let share = (LINES_SHOWN - all.len()).div_ceil(services.len() - at);
                match Box::pin(self.first_lines(client, service, period, pattern)).await {
                    Ok(lines) => all.extend(lines.into_iter().take(share)),
                    Err(why) => {
                        self.missing.push(why.to_string());
                        has_failed = true;
                    }
                }
            }
            if !all.is_empty() {
                return (title, all);
            } else if has_failed {
                return ("the log could not be read", Vec::new());
            }
        }
        ("no log lines of that minute were found", Vec::new())
    }

    /// Keeps the explanation above this report from advising the command that has just been run.
    pub fn refer_to_itself(&self, why: &mut v1::WhyResponse) {
        for command in self.covered.iter().map(|command| format!("`{command}`")) {
            for text in why.detail.iter_mut().chain([&mut why.next]) {
                *text = text.replace(&command, "the report below");
            }
        }
    }

    async fn first_lines(
        &mut self,
        client: &Client,
        of: &v1::ServiceKey,
        [since, until]: [u64; 2],
        pattern: &str,
    ) -> Result<Vec<Entry>, CallError> {
        let target = v1::LogTarget { project: of.project.clone(), service: of.service.clone(), slot: None };
        let query = v1::LogQuery { since_unix_ms: Some(since), batched: true, ..Default::default() };
        let search = v1::LogSearch { until_unix_ms: Some(until), pattern: pattern.to_owned() };
        let (mut logs, mut found) = (Logs::new(client.clone(), vec![target], query).searching(search), Vec::new());
        // An older node sends all its lines.
        let pattern = Pattern::new(pattern);
        while found.len() < LINES_READ_MAX
            && let Some(batches) = logs.next().await?
        {
            for batch in &batches {
                self.missing.extend(Some(batch.problem.clone()).filter(|problem| !problem.is_empty()));
                let in_time = batch.lines().filter(|line| line.at_unix_ns / 1_000_000 <= until);
                let wanted = in_time.filter(|line| pattern.as_ref().is_none_or(|pattern| pattern.matches(line.bytes)));
                found.extend(wanted.take(LINES_READ_MAX - found.len()).map(|line| Entry {
                    at: time(line.at_unix_ns / 1_000_000),
                    name: batch.source.clone(),
                    message: cut(&one_line(&String::from_utf8_lossy(line.bytes)), LINE_COLUMNS),
                }));
            }
        }
        Ok(without_repeats(found))
    }

    pub fn show(&self, session: &mut Session) -> Result<(), Failure> {
        let mut lines = Vec::new();
        if !self.alerts.is_empty() {
            lines.extend([String::new(), paint(BOLD, "alerts that were sent")]);
            let earlier = self.alerts.len().saturating_sub(ALERTS_SHOWN);
            lines.extend((earlier > 0).then(|| format!("  {earlier} earlier ones; see `ctl events`")));
            lines.extend(
                self.alerts[earlier..].iter().map(|alert| format!("  {}  {}", alert.at, one_line(&alert.message))),
            );
        }
        lines.extend(self.incidents.iter().flat_map(Incident::lines));
        if self.incidents.is_empty() {
            let but = if self.paths.is_empty() { "" } else { ", but some requests failed:" };
            lines.extend([String::new(), format!("no incident was recorded in this period{but}")]);
            lines.extend(path_lines(&self.paths));
        }
        session.terminal.line(&lines.join("\n"))?;
        session.terminal.notes(self.missing.iter().map(|why| one_line(why)));
        Ok(())
    }
}

impl Incident {
    fn new(found: v1::Incident) -> Incident {
        Incident {
            name: found.service.as_ref().map(full).unwrap_or_default(),
            began: time(found.began_unix_ms),
            ended: rfc3339(found.ended_unix_ms),
            lasted_ms: found.ended_unix_ms.checked_sub(found.began_unix_ms),
            release: Some(found.release).filter(|release| *release > 0),
            cause: found.cause,
            command: found.command,
            ..Incident::default()
        }
    }

    fn lines(&self) -> Vec<String> {
        let when = self.lasted_ms.map_or("are failing".to_owned(), |ms| format!("failed for {}", age(ms)));
        let title = paint(BOLD, &format!("requests to {} {when}", self.name));
        let mut lines = vec![String::new(), title, format!("  {}", one_line(&self.cause))];
        lines.extend(path_lines(&self.paths));
        lines.extend((!self.log_title.is_empty()).then(|| format!("\n  {}", paint(DIM, self.log_title))));
        lines.extend(self.log.iter().map(|line| format!("  {} {} | {}", line.at, line.name, line.message)));
        lines.push(format!("  {} {}", paint(DIM, "more:"), self.command));
        lines
    }
}

/// The services whose logs are shown. Behind a proxy, the app's log has the cause, so backends come first.
fn logged_services(incident: &v1::Incident, asked: &str) -> Vec<v1::ServiceKey> {
    let front = incident.service.clone().unwrap_or_default();
    let mut backends = incident.backends.clone();
    backends.sort_by_key(|name| name != asked);
    let key = |service| v1::ServiceKey { project: front.project.clone(), service };
    backends.into_iter().take(BACKENDS_READ).map(key).chain([front.clone()]).collect()
}

fn without_repeats(lines: Vec<Entry>) -> Vec<Entry> {
    let mut seen = BTreeMap::<String, usize>::new();
    let is_shown = |line: &Entry| {
        let count = seen.entry(line.message.replace(|c: char| c.is_ascii_digit(), "")).or_default();
        *count += 1;
        *count <= ALIKE_SHOWN
    };
    lines.into_iter().filter(is_shown).take(LINES_SHOWN).collect()
}

fn path_lines(rows: &[PathRow]) -> Option<String> {
    (!rows.is_empty()).then(|| format!("\n  {}", paths::table(rows).render(None).trim_end().replace('\n', "\n  ")))
}

async fn sent_alerts(client: &Client, of: &v1::ServiceKey, since: u64) -> Result<Vec<Entry>, CallError> {
    let events = client.snapshot(&of.project, proto::limits::EVENTS_KEPT as u32).await?.events;
    let is_own = |subject: &str| of.service.is_empty() || subject == of.project || subject == full(of);
    // They are newest first. Those before a removal are of an earlier project with the same name.
    let events = events.into_iter().take_while(|event| event.kind() != EventKind::ProjectRemoved);
    let sent = Vec::from_iter(events)
        .into_iter()
        .rev()
        .filter(|e| e.kind() == EventKind::AlertFired && e.at_unix_ms >= since && is_own(&e.subject));
    Ok(sent.map(|event| Entry { at: time(event.at_unix_ms), name: event.subject, message: event.message }).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backend_that_was_asked_for_is_read_first_and_the_proxy_last() {
        let service = Some(v1::ServiceKey { project: "shop".into(), service: "proxy".into() });
        let incident = v1::Incident { service, backends: ["a", "b", "c"].map(Into::into).into(), ..Default::default() };
        let read = |asked| Vec::from_iter(logged_services(&incident, asked).iter().map(full));
        assert_eq!(read(""), ["shop/a", "shop/b", "shop/proxy"]);
        assert_eq!(read("c"), ["shop/c", "shop/a", "shop/proxy"]);
    }

    #[test]
    fn a_steady_error_hides_no_other_line() {
        let noise = (0..100).map(|number| format!("ERROR job {number} was late"));
        let entry = |message| Entry { at: String::new(), name: String::new(), message };
        let shown = without_repeats(noise.chain(["ERROR no such column".to_owned()]).map(entry).collect());
        assert_eq!((shown.len(), shown[ALIKE_SHOWN].message.as_str()), (ALIKE_SHOWN + 1, "ERROR no such column"));
    }
}
