//! Servers that must not go on: those from before a recovery, and one whose State differs from the others'.

use proto::event::EventKind;
use std::process::Command;

use tests::lab::{Lab, orchestrator};
use tests::site::until;
use tests::writer::{Writer, lost, release_of};

use crate::chaos::world::ALL;

/// It ends by itself, says why, and does not start again.
async fn assert_fenced(lab: &mut Lab, at: usize, why: &str) {
    assert!(!lab.ended(at).await);
    lab.spawn(at).await;
    assert!(!lab.opens(at).await, "a fenced server started");
    let log = lab.log(at);
    assert!(log.lines().last().is_some_and(|line| line.contains(why) && line.contains("--reset-server")), "{log}");
}

/// Changes an image's name in a snapshot and corrects the checksum, as faulty memory would before it was written.
fn falsify_snapshot(lab: &Lab, at: usize) {
    let file =
        std::fs::read_dir(lab.data_dir(at).join("snapshots")).expect("there").flatten().next().expect("one").path();
    let mut bytes = std::fs::read(&file).expect("readable");
    bytes.truncate(bytes.len() - 4);
    while let Some(found) = bytes.windows(5).position(|text| text == b"img:1") {
        bytes[found + 4] = b'3';
    }
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    std::fs::write(file, bytes).expect("writable");
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_and_diverged_servers_stop_for_good() {
    let mut lab = Lab::of(3).await;
    // From here on nothing commits without the first.
    lab.kill(2);
    let writer = Writer::start("shop", vec![lab.control(0)]);
    writer.more(5).await;
    let acknowledged = writer.stop().await;
    lab.kill(0);
    let recover = |lab: &Lab, at| {
        let mut command = Command::new(orchestrator());
        command.arg("--data-dir").arg(lab.data_dir(at)).arg("--seal-key").arg(lab.seal_key(at));
        command.arg("recover").output().expect("it starts")
    };
    assert!(recover(&lab, 0).status.success());
    lab.start(0).await;
    assert_eq!(lost(&acknowledged, release_of("shop", &lab.control(0)).await), [0; 0]);
    lab.ctl(0, &["cluster", "adopt"]).expect(0);

    // These two are a majority of the old cluster.
    lab.spawn(2).await;
    for at in [1, 2] {
        assert_fenced(&mut lab, at, "restored without this server").await;
        lab.wipe(at);
        lab.start(at).await;
    }
    until("all vote", async || {
        lab.servers_seen(0).await.filter(|all| all.iter().filter(|s| s.role != "learner").count() == 3)
    })
    .await;
    lab.leader(&ALL).await;

    lab.kill(2);
    falsify_snapshot(&lab, 2);
    lab.spawn(2).await;
    assert_fenced(&mut lab, 2, "differs from the state on most servers").await;
    assert!(String::from_utf8_lossy(&recover(&lab, 2).stderr).contains("is fenced"));
    until("the alarm", async || {
        lab.stale(0).await?.events.into_iter().find(|event| event.kind() == EventKind::StateMismatch)
    })
    .await;
    lab.ctl(1, &["scale", "shop/web=1", "--no-wait"]).expect(0);
}
