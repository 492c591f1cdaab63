//! The sizes of requests: on each way to the leader, at the opening of a stream, and in the Raft log.

use agent::link::Link;
use cli_ctl::client::Client;
use prost::Message;
use proto::artifact::INPUT_PATHS_MAX_BYTES;
use proto::calls::UnaryRequest;
use proto::streams::{Action, Input};
use proto::v1;
use proto::v1::services_client::ServicesClient;
use proto::v1::tasks_client::TasksClient;
use tests::council::Council;
use tests::site::{channel_as, until};
use tokio_stream::Stream;

use super::{KIB, assert_refused, container, holds, middlewares, names, server};

const TOO_LARGE: &str = "a message must not be larger than";

/// A request of this size reaches its call, whatever that answers, and one more byte does not.
async fn is_read_up_to<Q: UnaryRequest>(client: &Client, max: usize, with_text: fn(String) -> Q) {
    let framing = with_text("x".repeat(max)).encoded_len() - max;
    let of_size = |bytes: usize| with_text("x".repeat(bytes - framing));
    let said = format!("{:?}", client.call(of_size(max)).await.map(drop));
    assert!(!said.contains(TOO_LARGE) && !said.contains("length too large"), "{said}");
    assert_refused(client.call(of_size(max + 1)).await, TOO_LARGE);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_call_has_the_size_of_its_row() {
    let (site, client) = server().await;
    is_read_up_to(&client, 8 << 20, |name| v1::TestChannelRequest { name }).await;
    is_read_up_to(&client, 516 * KIB, |project| v1::GetSourcesRequest { project }).await;
    is_read_up_to(&client, 129 * KIB, |project| v1::ListVolumesRequest { project, sizes: false }).await;
    is_read_up_to(&client, 65 * KIB, |name| v1::CreateLinkRequest { name, ..Default::default() }).await;

    // Two calls of one service, over TLS.
    let mut services = ServicesClient::new(channel_as(&site.operator("ada", "admin", "").await, site.operators()));
    let request = middlewares(600, 300);
    assert!(request.encoded_len() > 129 * KIB);
    services.put_middlewares(request).await.expect("imported");
    let refused = services.run(v1::RunRequest { name: "x".repeat(129 * KIB), ..Default::default() }).await;
    assert_eq!(refused.as_ref().err().map(tonic::Status::code), Some(tonic::Code::OutOfRange));
    assert_refused(refused, TOO_LARGE);
    site.shutdown().await;
}

fn opening(action: Action) -> impl Stream<Item = v1::StreamInput> {
    let open = v1::StreamOpen { action: Some(action), ..Default::default() };
    tokio_stream::once(Input::Open(open).into())
}

fn image(platforms: usize, layers: usize) -> Action {
    let digest = |platform: usize, number: usize| format!("sha256:{platform:032x}{number:032x}");
    let images = Vec::from_iter((1..=platforms).map(|platform| v1::ImageManifest {
        platform: format!("linux/arch{platform}"),
        config: digest(platform, 0),
        layers: (1..=layers).map(|number| digest(platform, number)).collect(),
        engine_id: digest(platform, 0),
        created_ms: 0,
    }));
    let sizes = images.iter().flat_map(|image| &image.layers).map(|layer| (layer.clone(), 1 << 20)).collect();
    let paths = vec!["a".repeat(INPUT_PATHS_MAX_BYTES - 1)];
    let inputs = Some(v1::BuildInputs { recipe: digest(0, 1), paths, files: digest(0, 2) });
    let origin = v1::ArtifactOrigin::Uploaded.into();
    let manifest = v1::Manifest { id: digest(0, 0), name: "img:1".into(), origin, images, inputs };
    Action::PutArtifact(v1::PutArtifactAction { project: "shop".into(), manifest: Some(manifest), sizes, room: None })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_opens_for_the_largest_image_and_the_largest_project() {
    let (site, _) = server().await;
    let mut tasks = TasksClient::new(Link::Unix(site.dir.path().join("api.sock")).channel());
    holds(8, "at most 8 platforms", async |count| tasks.clone().put_artifact(opening(image(count, 256))).await).await;
    holds(256, "at most 256 layers", async |count| tasks.clone().put_artifact(opening(image(8, count))).await).await;

    let large = v1::ContainerSpec { environment: [("A".to_owned(), "x".repeat(KIB))].into(), ..container() };
    let action = v1::TakeOverAction {
        project: "shop".into(),
        node: "absent".into(),
        containers: vec![large; 500],
        ..Default::default()
    };
    assert_refused(tasks.take_over(opening(Action::TakeOver(action))).await, "there is no node `absent`");

    let exec = v1::ExecAction { command: vec!["x".repeat(129 * KIB)], ..Default::default() };
    assert_refused(tasks.exec(opening(Action::Exec(exec))).await, "the limit is: 132096 bytes");
    site.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_request_to_a_follower_is_replicated_or_refused() {
    let council = Council::of(3).await;
    until("three vote", async || council.voters().await.filter(|(voters, _)| *voters == 3)).await;
    let connect = async |at| Client::connect(&council.socket(at)).await.expect("connects");
    let follower = connect((council.leader().await + 1) % 3).await;

    assert_refused(follower.call(middlewares(1_000, 5 * KIB)).await, "too large for one change");
    // This call has no check of its own, so the refusal is Raft's.
    let removal = v1::RemoveMiddlewaresRequest { request: None, names: names(&"m".repeat(95), 11_000) };
    assert_refused(follower.call(removal).await, "split it into smaller changes");

    let revision = follower.call(middlewares(1_000, 900)).await.expect("it fits one log entry").revision;
    for at in council.running() {
        let client = connect(at).await;
        until("the server has applied it", async || {
            client.stale_snapshot().await.ok().filter(|own| own.revision >= revision)
        })
        .await;
    }
    council.shutdown().await;
}
