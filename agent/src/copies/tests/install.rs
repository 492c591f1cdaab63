//! Installs that are refused, interrupted and repeated.

use proto::v1::{InstallStep, TargetVolume};
use std::path::PathBuf;
use std::sync::atomic::{AtomicI32, Ordering};

use super::*;
use crate::copies::UnfinishedInstalls;
use crate::copies::step::{Result, problem};
use crate::copies::swap::{Labels, Volumes, exchange};

/// Volumes as directories. At first only `a` exists.
struct FakeVolumes {
    dir: tempfile::TempDir,
    calls_until_failure: AtomicI32,
    /// Every later call fails too, so nothing can be undone, as when the agent is killed.
    stays_down: bool,
    agent_dir: tempfile::TempDir,
}

#[async_trait::async_trait]
impl Volumes for FakeVolumes {
    async fn find(&self, name: &str) -> Result<Option<PathBuf>> {
        match self.calls_until_failure.fetch_sub(1, Ordering::Relaxed) {
            0 => {
                self.calls_until_failure.fetch_add(self.stays_down.into(), Ordering::Relaxed);
                Err(problem("interrupted"))
            }
            _ => Ok(Some(self.at(name)).filter(|dir| dir.exists())),
        }
    }

    async fn open_idle(&self, name: &str, labels: Option<&Labels>) -> Result<PathBuf> {
        if self.find(name).await?.is_none() && labels.is_none() {
            return Err(problem("no such volume"));
        }
        fs::create_dir_all(self.at(name))?;
        if content(&self.at(name)) == "in use" { Err(problem("in use")) } else { Ok(self.at(name)) }
    }

    async fn remove(&self, _: NodeId, name: &str) -> Result<()> {
        Ok(fs::remove_dir_all(self.at(name))?)
    }

    fn remove_soon(&self, name: String) {
        let _ = fs::remove_dir_all(self.at(&name));
    }
}

impl FakeVolumes {
    fn new(parent: &Path, calls_until_failure: i32) -> FakeVolumes {
        let dir = tempfile::tempdir_in(parent).unwrap();
        fill(&dir.path().join("a"), "old");
        FakeVolumes {
            dir,
            calls_until_failure: calls_until_failure.into(),
            stays_down: false,
            agent_dir: tempfile::tempdir_in(parent).unwrap(),
        }
    }

    fn marks(&self) -> UnfinishedInstalls {
        UnfinishedInstalls::of(self.agent_dir.path())
    }

    fn blocked(&self) -> [bool; 3] {
        ["a", "b", "other"].map(|name| self.marks().check([&name.to_owned()]).is_err())
    }

    fn contents(&self) -> [String; 2] {
        ["a", "b"].map(|name| content(&self.at(name)))
    }

    async fn resume(&self, mirror: &Mirror) {
        self.calls_until_failure.store(-1, Ordering::Relaxed);
        for mark in self.marks().list().unwrap() {
            crate::copies::install::resume(self, &self.marks(), NodeId(1), mirror, &mark).await.unwrap();
        }
    }

    fn at(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    async fn install(&self, mirror: &Mirror, names: [&str; 2], generation: u64) -> Result<Vec<String>> {
        let target = |name: &str| TargetVolume { from: name.into(), docker_name: name.into(), labels: Labels::new() };
        let step = InstallStep { volumes: names.map(target).into(), generation, from_volumes: false };
        crate::copies::install::install(self, &self.marks(), NodeId(1), mirror, &step).await
    }

    /// Returns the directory with the previous content.
    async fn assert_installs(&self, mirror: &Mirror) -> PathBuf {
        self.calls_until_failure.store(-1, Ordering::Relaxed);
        let previous = self.install(mirror, ["a", "b"], GENERATION).await.unwrap();
        assert_eq!(["a", "b", &previous.concat()].map(|name| content(&self.at(name))), ["new", "new", "old"]);
        assert_eq!(fs::read_dir(self.dir.path()).unwrap().count(), 3);
        self.at(&previous[0])
    }
}

/// Syncing a file system in memory costs nothing.
const MEMORY: &str = "/dev/shm";

#[tokio::test]
async fn a_repeat_finishes_an_install_that_was_interrupted_anywhere_also_across_file_systems() {
    for mirrors in [MEMORY.into(), std::env::temp_dir()] {
        for calls in 0.. {
            let dir = tempfile::tempdir_in(&mirrors).unwrap();
            let (mirror, volumes) = (filled(&storage_in(dir.path())).await, FakeVolumes::new(MEMORY.as_ref(), calls));
            let first = volumes.install(&mirror, ["a", "b"], GENERATION).await;
            assert_ne!(content(&volumes.at("a")), "");
            let is_new = |name| {
                fs::read_dir(volumes.at(name)).is_ok_and(|files| files.count() > 0)
                    && content(&volumes.at(name)) == "new"
            };
            assert_eq!(is_new("a"), is_new("b"), "only one was replaced: {first:?}");
            assert_eq!(volumes.blocked(), [false; 3]);
            volumes.assert_installs(&mirror).await;
            if first.is_ok() {
                break;
            }
        }
    }
}

#[tokio::test]
async fn a_repeat_never_succeeds_with_other_content() {
    let dir = tempfile::tempdir_in(MEMORY).unwrap();
    let (mirror, volumes) = (filled(&storage_in(dir.path())).await, FakeVolumes::new(dir.path(), -1));
    // As after a crash between the two exchanges.
    exchange(&volumes.assert_installs(&mirror).await, &volumes.at("a")).unwrap();
    volumes.assert_installs(&mirror).await;
    fs::remove_dir_all(volumes.at("a")).unwrap();
    fill(&volumes.at("a"), "other");
    assert_fails(volumes.install(&mirror, ["a", "b"], GENERATION).await, "is missing on this node");
    assert_fails(mirror.whole_copy(0).await, "has already been used by an earlier");
    mirror.prepare_to_receive().await.unwrap();
    assert_fails(volumes.install(&mirror, ["a", "b"], GENERATION).await, "no complete copy");
}

#[tokio::test]
async fn a_refused_install_changes_nothing() {
    let dir = tempfile::tempdir_in(MEMORY).unwrap();
    let (mirror, volumes) = (filled(&storage_in(dir.path())).await, FakeVolumes::new(dir.path(), -1));
    assert_fails(volumes.install(&mirror, ["a", "b"], GENERATION + 1).await, "too old");
    fill(&volumes.at("b"), "in use");
    for (second, words) in
        [("b", "in use"), ("c", "does not contain volume"), ("a", "only once"), ("..", "not a valid name")]
    {
        assert_fails(volumes.install(&mirror, ["a", second], GENERATION).await, words);
    }
    assert_eq!(content(&volumes.at("a")), "old");
    mirror.whole_copy(GENERATION).await.unwrap();
}

/// Returns whether it got through.
async fn install_until_killed(dir: &Path, calls: i32) -> (Mirror, FakeVolumes, bool) {
    let mirror = filled(&storage_in(&dir.join(calls.to_string()))).await;
    let volumes = FakeVolumes { stays_down: true, ..FakeVolumes::new(dir, calls) };
    let is_done = volumes.install(&mirror, ["a", "b"], GENERATION).await.is_ok();
    (mirror, volumes, is_done)
}

#[tokio::test]
async fn a_mix_is_blocked_until_the_next_agent_has_finished_it() {
    let (dir, mut mixes) = (tempfile::tempdir_in(MEMORY).unwrap(), 0);
    for calls in 0.. {
        let (mirror, volumes, is_done) = install_until_killed(dir.path(), calls).await;
        if volumes.contents() == ["new", ""] {
            mixes += 1;
            assert_eq!(volumes.blocked(), [true, true, false]);
        }
        volumes.resume(&mirror).await;
        assert!(volumes.contents() == ["new", "new"] || volumes.contents() == ["old", ""]);
        assert_eq!(volumes.blocked(), [false; 3]);
        if is_done {
            break;
        }
    }
    assert!(mixes > 0);
}

#[tokio::test]
async fn a_mix_whose_copy_is_gone_is_blocked_until_another_restore() {
    let dir = tempfile::tempdir_in(MEMORY).unwrap();
    for calls in 0.. {
        let (mirror, volumes, is_done) = install_until_killed(dir.path(), calls).await;
        assert!(!is_done, "there was no mix");
        if volumes.contents() == ["new", ""] {
            mirror.clear().await.unwrap();
            ["a", "b"].iter().for_each(|name| fill(&mirror.restored().join(name), "newer"));
            crate::copies::storage::save(mirror.restored_mark(), &(GENERATION + 1)).await.unwrap();
            volumes.resume(&mirror).await;
            assert_eq!(volumes.blocked(), [true, true, false]);
            volumes.install(&mirror, ["a", "b"], GENERATION + 1).await.unwrap();
            assert_eq!(volumes.contents(), ["newer", "newer"]);
            assert_eq!(volumes.blocked(), [false; 3]);
            break;
        }
    }
}

#[tokio::test]
async fn a_failed_install_leaves_no_empty_volume_in_place_of_a_lost_one() {
    for mirrors in [MEMORY.into(), std::env::temp_dir()] {
        for calls in 0.. {
            let dir = tempfile::tempdir_in(&mirrors).unwrap();
            let (mirror, volumes) = (filled(&storage_in(dir.path())).await, FakeVolumes::new(MEMORY.as_ref(), calls));
            let is_done = volumes.install(&mirror, ["b", "a"], GENERATION).await.is_ok();
            assert_eq!(volumes.at("b").exists(), volumes.contents() == ["new", "new"], "after {calls} calls");
            volumes.assert_installs(&mirror).await;
            if is_done {
                break;
            }
        }
    }
}

#[tokio::test]
async fn a_mix_that_something_else_has_changed_stays_blocked() {
    let dir = tempfile::tempdir_in(MEMORY).unwrap();
    for calls in 0.. {
        let (mirror, volumes, is_done) = install_until_killed(dir.path(), calls).await;
        assert!(!is_done, "there was no mix");
        if volumes.contents() == ["new", ""] {
            volumes.calls_until_failure.store(-1, Ordering::Relaxed);
            let partial = volumes.install(&mirror, ["a", "other"], GENERATION).await.unwrap_err().to_string();
            assert!(partial.contains("` with one `ctl backup restore`"), "{partial}");
            fill(&volumes.at("other"), "foreign");
            exchange(&volumes.at("a"), &volumes.at("other")).unwrap();
            let said = volumes.install(&mirror, ["a", "b"], GENERATION).await.unwrap_err().to_string();
            assert!(said.contains(proto::compat::causes::PARTLY_INSTALLED), "{said}");
            assert_eq!(volumes.blocked(), [true, true, false]);
            break;
        }
    }
}

/// `a` is new, and `b` does not exist yet.
async fn mix(dir: &Path) -> (Mirror, FakeVolumes) {
    let mut calls = 0;
    loop {
        let (mirror, volumes, is_done) = install_until_killed(dir, calls).await;
        assert!(!is_done, "there was no mix");
        if volumes.contents() == ["new", ""] {
            volumes.calls_until_failure.store(-1, Ordering::Relaxed);
            return (mirror, volumes);
        }
        calls += 1;
    }
}

#[tokio::test]
async fn a_mark_ends_with_its_volumes() {
    let dir = tempfile::tempdir_in(MEMORY).unwrap();
    let (mirror, volumes) = mix(dir.path()).await;
    volumes.remove(NodeId(1), "a").await.unwrap();
    volumes.resume(&mirror).await;
    assert_eq!(volumes.blocked(), [false; 3]);
    assert!(!volumes.at("a").exists() && !volumes.at("b").exists());
}

#[tokio::test]
async fn a_resumed_install_that_fails_says_why_until_it_is_repeated() {
    let dir = tempfile::tempdir_in(MEMORY).unwrap();
    let (mirror, volumes) = mix(dir.path()).await;
    let (marks, source, away) = (volumes.marks(), mirror.restored().join("b"), dir.path().join("away"));
    fs::rename(&source, &away).unwrap();
    let mark = marks.list().unwrap().remove(0);
    assert_fails(
        crate::copies::install::resume(&volumes, &marks, NodeId(1), &mirror, &mark).await,
        "is missing on this node",
    );
    fs::rename(&away, &source).unwrap();
    volumes.resume(&mirror).await;
    assert_eq!(volumes.contents(), ["old", ""]);
    let said = marks.check([&"a".to_owned()]).unwrap_err();
    assert!(said.contains("failed and was rolled back (the new data for"), "{said}");
    volumes.assert_installs(&mirror).await;
    assert_eq!(volumes.blocked(), [false; 3]);
}

#[tokio::test]
async fn a_recovery_that_is_interrupted_anywhere_loses_nothing_and_leaves_no_mix() {
    let dir = tempfile::tempdir_in(MEMORY).unwrap();
    let target = |name: &str| TargetVolume {
        from: format!("{name}.deleted-1"),
        docker_name: name.into(),
        labels: Labels::new(),
    };
    let step = InstallStep { volumes: ["a", "b"].map(target).into(), generation: GENERATION, from_volumes: true };
    for stays_down in [false, true] {
        for calls in 0.. {
            let mirror = filled(&storage_in(&dir.path().join(format!("{calls}-{stays_down}")))).await;
            let volumes = FakeVolumes { stays_down, ..FakeVolumes::new(dir.path(), calls) };
            step.volumes.iter().for_each(|target| fill(&volumes.at(&target.from), "deleted"));
            let first = crate::copies::install::install(&volumes, &volumes.marks(), NodeId(1), &mirror, &step).await;
            volumes.resume(&mirror).await;
            let sources = ["a.deleted-1", "b.deleted-1"].map(|name| content(&volumes.at(name)));
            let all = [volumes.contents(), sources].concat();
            assert!(
                all == ["deleted", "deleted", "", ""] || all == ["old", "", "deleted", "deleted"],
                "{calls}: {all:?}"
            );
            let is_left = ["a.deleted-1", "b.deleted-1"].map(|name| volumes.at(name).exists());
            assert_eq!(is_left, [all[0] == "old"; 2], "{calls}: no emptied volume stays");
            if let Ok(previous) = first {
                assert_eq!(content(&volumes.at(&previous.concat())), "old");
                break;
            }
        }
    }
}
