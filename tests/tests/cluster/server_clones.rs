//! A server with a new address is found, and only one process ever counts as a server.

use std::time::Duration;

use proto::v1;
use tests::council::Council;
use tests::site::until;

async fn three_voters() -> Council {
    let council = Council::of(3).await;
    until("all know that three vote", async || (0..3).all(|at| council.metrics(at).voters.len() == 3).then_some(()))
        .await;
    council
}

/// Waits until each of these is ready, and has the address of each in its membership.
async fn until_recorded(council: &Council, all: [usize; 3]) {
    until("the addresses are recorded", async || {
        let servers = council.snapshot(all[0]).await.ok()?.servers;
        let is_recorded = |at: &usize| {
            let address = council.peers(*at).to_string();
            servers.iter().any(|server| server.address == address && server.state == "ready")
                && all.iter().all(|other| council.metrics(*other).members.iter().any(|peer| peer.address == address))
        };
        all.iter().all(is_recorded).then_some(())
    })
    .await;
}

/// What one server says is wrong, even without a leader.
async fn problems(council: &Council, at: usize) -> String {
    let mut request = tonic::Request::new(v1::GetSnapshotRequest::default());
    request.metadata_mut().insert(proto::STALE, "1".parse().expect("a value"));
    let servers = council.control(at).get_snapshot(request).await.expect("it answers").into_inner().servers;
    servers.into_iter().flat_map(|server| server.problems).map(|it| format!("{}: {}", it.message, it.remedy)).collect()
}

async fn until_clone_event(council: &Council, at: usize) {
    until("the clone is an event", async || {
        council.snapshot(at).await.ok()?.events.into_iter().find(|event| event.kind == "server-cloned")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_with_new_addresses_elect_a_leader_once_all_are_found() {
    let mut council = three_voters().await;
    for at in 0..3 {
        council.stop(at).await;
    }
    council.start_moved(0, None).await.expect("it starts");
    council.start_moved(1, Some(0)).await.expect("it starts");
    assert!(council.snapshot(0).await.is_err(), "two might be clones, so they elect nobody");
    assert!(problems(&council, 0).await.contains("servers have new addresses"));
    council.start_moved(2, Some(1)).await.expect("it starts");
    until_recorded(&council, [0, 1, 2]).await;
    assert_eq!(problems(&council, 0).await, "");
    council.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_is_refused_for_good_while_its_original_runs() {
    let mut council = three_voters().await;
    council.stop(1).await;
    let clone = council.copy(1);
    council.start(1).await;
    let refusal = council.start_moved(clone, Some(0)).await.expect_err("it is refused").to_string();
    assert!(refusal.contains("is a clone") && refusal.contains(&council.peers(1).to_string()), "{refusal}");
    until_clone_event(&council, 0).await;
    until_recorded(&council, [0, 1, 2]).await;
    council.stop(1).await;
    assert!(council.start_moved(clone, Some(0)).await.is_err(), "it must not wait for its original's reboot");
    council.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_original_that_returns_after_its_clone_took_its_place_stops() {
    let mut council = three_voters().await;
    council.stop(1).await;
    let clone = council.copy(1);
    council.start_moved(clone, None).await.expect("it looks like a server that has moved");
    until_recorded(&council, [0, clone, 2]).await;
    council.start(1).await;
    let lost = tokio::time::timeout(Duration::from_secs(30), council.running_server(1).lost()).await;
    assert!(lost.expect("it stops").to_string().contains(&format!("running at {}", council.peers(clone))));
    until_clone_event(&council, 0).await;
    until_recorded(&council, [0, clone, 2]).await;
    council.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_original_gets_its_place_back_from_a_clone_that_is_gone() {
    let mut council = three_voters().await;
    council.stop(1).await;
    let clone = council.copy(1);
    council.start_moved(clone, None).await.expect("it looks like a server that has moved");
    until_recorded(&council, [0, clone, 2]).await;
    council.stop(clone).await;
    council.start(1).await;
    until_recorded(&council, [0, 1, 2]).await;
    council.shutdown().await;
}

/// The original and the third server, which are stopped here, could as well be electing a leader behind a partition.
#[tokio::test(flavor = "multi_thread")]
async fn a_clone_completes_no_majority() {
    let mut council = three_voters().await;
    for at in 0..3 {
        council.stop(at).await;
    }
    let clone = council.copy(1);
    council.start(0).await;
    council.start_moved(clone, Some(0)).await.expect("it starts");
    assert!(council.snapshot(clone).await.is_err() && council.snapshot(0).await.is_err());
    council.start(1).await;
    let lost = tokio::time::timeout(Duration::from_secs(30), council.running_server(clone).lost()).await;
    assert!(lost.expect("it stops").to_string().contains("is a clone"));
    council.start(2).await;
    until_recorded(&council, [0, 1, 2]).await;
    council.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_behind_nat_completes_no_majority() {
    let mut council = three_voters().await;
    // The last leader has the longest log, so its clone would win an election.
    let original = council.leader().await;
    let [witness, third] = [1, 2].map(|step| (original + step) % 3);
    for at in [witness, third, original] {
        council.stop(at).await;
    }
    let clone = council.copy(original);
    council.start(witness).await;
    council.start_behind_nat(clone, original).await.expect("its original does not answer");
    // Each read waits for a leader, and together they outlast an election.
    let begun = tokio::time::Instant::now();
    while begun.elapsed() < Duration::from_secs(8) {
        assert!(council.snapshot(clone).await.is_err() && council.snapshot(witness).await.is_err());
    }
    council.start(original).await;
    let lost = tokio::time::timeout(Duration::from_secs(30), council.running_server(clone).lost()).await;
    assert!(lost.expect("it stops").to_string().contains("is a clone"));
    council.start(third).await;
    until_recorded(&council, [0, 1, 2]).await;
    council.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_moves_while_another_is_down_waits_for_it_and_says_so() {
    let mut council = three_voters().await;
    for at in [2, 1] {
        council.stop(at).await;
    }
    council.start_moved(1, None).await.expect("it starts");
    until("a server names the cause and the remedy", async || {
        let said = problems(&council, 1).await;
        ["have new addresses", "there is no answer from", ": start "]
            .iter()
            .all(|words| said.contains(words))
            .then_some(())
    })
    .await;
    council.start(2).await;
    until_recorded(&council, [0, 1, 2]).await;
    council.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_only_server_that_runs_twice_says_so_on_both_hosts() {
    let mut council = Council::of(1).await;
    council.stop(0).await;
    let clone = council.copy(0);
    council.start_moved(clone, None).await.expect("it looks like a server that has moved");
    council.start(0).await;
    for at in [0, clone] {
        until("it says so", async || problems(&council, at).await.contains("runs twice").then_some(())).await;
        until_clone_event(&council, at).await;
    }
    council.shutdown().await;
}
