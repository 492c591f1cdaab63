//! Volumes and host paths on a screen: the table of `ctl volume list`, and one copy in a sentence.

pub use proto::copies::title;
use proto::states::VolumeState;
use proto::v1;

use super::size::bytes;
use super::table::{Cell, Table, one_line};
use crate::time::{age_since, ago, rfc3339};

pub fn host<'a>(snapshot: &'a v1::Snapshot, volume: &'a v1::Volume) -> &'a str {
    hostname(snapshot, &volume.node)
}

/// The id itself, if the snapshot has no such node.
pub fn hostname<'a>(snapshot: &'a v1::Snapshot, node_id: &'a str) -> &'a str {
    let info = snapshot.nodes.iter().filter_map(|node| node.info.as_ref()).find(|info| info.id == node_id);
    info.map_or(node_id, |info| &info.hostname)
}

pub fn size(volume: &v1::Volume) -> String {
    match volume.size {
        None if volume.state() == Some(VolumeState::Missing) => "-".to_owned(),
        None => "unknown".to_owned(),
        Some(v1::DataSize { bytes: count, partial }) => format!("{}{}", if partial { ">" } else { "" }, bytes(count)),
    }
}

/// `shop/data on host-a (abandoned)`.
pub fn describe_copy(snapshot: &v1::Snapshot, volume: &v1::Volume) -> String {
    format!("{} on {} ({})", title(volume), host(snapshot, volume), volume.state)
}

/// `shop/data on host-a: deleted 5m ago, 41 MB, kept until 2027-01-07T21:00:00Z (1d23h from now)`.
pub fn describe_set_aside(snapshot: &v1::Snapshot, volume: &v1::Volume, data: &v1::SetAside) -> String {
    let since = data.since_unix_ms.map(|at| format!(" {}", ago(snapshot.at_unix_ms, at))).unwrap_or_default();
    let until = data.until_unix_ms.map_or("you remove it".to_owned(), |at| {
        let left = proto::duration::age(at.saturating_sub(snapshot.at_unix_ms));
        format!("{:.19}Z ({left} from now)", rfc3339(at).unwrap_or_default())
    });
    let size = if volume.size.is_some() { size(volume) } else { "size unknown".to_owned() };
    one_line(&format!("{} on {}: {}{since}, {size}, kept until {until}", data.was, host(snapshot, volume), data.kind))
}

/// `40s ago on host-b`; empty for a volume without such copies.
pub fn last_copy(snapshot: &v1::Snapshot, status: &Option<v1::CopyStatus>) -> String {
    let Some(status) = status else { return String::new() };
    match status.in_sync {
        Some(true) => return format!("in sync on {}", status.place),
        Some(false) if status.place.is_empty() => return "not in sync".to_owned(),
        Some(false) => return format!("not in sync on {}", status.place),
        None => {}
    }
    let mark = if status.outdated { " (outdated)" } else { "" };
    let empty = if status.empty { " (empty)" } else { "" };
    let taken = |at| format!("{} on {}{empty}{mark}", ago(snapshot.at_unix_ms, at), status.place);
    status.taken_at_unix_ms.map_or("none yet".to_owned(), taken)
}

/// When a restore test last passed, or found the snapshot empty. Nothing for a volume without such tests.
pub fn last_restore_test(snapshot: &v1::Snapshot, volume: &v1::Volume) -> String {
    let Some(status) = &volume.restore_test else { return String::new() };
    let outcome = if status.empty { "empty" } else { "passed" };
    let passed = status.taken_at_unix_ms.map(|at| format!("{outcome} {}", ago(snapshot.at_unix_ms, at)));
    match passed {
        _ if status.problem.is_empty() => passed.unwrap_or("none yet".to_owned()),
        Some(passed) => format!("failed (last {passed})"),
        None => "failed".to_owned(),
    }
}

/// What is wrong with a volume's standby copy, backup and restore test.
pub fn copy_problems(volume: &v1::Volume) -> impl Iterator<Item = String> {
    [
        ("standby copy", &volume.standby),
        ("backup", &volume.backup),
        ("restore test", &volume.restore_test),
        ("write-ahead log", &volume.wal),
    ]
    .into_iter()
    .filter_map(|(what, status)| {
        let problem = &status.as_ref()?.problem;
        (!problem.is_empty()).then(|| one_line(&format!("{what} of {}: {problem}", title(volume))))
    })
}

pub fn table(snapshot: &v1::Snapshot, wide: bool) -> Table {
    let titles = [
        "NAME",
        "STATE",
        "NODE",
        "DOCKER NAME",
        "SIZE",
        "OWNER",
        "AGE",
        "STANDBY",
        "BACKUP",
        "RESTORE TEST",
        "USED BY",
        "ALLOWED",
    ];
    let columns = if wide { titles.len() } else { titles.len() - 1 };
    let mut table = Table::new(&titles[..columns]);
    let or_dash = |text: String| if text.is_empty() { "-".to_owned() } else { text };
    for volume in &snapshot.volumes {
        let foreign = volume.foreign_users.iter().map(|user| match user.running {
            true => user.name.clone(),
            false => format!("{} (stopped)", user.name),
        });
        let users = Vec::from_iter(volume.services.iter().cloned().chain(foreign));
        let mut row = vec![
            title(volume).into(),
            Cell::state(volume.set_aside.as_ref().map_or(&volume.state, |data| &data.kind)),
            host(snapshot, volume).into(),
            volume.docker_name.as_str().into(),
            size(volume).into(),
            or_dash(volume.owner.clone()).into(),
            age_since(snapshot.at_unix_ms, volume.created_at_unix_ms).into(),
            last_copy(snapshot, &volume.standby).into(),
            last_copy(snapshot, &volume.backup).into(),
            last_restore_test(snapshot, volume).into(),
            or_dash(users.join(", ")).into(),
            or_dash([&volume.shared_with[..], &volume.allowed_writers].concat().join(", ")).into(),
        ];
        row.truncate(columns);
        table.row(row);
    }
    table
}
