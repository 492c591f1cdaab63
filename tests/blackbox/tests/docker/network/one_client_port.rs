//! A client may use one source port towards several nodes at once, as Linux and load balancers do.

use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpStream, UdpSocket};

use rustix::process::{Signal, kill_process};
use socket2::{Domain, Socket, Type};
use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::netns::{SILENCE, echo, exchange};
use tests_blackbox::docker::until_true;

/// `port` is published by a single task, which `Netns::serve` serves.
pub fn is_answered_through_every_node(cluster: &Cluster, port: u16) {
    let entries = Vec::from_iter((0..cluster.hosts.len()).map(|at| SocketAddr::from((Cluster::address(at), port))));
    let mut source = SocketAddr::from((SWITCH, 0));
    let mut streams = Vec::new();
    for entry in &entries {
        let socket = cluster.switch.enter(|| Socket::new(Domain::IPV4, Type::STREAM, None)).expect("a socket");
        socket.set_reuse_address(true).and_then(|()| socket.bind(&source.into())).expect("the port can be shared");
        socket
            .set_read_timeout(Some(SILENCE * 20))
            .and_then(|()| socket.connect(&(*entry).into()))
            .expect("it listens");
        let (stream, mut greeting) = (TcpStream::from(socket), String::new());
        source = stream.local_addr().expect("it is bound");
        let read = BufReader::new(&stream).read_line(&mut greeting);
        assert!(greeting.ends_with(&format!(" {SWITCH}\n")), "TCP through {entry}: {read:?} {greeting}");
        streams.push(stream);
    }
    for stream in &streams {
        echo(stream, 64 << 10).expect("each connection outlives the later ones");
    }

    let socket = cluster.switch.enter(|| UdpSocket::bind((SWITCH, 0))).expect("free");
    socket.set_read_timeout(Some(SILENCE * 20)).expect("a socket");
    for entry in entries.repeat(2) {
        let greeting = socket.connect(entry).and_then(|()| exchange(&socket, 1));
        assert_eq!(greeting.ok().map(|greeting| greeting.client), Some(SWITCH.into()), "UDP through {entry}");
    }
}

/// Version 0.2.0 had no conntrack zones. The task that publishes `port` is on the second host.
pub fn connections_outlive_the_loading_of_zones(cluster: &Cluster, port: u16) {
    let (host, chain) = (&cluster.hosts[1], "chain inet wherry_10_210_1_0 entry_zones");
    let connect = || cluster.switch.connect((Cluster::address(0), port)).expect("it connects").0;
    let with_zone = connect();
    kill_process(host.process("dataplane"), Signal::STOP).expect("it runs");
    host.net.sh(&format!("nft flush {chain}"));
    let without_zone = connect();
    kill_process(host.process("dataplane"), Signal::CONT).expect("it runs");
    until_true("the rules are back", || host.net.sh(&format!("nft list {chain}")).contains("zone set"));
    echo(&with_zone, 1).expect("a connection keeps its zone");
    echo(&without_zone, 1).expect("a connection from before the rules stays open");
}
