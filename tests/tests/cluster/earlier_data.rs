//! Promise: the data directory of an earlier version opens: the server knows its projects, the agent its tasks.
//!
//! `tests/fixtures/data-COMMIT.tar.gz` are such directories, whole; see the page beside them for how they came to be.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use agent::ledger::{Ledger, StoredFile};
use cli_ctl::client::Client;
use orchestrator::server::{ServerConfig, start};
use proto::assignment::Assignment;
use proto::task_state::Phase;
use tests::scratch::Scratch;

const SERVICES: [&str; 5] = ["cart", "front", "payment", "product", "user"];

/// For each of `SERVICES`, the first 16 digits of the SHA-256 over its container's spec as that release wrote it.
fn shop_hashes(archive: &Path) -> [&'static str; 5] {
    match archive.file_name().and_then(|name| name.to_str()) {
        Some("data-d8e0ddc.tar.gz") => {
            ["b47108101ec86d49", "ecdb65ed6bf22bc1", "776a3986228d7068", "e934d9cf03331a6a", "92673ddc25c97d5d"]
        }
        Some("data-3901b0a.tar.gz") => {
            ["34774bfc0bfe4f39", "8369bf4a0ca25300", "65010056ef3aae19", "72cd6dae675d8df5", "3197a9ed659bb3e5"]
        }
        Some("data-91f1dd58.tar.gz") => {
            ["33c22d84e1dce423", "506217f5ac0f2aff", "593a5db31a8d4163", "ecb8bf5832bc3eb6", "9eb79f1dbfaab6b6"]
        }
        Some("data-668068f6.tar.gz") => {
            ["9c5b494fdbab99eb", "e078eb4d75d0ecff", "41868e5ee8ddc82e", "95d01bc2d207575f", "67da054a6f101101"]
        }
        _ => panic!("the hashes of {} are missing here", archive.display()),
    }
}

pub fn unpacked(archive: &Path) -> Scratch {
    let dir = Scratch::new();
    let tar = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(dir.path()).status();
    assert!(tar.is_ok_and(|status| status.success()), "tar unpacks {}", archive.display());
    dir
}

fn fixtures() -> Vec<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures");
    let entries = std::fs::read_dir(dir).expect("there are fixtures").flatten().map(|entry| entry.path());
    let is_data = |path: &PathBuf| path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"data-"));
    let archives: Vec<PathBuf> = entries.filter(is_data).collect();
    assert!(!archives.is_empty(), "a test without a fixture proves nothing");
    archives
}

/// Starts a server on an unpacked fixture, and checks that it has the shop.
async fn assert_has_shop(dir: &Path, fixture: &Path) {
    let config = ServerConfig {
        data_dir: dir.join("server"),
        api_socket: dir.join("api.sock"),
        agents_socket: dir.join("agents.sock"),
        seal_key: dir.join("keys/seal.key"),
        bootstrap: false,
        join: None,
        dev: true,
        range: None,
        used: Vec::new(),
        snapshots: Default::default(),
        tcp: None,
    };
    let server = start(config.clone()).await.unwrap_or_else(|e| panic!("{}: {e}", fixture.display()));
    let client = Client::connect(&config.api_socket).await.expect("it answers");
    let snapshot = client.snapshot("", 0).await.expect("it knows its state");
    let services: Vec<String> =
        snapshot.services.iter().filter_map(|s| s.key.as_ref()).map(|k| k.service.clone()).collect();
    assert_eq!(services, SERVICES, "{}", fixture.display());
    assert_eq!(snapshot.tasks.len(), 6, "{}", fixture.display());
    assert!(snapshot.tasks.iter().all(|t| t.is_wanted() && !t.outdated), "none is replaced: {:?}", snapshot.tasks);
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_opens_what_earlier_ones_wrote() {
    for archive in fixtures() {
        assert_has_shop(unpacked(&archive).path(), &archive).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_an_earlier_server_is_restored() {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures");
    let (dir, backup) = (unpacked(&fixtures.join("data-3901b0a.tar.gz")), fixtures.join("backup-3901b0a.bin"));
    std::fs::remove_dir_all(dir.path().join("server")).expect("it is there");
    let mut restore = Command::new(tests::docker::dev::program().with_file_name("orchestrator"));
    restore.args(["--data-dir", "server", "--seal-key", "keys/seal.key", "restore"]).arg(&backup);
    let said = restore.current_dir(dir.path()).output().expect("it runs");
    assert!(said.status.success(), "{said:?}");
    assert_has_shop(dir.path(), &backup).await;
}

#[test]
fn an_agent_opens_what_earlier_ones_wrote() {
    for archive in fixtures() {
        let dir = unpacked(&archive);
        let ledger = Ledger::open(&dir.path().join("agent")).expect("the ledger opens");
        let StoredFile::Whole(set) = ledger.assignments().expect("it is read") else { panic!("the set is whole") };
        let StoredFile::Whole(memory) = ledger.memory().expect("it is read") else { panic!("the memory is whole") };
        let StoredFile::Whole(table) = ledger.endpoints().expect("it is read") else { panic!("the table is whole") };
        assert_eq!((set.tasks.len(), table.services.len()), (6, 5));
        assert!(memory.tasks.values().all(|task| task.status.phase == Phase::Running), "{memory:?}");
        // What a container was made from must be the same today, to the byte: otherwise it would be replaced.
        let hash = |a: &Assignment| (a.service.service.to_string(), a.container.hash());
        let hashes: BTreeMap<String, String> = set.tasks.values().map(hash).collect();
        let kept =
            SERVICES.iter().zip(shop_hashes(&archive)).map(|(service, hash)| (service.to_string(), hash.to_owned()));
        assert_eq!(hashes, BTreeMap::from_iter(kept), "{}", archive.display());
    }
}
