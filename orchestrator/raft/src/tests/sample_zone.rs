//! The delegated DNS zone and the records of DNS challenges, under the names of their fixtures.

use orchestrator_engine::model::gateway::{
    AcmeOrder, ChallengeRecord, DelegatedServer, GatewayChange, KeyAndChain, ManagedCertificate,
};
use orchestrator_engine::{Command, Outcome, Stamped, State, apply};
use proto::node::{FEATURE_ZONE, NodeInfo};
use proto::revision::{Time, Wall};
use proto::zone::TxtRecord;

use super::sample::{digest, every_command, node};

const ZONE: &str = "apps.example.com";

fn ordering(domain: &str, place: fn(TxtRecord) -> ChallengeRecord) -> GatewayChange {
    let record = Some(place(TxtRecord { name: format!("_acme-challenge.{domain}"), value: "answer".to_owned() }));
    let certificate = ManagedCertificate {
        content: KeyAndChain { key: digest(1), chain: digest(2) },
        directory: None,
        expires_at: Wall(9_000),
        renew_at: Wall(6_000),
        order: Some(AcmeOrder { url: "https://acme.test/1".to_owned(), key: digest(3), challenge: None, record }),
        failure: None,
    };
    GatewayChange::SetCertificate { name: format!("*.{domain}"), certificate: Some(Box::new(certificate)) }
}

pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let settings = [("zone".to_owned(), ZONE.to_owned()), ("acme-cloudflare-token".to_owned(), digest(9).0)];
    let name_servers = vec![DelegatedServer { name: format!("ns1-{ZONE}"), addresses: vec![[192, 0, 2, 1].into()] }];
    let gone = TxtRecord { name: "_acme-challenge.example.org".to_owned(), value: "earlier".to_owned() };
    let changes = [
        ("gateway-zone-12", GatewayChange::Configure(settings.into())),
        ("set-delegation-12", GatewayChange::SetDelegation { zone: ZONE.to_owned(), name_servers }),
        ("challenge-in-zone-12", ordering(ZONE, ChallengeRecord::Zone)),
        ("challenge-at-cloudflare-12", ordering("example.org", ChallengeRecord::Cloudflare)),
        ("forget-record-12", GatewayChange::ForgetRecord(gone)),
    ];
    let commands = Vec::from(changes.map(|(name, change)| (name, Command::ChangeGateway { change })));
    let info =
        NodeInfo { addresses: vec![[192, 0, 2, 1].into()], features: [FEATURE_ZONE.to_owned()].into(), ..node() };
    let drain = Command::DrainNode { node: info.id, draining: true };
    let before = [every_command().remove(0).1, Command::RaiseVersion { to: 12 }, Command::RegisterNode { info }];
    let mut state = State::empty();
    for command in before.into_iter().chain(commands.iter().map(|(_, command)| command.clone())).chain([drain]) {
        let stamped = Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command };
        assert!(!matches!(apply(&mut state, &stamped), Outcome::Rejected(_)), "{stamped:?}");
    }
    assert!(state.nodes().all(|node| node.withdrawn_at.is_some()) && state.gateway().cloudflare_records.len() == 1);
    (commands, state)
}
