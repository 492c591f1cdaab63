//! Copies over both transports, and who may connect.

use agent_mirror::{Mode, Size, Source};
use proto::streams::{Input, Output};
use proto::v1::{MirrorListener, StreamOutput};
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use super::*;
use crate::copies::direct::{Listener, UNAUTHENTICATED_MAX, connect};
use crate::copies::step::{LeaderStream, blocking};
use crate::copies::transport::Transport;

const LONG: Duration = Duration::from_secs(600);

fn stream() -> (LeaderStream, Sender<Input>, Receiver<StreamOutput>) {
    let ((to, inputs), (outputs, from)) = (channel(1), channel(1));
    (LeaderStream { inputs, outputs }, to, from)
}

async fn forward(mut from: Receiver<StreamOutput>, to: Sender<Input>) {
    while let Some(StreamOutput { output: Some(Output::Data(data)) }) = from.recv().await {
        let _ = to.send(Input::Data(data)).await;
    }
}

async fn connected(is_reachable: bool) -> (Transport, Transport) {
    let ((sender, to_sender, from_sender), (receiver, to_receiver, mut from_receiver)) = (stream(), stream());
    let accepted = tokio::spawn(Transport::accept(Ipv4Addr::LOCALHOST, receiver));
    let Some(Output::MirrorListener(offer)) = from_receiver.recv().await.unwrap().output else { panic!() };
    tokio::spawn(forward(from_receiver, to_sender));
    tokio::spawn(forward(from_sender, to_receiver));
    let sender = match is_reachable {
        true => Transport::Direct(connect(&offer, Size::Large, LONG).await.unwrap()),
        false => Transport::connect(&MirrorListener::default(), Size::Large, sender).await.unwrap(),
    };
    let (receiver, size) = accepted.await.unwrap().unwrap();
    assert_eq!(size, is_reachable.then_some(Size::Large));
    (sender, receiver)
}

#[tokio::test]
async fn a_copy_arrives_directly_or_through_the_leader() {
    for is_reachable in [true, false] {
        let (dir, cancel, text) = (tempfile::tempdir().unwrap(), CancellationToken::new(), "data".repeat(500_000));
        let mirror = claimed(&storage_in(dir.path()), "m", "us").await;
        mirror.prepare_to_receive().await.unwrap();
        let (sources, state, root) = ([Source::whole("a", dir.path().join("a"))], mirror.state(), mirror.root());
        fill(&sources[0].dir, &text);
        let (sender, receiver) = connected(is_reachable).await;
        assert_eq!([sender.is_relayed(), receiver.is_relayed()], [!is_reachable; 2]);
        let send = |link| blocking(move || agent_mirror::send(&sources, &state, Mode::Rough, 1, link, &false.into()));
        let receive = |link| blocking(move || agent_mirror::receive(&root, link));
        tokio::try_join!(sender.carry(&cancel, send), receiver.carry(&cancel, receive)).unwrap();
        assert!(content(&agent_mirror::data_dir(&mirror.root()).join("a")) == text);
        assert_fails(mirror.whole_copy(1).await, "inconsistent");
    }
}

#[tokio::test]
async fn only_the_right_token_and_certificate_connect_however_many_clients_are_silent() {
    let listener = Listener::bind(Ipv4Addr::LOCALHOST).await.unwrap();
    let (offer, other) = (listener.offer.clone(), Listener::bind(Ipv4Addr::LOCALHOST).await.unwrap().offer);
    let accepted = tokio::spawn(async move { listener.accept().await });
    let _silent =
        Vec::from_iter((0..2 * UNAUTHENTICATED_MAX).map(|_| std::net::TcpStream::connect(&offer.address).unwrap()));
    assert!(connect(&MirrorListener { token: other.token, ..offer.clone() }, Size::Large, LONG).await.is_err());
    assert!(
        connect(&MirrorListener { certificate: other.certificate, ..offer.clone() }, Size::Large, LONG).await.is_err()
    );
    assert!(!accepted.is_finished());
    let _connection = connect(&offer, Size::Large, LONG).await.unwrap();
    accepted.await.unwrap();
}
