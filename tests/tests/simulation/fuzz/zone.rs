//! Packets at the name server of the delegated zone: it answers for nothing else, and offers no recursion.

use std::net::Ipv4Addr;

use agent_dataplane::dns::packet::{Transport, UDP_MAX_BYTES};
use agent_dataplane::public_dns::answer::Authority;
use hickory_proto::op::Message;
use hickory_proto::rr::Name;
use proto::zone::{PublicZone, TxtRecord};
use tests::sim::rng::Rng;

use super::dns::{mutated, queries};
use super::run::Target;

const NAMES: [&str; 6] = [
    "apps.example.com.",
    "Web--Shop.APPS.example.com.",
    "_acme-challenge.apps.example.com.",
    "web.shop.svc.cluster.local.",
    "example.com.",
    ".",
];

#[derive(Debug)]
pub struct Packets {
    authority: Authority,
    origin: Name,
    sound: Vec<Vec<u8>>,
}

impl Packets {
    pub fn new() -> Packets {
        // More of them than a reply over UDP can hold.
        let challenge =
            |number| TxtRecord { name: "_acme-challenge.apps.example.com".to_owned(), value: format!("{number:043}") };
        let zone = PublicZone {
            name: "apps.example.com".to_owned(),
            name_servers: (1..=3).map(|number| format!("ns{number}-apps.example.com")).collect(),
            entries: Vec::new(),
            delegated: Vec::new(),
            challenges: (0..30).map(challenge).collect(),
        };
        let authority = Authority::new(&zone, (1..20).map(|last| Ipv4Addr::new(192, 0, 2, last)).collect());
        Packets {
            authority: authority.expect("a zone"),
            origin: NAMES[0].parse().expect("a name"),
            sound: queries(&NAMES),
        }
    }
}

impl Target for Packets {
    fn input(&self, rng: &mut Rng) -> Vec<u8> {
        mutated(rng, &self.sound)
    }

    fn run(&self, packet: &[u8]) {
        let replies = [
            (self.authority.respond(packet, Transport::Udp, packet.len()), UDP_MAX_BYTES),
            (self.authority.respond(packet, Transport::Tcp, usize::MAX), usize::from(u16::MAX)),
            (self.authority.respond_briefly(packet), packet.len()),
        ];
        for (out, most) in replies.into_iter().filter_map(|(out, most)| Some((out?, most))) {
            assert!(out.len() <= most, "{} bytes instead of {most}", out.len());
            assert!(out[..2] == packet[..2] && packet[2] & 0x80 == 0, "it is the reply to a query");
            let reply = Message::from_vec(&out).expect("a reply can be read");
            assert!(!reply.metadata.recursion_available);
            assert!(reply.all_sections().all(|record| self.origin.zone_of(&record.name)), "{reply}");
        }
    }
}
