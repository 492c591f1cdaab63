//! Tests of the zone's name server. `tests/blackbox/tests/docker/zone` compares its answers with Knot's.

use std::net::SocketAddr;

use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::RecordType;
use proto::id::NodeId;
use proto::revision::{Epoch, Revision};
use proto::zone::TxtRecord;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream, UdpSocket};

use super::answer::ADDRESSES_MAX;
use super::listener::{CONNECTIONS_MAX, CONNECTIONS_PER_NETWORK_MAX};
use super::listing::{OUTDATED_AFTER, RETURN_AFTER};
use super::rate::{ANSWERS_MAX, ANSWERS_PER_NETWORK_MAX};
use super::*;
use crate::dns::packet::Transport;

fn authority(addresses: u8) -> Authority {
    let challenge = |value: &str| TxtRecord { name: "_acme-challenge.apps.test".to_owned(), value: value.to_owned() };
    let zone = PublicZone {
        name: "apps.test".to_owned(),
        name_servers: vec!["ns1-apps.test".to_owned()],
        entries: Vec::new(),
        delegated: Vec::new(),
        challenges: vec![challenge("one"), challenge("two")],
    };
    Authority::new(&zone, (1..=addresses).map(|last| Ipv4Addr::new(192, 0, 2, last)).collect()).unwrap()
}

fn query(name: &str, kind: RecordType) -> Vec<u8> {
    let mut message = Message::new(7, MessageType::Query, OpCode::Query);
    message.add_query(Query::query(hickory_proto::rr::Name::from_ascii(name).unwrap(), kind));
    message.to_vec().unwrap()
}

fn ask(authority: &Authority, name: &str, kind: RecordType, turn: usize) -> Message {
    Message::from_vec(&authority.respond(&query(name, kind), Transport::Udp, turn).unwrap()).unwrap()
}

#[test]
fn a_large_zone_lists_its_addresses_in_turns() {
    let authority = authority(20);
    let answers = Vec::from_iter((0..20).map(|turn| ask(&authority, "a.b.apps.test.", RecordType::A, turn).answers));
    assert!(answers.iter().all(|records| records.len() == ADDRESSES_MAX));
    assert_eq!(BTreeSet::from_iter(answers.iter().map(|records| records[0].data.to_string())).len(), 20);
}

#[test]
fn a_challenge_has_all_its_values_in_any_case() {
    let answer = ask(&authority(1), "_ACME-challenge.Apps.TEST.", RecordType::TXT, 0);
    assert_eq!(Vec::from_iter(answer.answers.iter().map(|record| record.data.to_string())), ["one", "two"]);
    assert_eq!(answer.queries[0].name.to_ascii(), "_ACME-challenge.Apps.TEST.");
}

#[test]
fn names_outside_the_zone_and_transfers_are_refused() {
    let foreign = ["web.shop.svc.cluster.local.", "myapps.test.", "test.", "."].map(|name| (name, RecordType::A));
    for (name, kind) in foreign.into_iter().chain([("apps.test.", RecordType::AXFR)]) {
        let Message { metadata, answers, authorities, .. } = ask(&authority(1), name, kind, 0);
        assert_eq!(metadata.response_code, ResponseCode::Refused, "{name}");
        assert!(answers.is_empty() && authorities.is_empty() && !metadata.recursion_available);
    }
}

/// A digit is a node that serves with that table. `-` is withdrawn, `d` drained, `?` unheard, and `x` also down.
fn listed(listing: &mut Listing, states: &str, now: Instant) -> Vec<u8> {
    let candidates = Vec::from_iter(states.chars().zip(1..).map(|(state, number)| {
        let table = (Epoch(0), Revision(state.to_digit(10).unwrap_or(0).into()));
        Candidate {
            node: NodeId(number.into()),
            address: Ipv4Addr::new(192, 0, 2, number),
            beacon: (!"?x".contains(state)).then_some(Beacon { is_withdrawn: "-d".contains(state), table }),
            is_up: state != 'x',
            is_draining: state == 'd',
        }
    }));
    listing.addresses(&candidates, now).iter().map(|address| address.octets()[3]).collect()
}

#[test]
fn the_best_nodes_are_listed_and_never_none() {
    let (mut listing, start, second) = (Listing::default(), Instant::now(), Duration::from_secs(1));
    let mut listed = |states, after| listed(&mut listing, states, start + after);
    assert_eq!(listed("0?x", Duration::ZERO), [1, 2], "a new process has not heard its peers yet");
    assert_eq!(listed("000", second), [1, 2, 3]);
    assert_eq!(listed("0-d", second * 2), [1]);
    assert_eq!(listed("000", second + RETURN_AFTER), [1], "both have to prove themselves");
    assert_eq!(listed("-00", second + RETURN_AFTER), [2, 3], "unless there is no other");
    assert_eq!(listed("000", second * 2 + RETURN_AFTER), [2, 3]);
    assert_eq!(listed("--d", RETURN_AFTER * 2), [1, 2, 3]);
}

#[test]
fn a_node_that_gets_no_tables_is_left_out_but_a_slow_one_is_not() {
    let (mut listing, start) = (Listing::default(), Instant::now());
    let mut listed = |states, periods| listed(&mut listing, states, start + OUTDATED_AFTER * periods);
    assert_eq!(listed("112", 0), [1, 2, 3]);
    assert_eq!(listed("123", 1), [2, 3]);
    assert_eq!(listed("1--", 2), [1]);
    assert_eq!(listed("444", 4), [1, 2, 3]);
}

#[test]
fn one_network_cannot_use_up_the_rate_of_all() {
    let (start, client) = (Instant::now(), |number: u32| IpAddr::from(Ipv4Addr::from(number)));
    let mut rate = RateLimit::new(start);
    let of_one = (0..1_000).filter(|host| rate.allows(client(host % 256), start)).count() as u32;
    assert_eq!(of_one, ANSWERS_PER_NETWORK_MAX);
    let of_others = (1..2 * ANSWERS_MAX).filter(|network| rate.allows(client(network << 8), start)).count() as u32;
    assert_eq!(of_one + of_others, ANSWERS_MAX);
    assert!(rate.allows(client(0), start + Duration::from_secs(1)));
}

fn listener(rate: RateLimit) -> (Listener, watch::Sender<Arc<Authority>>) {
    let authority = watch::Sender::new(Arc::new(authority(3)));
    let shared = Shared { authority: authority.subscribe(), rate: Arc::new(Mutex::new(rate)) };
    // The kernel chooses a port that is free for TCP, and another test may have it for UDP.
    let mut attempts = (0..20).map(|_| Listener::open(&Sockets::default(), (Ipv4Addr::LOCALHOST, 0).into(), &shared));
    let opened = attempts.find(|opened| !opened.as_ref().is_err_and(|why| why.kind() == std::io::ErrorKind::AddrInUse));
    (opened.unwrap().unwrap(), authority)
}

async fn is_answered(stream: &mut TcpStream) -> bool {
    let packet = query("apps.test.", RecordType::A);
    let exchange = async {
        stream.write_all(&[&(packet.len() as u16).to_be_bytes()[..], &packet].concat()).await?;
        let mut reply = vec![0; usize::from(stream.read_u16().await?)];
        stream.read_exact(&mut reply).await
    };
    exchange.await.is_ok()
}

#[tokio::test]
async fn above_its_rate_a_client_is_sent_to_tcp() {
    // Its period does not end during the test.
    let (listener, _authority) = listener(RateLimit::new(Instant::now() + Duration::from_secs(3_600)));
    let (client, packet) = (UdpSocket::bind("127.0.0.1:0").await.unwrap(), query("apps.test.", RecordType::A));
    for number in 1..=ANSWERS_PER_NETWORK_MAX + 1 {
        let mut reply = [0; 512];
        client.send_to(&packet, listener.address).await.unwrap();
        let length = client.recv(&mut reply).await.unwrap();
        let is_truncated = Message::from_vec(&reply[..length]).unwrap().metadata.truncation;
        let is_over = number > ANSWERS_PER_NETWORK_MAX;
        assert_eq!((is_truncated, length <= packet.len()), (is_over, is_over));
    }
    assert!(is_answered(&mut TcpStream::connect(listener.address).await.unwrap()).await);
}

/// A connection from 127.0.NETWORK.1 that has had one answer.
async fn connect(network: usize, to: SocketAddr) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((Ipv4Addr::new(127, 0, network as u8, 1), 0).into()).unwrap();
    let mut stream = socket.connect(to).await.unwrap();
    assert!(is_answered(&mut stream).await);
    stream
}

#[tokio::test]
async fn idle_connections_make_way_for_new_ones() {
    let (listener, _authority) = listener(RateLimit::new(Instant::now()));
    let (mut other, mut crowd) = (connect(200, listener.address).await, Vec::new());
    for _ in 0..=CONNECTIONS_PER_NETWORK_MAX {
        crowd.push(connect(0, listener.address).await);
    }
    assert!(!is_answered(&mut crowd[0]).await && is_answered(&mut crowd[1]).await && is_answered(&mut other).await);
    for number in 0..CONNECTIONS_MAX - CONNECTIONS_PER_NETWORK_MAX {
        crowd.push(connect(1 + number / CONNECTIONS_PER_NETWORK_MAX, listener.address).await);
    }
    assert!(!is_answered(&mut other).await);
}
