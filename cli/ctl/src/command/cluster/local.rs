//! `ctl cluster init` creates a cluster on this host; `ctl cluster join` adds this host to one.
//!
//! Only the join command goes to stdout. Running either again starts what is stopped and changes the flags that are
//! given, while containers keep running.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use proto::hint::CommandLine;
use proto::join_token::{JoinToken, TokenKind};
use proto::needs::Permission;
use proto::peer::{AGENTS_PORT, with_port};
use proto::{command, v1};

use super::host_programs::{
    READY_WITHIN, ServerPlan, UnitChange, agent_flags, called, checked_host, listen_address, local_ctl,
    prepare_backups, save_flags, save_token, start, start_both,
};
use super::restore;
use crate::args::{ClusterInitArgs, ClusterJoinArgs, HostArgs};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::host::layout::{JOINED_AS_SERVER, Layout, Role, ServerLocation, next_line};
use crate::host::processes::{self, Launch};
use crate::host::supervisor::Supervisor;
use crate::host::survey::is_own;
use crate::host::{agent_files, files, saved_flags};
use crate::output::style::{DIM, paint};
use crate::session::Session;
use crate::token_text;

/// For a node that the cluster knows already. Long enough for an election.
const SESSION_WITHIN: Duration = Duration::from_secs(20);
const TOKEN_VALID: Duration = Duration::from_secs(3_600);

pub async fn init(session: &mut Session, args: &ClusterInitArgs) -> Result<Exit, Failure> {
    if !args.source.from.is_empty() {
        return Err(Failure::usage("--from works only when you set up a remote host")
            .hint("specify the host: `ctl cluster init USER@HOST --from ...`"));
    }
    let host = checked_host(session, &args.host).await?;
    let layout = host.layout.clone();
    let listen = listen_address(&host, args.listen, None)?;
    if args.adopt && restore::lacks_server(&layout).await {
        restore::rebuild(session, &host).await?;
    }
    let is_only_node = processes::id(&layout, Role::Server).is_none() && agent_files::is_node(&layout);
    if is_only_node || layout.server.join(JOINED_AS_SERVER).exists() {
        let dir = dir_flag(&args.host);
        let again = format!(
            "if you meant to upgrade this host, run `{}`. If you meant to start Wherry \
             again, such as after a reboot, run `{}`",
            command!("{} cluster upgrade --local {}", called(&processes::program()?), dir),
            command!("wherry cluster join SERVER {}", dir)
        );
        let failure = has_joined("a cluster", &args.host).hint(again);
        return Err(if is_only_node { restore::offer(&layout, failure) } else { failure });
    }
    let range = agent_files::endpoints(&layout).and_then(|table| table.ranges).map(|ranges| ranges.containers);
    if let Some(range) = range.filter(|range| args.range.is_some_and(|asked| asked != *range)) {
        return Err(Failure::refused(format!("this cluster uses the address range {range}, which cannot be changed")));
    }
    // Whoever creates a cluster is its admin. A host that has been a node keeps its policy, and that may be this one.
    let mut flags = args.host.clone();
    let had_it = saved_flags::earlier(&host)?.is_some_and(|earlier| earlier.allow == [Permission::Cluster.word()]);
    if flags.allow.is_empty() && (had_it && !flags.reset_flags || !agent_files::is_node(&layout)) {
        flags.allow.push(Permission::Cluster);
    }
    start_both(session, &host, &flags, ServerPlan { listen, servers: &[], token: None, range: args.range }).await?;
    if args.no_token {
        return Ok(Exit::Done);
    }
    let (client, program) = (Client::connect(&layout.api_socket()).await?, processes::program()?);
    super::settings::mention_image_checks(session, &client).await;
    let missing = client.adoption().await.ok().filter(|adoption| adoption.paused).map(|adoption| adoption.missing);
    let nodes = args.uses.max(missing.as_ref().map_or(0, |nodes| u32::try_from(nodes.len()).unwrap_or(0)));
    let (kind, uses) = args.servers.map_or(("agent", nodes), |servers| ("server", servers - 1));
    let made = client
        .call(v1::CreateTokenRequest {
            kind: kind.to_owned(),
            uses,
            valid_ms: u64::try_from(TOKEN_VALID.as_millis()).unwrap_or(u64::MAX),
            ..v1::CreateTokenRequest::default()
        })
        .await?;
    if made.address.is_empty() {
        return Err(Failure::refused("other hosts cannot join: the server here was started without --listen")
            .hint("stop the server, and run `ctl cluster init` again; its data and containers are kept"));
    }
    let ctl = local_ctl(&args.host, &layout);
    if let Some(missing) = missing {
        let first = if missing.is_empty() {
            String::new()
        } else {
            format!("run the join command below on {}, then ", missing.join(", "))
        };
        session.terminal.say(&format!("next: {first}run `{ctl} cluster adopt`"));
    }
    let times = if uses == 1 { "once".to_owned() } else { format!("{uses} times") };
    let note = format!(
        "to add a host, run the join command below on that host. The token can be used {times} and expires in one \
         hour. Create more tokens with `{}`",
        command!("{} token create {}", ctl, kind)
    );
    session.terminal.say(&paint(DIM, &note));
    let policy = "with `--allow cluster`, the cluster's admin decides which projects get host paths and other \
         privileges on the new host";
    session.terminal.say(&paint(DIM, policy));
    let dir = args.host.dir.as_ref().map(|dir| dir.display().to_string());
    session.terminal.line(&next_line(&called(&program), &made.address, &made.token, dir.as_deref()))?;
    Ok(Exit::Done)
}

fn has_joined(what: &str, host: &HostArgs) -> Failure {
    Failure::refused(format!("this host has already joined {what}")).hint(format!(
        "to remove this host from its cluster, run `{}`",
        command!("wherry cluster leave {}", dir_flag(host))
    ))
}

fn dir_flag(host: &HostArgs) -> CommandLine {
    host.dir.as_ref().map(|dir| command!("--dir {}", dir.display())).unwrap_or_default()
}

pub async fn join(session: &mut Session, args: &ClusterJoinArgs) -> Result<Exit, Failure> {
    let host = checked_host(session, &args.host).await?;
    let servers: Vec<String> = args.servers.iter().map(|server| with_port(server, AGENTS_PORT)).collect();
    let given = token_text::read_one_of(session, args.token_file.as_deref(), TokenKind::Agent, TokenKind::Server)?;
    let (given, token) = given.map(|given| (given.token, given.text)).unzip();
    let layout = host.layout.clone();
    let cluster = agent_files::identity(&layout).and_then(|identity| identity.cluster().ok());
    if given.as_ref().zip(cluster).is_some_and(|(token, cluster)| token.cluster != cluster) {
        return Err(has_joined("another cluster", &args.host).hint(
            "if that cluster has lost all its servers, run `wherry cluster init --adopt` on this host \
                 to take over the running containers",
        ));
    }
    if args.reset_server {
        // Other hardware alone proves nothing: the cluster must have turned the agent or the server away.
        let was_refused = agent_files::refusal(&layout).is_some() || layout.server.join("fenced").exists();
        restore::reset(session, &host, given.as_ref()).await?;
        if was_refused && proto::machine_file::is_in_doubt(&layout.agent) {
            Box::pin(super::leave::drop_copied_node(session, &host)).await?;
        }
    }
    let authority = agent_files::identity(&layout).and_then(|identity| identity.authority().ok());
    if given.as_ref().zip(authority).is_some_and(|(token, authority)| !token.pins(&authority)) {
        restore::forget_certificate(&layout)?;
    }
    // A server that was started by hand beside an agent of `join` is left alone, unless `--listen` addresses it.
    let is_meant = layout.server.join(JOINED_AS_SERVER).exists() || args.listen.is_some();
    let has_server = processes::id(&layout, Role::Server).is_some() && is_meant;
    if has_server || given.as_ref().is_some_and(|token| token.kind == TokenKind::Server) {
        let own = args.listen.or(args.host.advertise_ip.map(IpAddr::V4).filter(|ip| is_own(*ip)));
        let listen = listen_address(&host, own, Some(&servers[0]))?;
        let plan = ServerPlan { listen, servers: &servers, token: token.as_deref(), range: None };
        let is_new = processes::id(&layout, Role::Server).is_none();
        let outcome = start_both(session, &host, &args.host, plan).await;
        // Also if it has to wait longer for its cluster. The server that made the cluster is still started by `init`.
        let outcome_counts = outcome.as_ref().err().is_none_or(|failure| failure.exit != Exit::Refused);
        if is_new && outcome_counts && processes::id(&layout, Role::Server).is_some() {
            files::write(&layout.server.join(JOINED_AS_SERVER), &b""[..], 0o600)?;
        }
        outcome?;
        let ctl = local_ctl(&args.host, &layout);
        session.terminal.say(&format!("this host has joined as a node and a server; see `{ctl} get servers`"));
        return Ok(Exit::Done);
    }
    let token = given.as_ref().zip(token.as_deref());
    Box::pin(join_as_node(session, &host, args, servers, token)).await?;
    session.terminal.say("this host has joined; to check, run `ctl get nodes` on a server's host");
    Ok(Exit::Done)
}

/// Starts the agent, and waits until it has a session. `token` is the join token and its text.
async fn join_as_node(
    session: &mut Session,
    host: &Supervisor,
    args: &ClusterJoinArgs,
    servers: Vec<String>,
    token: Option<(&JoinToken, &str)>,
) -> Result<(), Failure> {
    let (layout, program, (given, text)) = (&host.layout, processes::program()?, token.unzip());
    if token.is_none() && !layout.agent.join("identity.json").exists() {
        return Err(Failure::usage("there is no join token, and this host has not joined the cluster yet")
            .hint("paste the whole join command, or specify a token file with --token-file"));
    }
    processes::make_dirs(layout)?;
    prepare_backups(session, host);
    // A fresh token is how a revoked or removed node comes back. The agent reads it when it starts.
    let is_accepted =
        || agent_files::identity(layout).is_some_and(|own| given.is_none_or(|token| token.id == own.token()));
    let (location, flags, was_accepted) = (ServerLocation::To(servers), agent_flags(host, &args.host)?, is_accepted());
    let change = UnitChange::begin(host, &program, |config| {
        config.set_agent(&location, &flags, text, args.host.reset_flags);
        if !host.has_server() {
            config.forbid_server();
        }
    })?;
    save_flags(session, host, &flags).await?;
    let mut words = layout.agent_words(&location, &flags);
    if !host.has_units {
        words.extend(
            token_file(session, args, layout, text)?.into_iter().flat_map(|file| ["--token-file".into(), file.into()]),
        );
        if !was_accepted {
            host.stop(Role::Agent).await?;
        }
    }
    let has_answer = async || match agent_files::session(layout) {
        _ if is_accepted() && agent_files::present_refusal(layout).is_some() => Ok(()),
        _ if !is_accepted() => Err(format!("no server at {} has accepted this host", args.servers.join(", "))),
        session => session.unwrap_or_else(|| Err("this host's agent has not connected to a server yet".to_owned())),
    };
    let steps = async {
        let mut started = [start(session, host, Role::Agent, &program, &Launch::new(words)).await?];
        let within = if was_accepted { SESSION_WITHIN } else { READY_WITHIN };
        host.until(&mut session.terminal, &mut started, within, has_answer).await?;
        let Some(why) = agent_files::present_refusal(layout) else { return Ok(()) };
        let node = processes::id(layout, Role::Agent).unwrap_or_default();
        Err(Failure::refused(why).hint(proto::machine::clone_remedy(&node, &dir_flag(&args.host))))
    };
    let outcome = steps.await.map_err(|failure| match failure.exit {
        Exit::TimedOut if is_accepted() && proto::machine_file::is_in_doubt(&layout.agent) => failure.hint(
            "the agent keeps running, and takes its node over by itself once that has been down for 90 s; `ctl get \
             nodes` shows when. If the servers' addresses have changed, join with the new addresses",
        ),
        Exit::TimedOut if is_accepted() => failure.hint(
            "the agent keeps trying to connect; if the servers' addresses have changed, join with the new addresses",
        ),
        Exit::TimedOut => failure
            .hint("check that this host can reach the server's address and port, and that the token has not expired"),
        _ => failure,
    });
    change.end(&[Role::Agent], is_accepted(), outcome)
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
