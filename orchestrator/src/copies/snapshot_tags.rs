//! The tags of restic's snapshots, from which a new cluster learns what a repository has. `docs/guides/backups.md` lists them.

use proto::id::ProjectName;
use proto::syntax::is_docker_name;
use proto::v1;
use std::collections::BTreeMap;

use crate::engine::State;
use crate::engine::copies::Group;
use crate::engine::model::copies::GoodCopy;

const OF_STATE: &str = "cluster-state";

/// For the cluster's state if there is no group.
pub(super) fn write(state: &State, group: Option<&Group>, copy: &GoodCopy) -> Vec<String> {
    let mut tags =
        vec!["wherry".to_owned(), group.map_or(OF_STATE.to_owned(), |group| format!("project={}", group.project()))];
    tags.extend(
        group.iter().flat_map(|group| group.volumes()).map(|v| format!("volume={}={}", v.key.name, v.docker_name)),
    );
    tags.extend(group.map(|group| format!("lineage={:.8}", group.lineage())));
    let created = group.iter().flat_map(|group| group.volumes()).filter(|volume| !volume.has_inherited_data);
    tags.extend(created.map(|volume| format!("created={}={}", volume.key.name, volume.uid)));
    tags.extend(state.cluster().map(|id| format!("cluster={id}")));
    tags.extend([format!("bytes={}", copy.bytes), format!("taken={}", copy.taken_at.0)]);
    tags
}

/// Each argument may be empty.
pub(super) fn filter(project: &str, volume: &str, id_prefix: &str) -> v1::ResticFilter {
    v1::ResticFilter {
        tag: project.parse::<ProjectName>().map(|project| format!("project={project}")).unwrap_or_default(),
        tag_prefix: if volume.is_empty() { String::new() } else { format!("volume={volume}=") },
        id_prefix: id_prefix.to_owned(),
        only_id: false,
    }
}

/// `None` for a snapshot that Wherry has not made. Anybody with the password can write tags, so names are checked.
fn read(target: &str, snapshot: &v1::ResticSnapshot) -> Option<v1::BackupSnapshot> {
    let values =
        |name: &'static str| snapshot.tags.iter().filter_map(move |tag| tag.strip_prefix(name)?.strip_prefix('='));
    let number = |name| values(name).next()?.parse().ok();
    let volumes = values("volume").filter_map(|value| value.split_once('='));
    let volumes = volumes.filter(|(key, name)| is_docker_name(name) && is_docker_name(&format!("v{key}")));
    let project = match snapshot.tags.iter().any(|tag| tag == OF_STATE) {
        true => String::new(),
        false => values("project").next()?.parse::<ProjectName>().ok()?.to_string(),
    };
    Some(v1::BackupSnapshot {
        target: target.to_owned(),
        id: snapshot.id.clone(),
        at_unix_ms: number("taken").unwrap_or(snapshot.at_unix_ms),
        project,
        volumes: volumes.map(|(key, name)| (key.to_owned(), name.to_owned())).collect(),
        bytes: number("bytes").unwrap_or_default(),
        cluster: values("cluster").find(|id| is_docker_name(id)).unwrap_or_default().to_owned(),
        before_empty_start: BTreeMap::new(),
    })
}

/// Marks the snapshots of volumes that were created empty although they had snapshots. `all` is sorted by time.
pub(super) fn read_all(target: &str, all: &[v1::ResticSnapshot]) -> Vec<v1::BackupSnapshot> {
    let (mut newest, mut before_creation, mut backups) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    for snapshot in all {
        let Some(mut backup) = read(target, snapshot) else { continue };
        for key in backup.volumes.keys() {
            let previous = newest.insert((backup.project.clone(), key.clone()), &snapshot.id);
            let prefix = format!("created={key}=");
            let Some(tag) = snapshot.tags.iter().find(|tag| tag.starts_with(&prefix)) else { continue };
            let creation = (backup.cluster.clone(), backup.project.clone(), tag);
            if let Some(id) = before_creation.entry(creation).or_insert(previous) {
                backup.before_empty_start.insert(key.clone(), format!("{id:.8}"));
            }
        }
        backups.push(backup);
    }
    backups
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(tags: &str) -> Option<v1::BackupSnapshot> {
        read(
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
        let found = Vec::from_iter(read_all("far", &Vec::from_iter(all)).iter().map(marks));
        assert_eq!(found, history.map(|(_, marks)| marks));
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
