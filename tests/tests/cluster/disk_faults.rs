//! Promise: a server whose disk fails, hangs, fills up, lies or rots ends with a message that says what to do, or goes on
//! with what is right; the others go on meanwhile, and no acknowledged write is lost.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use proto::v1;
use tests::disk::{Fault, Survivors};
use tests::lab::Lab;
use tests::site::{PATIENCE, snapshot, until};
use tests::writer::{Writer, lost, release_of};

async fn three() -> (Lab, Writer) {
    with_writer(Lab::on_disks(3).await).await
}

async fn with_writer(lab: Lab) -> (Lab, Writer) {
    let writer = Writer::start("shop", (0..3).map(|at| lab.control(at)).collect());
    writer.more(5).await;
    (lab, writer)
}

async fn nothing_lost(lab: &Lab, writer: Writer, asked: usize) {
    let acknowledged = writer.stop().await;
    let found = release_of("shop", &lab.control(asked)).await;
    assert_eq!(lost(&acknowledged, found), Vec::<u64>::new(), "release {found} is there");
}

/// The leader, then a follower, is struck; it ends by itself and says why; mended, it comes back.
async fn strikes(strike: impl Fn(&Lab, usize), mend: impl Fn(&Lab, usize), says: &[&str]) {
    let (mut lab, writer) = three().await;
    let leader = lab.leader(&[0, 1, 2]).await;
    for at in [leader, (leader + 1) % 3] {
        strike(&lab, at);
        assert!(!lab.ended(at).await, "it ended as if all were well: {}", lab.log(at));
        let log = lab.log(at);
        let told = log.lines().rev().take(10).collect::<Vec<_>>().join("\n");
        for words in says {
            assert!(told.contains(words), "`{words}` is not in:\n{told}");
        }
        writer.more(5).await;
        mend(&lab, at);
        lab.start(at).await;
        lab.leader(&[0, 1, 2]).await;
    }
    writer.more(5).await;
    nothing_lost(&lab, writer, leader).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sync_that_fails_ends_the_server() {
    let strike = |lab: &Lab, at| lab.disk(at).set_fault(Fault::SyncFails);
    let mend = |lab: &Lab, at| lab.disk(at).set_fault(Fault::None);
    strikes(strike, mend, &["cannot write the log in", "Input/output error"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_ends_the_server() {
    let strike = |lab: &Lab, at| lab.disk(at).leave_free(0);
    let mend = |lab: &Lab, at| lab.disk(at).leave_all_free();
    strikes(strike, mend, &["cannot write the log in", "No space left on device"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_sync_hangs_is_replaced_and_says_nothing_old() {
    let (mut lab, writer) = three().await;
    let leader = lab.leader(&[0, 1, 2]).await;
    lab.disk(leader).set_fault(Fault::SyncHangs);
    let others: Vec<usize> = (0..3).filter(|at| *at != leader).collect();
    let id = lab.id(leader);
    until("another leads", async || {
        let servers = lab.servers_seen(others[0]).await?;
        servers.iter().any(|s| s.role == "leader" && s.id != id).then_some(())
    })
    .await;
    writer.more(10).await;
    assert!(lab.disk(leader).struck() > 0, "nothing hung");
    let newest = writer.acknowledged().last().expect("something was written").release;
    if let Some(found) = snapshot(lab.control(leader), v1::GetSnapshotRequest::default()).await {
        let told = found.projects.first().map(|p| p.release);
        assert!(told >= Some(newest), "it tells of {told:?}, {newest} was acknowledged before");
    }
    // What hung is answered with an error: from then on nothing on it can be trusted.
    lab.disk(leader).set_fault(Fault::None);
    assert!(!lab.ended(leader).await, "it goes on: {}", lab.log(leader));
    lab.start(leader).await;
    lab.leader(&[0, 1, 2]).await;
    nothing_lost(&lab, writer, leader).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_server_answers_reads_while_a_sync_hangs() {
    let lab = Lab::on_disks(1).await;
    let writer = Writer::start("shop", vec![lab.control(0)]);
    writer.more(5).await;
    lab.disk(0).set_fault(Fault::SyncHangs);
    until("a sync hangs", async || (lab.disk(0).struck() > 0).then_some(())).await;
    let acknowledged = writer.acknowledged();
    let found = snapshot(lab.control(0), v1::GetSnapshotRequest::default()).await;
    lab.disk(0).set_fault(Fault::None);
    assert_eq!(lost(&acknowledged, found.expect("it answers").projects[0].release), Vec::<u64>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_whose_disk_lies_harms_nobody() {
    let (mut lab, writer) = three().await;
    let leader = lab.leader(&[0, 1, 2]).await;
    let liar = (leader + 1) % 3;
    lab.disk(liar).set_fault(Fault::SyncLies);
    writer.more(20).await;
    assert!(lab.disk(liar).struck() > 0, "it told no lie");
    lab.cut_power(&[liar], Survivors::None);
    lab.spawn(liar).await;
    writer.more(20).await;
    for at in (0..3).filter(|at| *at != liar) {
        assert!(lab.runs(at), "it took another with it: {}", lab.log(at));
    }
    nothing_lost(&lab, writer, leader).await;
}

/// All files below a directory.
fn files(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).expect("a directory").flatten() {
        match entry.file_type().expect("a kind").is_dir() {
            true => found.extend(files(&entry.path())),
            false => found.push(entry.path()),
        }
    }
    found.sort();
    found
}

/// What the only server says of the project, or nothing, if it ends instead.
async fn told(lab: &mut Lab) -> Option<u64> {
    lab.spawn(0).await;
    let end = Instant::now() + PATIENCE;
    loop {
        if !lab.runs(0) {
            assert!(!lab.ended(0).await, "it ended as if all were well: {}", lab.log(0));
            return None;
        }
        if let Some(found) = snapshot(lab.control(0), v1::GetSnapshotRequest::default()).await {
            return Some(found.projects.first().map(|p| p.release).unwrap_or_default());
        }
        assert!(Instant::now() < end, "it neither answers nor ends: {}", lab.log(0));
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Bits of a file to flip: all over it, and close to the end of what is written.
fn bits(path: &Path) -> Vec<u64> {
    let content = std::fs::read(path).expect("readable");
    let Some(last) = content.iter().rposition(|byte| *byte != 0) else { return Vec::new() };
    let last = last as u64;
    let mut bits: Vec<u64> = (0..16).map(|n| last * n / 16 * 8 + n % 8).collect();
    bits.extend((0..16).filter_map(|n| Some(last.checked_sub(n * n * 13)? * 8 + n % 8)));
    bits
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bit_that_flips_is_noticed_or_does_no_harm() {
    let mut lab = Lab::on_disks(1).await;
    let writer = Writer::start("shop", vec![lab.control(0)]);
    writer.more(40).await;
    let acknowledged = writer.stop().await;
    lab.kill(0);
    let whole = lab.disk(0).image();
    let (mut noticed, mut harmless) = (BTreeMap::<String, u32>::new(), BTreeMap::<String, u32>::new());
    for path in files(lab.disk(0).path()) {
        let name = path.strip_prefix(lab.disk(0).path()).expect("inside").display().to_string();
        for bit in bits(&path) {
            lab.disk(0).flip(&path, bit);
            let found = told(&mut lab).await;
            let log = lab.log(0);
            match found {
                Some(found) => {
                    let lost = lost(&acknowledged, found);
                    assert_eq!(lost, Vec::<u64>::new(), "bit {bit} of {name}: release {found} is there\n{log}");
                    *harmless.entry(name.clone()).or_insert(0) += 1;
                    lab.kill(0);
                }
                None => {
                    *noticed.entry(name.clone()).or_insert(0) += 1;
                    let last = log.lines().last().unwrap_or_default();
                    assert!(last.starts_with("error: ") && last.contains("estore"), "no remedy for {name}: {last}");
                }
            }
            lab.disk(0).put_back(&whole);
        }
    }
    eprintln!("noticed {noticed:?}, harmless {harmless:?}");
    assert!(noticed.contains_key("server/raft/log.redb"), "no bit of the log matters");
}

/// Waits until each server has, by itself, the State that all others have.
async fn same_state(lab: &Lab) {
    until("all have the same State", async || {
        let mut all = Vec::new();
        for at in 0..3 {
            let mut told = lab.stale(at).await?;
            // What is the server's own: its time, and what it knows of the others.
            (told.at_unix_ms, told.servers) = (0, Vec::new());
            all.push(told);
        }
        all.iter().all(|told| *told == all[0]).then_some(())
    })
    .await;
}

/// The snapshots of a server, oldest first: the index where each ends, and the file.
fn snapshots(lab: &Lab, at: usize) -> Vec<(u64, PathBuf)> {
    let end = |path: &Path| path.file_name()?.to_str()?.strip_suffix(".snap")?.split_once('-')?.0.parse().ok();
    files(&lab.data_dir(at).join("snapshots")).into_iter().filter_map(|path| Some((end(&path)?, path))).collect()
}

/// Changes one bit in the middle of each.
fn rot(lab: &Lab, at: usize, of: &[(u64, PathBuf)]) {
    for (_, path) in of {
        lab.disk(at).flip(path, std::fs::metadata(path).expect("it is there").len() / 2 * 8);
    }
}

/// Writes until the logs of these begin behind this entry, and one that lacks it needs a snapshot, whoever leads.
async fn outrun(lab: &Lab, last: u64, of: &[usize]) {
    let apis: Vec<_> = of.iter().map(|at| lab.control(*at)).collect();
    let small = Writer::start("small", apis.clone());
    for _ in 0..KEPT / 100 {
        small.more(100).await;
    }
    small.stop().await;
    let large = Writer::of(LARGE, "large", apis);
    let is_cut = || {
        of.iter().all(|at| match snapshots(lab, *at).as_slice() {
            [(older, _), (newest, _)] => *older > last && *newest > last + KEPT,
            _ => false,
        })
    };
    while !is_cut() {
        large.more(20).await;
    }
    large.stop().await;
    // A leader puts off purging while it tries to send these entries, and would still send them.
    until("the logs are purged", async || of.iter().all(|at| purged_up_to(lab, *at) > Some(last)).then_some(())).await;
}

/// The last entry that a server has purged, as openraft logs it: `purge_log ... purge_upto=Some(T1-N7-126)`.
fn purged_up_to(lab: &Lab, at: usize) -> Option<u64> {
    let log = lab.log(at);
    let line = log.lines().rfind(|line| line.contains(" purge_log last_purged_log_id="))?;
    line.rsplit_once('-')?.1.trim_end_matches(')').parse().ok()
}

/// Entries that a server keeps behind its newest snapshot.
const KEPT: u64 = 1_000;
/// Bytes of every other write.
const LARGE: usize = 480_000;
/// A snapshot is taken after 8 MiB instead of 64 MiB, which is still more than all the small writes together.
const EARLY_SNAPSHOTS: (&str, &str) = ("WHERRY_SNAPSHOT_AFTER_BYTES", "8388608");

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_rots_is_neither_sent_nor_begun_with() {
    let (mut lab, writer) = with_writer(Lab::on_disks_with(3, &[EARLY_SNAPSHOTS]).await).await;
    let acknowledged = writer.stop().await;
    let leader = lab.leader(&[0, 1, 2]).await;
    let (late, others) = ((leader + 1) % 3, [leader, (leader + 2) % 3]);
    let last = lab.servers_seen(leader).await.expect("it answers").iter().map(|s| s.last_log).max().expect("three");
    lab.kill(late);
    outrun(&lab, last, &others).await;
    // So much to write may have cost it the lead.
    let leader = lab.leader(&others).await;
    let other = if leader == others[0] { others[1] } else { others[0] };

    // While it runs: what it is about to send.
    rot(&lab, leader, &snapshots(&lab, leader));
    lab.start(late).await;
    same_state(&lab).await;
    assert!(lab.log(leader).contains("damaged; writing a new snapshot"), "nothing was sent: {}", lab.log(leader));
    assert!((0..3).all(|at| lab.runs(at)), "it took another with it");

    // While it is stopped: the newest alone, and it begins with the one before.
    tokio::task::block_in_place(|| lab.stop(other));
    let whole = lab.disk(other).image();
    let found = snapshots(&lab, other);
    assert_eq!(found.len(), 2, "{found:?}");
    rot(&lab, other, &found[1..]);
    lab.start(other).await;
    assert!(lab.log(other).contains("snapshot is damaged; trying to recover automatically"), "{}", lab.log(other));
    same_state(&lab).await;

    // All of them: it says what to do, and changes nothing.
    lab.kill(other);
    lab.disk(other).put_back(&whole);
    rot(&lab, other, &found);
    lab.spawn(other).await;
    assert!(!lab.opens(other).await, "it began with a snapshot that has rotted");
    let log = lab.log(other);
    let told = log.lines().last().unwrap_or_default();
    assert!(told.starts_with("error: ") && told.contains("ctl server remove"), "no remedy: {told}");
    rot(&lab, other, &found);
    lab.start(other).await;
    same_state(&lab).await;
    let found = release_of("shop", &lab.control(other)).await;
    assert_eq!(lost(&acknowledged, found), Vec::<u64>::new(), "release {found} is there");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_of_one_of_three_that_rots_harms_nobody() {
    let (mut lab, writer) = three().await;
    writer.stop().await;
    let (mut noticed, mut mended) = (BTreeMap::<String, u32>::new(), BTreeMap::<String, u32>::new());
    // The first of the cluster, and one that joined it.
    for at in [0, 1] {
        lab.leader(&[0, 1, 2]).await;
        tokio::task::block_in_place(|| lab.stop(at));
        let (whole, key) = (lab.disk(at).image(), std::fs::read(lab.seal_key(at)).expect("readable"));
        // Of the log: see above.
        for path in files(lab.disk(at).path()).into_iter().filter(|path| !path.ends_with("log.redb")) {
            let name = path.strip_prefix(lab.disk(at).path()).expect("inside").display().to_string();
            for bit in bits(&path).into_iter().step_by(8) {
                lab.disk(at).flip(&path, bit);
                lab.spawn(at).await;
                if lab.opens(at).await {
                    same_state(&lab).await;
                    until("it has the sealing key", async || holds(&lab.seal_key(at), &key).then_some(())).await;
                    lab.kill(at);
                    *mended.entry(format!("{at}: {name}")).or_default() += 1;
                } else {
                    let log = lab.log(at);
                    let told = log.lines().last().unwrap_or_default();
                    let is_remedy = told.contains("estore") || told.contains("remove the server from the cluster");
                    assert!(told.starts_with("error: ") && is_remedy, "bit {bit} of {name}: no remedy: {told}");
                    *noticed.entry(format!("{at}: {name}")).or_default() += 1;
                }
                lab.disk(at).put_back(&whole);
            }
        }
        lab.start(at).await;
        same_state(&lab).await;
    }
    eprintln!("noticed {noticed:?}, harmless or mended by the others {mended:?}");
}

/// Whether a file of sealing keys has this one, alone or among others.
fn holds(file: &Path, key: &[u8]) -> bool {
    let digits: String = key.iter().map(|byte| format!("{byte:02x}")).collect();
    std::fs::read(file).is_ok_and(|found| found == key || String::from_utf8_lossy(&found).contains(&digits))
}
