//! `ctl cluster init` creates a cluster on this host; `ctl cluster join` adds this host to one.
//!
//! Only the join command goes to stdout. Running either again starts what is stopped and upgrades to this executable,
//! while containers keep running.

use std::net::{IpAddr, UdpSocket};
use std::path::PathBuf;
use std::time::Duration;

use proto::join_token::TokenKind;
use proto::needs::Permission;
use proto::peer::{AGENTS_PORT, StoredIdentity, with_port};
use proto::v1;

use super::host_programs::{
    Mode, READY_WITHIN, agent_flags, agent_options, called, check, default_address, installed, local_ctl, mode,
    own_address, report_start, save_token, start_both,
};
use super::restore;
use crate::args::{ClusterInitArgs, ClusterJoinArgs, HostArgs};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::host::layout::{Layout, Role, ServerLocation, next_line};
use crate::host::processes::{self};
use crate::host::{agent_files, saved_flags, units};
use crate::output::style::{DIM, paint};
use crate::session::Session;
use crate::token_text;

const TOKEN_VALID: Duration = Duration::from_secs(3_600);
/// In the server's directory: `join` started this server, and does again without a token.
const JOINED_AS_SERVER: &str = "joined-as-server";

pub async fn init(session: &mut Session, args: &ClusterInitArgs) -> Result<Exit, Failure> {
    check(&args.host).await?;
    let mode = mode(session, args.host.dir.as_deref());
    let layout = mode.layout();
    if args.adopt && restore::lacks_server(&layout).await {
        restore::rebuild(session, &mode).await?;
    }
    let is_node = agent_identity(&layout).is_some() || agent_files::assignments(&layout).is_some();
    let is_only_node = processes::id(&layout, Role::Server).is_none() && is_node;
    if is_only_node || layout.server.join(JOINED_AS_SERVER).exists() {
        let again = format!("`wherry cluster join SERVER{}` starts or upgrades it", dir_flag(&args.host));
        let failure = has_joined("a cluster", &args.host).hint(again);
        return Err(if is_only_node { restore::offer(&layout, failure) } else { failure });
    }
    let listen = default_address(args.listen)?;
    // Whoever creates a cluster is its admin. A host that has been a node keeps its policy, and that may be this one.
    let mut host = args.host.clone();
    let had_it = match saved_flags::read(&layout) {
        Some(earlier) => earlier.allow == [Permission::Cluster.word()] && !host.reset_flags,
        None => host.dir.is_none() && units::allows_only(Permission::Cluster.word()),
    };
    if host.allow.is_empty() && (had_it || processes::id(&layout, Role::Agent).is_none()) {
        host.allow.push(Permission::Cluster);
    }
    let program = start_both(session, &host, listen, &[], None).await?;
    let client = Client::connect(&layout.api_socket()).await?;
    let missing = client.adoption().await.ok().filter(|adoption| adoption.paused).map(|adoption| adoption.missing);
    let nodes = args.uses.max(missing.as_ref().map_or(0, |nodes| u32::try_from(nodes.len()).unwrap_or(0)));
    let (kind, uses) = args.servers.map_or(("agent", nodes), |servers| ("server", servers - 1));
    let made = client
        .create_token(v1::CreateTokenRequest {
            kind: kind.to_owned(),
            uses,
            valid_ms: u64::try_from(TOKEN_VALID.as_millis()).unwrap_or(u64::MAX),
            ..v1::CreateTokenRequest::default()
        })
        .await?;
    if made.address.is_empty() {
        return Err(Failure::refused("other hosts cannot join: the server here was started without --listen")
            .hint("stop it, and run `ctl cluster init` again; its data and containers stay"));
    }
    let ctl = local_ctl(&args.host, &layout);
    if let Some(missing) = missing {
        let first =
            if missing.is_empty() { String::new() } else { format!("join {} again, then ", missing.join(", ")) };
        session.terminal.say(&format!("next: {first}run `{ctl} cluster adopt`"));
    }
    let times = if uses == 1 { "once".to_owned() } else { format!("{uses} times") };
    let note =
        format!("the next host pastes this line, {times}, within the hour; `{ctl} token create {kind}` makes more");
    session.terminal.say(&paint(DIM, &note));
    let policy =
        "with `--allow cluster`, the cluster's admin decides which projects get host paths and other privileges there";
    session.terminal.say(&paint(DIM, policy));
    let dir = args.host.dir.as_ref().map(|dir| dir.display().to_string());
    session.terminal.line(&next_line(&called(&program), &made.address, &made.token, dir.as_deref()))?;
    Ok(Exit::Done)
}

fn agent_identity(layout: &Layout) -> Option<StoredIdentity> {
    StoredIdentity::read(&std::fs::read(layout.agent.join("identity.json")).ok()?).ok()
}

fn has_joined(what: &str, host: &HostArgs) -> Failure {
    Failure::refused(format!("this host has already joined {what}"))
        .hint(format!("`wherry cluster leave{}` takes it out", dir_flag(host)))
}

fn dir_flag(host: &HostArgs) -> String {
    host.dir.as_ref().map(|dir| format!(" --dir {}", dir.display())).unwrap_or_default()
}

pub async fn join(session: &mut Session, args: &ClusterJoinArgs) -> Result<Exit, Failure> {
    check(&args.host).await?;
    let servers: Vec<String> = args.servers.iter().map(|server| with_port(server, AGENTS_PORT)).collect();
    let given = token_text::read_one_of(session, args.token_file.as_deref(), TokenKind::Agent, TokenKind::Server)?;
    let (given, token) = given.map(|given| (given.token, given.text)).unzip();
    let mode = mode(session, args.host.dir.as_deref());
    let layout = mode.layout();
    let cluster = agent_identity(&layout).and_then(|identity| identity.cluster().ok());
    if given.as_ref().zip(cluster).is_some_and(|(token, cluster)| token.cluster != cluster) {
        return Err(has_joined("another cluster", &args.host)
            .hint("if that one has lost all servers, `wherry cluster init --adopt` here keeps what runs"));
    }
    if args.reset_server {
        restore::reset(session, &mode, given.as_ref()).await?;
    }
    let authority = agent_identity(&layout).and_then(|identity| identity.authority().ok());
    if given.as_ref().zip(authority).is_some_and(|(token, authority)| !token.pins(&authority)) {
        restore::forget_certificate(&layout)?;
    }
    // A server that was started by hand beside an agent of `join` is left alone.
    let has_server = processes::id(&layout, Role::Server).is_some() && layout.server.join(JOINED_AS_SERVER).exists();
    if has_server || given.as_ref().is_some_and(|token| token.kind == TokenKind::Server) {
        let is_own = |ip: &IpAddr| UdpSocket::bind((*ip, 0)).is_ok();
        let listen = own_address(args.listen.or(args.host.advertise_ip.map(IpAddr::V4).filter(is_own)), &servers[0])?;
        start_both(session, &args.host, listen, &servers, token.as_deref()).await?;
        std::fs::write(layout.server.join(JOINED_AS_SERVER), "")
            .map_err(|e| Failure::refused(format!("cannot write to {}: {e}", layout.server.display())))?;
        let ctl = local_ctl(&args.host, &layout);
        session.terminal.say(&format!("this host has joined as a node and a server; see `{ctl} get servers`"));
        return Ok(Exit::Done);
    }
    let (location, words) = (ServerLocation::To(servers), agent_options(&args.host));
    match mode {
        Mode::Units => {
            installed()?;
            processes::write(&units::files(None, &location, &words, token.as_deref()))?;
            processes::enable(&units::units(&[Role::Agent]))?;
            session.terminal.say("the agent runs; `ctl get nodes` on a server's host shows it");
        }
        Mode::Processes(layout) => {
            let program = processes::program()?;
            processes::make_dirs(&layout)?;
            let identity = layout.agent.join("identity.json");
            if token.is_none() && !identity.exists() {
                return Err(Failure::usage("there is no join token, and this host has not joined the cluster yet")
                    .hint("paste the whole line, or name a file with --token-file"));
            }
            // A fresh token is how a revoked or removed node comes back. The agent reads it when it starts.
            let is_accepted = || {
                agent_identity(&layout).is_some_and(|own| given.as_ref().is_none_or(|token| token.id == own.token()))
            };
            let mut line = layout.agent_words(&location, &agent_flags(&layout, &args.host).await?);
            if !is_accepted() {
                processes::end(&layout, Role::Agent).await?;
            }
            if let Some(file) = token_file(session, args, &layout, token.as_deref())? {
                line.extend(["--token-file".into(), file.into()]);
            }
            let begun = processes::begin(&layout, Role::Agent, &program, &line).await?;
            report_start(session, "agent", &begun, &layout, Role::Agent);
            let known = async || if is_accepted() { Ok(()) } else { Err("no server has accepted it".to_owned()) };
            processes::until(&layout, &mut [(Role::Agent, begun)], READY_WITHIN, "joining the cluster", known).await?;
            session.terminal.say("this host has joined; `ctl get nodes` on a server's host shows it");
        }
    }
    Ok(Exit::Done)
}

/// The token file to pass to the agent, which rereads it to pick up a new token. A token that is in no file is saved
/// in the agent's data directory with mode 0600.
fn token_file(
    session: &Session,
    args: &ClusterJoinArgs,
    layout: &Layout,
    token: Option<&str>,
) -> Result<Option<PathBuf>, Failure> {
    match (&args.token_file, token) {
        (Some(file), _) if file.as_os_str() != token_text::STDIN => Ok(Some(session.dir.join(file))),
        _ => token.map(|token| save_token(&layout.agent, token)).transpose(),
    }
}
