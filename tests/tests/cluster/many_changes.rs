//! Promise: changes over one stream are made as if each had its own call: by any server, with the caller's rights, in the
//! audit, answered in order; one that is refused ends nothing, and losing the leader loses none.

use proto::id::NodeId;
use proto::v1;
use proto::v1::agents_client::AgentsClient;
use proto::v1::change::Change;
use proto::v1::change_answer::Answer;
use proto::v1::control_client::ControlClient;
use tests::council::Council;
use tests::site::{LONG, Site, channel_as, client_id, hello, node_info, shop, until};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

const NODE: NodeId = NodeId(0xa1);

/// A stream of changes, and who sends them.
struct Stream {
    client: u64,
    sequence: u64,
    changes: mpsc::Sender<v1::Change>,
    answers: Streaming<v1::ChangeAnswer>,
}

impl Stream {
    async fn open(mut api: ControlClient<Channel>) -> Result<Stream, Status> {
        let (changes, sent) = mpsc::channel(256);
        let answers = api.make_changes(ReceiverStream::new(sent)).await?.into_inner();
        Ok(Stream { client: client_id(), sequence: 0, changes, answers })
    }

    fn request(&mut self) -> Option<v1::RequestId> {
        self.sequence += 1;
        Some(v1::RequestId { client: self.client, sequence: self.sequence })
    }

    async fn send(&self, change: impl Into<Option<Change>>) {
        self.changes.send(v1::Change { change: change.into() }).await.expect("the stream is open");
    }

    async fn apply(&mut self, name: &str) {
        let project = Some(v1::ProjectSpec { name: name.to_owned(), ..shop(Vec::new()) });
        let request = self.request();
        self.send(Change::ApplyProject(v1::ApplyProjectRequest { request, project, ..Default::default() })).await;
    }

    async fn label(&mut self, node: &str, key: &str, value: &str) {
        let (request, set) = (self.request(), [(key.to_owned(), value.to_owned())].into());
        let asked = v1::LabelNodeRequest { request, node: node.to_owned(), set, ..Default::default() };
        self.send(Change::LabelNode(asked)).await;
    }

    /// The next answer, as a word: what was refused by its code.
    async fn answer(&mut self) -> String {
        match self.answers.message().await.expect("the stream goes on").and_then(|answer| answer.answer) {
            Some(Answer::Applied(applied)) => format!("release {}", applied.release),
            Some(Answer::Changed(changed)) => format!("changed {}", changed.changed),
            Some(Answer::Refused(refused)) => {
                let fields = refused.refusal.unwrap_or_default().problems.into_iter().map(|problem| problem.field);
                let words = [format!("{:?}", Code::from(refused.code))].into_iter().chain(fields);
                words.collect::<Vec<_>>().join(" ")
            }
            None => "nothing".to_owned(),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn any_server_makes_them_also_when_the_leader_goes() {
    let mut council = Council::of(3).await;
    until("three vote", async || council.voters().await.filter(|(voters, _)| *voters == 3)).await;
    let leader = council.leader().await;
    let follower = council.running().into_iter().find(|at| *at != leader).expect("there are three");
    let socket = council.home(leader).join("agents.sock");
    let open = tokio_stream::once(hello((&node_info(NODE, "alpha")).into())).chain(tokio_stream::pending());
    let mut agents = AgentsClient::new(agent::link::Link::Unix(socket).channel());
    agents.session(open).await.expect("is let in").into_inner().message().await.expect("is welcome");

    let mut stream = Stream::open(council.control(follower)).await.expect("opens");
    stream.apply("shop").await;
    // Changes on one stream are made in any order, so whatever needs another waits for its answer.
    assert_eq!(stream.answer().await, "release 1");
    // By the name of its host: only the leader knows for sure whose that is.
    stream.label("alpha", "disk", "ssd").await;
    stream.label("alpha", "no key", "x").await;
    stream.label("nobody", "disk", "ssd").await;
    stream.send(None).await;
    let service = Some(v1::ServiceKey { project: "shop".into(), service: "web".into() });
    let scale = v1::ScaleServiceRequest { request: stream.request(), service: service.clone(), replicas: 3 };
    stream.send(Change::ScaleService(scale.clone())).await;
    for wanted in ["changed true", "InvalidArgument labels.no key", "NotFound", "InvalidArgument", "changed true"] {
        assert_eq!(stream.answer().await, wanted);
    }
    // The same request, as after a stream that broke.
    stream.send(Change::ScaleService(scale)).await;
    let delete = v1::DeleteServiceRequest { request: stream.request(), service };
    stream.send(Change::DeleteService(delete)).await;
    assert_eq!([stream.answer().await, stream.answer().await], ["changed true", "changed true"]);
    assert!(council.metrics(follower).passed_on >= 4, "they went into the leader's log with others");

    // The leader goes while they come.
    let (more, id) = (100, NODE.to_string());
    for number in 0..more / 2 {
        stream.label(&id, "n", &number.to_string()).await;
    }
    let stopped = council.stop(leader);
    let rest = async {
        for number in more / 2..more {
            stream.label(&id, "n", &number.to_string()).await;
        }
        let mut made = 0;
        for _ in 0..more {
            made += usize::from(stream.answer().await == "changed true");
        }
        made
    };
    let ((), made) = tokio::join!(stopped, rest);
    assert_eq!(made, more);
    let delete = v1::DeleteProjectRequest { request: stream.request(), project: "shop".into(), ..Default::default() };
    stream.send(Change::DeleteProject(delete)).await;
    assert_eq!(stream.answer().await, "changed true");

    // The server that it goes through stops: whoever changes things learns of it, and asks another.
    let ((), last) = tokio::join!(council.stop(follower), stream.answers.message());
    let ended = last.expect_err("it ends");
    assert_eq!(
        (ended.code(), ended.message()),
        (Code::Unavailable, "this server is shutting down; try another server")
    );
    council.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_is_judged_and_in_the_audit_by_itself() {
    let site = Site::new(LONG).await;
    let dan = site.operator("dan", "deployer", "shop").await;
    let vera = site.operator("vera", "viewer", "").await;
    let api = |kept| ControlClient::new(channel_as(kept, site.operators()));
    let refused = Stream::open(api(&vera)).await.err().expect("a viewer changes nothing");
    assert_eq!(refused.code(), Code::PermissionDenied);

    let mut stream = Stream::open(api(&dan)).await.expect("opens");
    stream.apply("shop").await;
    stream.apply("blog").await;
    stream.label("00000000000000a1", "disk", "ssd").await;
    assert_eq!(stream.answer().await, "release 1");
    assert_eq!([stream.answer().await, stream.answer().await], ["PermissionDenied", "PermissionDenied"]);
    let mut told = until("the refusals are told", async || {
        let records = site.control().get_audit(v1::GetAuditRequest::default()).await.ok()?.into_inner().records;
        let dans = records.into_iter().filter(|record| record.who == "operator/dan" && record.call != "Enrol");
        let told: Vec<String> = dans.map(|r| format!("{} {} {}", r.call, r.project, r.outcome)).collect();
        (told.len() == 3).then_some(told)
    })
    .await;
    told.sort();
    assert_eq!(told, ["ApplyProject blog refused", "ApplyProject shop done", "LabelNode  refused"]);

    // Its right ends, and with it the stream.
    let asked = v1::RevokeIdentityRequest { kind: "operator".into(), name: "dan".into(), ..Default::default() };
    site.control().revoke_identity(asked).await.expect("is revoked");
    let ended = stream.answers.message().await.expect_err("it ends");
    assert_eq!(ended.code(), Code::Unauthenticated);
    site.shutdown().await;
}
