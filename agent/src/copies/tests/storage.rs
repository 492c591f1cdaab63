//! Names, turns and sweeps.

use futures_util::FutureExt;

use super::*;

#[tokio::test]
async fn a_sweep_removes_only_the_owners_unused_mirrors_and_leftovers() {
    let dir = tempfile::tempdir().unwrap();
    let storage = storage_in(dir.path());
    let (busy, temporary) = (claimed(&storage, "busy", "us").await, storage.temporary().await.unwrap());
    for (name, owner) in [("kept", "us"), ("old", "us"), ("theirs", "them")] {
        claimed(&storage, name, owner).await;
    }
    fill(&busy.dir.with_file_name("temporary.1"), "");
    storage.sweep(Some("us"), &["kept".into()]).unwrap();
    let left = ["busy", "kept", "theirs", "old", "temporary.1"].map(|name| busy.dir.with_file_name(name).exists());
    assert_eq!(left, [true, true, true, false, false]);
    assert!(temporary.dir.exists());
}

#[tokio::test]
async fn nothing_is_left_after_the_last_mirror() {
    let dir = tempfile::tempdir().unwrap();
    let storage = storage_in(dir.path());
    filled(&storage).await;
    storage.sweep(Some("us"), &[]).unwrap();
    for name in ["", "..", "a/b", "temporary.1"] {
        assert_fails(
            storage.open(name, Purpose::Other, &CancellationToken::new()).await,
            "not a valid name for a volume copy",
        );
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn an_install_cancels_a_receive_and_waits_for_its_end() {
    let dir = tempfile::tempdir().unwrap();
    let (storage, first, later) = (storage_in(dir.path()), CancellationToken::new(), CancellationToken::new());
    let receiving = storage.open("m", Purpose::Receive, &first).await.unwrap();
    assert!(storage.open("m", Purpose::Other, &later).now_or_never().is_none() && !first.is_cancelled());
    let mut install = Box::pin(storage.open("m", Purpose::Install, &later));
    assert!((&mut install).now_or_never().is_none() && first.is_cancelled());
    drop(receiving);
    install.await.unwrap();
}
