//! The tags of restic's snapshots, from which a new cluster learns what a repository has. `docs/backups.md` lists them.

use proto::id::ProjectName;
use proto::syntax::is_docker_name;
use proto::v1;

use crate::engine::State;
use crate::engine::copies::Group;
use crate::engine::model::copies::GoodCopy;

const OF_STATE: &str = "cluster-state";
const LINEAGE: &str = "lineage=";

/// For the cluster's state if there is no group.
pub(super) fn write(state: &State, group: Option<&Group>, copy: &GoodCopy) -> Vec<String> {
    let mut tags =
        vec!["wherry".to_owned(), group.map_or(OF_STATE.to_owned(), |group| format!("project={}", group.project()))];
    tags.extend(
        group.iter().flat_map(|group| group.volumes()).map(|v| format!("volume={}={}", v.key.name, v.docker_name)),
    );
    tags.extend(group.map(|group| format!("{LINEAGE}{:.8}", group.lineage())));
    tags.extend(state.cluster().map(|id| format!("cluster={id}")));
    tags.extend([format!("bytes={}", copy.bytes), format!("taken={}", copy.taken_at.0)]);
    tags
}

/// `None` for a snapshot that Wherry has not made. Anybody with the password can write tags, so names are checked.
pub(super) fn read(target: &str, snapshot: &v1::ResticSnapshot) -> Option<v1::BackupSnapshot> {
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
    })
}

/// The last snapshot of the same volumes from before they were created anew. `all` is sorted by time.
pub(super) fn before_creation<'a>(all: &'a [v1::ResticSnapshot], id: &str) -> Option<&'a v1::ResticSnapshot> {
    let tags =
        |one: &'a v1::ResticSnapshot, name: &'static str| one.tags.iter().filter(move |tag| tag.starts_with(name));
    let mut newest_first = all.iter().rev().skip_while(|one| one.id != id);
    let chosen = newest_first.next()?;
    let agrees = |other, name| tags(other, name).eq(tags(chosen, name));
    newest_first.find(|other| agrees(*other, "project=") && agrees(*other, "volume=") && !agrees(*other, LINEAGE))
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
        let all = [("1", "a", "old"), ("2", "a", "old"), ("3", "b", "other"), ("4", "a", "new"), ("5", "a", "new")];
        let all = all.map(|(id, key, lineage)| {
            let tags = vec![format!("volume={key}=p_{key}"), format!("{LINEAGE}{lineage}")];
            v1::ResticSnapshot { id: id.into(), at_unix_ms: 0, tags }
        });
        assert_eq!(["2", "3", "5"].map(|id| before_creation(&all, id).map(|one| &*one.id)), [None, None, Some("2")]);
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
