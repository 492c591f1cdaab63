//! Makes up commands about who belongs to the cluster: nodes, servers, operators, their tokens, and the sealing key.

use orchestrator::engine::command::Enrolling;
use orchestrator::engine::model::console::{ConsoleChange, GroupRole, OpenIdProvider, SignInProof};
use orchestrator::engine::model::issuer::{Principal, TokenHistory};
use orchestrator::engine::model::{
    AuditNote, Authority, ClaimVerdict, ConsoleUser, Grant, RotationPhase, ServerInfo, Token,
};
use orchestrator::engine::placement::rebalance;
use orchestrator::engine::{Command, STATE_VERSION};
use proto::compat::versions::ISSUERS;
use proto::id::{NodeId, ServerId};
use proto::identity::{OperatorRole, Subject};
use proto::machine::Machine;
use proto::needs::{Ability, Permission};
use proto::node::{self, NodeInfo};
use proto::revision::Wall;
use proto::roles::ScopedRole;
use proto::zone::PUBLIC_IP_LABEL;
use std::collections::BTreeMap;
use std::net::IpAddr;

use super::draw::{Draw, name};
use super::projects::sealed;
use crate::node_info::node_info;

/// A node whose agent can do everything.
pub fn capable_node(id: NodeId) -> NodeInfo {
    let features = [
        node::FEATURE_PREPARE,
        node::FEATURE_FENCE,
        node::FEATURE_OVERLAY,
        node::FEATURE_VOLUMES,
        node::FEATURE_COPIES,
        node::FEATURE_RESTIC,
        node::FEATURE_GATEWAY_BUDGET,
        node::FEATURE_LOAD,
        node::FEATURE_EXPORT,
        node::FEATURE_DISCOVERY,
        node::FEATURE_ZONE,
        node::FEATURE_SOURCES,
        node::FEATURE_CALLS,
        Ability::ContainerKeys.feature(),
        Ability::LaterContainerKeys.feature(),
        Ability::Artifacts.feature(),
        Ability::SealedValues.feature(),
        Permission::HostPaths.feature(),
        Permission::Cluster.feature(),
    ];
    NodeInfo {
        cpu_millis: 4_000,
        addresses: vec![IpAddr::from([192, 0, 2, id.0 as u8])],
        features: features.map(str::to_owned).into(),
        ..node_info(id, format!("node{}", id.0))
    }
}

pub(super) fn register(draw: &Draw<'_>, id: NodeId) -> Command {
    let mut info = capable_node(id);
    if draw.chance(100) {
        (info.hostname, info.cpu_millis, info.memory_bytes) =
            ("twin".to_owned(), draw.number(8_000), draw.number(1 << 34));
    }
    if draw.chance(20) {
        info.features.clear();
    }
    Command::RegisterNode { info }
}

pub(super) fn node(draw: &Draw<'_>) -> Command {
    let node = draw.node();
    match draw.range(0, 15) {
        14 | 15 => Command::NoteClaim {
            node,
            machine: draw.maybe(800, || Machine {
                boot: draw.range(0, 6),
                board: draw.range(0, 2),
                interfaces: vec![1],
            }),
            address: draw.maybe(800, || IpAddr::from([192, 0, 2, draw.range(1, 6) as u8])),
            verdict: draw.one(&[ClaimVerdict::Admit, ClaimVerdict::Wait, ClaimVerdict::Refuse]),
        },
        0 | 1 => register(draw, NodeId(draw.range(1, 5))),
        2 | 12 => draw.plausible(&|| Command::RemoveNode { node: NodeId(draw.range(2, 5)) }),
        3..6 => Command::DrainNode { node, draining: draw.chance(400) },
        6 => draw.plausible(&|| Command::ConfirmLost { node: draw.node() }),
        7 => Command::Rebalance { moves: rebalance::plan(draw.state, None) },
        8 | 13 => Command::Rebalance { moves: vec![(draw.task(), node), (draw.task(), draw.node())] },
        9 => Command::ConfigureCluster {
            lost_after_ms: draw.maybe(500, || draw.number(20_000)),
            auto_rebalance: draw.maybe(500, || draw.flip()),
        },
        _ => {
            let (key, values) =
                draw.one(&[("zone", ["a", "b"]), ("zone", ["a", "b"]), (PUBLIC_IP_LABEL, ["off", "192.0.2.9"])]);
            let (key, sets) = (if draw.is_odd() { draw.text() } else { key.to_owned() }, draw.chance(700));
            let labelled = draw.state.node(node).map(|known| known.labelled).unwrap_or_default();
            Command::LabelNode {
                node,
                set: BTreeMap::from_iter(sets.then(|| (key.clone(), draw.word(&values)))),
                remove: (!sets).then_some(key).into_iter().collect(),
                expected: draw.maybe(300, || draw.revision(labelled)),
            }
        }
    }
}

fn token(draw: &Draw<'_>, grant: Grant) -> Token {
    let expires = Wall(draw.wall.0.saturating_add(draw.number(7_200_000)));
    Token {
        id: draw.range(1, 1 << 40),
        hash: draw.hex(),
        grant,
        uses: draw.count(3),
        used: 0,
        made: draw.wall,
        expires,
        history: maker(draw).map(TokenHistory::made_by).unwrap_or_default(),
    }
}

fn maker(draw: &Draw<'_>) -> Option<Principal> {
    let state = draw.state;
    match draw.range(0, 9) {
        _ if state.version() < ISSUERS => None,
        0..3 => draw.known(state.identities().filter_map(|identity| identity.principal())),
        3..7 => draw.known(state.tokens().filter_map(|token| token.principal())),
        7 => Some(Principal::Operator { name: name("bob"), token: draw.number(3) }),
        _ => Some(Principal::Local),
    }
}

fn role(draw: &Draw<'_>) -> OperatorRole {
    draw.one(&[OperatorRole::Admin, OperatorRole::Deployer, OperatorRole::Viewer])
}

pub(super) fn identity(draw: &Draw<'_>) -> Command {
    let (state, project) = (draw.state, draw.maybe(500, || draw.project()));
    match (draw.range(0, 7), draw.known(state.tokens())) {
        (0..3, Some(token)) => {
            let who = match &token.grant {
                Grant::Node(node) => Enrolling::Agent(*node),
                Grant::Agent => Enrolling::Agent(NodeId(draw.range(1, 6))),
                Grant::Server => Enrolling::Server(ServerId(draw.range(1, 6))),
                _ => Enrolling::Operator,
            };
            let hash = if draw.is_odd() { draw.text() } else { token.hash.clone() };
            Command::Enrol { token: token.id, hash, who, key: vec![draw.range(1, 2) as u8; 32] }
        }
        (3, token) => Command::RevokeToken { id: token.map_or(0, |token| token.id) },
        (4, _) => {
            let known = draw.known(state.identities().map(|identity| &identity.subject)).cloned();
            Command::RevokeIdentity { subject: known.unwrap_or_else(|| Subject::Agent(draw.node())) }
        }
        (5, Some(token)) if draw.flip() => Command::NoteTokenUse { id: token.id },
        (5, _) => {
            let (project, call) = (project.map(String::from).unwrap_or_default(), "GetSecret".to_owned());
            Command::NoteAccess {
                note: AuditNote { call, project, object: draw.text(), detail: draw.text(), refused: draw.flip() },
            }
        }
        _ => {
            let grant = match draw.range(0, 4) {
                0 => Grant::Agent,
                1 => Grant::Node(draw.node()),
                2 => Grant::Server,
                3 => {
                    let role = draw.maybe(700, || role(draw));
                    let more_roles = role.map(|_| more_roles(draw)).unwrap_or_default();
                    Grant::Program { name: name("ci"), role, project, more_roles }
                }
                _ => Grant::Operator {
                    role: role(draw),
                    project,
                    name: name(draw.one(&["bob", &"x".repeat(63)])),
                    more_roles: more_roles(draw),
                },
            };
            Command::PutToken { token: token(draw, grant) }
        }
    }
}

/// It has the key in use, and the one that is being spread.
pub(super) fn announce(draw: &Draw<'_>, id: ServerId) -> Command {
    let spread = draw.state.sealing().rotation.as_ref().map(|rotation| rotation.to.as_str());
    let info = ServerInfo {
        id,
        hostname: format!("server{}", id.0),
        peers: format!("192.0.2.{}:7001", id.0 as u8),
        operators: format!("192.0.2.{}:7000", id.0 as u8),
        understands: STATE_VERSION,
        program: draw.word(&["1.0.0", "1.0.1"]),
        sealing_keys: draw.state.key_in_use().into_iter().chain(spread).map(str::to_owned).collect(),
    };
    Command::PutServer { info }
}

pub(super) fn server(draw: &Draw<'_>) -> Command {
    let id = draw.server();
    match draw.range(0, 10) {
        0 => Command::RemoveServer { id },
        6 => Command::NoteServerClone { id, address: format!("10.0.0.{}:7421", draw.number(100)) },
        7 if draw.range(0, 1) == 0 => Command::NoteServerRevert { id },
        1 => Command::PromoteServer { id },
        2 if draw.range(0, 1) == 0 => {
            let ms = || (draw.number(1 << 40) as i64).wrapping_sub(draw.number(1 << 40) as i64);
            let nodes = (0..draw.range(0, 3)).map(|_| (proto::id::NodeId(draw.range(1, 5)), ms()));
            Command::NoteClocks { differences: nodes.collect(), jumped_ms: draw.maybe(300, ms) }
        }
        2 => Command::NoteLeader { id },
        3 => Command::NoteMismatch { id, index: draw.number(100) },
        4 => Command::RaiseVersion { to: draw.count(u64::from(STATE_VERSION)) },
        5 => Command::Bootstrap { cluster: proto::id::ClusterId(0), ranges: Default::default() },
        _ => draw.plausible(&|| announce(draw, ServerId(draw.range(1, 6)))),
    }
}

fn new_key(draw: &Draw<'_>) -> String {
    format!("key-{}", draw.state.revision())
}

pub(super) fn authority(draw: &Draw<'_>) -> Command {
    Command::FoundAuthority { authority: Authority { certificate: vec![3; 60], key: sealed(&new_key(draw)) } }
}

/// Mostly the next step of a rotation of the sealing key.
pub(super) fn sealing(draw: &Draw<'_>) -> Command {
    let state = draw.state;
    let Some(rotation) = state.sealing().rotation.as_ref().filter(|rotation| !rotation.to.is_empty() && !draw.is_odd())
    else {
        let lacks_authority = state.authority().is_none() || draw.is_odd();
        return if lacks_authority { authority(draw) } else { Command::BeginKeyRotation { to: new_key(draw) } };
    };
    let (from, to) = (rotation.from.clone(), rotation.to.clone());
    let (lacking, left) = (draw.known(state.servers_without_key(&to)), draw.known(state.sealed_with(&from)));
    match (rotation.phase, lacking, left) {
        (RotationPhase::Spreading, Some(server), _) => announce(draw, server),
        (RotationPhase::Spreading, None, _) => Command::UseNewKey { digest_key: sealed(&to), to },
        (RotationPhase::Resealing, _, Some(part)) => Command::Reseal { part, from, content: sealed(&to) },
        (RotationPhase::Resealing, _, None) => Command::FinishKeyRotation { to },
    }
}

pub(super) fn console(draw: &Draw<'_>) -> Command {
    let published = draw.state.gateway().console.as_ref().filter(|_| !draw.chance(100));
    let Some(published) = published else {
        let host = draw.word(&["console.example.com", "console.example.com", "contested.example.com"]);
        return ConsoleChange::Publish { host, provider: draw.maybe(500, || provider(draw)) }.into();
    };
    let user = ConsoleUser {
        name: draw.text(),
        role: role(draw),
        project: draw.maybe(500, || draw.project()),
        more_roles: more_roles(draw),
    };
    let session = |from_provider| token(draw, Grant::ConsoleSession { user: user.clone(), from_provider });
    let own =
        draw.known(draw.state.tokens().filter(|token| token.grant.console_user().is_some())).map(|token| token.id);
    let change = match (draw.range(0, 9), own) {
        (0, _) => ConsoleChange::Unpublish,
        (1, _) => ConsoleChange::SignIn {
            session: session(true),
            proof: SignInProof::Provider(draw.revision(published.modified)),
        },
        (2, Some(id)) => ConsoleChange::SignOut { session: id },
        (3..7, Some(id)) => ConsoleChange::SignIn { session: session(false), proof: SignInProof::Link(id) },
        _ => ConsoleChange::CreateLink(token(draw, Grant::ConsoleLink(user.clone()))),
    };
    change.into()
}

fn more_roles(draw: &Draw<'_>) -> Vec<ScopedRole> {
    Vec::from_iter(draw.maybe(300, || ScopedRole { role: role(draw), project: draw.maybe(800, || draw.project()) }))
}

fn provider(draw: &Draw<'_>) -> OpenIdProvider {
    OpenIdProvider {
        issuer: "https://id.example.com".to_owned(),
        client_id: draw.text(),
        client_secret: draw.maybe(500, || draw.blob()),
        groups_claim: "groups".to_owned(),
        groups: vec![GroupRole { group: draw.text(), role: role(draw), project: draw.maybe(500, || draw.project()) }],
        ca: None,
        scopes: Vec::from_iter(draw.maybe(300, || "openid".to_owned())),
    }
}
