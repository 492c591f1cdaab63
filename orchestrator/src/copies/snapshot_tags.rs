//! The tags of restic's snapshots, from which a new cluster learns what a repository has. `docs/reference/backups.md` has them.

use proto::copies::wal::Piece;
use proto::id::{ClusterId, ProjectName};
use proto::revision::{Epoch, Wall};
use proto::syntax::is_docker_name;
use proto::v1;
use std::collections::BTreeMap;

use crate::engine::State;
use crate::engine::copies::Group;
use crate::engine::copies::origin::{self, FIRST_EPOCH, Provenance};
use crate::engine::model::Volume;
use crate::engine::model::copies::GoodCopy;

const OF_STATE: &str = "cluster-state";
const UNCONFIRMED: &str = "unconfirmed";
/// The date of a snapshot if the jump of the clock that was doubted at the time proves wrong.
const EARLIEST: &str = "earliest";
/// Cluster time, which tells the order of snapshots whatever the wall clock said.
const ORDER: &str = "order";

/// For the cluster's state if there is no group.
pub(super) fn write(state: &State, group: Option<&Group>, copy: &GoodCopy) -> Vec<String> {
    let mut tags =
        vec!["wherry".to_owned(), group.map_or(OF_STATE.to_owned(), |group| format!("project={}", group.project()))];
    for volume in group.iter().flat_map(|group| group.volumes()) {
        let key = group.and_then(|group| earlier_key(state, group, volume)).or(volume.key.data_name());
        let key = key.unwrap_or(&volume.key.name);
        tags.extend([format!("volume={key}={}", volume.docker_name), format!("content={key}={}", volume.content_id())]);
        if !volume.has_inherited_data {
            tags.extend([format!("created={key}={}", volume.uid), format!("created-at={key}={}", volume.created_at.0)]);
        }
    }
    if let Some(group) = group {
        tags.push(format!("lineage={}", lineage(group)));
        tags.extend(state.project(group.project()).map(|project| format!("project-id={}", project.uid)));
        tags.extend(origin::is_unconfirmed(state, group).then(|| UNCONFIRMED.to_owned()));
    }
    tags.extend(state.cluster().map(|id| format!("cluster={id}")));
    // The first epoch too, because restic cannot select by the absence of a tag.
    tags.push(format!("epoch={}", state.epoch().0));
    tags.extend(origin::adopted(state).into_iter().map(|epoch| format!("succeeds={}", epoch.0)));
    // While the clock is behind, its date would rank the snapshot below older ones.
    let behind_ms = state.jumped_ms(copy.taken, copy.taken_at).min(0).unsigned_abs();
    let (taken, earliest) = (copy.taken_at.0.saturating_add(behind_ms), state.earliest_at(copy.taken, copy.taken_at));
    tags.extend([format!("bytes={}", copy.bytes), format!("taken={taken}"), format!("{ORDER}={}", copy.taken.0)]);
    tags.extend((earliest.0 < taken).then(|| format!("{EARLIEST}={}", earliest.0)));
    tags
}

/// A piece lacks the tag `wherry`, so no version lists it as a backup, or counts it in `keep`.
pub(super) fn of_piece(state: &State, group: &Group, copy: &GoodCopy, pass: u64) -> Vec<String> {
    let names = ["project=", "project-id=", "volume=", "cluster=", "epoch=", "taken="];
    let mut tags = write(state, Some(group), copy);
    tags.retain(|tag| names.iter().any(|name| tag.starts_with(name)));
    [tags, vec!["wherry-wal".to_owned(), format!("wal-pass={pass}")]].concat()
}

pub(super) fn of_bases(bases: &BTreeMap<String, v1::WalBase>) -> Vec<String> {
    bases.iter().map(|(name, base)| format!("wal-base={name}={}.{}", base.chain, base.lsn)).collect()
}

pub(super) fn read_piece(state: &State, target: &str, snapshot: &v1::ResticSnapshot) -> Option<Piece> {
    let value = |name: &str| snapshot.tags.iter().find_map(|tag| tag.strip_prefix(name)?.strip_prefix('='));
    let number = |name| value(name)?.parse().ok();
    Some(Piece {
        snapshot: read(state, target, snapshot)?,
        chain: value("wal-chain")?.to_owned(),
        pass: number("wal-pass")?,
        from_lsn: number("wal-from")?,
        to_lsn: number("wal-to")?,
        since_unix_ms: number("wal-since")?,
        until_unix_ms: number("wal-until")?,
        timeline: value("wal-timeline")?.parse().ok()?,
        mark: value("wal-mark")?.to_owned(),
    })
}

pub(super) fn lineage(group: &Group) -> String {
    format!("{:.8}", group.lineage())
}

/// During an update, the key of a volume may already mean another one.
fn earlier_key<'a>(state: &'a State, group: &Group, volume: &Volume) -> Option<&'a str> {
    let (name, project) = (volume.key.data_name()?, state.project(group.project())?);
    let mut declared = project.releases.iter().rev().flat_map(|release| &release.spec.volumes);
    let (key, _) = declared.find(|(key, declared)| declared.name_in_docker(&project.name, key) == name)?;
    group.volumes().iter().all(|other| other.key.name != *key).then_some(key)
}

/// Each argument may be empty.
pub(super) fn filter(cluster: Option<ClusterId>, project: &str, volume: &str, id_prefix: &str) -> v1::ResticFilter {
    let project = project.parse::<ProjectName>().ok().map(|project| format!("project={project}"));
    let tags = Vec::from_iter(project.into_iter().chain(cluster.map(|id| format!("cluster={id}"))));
    v1::ResticFilter {
        // restic selects the snapshots that have all of them.
        tag: tags.join(","),
        tag_prefix: if volume.is_empty() { String::new() } else { format!("volume={volume}=") },
        id_prefix: id_prefix.to_owned(),
        only_id: false,
    }
}

/// `None` for a snapshot that Wherry has not made. Anybody with the password can write tags, so names are checked.
fn read(state: &State, target: &str, snapshot: &v1::ResticSnapshot) -> Option<v1::BackupSnapshot> {
    let values =
        |name: &'static str| snapshot.tags.iter().filter_map(move |tag| tag.strip_prefix(name)?.strip_prefix('='));
    let number = |name| values(name).next()?.parse().ok();
    let by_key = |name| -> BTreeMap<String, String> {
        let pairs = values(name).filter_map(|value| value.split_once('='));
        let pairs = pairs.filter(|(key, value)| is_docker_name(value) && is_docker_name(&format!("v{key}")));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    };
    let epochs = |name| values(name).filter_map(|value| value.parse().ok().map(Epoch));
    let [cluster, project_id, lineage] =
        ["cluster", "project-id", "lineage"].map(|name| values(name).find(|id| is_docker_name(id)).unwrap_or_default());
    let epoch = epochs("epoch").next().unwrap_or(FIRST_EPOCH);
    let provenance = match origin::provenance(state, cluster, epoch) {
        Provenance::Own => v1::BackupProvenance::Own,
        Provenance::Inherited => v1::BackupProvenance::Inherited,
        Provenance::Foreign => v1::BackupProvenance::Foreign,
    };
    let project = match snapshot.tags.iter().any(|tag| tag == OF_STATE) {
        true => None,
        false => Some(values("project").next()?.parse::<ProjectName>().ok()?),
    };
    let at_unix_ms = number("taken").unwrap_or(snapshot.at_unix_ms);
    let present = project.as_ref().and_then(|name| state.project(name));
    let of_earlier_project = provenance != v1::BackupProvenance::Foreign
        && present.is_some_and(|present| !origin::is_of_project(present, project_id, Wall(at_unix_ms)));
    let bases = by_key("wal-base");
    let base = |(key, name): (String, String)| {
        let (chain, lsn) = bases.get(&name)?.split_once('.')?;
        Some((key, v1::WalBase { chain: chain.to_owned(), lsn: lsn.parse().ok()? }))
    };
    Some(v1::BackupSnapshot {
        target: target.to_owned(),
        id: snapshot.id.clone(),
        at_unix_ms,
        project: project.map(|name| name.to_string()).unwrap_or_default(),
        project_id: project_id.to_owned(),
        of_earlier_project,
        lineage: lineage.to_owned(),
        unconfirmed: snapshot.tags.iter().any(|tag| tag == UNCONFIRMED),
        volumes: by_key("volume"),
        contents: by_key("content"),
        bytes: number("bytes").unwrap_or_default(),
        cluster: cluster.to_owned(),
        origin: origin::name(cluster, epoch),
        provenance: provenance.into(),
        succeeds: epochs("succeeds").map(|epoch| origin::name(cluster, epoch)).collect(),
        before_empty_start: BTreeMap::new(),
        wal: by_key("volume").into_iter().filter_map(base).collect(),
    })
}

/// Marks the snapshots of volumes that were created empty although they had snapshots. `all` is sorted by time.
pub(super) fn read_all(state: &State, target: &str, all: &[v1::ResticSnapshot]) -> Vec<v1::BackupSnapshot> {
    let (mut backups, tags): (Vec<_>, Vec<_>) =
        all.iter().filter_map(|snapshot| Some((read(state, target, snapshot)?, &snapshot.tags))).unzip();
    correct_dates(&mut backups, &tags);
    let value =
        |at: usize, name: &str, key: &str| tags[at].iter().find_map(|tag| tag.strip_prefix(&format!("{name}={key}=")));
    // For each volume the places of its snapshots, and for each of its empty starts those that follow from it.
    let (mut histories, mut starts) = (BTreeMap::<_, Vec<usize>>::new(), BTreeMap::<_, Vec<usize>>::new());
    for (at, backup) in backups.iter().enumerate() {
        for key in backup.volumes.keys() {
            let volume = (backup.project.clone(), key.clone());
            if let Some(uid) = value(at, "created", key) {
                starts.entry((volume.clone(), backup.cluster.clone(), uid)).or_default().push(at);
            }
            histories.entry(volume).or_default().push(at);
        }
    }
    for ((volume, ..), places) in starts {
        let (key, first, history) = (&volume.1, &backups[places[0]], &histories[&volume]);
        let created_at = places.iter().find_map(|at| value(*at, "created-at", key)?.parse().ok()).unwrap_or(u64::MAX);
        // What a rehearsal took while the volume existed is not its earlier data. Its own older snapshots may be gone.
        let is_ancestor = |other: &v1::BackupSnapshot| other.cluster == first.cluster && other.origin <= first.origin;
        let mut earlier = history[..history.partition_point(|at| *at < places[0])].iter().map(|at| &backups[*at]);
        let Some(before) = earlier.rfind(|other| is_ancestor(other) || other.at_unix_ms < created_at) else { continue };
        let id = format!("{:.8}", before.id);
        places.into_iter().for_each(|at| drop(backups[at].before_empty_start.insert(key.clone(), id.clone())));
    }
    backups
}

/// A later snapshot with a date between the two possible ones proves the earlier one right. The doubted snapshot must
/// then not stay the newest.
fn correct_dates(backups: &mut [v1::BackupSnapshot], tags: &[&Vec<String>]) {
    let number = |at: usize, name: &str| {
        tags[at].iter().find_map(|tag| tag.strip_prefix(name)?.strip_prefix('=')?.parse::<u64>().ok())
    };
    let earliest = |at: usize| number(at, EARLIEST);
    let (doubted, sure): (Vec<_>, Vec<_>) = (0..backups.len()).partition(|at| earliest(*at).is_some());
    for at in doubted {
        let (own, from) = (&backups[at], earliest(at).unwrap_or_default());
        let disproves = |other: &v1::BackupSnapshot| {
            other.origin == own.origin && other.at_unix_ms > from && other.at_unix_ms < own.at_unix_ms
        };
        if sure.iter().any(|other| disproves(&backups[*other]) && number(*other, ORDER) >= number(at, ORDER)) {
            backups[at].at_unix_ms = from;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_from_a_clock_that_came_back_is_not_the_newest() {
        let dates = |last: &str| {
            let all = ["cluster=c taken=10", "cluster=c taken=900 earliest=20", last].map(|tags| {
                let tags = tags.split(' ').chain(["project=p", "volume=a=p_a"]).map(Into::into).collect();
                v1::ResticSnapshot { id: "x".into(), at_unix_ms: 0, tags }
            });
            read_all(&State::empty(), "far", &all)[1].at_unix_ms
        };
        assert_eq!(["cluster=c taken=30", "cluster=c taken=910", "cluster=other taken=30"].map(dates), [20, 900, 900]);
    }

    #[test]
    fn a_snapshot_after_a_jump_back_is_the_newest_only_until_a_later_one_confirms_the_clock() {
        use crate::engine::model::copies::CopyPlace;
        use crate::engine::{Command, STATE_VERSION, Stamped, apply};
        use proto::revision::Time;
        const HOUR_MS: u64 = 3_600_000;

        let (mut state, mut all) = (State::empty(), Vec::new());
        let mut save = |hour: u64, wall_hour: u64| {
            let (at, wall) = (Time(hour * HOUR_MS), Wall(wall_hour * HOUR_MS));
            let bootstrap = Command::Bootstrap { cluster: ClusterId(1), ranges: Default::default() };
            for command in [bootstrap, Command::RaiseVersion { to: STATE_VERSION }] {
                apply(&mut state, &Stamped { at, wall, request: None, by: None, command });
            }
            let place = CopyPlace::Target("far".to_owned());
            let tags = write(&state, None, &GoodCopy { place, taken: at, taken_at: wall, bytes: 1, pause_ms: 0 });
            all.push(v1::ResticSnapshot { id: "x".into(), at_unix_ms: 0, tags });
            Vec::from_iter(read_all(&state, "far", &all).iter().map(|one| one.at_unix_ms / HOUR_MS))
        };
        save(1, 900);
        assert_eq!(save(2, 20), [900, 901]);
        assert_eq!(save(4, 22), [900, 20, 22]);
    }

    #[test]
    fn a_jump_back_that_the_log_does_not_show_yet_leaves_no_wrong_date() {
        use crate::engine::{Command, Stamped, apply};
        use proto::revision::Time;

        let (mut state, place) = (State::empty(), crate::engine::model::copies::CopyPlace::Target("far".to_owned()));
        let command = Command::Bootstrap { cluster: ClusterId(1), ranges: Default::default() };
        apply(&mut state, &Stamped { at: Time(1), wall: Wall(900_000_000), request: None, by: None, command });
        let copy = GoodCopy { place, taken: Time(6), taken_at: Wall(7_000), bytes: 1, pause_ms: 0 };
        assert!(write(&state, None, &copy).contains(&"taken=900000005".to_owned()));
    }

    fn with(tags: &str) -> Option<v1::BackupSnapshot> {
        read(
            &State::empty(),
            "far",
            &v1::ResticSnapshot { id: "1".into(), at_unix_ms: 9, tags: tags.split(' ').map(Into::into).collect() },
        )
    }

    #[test]
    fn the_data_from_before_an_empty_start_is_found() {
        let history = [
            ("volume=a=p_a created=a=1", ""),
            ("volume=a=p_a created=a=1 volume=b=p_b created=b=2", ""),
            ("volume=a=p_a created=a=3 volume=b=p_b created=b=2", "a:1"),
            ("volume=a=p_a created=a=3", "a:1"),
            // It was restored.
            ("volume=a=p_a", ""),
            ("volume=a=p_a created=a=1 cluster=new", "a:4"),
        ];
        let all = history.iter().enumerate().map(|(id, (tags, _))| {
            let tags = tags.split(' ').chain(["project=p"]).map(Into::into).collect();
            v1::ResticSnapshot { id: id.to_string(), at_unix_ms: 0, tags }
        });
        let marks = |one: &v1::BackupSnapshot| {
            String::from_iter(one.before_empty_start.iter().map(|(key, id)| format!("{key}:{id}")))
        };
        let found = Vec::from_iter(read_all(&State::empty(), "far", &Vec::from_iter(all)).iter().map(marks));
        assert_eq!(found, history.map(|(_, marks)| marks));
    }

    #[test]
    fn a_rehearsal_is_not_taken_for_the_data_from_before_an_empty_start() {
        let marks = |earlier: &str| {
            let all = [earlier, "cluster=c taken=20 created=a=1", "cluster=c taken=30 created=a=1 created-at=a=5"].map(
                |tags| {
                    let tags = tags.split(' ').chain(["project=p", "volume=a=p_a"]).map(Into::into).collect();
                    v1::ResticSnapshot { id: "x".into(), at_unix_ms: 0, tags }
                },
            );
            read_all(&State::empty(), "far", &all).iter().map(|one| one.before_empty_start.len()).sum::<usize>()
        };
        let earlier =
            ["cluster=other taken=10", "cluster=c epoch=7 taken=10", "cluster=other taken=4", "cluster=c taken=10"];
        assert_eq!(earlier.map(marks), [0, 0, 2, 2]);
    }

    #[test]
    fn the_node_leaves_other_clusters_out_before_it_cuts_its_list() {
        let tag = |cluster| filter(cluster, "shop", "", "").tag;
        assert_eq!(tag(Some(ClusterId(7))), format!("project=shop,cluster={}", ClusterId(7)));
        assert_eq!(tag(None), "project=shop");
    }

    #[test]
    fn tags_that_are_no_names_are_left_out() {
        let read = with("wherry project=shop volume=data=shop_data volume=up=../etc bytes=5 taken=7").expect("ours");
        assert_eq!(read.volumes, [("data".to_owned(), "shop_data".to_owned())].into());
        assert_eq!((read.project.as_str(), read.bytes, read.at_unix_ms), ("shop", 5, 7));
        assert_eq!(with("wherry project=a/b"), None);
        assert_eq!(with("wherry cluster-state").map(|read| read.at_unix_ms), Some(9));
    }
}
