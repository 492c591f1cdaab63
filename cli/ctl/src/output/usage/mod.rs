//! Turns the kernel's counters into rates, and those into the rows of `ctl top`. Pure.

pub mod disks;
pub mod projects;

use proto::v1::{self, UsageSample};
use serde::Serialize;

use super::size::bytes;
use super::style;
use super::table::{Cell, Table};
use super::views::cores;
use crate::name::full;
use crate::time::rfc3339;
use disks::DiskFields;

const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// The highest bar means at least this, so that an idle task's noise stays flat.
const SCALE_MIN_MILLIS: u64 = 100;
/// The state of a task or node that has samples, and no longer exists.
const GONE: &str = "gone";

/// An item of a `UsageList`. A rate is absent until there are two samples.
#[derive(Debug, Serialize)]
pub struct UsageRow {
    pub name: String,
    state: String,
    node: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    restarts: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cpu_millis: Option<u64>,
    /// Of a node.
    #[serde(skip_serializing_if = "Option::is_none")]
    cpu_capacity_millis: Option<u64>,
    memory_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_limit_bytes: Option<u64>,
    /// Of a node.
    #[serde(flatten)]
    disks: Option<DiskFields>,
    received_bytes_per_second: u64,
    sent_bytes_per_second: u64,
    read_bytes_per_second: u64,
    written_bytes_per_second: u64,
    history: Vec<UsagePoint>,
}

#[derive(Debug, Serialize)]
struct UsagePoint {
    at: Option<String>,
    /// The average since the point before.
    cpu_millis: u64,
    memory_bytes: u64,
}

impl UsageRow {
    /// The present figures, or with `whole` the averages and the peak memory of all samples.
    pub fn new(series: &v1::UsageSeries, snapshot: &v1::Snapshot, whole: bool) -> UsageRow {
        let all = series.samples.as_slice();
        let last = |count: usize| if whole { all } else { &all[all.len().saturating_sub(count)..] };
        let per_second = |counter| rate(last(2), counter).unwrap_or(0);
        let node = snapshot.nodes.iter().find(|n| n.info.as_ref().is_some_and(|info| info.id == series.node));
        let info = node.and_then(|node| node.info.clone()).unwrap_or_default();
        let task = snapshot.tasks.iter().find(|task| task.id == series.task);
        let state = if series.service.is_some() { task.map(|t| &*t.state) } else { node.map(|n| &*n.state) };
        let point = |pair: &[UsageSample]| {
            Some(UsagePoint {
                at: rfc3339(pair[1].at_unix_ms),
                cpu_millis: cpu_millis(pair)?,
                memory_bytes: pair[1].memory_bytes,
            })
        };
        UsageRow {
            name: series.service.as_ref().map_or(info.hostname.clone(), |key| format!("{}.{}", full(key), series.slot)),
            state: state.unwrap_or(GONE).to_owned(),
            node: info.hostname,
            restarts: task.and_then(|task| task.status.as_ref()).map(|status| status.restarts_told()),
            cpu_millis: cpu_millis(last(2)),
            cpu_capacity_millis: series.service.is_none().then_some(info.cpu_millis),
            memory_bytes: last(1).iter().map(|sample| sample.memory_bytes).max().unwrap_or(0),
            memory_limit_bytes: all.last().map(|sample| sample.memory_limit_bytes).filter(|limit| *limit > 0),
            disks: None,
            received_bytes_per_second: per_second(|s| s.received_bytes),
            sent_bytes_per_second: per_second(|s| s.sent_bytes),
            read_bytes_per_second: per_second(|s| s.read_bytes),
            written_bytes_per_second: per_second(|s| s.written_bytes),
            history: all.windows(2).filter_map(point).collect(),
        }
    }

    pub fn with_disks(self, node: Option<&v1::NodeDisks>) -> UsageRow {
        UsageRow { disks: Some(DiskFields::new(node)), ..self }
    }
}

/// A counter's growth per second. Steps across a restart, where it falls, are left out.
fn rate(samples: &[UsageSample], counter: fn(&UsageSample) -> u64) -> Option<u64> {
    let steps = samples.windows(2).filter_map(|pair| {
        Some((counter(&pair[1]).checked_sub(counter(&pair[0]))?, pair[1].at_unix_ms.checked_sub(pair[0].at_unix_ms)?))
    });
    let (growth, ms) = steps.fold((0, 0), |(growth, ms), step| (growth + u128::from(step.0), ms + u128::from(step.1)));
    (growth * 1_000).checked_div(ms)?.try_into().ok()
}

fn cpu_millis(samples: &[UsageSample]) -> Option<u64> {
    rate(samples, |sample| sample.cpu_us).map(|us| us / 1_000)
}

pub fn table(rows: &[UsageRow], whole: bool) -> Table {
    let (cpu, memory) = if whole { ("AVG CPU", "PEAK MEMORY") } else { ("CPU", "MEMORY") };
    let mut table =
        Table::new(&["NAME", "NODE", cpu, memory, "DISK FREE", "NET IN/OUT", "DISK R/W", "RESTARTS", "CPU HISTORY"]);
    for row in rows {
        let percent =
            |millis| format!("{:.1}%", millis as f64 * 100.0 / row.cpu_capacity_millis.unwrap_or(0).max(1_000) as f64);
        let limit = row.memory_limit_bytes.map(|limit| format!("/{}", bytes(limit))).unwrap_or_default();
        let is_tight = row.memory_limit_bytes.is_some_and(|limit| row.memory_bytes > limit / 10 * 9);
        let scale = row.history.iter().map(|point| point.cpu_millis).fold(SCALE_MIN_MILLIS, u64::max);
        let bars: String =
            row.history.iter().map(|point| BARS[((point.cpu_millis * 7 + scale / 2) / scale) as usize]).collect();
        table.row(vec![
            if row.state == GONE {
                Cell::styled(format!("{} (gone)", row.name), style::DIM)
            } else {
                row.name.as_str().into()
            },
            if row.name == row.node { "" } else { &row.node }.into(),
            row.cpu_millis.map_or("-".to_owned(), percent).into(),
            Cell::styled(bytes(row.memory_bytes) + &limit, if is_tight { style::BAD } else { style::PLAIN }),
            row.disks.as_ref().map_or(Cell::from(""), DiskFields::cell),
            format!("{}/{}", bytes(row.received_bytes_per_second), bytes(row.sent_bytes_per_second)).into(),
            format!("{}/{}", bytes(row.read_bytes_per_second), bytes(row.written_bytes_per_second)).into(),
            row.restarts.map(|count| count.to_string()).unwrap_or_default().into(),
            // Cut at the front, like an image's name: the newest bars matter most.
            Cell::image(&bars),
        ]);
    }
    table
}

/// Adds what is used to the table of `views::nodes`, beside what is reserved.
pub fn add_to_nodes(table: &mut Table, snapshot: &v1::Snapshot, usage: &v1::GetUsageResponse) {
    let column = |text: fn(&[UsageSample]) -> Option<String>| {
        snapshot.nodes.iter().map(move |node| {
            let series =
                usage.series.iter().find(|series| node.info.as_ref().is_some_and(|info| info.id == series.node));
            Cell::from(series.and_then(|series| text(&series.samples)).unwrap_or_else(|| "-".to_owned()))
        })
    };
    table.insert("CPU USED", column(|samples| cpu_millis(samples).map(cores)), "CPU", "RESERVED");
    table.insert(
        "MEMORY USED",
        column(|samples| samples.last().map(|last| bytes(last.memory_bytes))),
        "MEMORY",
        "RESERVED",
    );
    table.insert("DISK FREE", snapshot.nodes.iter().map(|node| disks_of(node, usage).cell()), "ID", "ID");
}

/// An item of a `NodeList`.
#[derive(Debug, Serialize)]
pub struct NodeItem {
    #[serde(flatten)]
    node: super::json::Node,
    #[serde(flatten)]
    disks: DiskFields,
}

impl NodeItem {
    pub fn new(node: &v1::Node, usage: &v1::GetUsageResponse) -> NodeItem {
        NodeItem { node: node.into(), disks: disks_of(node, usage) }
    }
}

fn disks_of(node: &v1::Node, usage: &v1::GetUsageResponse) -> DiskFields {
    DiskFields::new(node.info.as_ref().and_then(|info| disks::of(usage, &info.id)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_is_no_negative_rate() {
        let samples = [(0, 0), (1_000, 900_000), (2_000, 5), (5_000, 300_005)]
            .map(|(at_unix_ms, cpu_us)| UsageSample { at_unix_ms, cpu_us, ..UsageSample::default() });
        assert_eq!([&samples[..], &samples[1..3], &samples[..1]].map(cpu_millis), [Some(300), None, None]);
    }
}
