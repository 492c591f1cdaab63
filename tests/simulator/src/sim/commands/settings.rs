//! Makes up commands about what is configured beside the projects: their settings, the gateway, alerts and exports.

use orchestrator::engine::adoption::unconfirmed_values;
use orchestrator::engine::model::export::{EventProgress, ExportChange};
use orchestrator::engine::model::gateway::{
    AcmeOrder, ChallengeRecord, DelegatedServer, GatewayChange, ImagePort, KeyAndChain, ManagedCertificate,
};
use orchestrator::engine::model::{
    Alert, AlertChange, AlertChannel, AlertStep, Quota, SettingsChange, StoredLogin, VariablesChange,
};
use orchestrator::engine::networking::certificates;
use orchestrator::engine::{Command, State};
use proto::export::{Export, ExportStatus, Signal};
use proto::id::{BlobDigest, ProjectName};
use proto::needs::Permission;
use proto::pool::Pool;
use proto::revision::Wall;
use proto::route::{CLOUDFLARE_TOKEN, Middleware};
use proto::states::{AlertKind, ChannelType, Severity};
use proto::variable::StoredValue;
use proto::zone::TxtRecord;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::draw::Draw;

const ACME: &str = "https://acme.example.com/directory";

pub(super) fn of_project(draw: &Draw<'_>) -> Command {
    let choice = draw.range(0, 10);
    draw.plausible(&|| {
        let (name, registry) = (draw.word(&["password", "key"]), draw.word(&["docker.io", "ghcr.io"]));
        let permissions = || draw.maybe(700, || draw.one(&Permission::ALL)).into_iter().collect();
        let change = match choice {
            0 => SettingsChange::Permissions { grant: permissions(), revoke: permissions() },
            1 | 2 => SettingsChange::PutLogin {
                registry,
                login: StoredLogin { username: draw.text(), password: draw.blob() },
            },
            3 => SettingsChange::RemoveLogin { registry },
            4 | 5 => SettingsChange::PutSecret { name, digest: draw.blob(), replace: draw.flip() },
            6 => SettingsChange::RemoveSecret { name },
            7 => SettingsChange::Pulled {
                image: format!("app:{}", draw.range(1, 9)),
                digest: format!("sha256:{}", draw.hex()),
            },
            8 => SettingsChange::Quota(Quota {
                priority: draw.one(&[0, 1, -1, i32::MAX, i32::MIN]),
                replicas: draw.maybe(200, || draw.number(20)),
                cpu_millis: draw.maybe(100, || draw.number(8_000)),
                memory_bytes: draw.maybe(100, || draw.number(1 << 32)),
            }),
            9 => {
                let value =
                    if draw.flip() { StoredValue::Plain(draw.text()) } else { StoredValue::sealed(draw.blob(), "") };
                SettingsChange::Variables(VariablesChange {
                    set: [(name, value)].into(),
                    unset: draw.maybe(200, || "key".to_owned()).into_iter().collect(),
                    env_file: draw.maybe(300, || draw.word(&[".env", "db.env"])),
                })
            }
            _ => SettingsChange::Limit { pool: draw.one(&Pool::ALL), bytes: draw.maybe(700, || draw.number(1 << 12)) },
        };
        Command::ChangeSettings { project: draw.maybe(800, || draw.project()), change }
    })
}

pub(super) fn gateway(draw: &Draw<'_>) -> Command {
    let pair = || KeyAndChain { key: draw.blob(), chain: draw.blob() };
    let middleware = || draw.word(&["small", "small", "chain"]);
    let change = match draw.range(0, 13) {
        10.. => of_zone(draw),
        0..3 => {
            let settings =
                [("acme", ACME), ("acme", ACME), ("acme", "off"), ("labels", "off"), ("health-port", "8080")];
            let (name, value) = draw.one(&settings);
            GatewayChange::Configure(BTreeMap::from([(
                name.to_owned(),
                if draw.is_odd() { draw.text() } else { value.to_owned() },
            )]))
        }
        3 => {
            let port = ImagePort { spec_hash: draw.hex(), port: draw.one(&[0, 80, u16::MAX]) };
            GatewayChange::SetImagePort { service: draw.service(), port }
        }
        4 => GatewayChange::FoundAuthority(pair()),
        5 => GatewayChange::SetAccount { directory: ACME.to_owned(), credentials: draw.maybe(800, || draw.blob()) },
        6 => {
            let expires_at = Wall(draw.wall.0 + draw.range(0, 90 * 86_400_000));
            let certificate = ManagedCertificate {
                content: pair(),
                directory: draw.maybe(500, || ACME.to_owned()),
                expires_at,
                renew_at: certificates::renewal_time(draw.wall, expires_at),
                order: draw.maybe(300, || AcmeOrder {
                    url: ACME.to_owned(),
                    key: draw.blob(),
                    challenge: None,
                    record: None,
                }),
                failure: draw
                    .maybe(300, || certificates::failure(None, &draw.text(), Some(draw.number(600)), draw.wall)),
            };
            let name =
                draw.known(certificates::wanted(draw.state).into_iter()).unwrap_or_else(|| "*.example.com".to_owned());
            GatewayChange::SetCertificate { name, certificate: draw.maybe(800, || Box::new(certificate)) }
        }
        7 | 8 => {
            let step = if draw.chance(700) {
                Middleware::BodyLimit(draw.number(1 << 20))
            } else {
                Middleware::Named(middleware())
            };
            GatewayChange::PutMiddlewares {
                middlewares: BTreeMap::from([(middleware(), vec![step])]),
                replace: draw.flip(),
            }
        }
        _ => GatewayChange::RemoveMiddlewares([middleware()].into()),
    };
    Command::ChangeGateway { change }
}

/// The delegated zone, and the records of DNS challenges.
fn of_zone(draw: &Draw<'_>) -> GatewayChange {
    let gateway = draw.state.gateway();
    let set = |pairs: &[(&str, &str)]| {
        GatewayChange::Configure(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
    };
    let leftover = draw.known(gateway.leftover_records().into_iter().cloned());
    match (draw.range(0, 9), gateway.settings.zone.clone(), leftover) {
        (_, None, _) => set(&[("zone", "shop.example.com"), (CLOUDFLARE_TOKEN, &draw.blob().0)]),
        (0, ..) => set(&[draw.one(&[("zone", "off"), ("zone", "apps.example.com"), (CLOUDFLARE_TOKEN, "off")])]),
        (1..4, Some(zone), _) => {
            let server = |number| DelegatedServer {
                name: if draw.is_odd() { draw.text() } else { format!("ns{number}-{zone}") },
                addresses: (0..draw.range(0, 2)).map(|_| [192, 0, 2, draw.range(1, 9) as u8].into()).collect(),
            };
            GatewayChange::SetDelegation { name_servers: (0..draw.range(0, 3)).map(server).collect(), zone }
        }
        (4..7, _, Some(record)) => GatewayChange::ForgetRecord(record),
        (_, Some(zone), _) => {
            let record = TxtRecord { name: format!("_acme-challenge.{zone}"), value: draw.hex() };
            let place = if draw.chance(700) { ChallengeRecord::Cloudflare } else { ChallengeRecord::Zone };
            let order =
                AcmeOrder { url: ACME.to_owned(), key: draw.blob(), challenge: None, record: Some(place(record)) };
            let certificate = ManagedCertificate {
                content: KeyAndChain { key: draw.blob(), chain: draw.blob() },
                directory: None,
                expires_at: Wall(draw.wall.0 + 86_400_000),
                renew_at: draw.wall,
                order: Some(order),
                failure: draw.maybe(300, || certificates::failure(None, &draw.text(), None, draw.wall)),
            };
            GatewayChange::SetCertificate { name: format!("*.{zone}"), certificate: Some(Box::new(certificate)) }
        }
    }
}

/// A channel that has been told nothing yet.
pub fn channel(url: BlobDigest, project: Option<ProjectName>) -> AlertChannel {
    let (queue, delivered_at, last_error) = Default::default();
    let host = "hooks.example.com".to_owned();
    AlertChannel { channel_type: ChannelType::Webhook, project, url, host, queue, delivered_at, last_error }
}

/// A warning about a service of the project, or about the cluster.
pub fn alert(subject: &str, project: Option<ProjectName>) -> Alert {
    let [summary, cause, next, command] =
        ["is in trouble", "has a cause", "goes on", "explains"].map(|rest| format!("{subject} {rest}"));
    let (kind, severity, subject) = (AlertKind::NoReadyTask, Severity::Warning, subject.to_owned());
    Alert { kind, severity, subject, project, summary, cause, next, command, affected: BTreeMap::new() }
}

pub(super) fn alerts(draw: &Draw<'_>) -> Command {
    let (all, project) = (draw.state.alerts(), draw.maybe(400, || draw.project()));
    let change = match (draw.range(0, 11), draw.known(all.channels.iter())) {
        (0 | 1, _) | (_, None) => {
            let channel_type = draw.one(&[ChannelType::Webhook, ChannelType::Email, ChannelType::Heartbeat]);
            let channel = Box::new(AlertChannel { channel_type, ..channel(draw.blob(), project) });
            AlertChange::PutChannel { name: draw.word(&["ops", "pager"]), channel, replace: draw.flip() }
        }
        (2, Some((name, _))) => AlertChange::RemoveChannel { name: name.clone() },
        (3, _) => {
            AlertChange::Silence { subject: draw.word(&["", "shop", "shop/web", "node1"]), for_ms: draw.number(60_000) }
        }
        (4..7, Some((name, channel))) => {
            let through =
                draw.known(channel.queue.iter().map(|queued| queued.number)).unwrap_or_else(|| draw.number(9));
            AlertChange::Delivered {
                name: name.clone(),
                through,
                error: draw.maybe(400, || draw.text()).unwrap_or_default(),
            }
        }
        // More than a channel's queue holds.
        (7, _) if draw.chance(200) => {
            AlertChange::Track((0..250).map(|n| fire(n, draw.maybe(900, || draw.project()))).collect())
        }
        (7..9, _) => AlertChange::Track(vec![fire(draw.range(0, 3), project)]),
        _ => {
            let key = draw.known(all.tracked.keys()).cloned().unwrap_or_else(|| draw.text());
            AlertChange::Track(vec![(key, draw.one(&[AlertStep::Begin, AlertStep::Fade, AlertStep::End]))])
        }
    };
    Command::ChangeAlerts { change }
}

fn fire(number: u64, project: Option<ProjectName>) -> (String, AlertStep) {
    let subject = project.as_ref().map_or(format!("host{number}"), |project| format!("{project}/s{number}"));
    (format!("made-up/{subject}"), AlertStep::Fire(Arc::new(alert(&subject, project))))
}

pub(super) fn export(draw: &Draw<'_>) -> Command {
    let (name, change) = match (draw.range(0, 4), draw.known(draw.state.exports())) {
        (0, Some((name, _))) => (name.clone(), ExportChange::Remove),
        (1 | 2, Some((name, known))) => {
            let status = ExportStatus { since: known.settings.since, problem: draw.text(), ..ExportStatus::default() };
            (
                name.clone(),
                ExportChange::Progress(EventProgress { through: draw.range(0, draw.state.events_made()), status }),
            )
        }
        _ => {
            let settings = Export {
                receiver: draw.blob(),
                signals: Signal::ALL.into_iter().filter(|_| draw.flip()).collect(),
                project: draw.maybe(300, || draw.project()),
                excluded: draw.maybe(300, || draw.service()).into_iter().collect(),
                sample_ppm: draw.range(0, 1_000_000) as u32,
                multiline: draw.flip(),
                since: Wall(0),
                widened: Wall(0),
            };
            let origin = "https://otlp.example.com".to_owned();
            (draw.word(&["logs", "traces"]), ExportChange::Put { settings, origin, replace: draw.flip() })
        }
    };
    Command::ChangeExport { name, change: Box::new(change) }
}

/// A variable that the backup lacks, for a project that runs.
pub(super) fn late_variable(state: &State) -> Vec<Command> {
    let set = [("LATE".to_owned(), StoredValue::Plain(state.revision().to_string()))].into();
    let change = SettingsChange::Variables(VariablesChange { set, ..VariablesChange::default() });
    let project = state.tasks().next().map(|task| task.service.project.clone());
    Vec::from_iter(project.map(|project| Command::ChangeSettings { project: Some(project), change }))
}

pub(super) fn confirmations(state: &State) -> Vec<Command> {
    let unconfirmed = state.projects().filter(|project| unconfirmed_values(state, &project.name).is_some());
    let owners = unconfirmed.map(|project| Some(state.settings_owner(&project.name).clone()));
    owners.map(|project| Command::ChangeSettings { project, change: SettingsChange::ConfirmVariables }).collect()
}
