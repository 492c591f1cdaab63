//! The steps on temporary directories and loopback sockets, without Docker.

mod install;
mod restic;
mod storage;
mod transport;

use proto::id::NodeId;
use std::fs;
use std::path::Path;
use tokio_util::sync::CancellationToken;

use super::storage::{Mirror, Purpose, Storage, Turns};

const GENERATION: u64 = 5;

fn storage_in(dir: &Path) -> Storage {
    Storage::new(dir, NodeId(1), Turns::default())
}

async fn claimed(storage: &Storage, name: &str, owner: &str) -> Mirror {
    let mirror = storage.open(name, Purpose::Other, &CancellationToken::new()).await.unwrap();
    mirror.claim(owner).await.unwrap();
    mirror
}

/// The mirror `m`, with the volumes `a` and `b`.
async fn filled(storage: &Storage) -> Mirror {
    let mirror = claimed(storage, "m", "us").await;
    ["a", "b"].iter().for_each(|name| fill(&mirror.restored().join(name), "new"));
    super::storage::save(mirror.restored_mark(), &GENERATION).await.unwrap();
    mirror
}

fn fill(dir: &Path, text: &str) {
    fs::create_dir_all(dir).unwrap();
    fs::write(dir.join("file"), text).unwrap();
}

fn content(dir: &Path) -> String {
    fs::read_to_string(dir.join("file")).unwrap_or_default()
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: super::step::Result<T>, words: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(words), "{error}");
}
