//! Compares a node's answers with those of a Knot that has the same zone.

use std::net::Ipv4Addr;
use std::time::Duration;

use hickory_proto::op::{Edns, Message, ResponseCode};
use hickory_proto::rr::{Record, RecordType};
use proto::dns_client::Transport;
use tests_blackbox::docker::cluster::Cluster;

use super::ZONE;
use super::internet::Internet;
use tests_blackbox::docker::dns::{exchange, query};

const REFERENCE: Ipv4Addr = Ipv4Addr::new(10, 88, 0, 251);
const NAMES: [&str; 6] = [
    ZONE,
    "WeB.aPpS.eXample.TEST",
    "a.b.apps.example.test",
    "example.test",
    "myapps.example.test",
    "web.shop.svc.cluster.local",
];
const TYPES: [RecordType; 9] = {
    use RecordType::*;
    [A, AAAA, CAA, HTTPS, MX, TXT, NS, SOA, ANY]
};
/// Stays below the rate limit.
const PAUSE: Duration = Duration::from_millis(15);

/// All of an answer, apart from the data of its records.
fn kind(answer: &Message) -> String {
    let records =
        |section: &[Record]| Vec::from_iter(section.iter().map(|one| (one.name.to_lowercase(), one.record_type())));
    let edns = answer.edns.as_ref().map(|edns| (edns.version(), edns.flags().dnssec_ok));
    let question = answer.queries[0].name.to_ascii();
    format!(
        "{:?} {question} {:?} {:?} {edns:?}",
        answer.metadata,
        records(&answer.answers),
        records(&answer.authorities)
    )
}

/// The node lists three addresses and three name servers.
pub fn compare(cluster: &Cluster, internet: &mut Internet, node: Ipv4Addr) {
    let records = (1..=3).map(|n| format!("@ NS ns{n}-{ZONE}.\n@ A 192.0.2.{n}\n* A 192.0.2.{n}\n"));
    internet.knot(cluster, REFERENCE, &[(ZONE, &String::from_iter(records))]);
    let variants = [
        (Transport::Udp, None),
        (Transport::Udp, Some((0, true))),
        (Transport::Udp, Some((1, false))),
        (Transport::Tcp, None),
        (Transport::Tcp, Some((0, false))),
    ];
    cluster.switch.enter(|| {
        for (name, record_type) in NAMES.into_iter().flat_map(|name| TYPES.map(|record_type| (name, record_type))) {
            for (transport, edns) in variants {
                let mut message = query(name, record_type);
                message.edns = edns.map(|(version, dnssec_ok)| {
                    let mut edns = Edns::new();
                    edns.set_max_payload(1_232).set_version(version).set_dnssec_ok(dnssec_ok);
                    edns
                });
                let [ours, knots] =
                    [node, REFERENCE].map(|at| kind(&exchange(at, &message, transport).expect("an answer")));
                assert_eq!(ours, knots, "{name} {record_type} by {transport:?} with {edns:?}");
                std::thread::sleep(PAUSE);
            }
        }
        let transfer = exchange(node, &query(ZONE, RecordType::AXFR), Transport::Tcp).expect("an answer");
        assert!(transfer.metadata.response_code == ResponseCode::Refused && transfer.answers.is_empty());
    });
}
