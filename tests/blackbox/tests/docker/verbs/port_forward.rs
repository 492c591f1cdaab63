//! `ctl port-forward`.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown};

use tests_blackbox::docker::netns::echo;

use tests_blackbox::docker::laptop::Laptop;

pub fn reaches_the_containers_loopback(laptop: &Laptop) {
    laptop.cluster.hosts[1].task("p-web-1").net.serve("web", (Ipv4Addr::LOCALHOST, 7000));
    laptop.ok("ip link set lo up");
    let _job = laptop.start("ctl port-forward web 8000:7000 7001 &>forwarding");
    laptop.until("grep '127.0.0.1:7001' forwarding");
    let connect = |port: u16| laptop.cluster.switch.connect((Ipv4Addr::LOCALHOST, port)).map(|(stream, _)| stream);

    assert!(connect(7001).is_err());
    laptop.until("grep 'nothing listens on port 7001 in p/web.1' forwarding");
    for mut stream in [8000; 3].map(|port| connect(port).expect("it is forwarded")) {
        echo(&stream, 200_000).expect("data passes both ways");
        let mut rest = String::new();
        stream.write_all(b"last").and_then(|()| stream.shutdown(Shutdown::Write)).expect("open");
        stream.read_to_string(&mut rest).expect("an orderly end");
        assert_eq!(rest, "last");
    }
    laptop.fails("ctl port-forward web 8000:1", 1, "cannot listen on 127.0.0.1:8000");
}
