//! Where openraft, Linux and tonic do not behave as one would assume.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use agent_dataplane::dns::server::{DnsConfig, DnsServer};
use agent_dataplane::dns::upstream::Resolvers;
use proto::v1;
use tests::disk::{Fault, Survivors};
use tests::docker::figures;
use tests::docker::netns::{Netns, SILENCE};
use tests::lab::Lab;
use tests::site::{LONG, Site, shop, until};
use tests::writer::{Writer, lost, release_of};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;

use crate::chaos::links::SlowLink;
use crate::chaos::world::ALL;

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_catches_up_over_a_slow_distant_link() {
    let lab = Lab::of(3).await;
    let leader = lab.leader(&ALL).await;
    let far = (leader + 1) % 3;
    let (link, begun) = (SlowLink::to(&lab, far), Instant::now());
    // Each of these alone takes longer than openraft waits.
    for byte in 0..9 {
        let blob = v1::PutBlobRequest {
            kind: v1::BlobKind::Config.into(),
            content: vec![byte; 480_000],
            ..Default::default()
        };
        until("it is stored", async || lab.control(leader).put_blob(blob.clone()).await.ok()).await;
    }
    let revision = until("the leader answers", || lab.stale(leader)).await.revision;
    until("it has caught up", async || (lab.stale(far).await?.revision >= revision).then_some(())).await;
    let bytes = link.bytes.load(Ordering::Relaxed);
    assert!(bytes > 4 << 20, "the log went another way");
    figures::note(&format!("4.3 MB of log over 10 Mbit/s and 150 ms: {:.1?}, {bytes} bytes sent", begun.elapsed()));
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_failed_sync_nothing_is_built_on_cached_pages() {
    let mut lab = Lab::on_disks(1).await;
    let writer = Writer::of(40_000, "shop", vec![lab.control(0)]);
    for _ in 0..4 {
        writer.more(1).await;
        lab.disk(0).set_fault(Fault::SyncFails);
        assert!(!lab.ended(0).await);
        lab.disk(0).set_fault(Fault::None);
        lab.start(0).await;
    }
    let acknowledged = writer.stop().await;
    lab.cut_power(&[0], Survivors::None);
    lab.start(0).await;
    assert_eq!(lost(&acknowledged, release_of("shop", &lab.control(0)).await), [0; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn ctl_resends_a_change_whose_connection_broke() {
    let site = Site::new(LONG).await;
    let (server, socket) = (site.dir.path().join("api.sock"), site.dir.path().join("relay.sock"));
    let relay = UnixListener::bind(&socket).expect("binds");
    let client = cli_ctl::client::Client::connect(&socket).await.expect("connects");
    relay.accept().await.expect("the client's probe");
    let next = async || (relay.accept().await.expect("a call").0, UnixStream::connect(&server).await.expect("it runs"));
    let relaying = async {
        // The change arrives, its answer does not.
        let (mut from, mut to) = next().await;
        tokio::select! {
            _ = tokio::io::copy(&mut from, &mut to) => panic!("the client gave up"),
            _ = until("it is applied", async || site.snapshot().await.projects.pop()) => drop((from, to)),
        }
        let (mut from, mut to) = next().await;
        tokio::io::copy_bidirectional(&mut from, &mut to).await
    };
    let request = proto::v1::ApplyProjectRequest {
        project: Some(shop(Vec::new())),
        expected_release: Some(0),
        ..Default::default()
    };
    tokio::select! {
        // Under another request id it would be refused, since the project exists.
        answer = client.apply(request) => assert!(answer.expect("it is sent again").changed),
        ended = relaying => panic!("{ended:?}"),
    }
    site.shutdown().await;
}

#[test]
fn with_nonlocal_bind_the_resolver_answers_no_other_host() {
    let (host, other) = (Netns::empty(), Netns::empty());
    host.sh(&format!(
        "echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind; ip link add wire up type veth peer name wire netns {}
         ip addr add 10.88.0.1/24 dev wire; ip addr add 10.89.0.1/24 dev wire",
        other.path()
    ));
    other.sh("ip link set wire up; ip addr add 10.88.0.2/24 dev wire; ip addr add 10.88.0.3/24 dev wire");
    let runtime = host.enter(tokio::runtime::Runtime::new).expect("a runtime");
    let config = DnsConfig {
        lookups: Default::default(),
        address: "10.88.0.1:53".parse().expect("an address"),
        resolvers: Resolvers::Fixed(Vec::new()),
        clients: vec!["10.88.0.2/32".parse().expect("a net")],
        own_servers: watch::channel(Arc::default()).1,
        sockets: Default::default(),
    };
    let server = host.enter(|| runtime.block_on(async { DnsServer::bind(config, watch::channel(Arc::default()).1) }));
    runtime.spawn(server.expect("binds").run(Default::default()));
    for (net, from, is_served) in
        [(&host, "10.89.0.1", true), (&other, "10.88.0.2", true), (&other, "10.88.0.3", false)]
    {
        let socket = net.enter(|| std::net::UdpSocket::bind((from, 0))).expect("binds");
        socket.set_read_timeout(Some(if is_served { Duration::from_secs(20) } else { SILENCE })).expect("a timeout");
        socket
            .send_to(b"id\x01\0\0\x01\0\0\0\0\0\0\x01a\x07cluster\x05local\0\0\x01\0\x01", "10.88.0.1:53")
            .expect("sends");
        assert_eq!(socket.recv(&mut [0; 512]).is_ok(), is_served, "from {from}");
    }
}
