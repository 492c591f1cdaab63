//! A server that starts from an older copy of its directory is named, and no other server is.

use std::fs;
use std::time::Duration;

use proto::v1;
use tests::council::Council;
use tests::site::until;

async fn reverts(council: &Council, at: usize) -> Vec<v1::Event> {
    let events = until("it answers", async || council.snapshot(at).await.ok()).await.events;
    events.into_iter().filter(|event| event.kind == "server-reverted").collect()
}

/// Makes a change, and waits until every running server has it.
async fn write(council: &Council, through: usize) {
    let asked = v1::CreateTokenRequest { kind: "server".into(), uses: 1, valid_ms: 600_000, ..Default::default() };
    until("it is written", async || council.control(through).create_token(asked.clone()).await.ok()).await;
    let applied = |at: usize| council.metrics(at).applied;
    let written = council.running().into_iter().map(applied).max();
    until("all have it", async || council.running().into_iter().all(|at| Some(applied(at)) >= written).then_some(()))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_was_reverted_is_named_once_and_one_that_was_away_is_not() {
    let mut council = Council::of(3).await;
    until("all know that three vote", async || (0..3).all(|at| council.metrics(at).voters.len() == 3).then_some(()))
        .await;
    let former = council.leader().await;
    council.stop(former).await;
    write(&council, council.running()[0]).await;
    council.start(former).await;
    write(&council, former).await;

    let leader = council.leader().await;
    let follower = (0..3).find(|at| ![former, leader].contains(at)).expect("there are three");
    council.stop(follower).await;
    let snapshot = council.copy(follower);
    write(&council, leader).await;
    council.start(follower).await;
    // The leader sends the second change only once the follower has acknowledged the first.
    write(&council, leader).await;
    write(&council, leader).await;
    assert_eq!(reverts(&council, leader).await, []);

    council.stop(follower).await;
    fs::remove_dir_all(council.home(follower)).expect("it is removed");
    fs::rename(council.home(snapshot), council.home(follower)).expect("it is put back");
    council.start(follower).await;
    until("it is named", async || reverts(&council, leader).await.pop()).await;
    write(&council, leader).await;
    let events = reverts(&council, leader).await;
    let is_of_follower = |event: &v1::Event| event.subject == format!("server/{}", council.id(follower));
    assert!(events.len() == 1 && events.iter().all(is_of_follower), "{events:?}");
    council.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_was_reverted_is_named_by_its_successor() {
    let mut council = Council::of(3).await;
    until("all know that three vote", async || (0..3).all(|at| council.metrics(at).voters.len() == 3).then_some(()))
        .await;
    let former = council.leader().await;
    let snapshot = council.copy(former);
    write(&council, former).await;
    write(&council, former).await;
    // Servers ask each other every three seconds, and nothing shows when they have.
    tokio::time::sleep(Duration::from_secs(7)).await;

    council.stop(former).await;
    let other = council.running()[0];
    write(&council, other).await;
    fs::remove_dir_all(council.home(former)).expect("it is removed");
    fs::rename(council.home(snapshot), council.home(former)).expect("it is put back");
    council.start(former).await;
    let event = until("it is named", async || reverts(&council, other).await.pop()).await;
    assert_eq!(event.subject, format!("server/{}", council.id(former)));
    council.shutdown().await;
}
