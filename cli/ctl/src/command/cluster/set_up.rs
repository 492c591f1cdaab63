//! `ctl cluster init USER@HOST` and `ctl cluster add`: set hosts up over SSH.
//!
//! Both can be repeated. A host that is in a cluster already keeps its program: `cluster upgrade` replaces that, with a
//! backup and a way back.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use proto::compat::causes::is_about_restic;
use proto::join_token::{JoinToken, TokenKind};
use proto::peer::{OPERATORS_PORT, with_port};
use proto::states::{NodeState, ServerState};
use proto::{command, v1};

use crate::args::{ClusterAddArgs, ClusterInitArgs, HostArgs};
use crate::client::Client;
use crate::context::Contexts;
use crate::exit::{Exit, Failure};
use crate::host_report::HostReport;
use crate::remote::address_book::{Address, AddressBook};
use crate::remote::host::RemoteHost;
use crate::remote::programs::Programs;
use crate::session::Session;

const TOKEN_VALID_MS: u64 = 600_000;
const READY_WITHIN: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);

pub async fn init(session: &mut Session, destination: &str, args: &ClusterInitArgs) -> Result<Exit, Failure> {
    let (contexts, programs) = (Contexts::of(&session.places), Programs::load(&args.source, &session.dir)?);
    let name = session.target.context.clone().unwrap_or_else(|| context_name(destination));
    name.parse::<proto::id::ProjectName>().map_err(|_| {
        Failure::usage(format!("`{name}` is not a valid context name")).hint("choose a name with --context NAME")
    })?;
    let mut host =
        RemoteHost::reach(session, address(destination, &args.host), &programs, &check_flags(&args.host, true))?;
    if !host.report.is_member() && contexts.names().contains(&name) {
        return Err(Failure::refused(format!(
            "context {name} already exists for another cluster, so it cannot be used for a new cluster on \
             {destination}"
        ))
        .hint(format!(
            "choose another name with --context NAME, or run `{}`",
            command!("ctl context remove {}", name)
        )));
    }
    if host.report.is_member() && host.report.server.is_none() {
        return Err(Failure::refused(format!(
            "{destination} is already a node of a cluster, but is not one of its servers"
        ))
        .hint("to connect ctl to that cluster, run this command again with a server's USER@HOST"));
    }
    host.repair(session, args.yes)?;
    let mut flags = host_flags(&args.host);
    flags.extend(args.range.map(|range| format!("--range={range}")));
    let listen = args.listen.filter(|_| is_typed("--listen"));
    if !host.runs_all() || !flags.is_empty() || listen.is_some() {
        // The address by which this machine has reached the host is one that it can reach.
        let of_ssh = host.ssh.address.filter(|ip| ip.is_ipv4() && !ip.is_loopback() && host.report.listen.is_none());
        flags.extend(listen.or(of_ssh).map(|ip| format!("--listen={ip}")));
        let program = install(session, &host)?;
        flags.extend(keep_flags(&host.report, &args.host));
        flags.extend((!host.report.keeps_early_program()).then(|| "--no-token".to_owned()));
        session.terminal.say(&format!("{destination}: starting the server and the agent"));
        host.change(&program, &["cluster", "init"], &flags, "")?;
        host.look()?;
    }
    let client = make_context(session, &host, &name).await?;
    remember(session, &client, &host).await?;
    contexts.choose(&name)?;
    super::settings::mention_image_checks(session, &client).await;
    session
        .terminal
        .line(&format!("the cluster on {destination} is ready; ctl now uses it by default, as context {name}"))?;
    session.terminal.say(
        "next: deploy with `ctl apply`. To survive the loss of a host, add two servers with `ctl \
         cluster add USER@HOST USER@HOST --server`",
    );
    Ok(Exit::Done)
}

/// `root@web1.example.com` becomes `web1-example-com`.
fn context_name(destination: &str) -> String {
    let host = destination.rsplit(['@', '/']).next().unwrap_or_default().to_lowercase();
    Vec::from_iter(host.split(|c: char| !c.is_ascii_alphanumeric()).filter(|part| !part.is_empty())).join("-")
}

/// Makes this user an admin of the host's cluster, unless the context works for it already.
async fn make_context(session: &mut Session, host: &RemoteHost, name: &str) -> Result<Client, Failure> {
    let contexts = Contexts::of(&session.places);
    let open = async || Ok::<_, Failure>(Client::remote(name, &contexts.open(name).await?, contexts.clone()).await?);
    if let Ok(client) = open().await
        && let Ok(snapshot) = client.snapshot("", 0).await
        && snapshot.servers.iter().any(|server| Some(&server.id) == host.report.server.as_ref())
    {
        return Ok(client);
    }
    let list = command!("{} operator list -o name --socket {}", host.copy(), host.report.socket).to_string();
    let taken = host.ssh.ok("listing the operators", &list, std::io::empty())?.out;
    let user = crate::founder::name(&session.env, &Vec::from_iter(taken.lines()));
    let flag = user.map(|user| command!("--name {}", user)).unwrap_or_default();
    let script = command!(
        "{} token create operator --role admin --expires 10m --socket {} {}",
        host.copy(),
        host.report.socket,
        flag
    )
    .to_string();
    let text = host.ssh.ok("creating a token for this machine", &script, std::io::empty())?.out;
    let token = JoinToken::read(&text, TokenKind::Operator).map_err(|error| Failure::refused(error.to_string()))?;
    // Behind NAT only ssh's name leads to the host; through a jump host or a tunnel only the host's own address may.
    let as_address = |name: String| match name.parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, OPERATORS_PORT).to_string(),
        Err(_) => with_port(&name, OPERATORS_PORT),
    };
    let mut servers = Vec::from_iter(
        host.ssh.host_name().into_iter().chain(host.report.listen.map(|ip| ip.to_string())).map(as_address),
    );
    servers.dedup();
    contexts.join(name, servers.clone(), &token).await.map_err(|failure| match failure.exit {
        Exit::Unreachable => failure.hint(format!(
            "the cluster is running, but this machine cannot reach {}; open that port on the host and in \
             your provider's firewall, then run this command again",
            servers.join(" or ")
        )),
        _ => failure,
    })?;
    open().await
}

pub async fn add(session: &mut Session, args: &ClusterAddArgs) -> Result<Exit, Failure> {
    if args.hosts.len() > 1 && (args.listen.is_some() || args.host.advertise_ip.is_some()) {
        return Err(Failure::usage("--listen and --advertise-ip can be used with only one host at a time")
            .hint("add the hosts one by one"));
    }
    let (client, programs) = (session.client().await?, Programs::load(&args.source, &session.dir)?);
    // Only an admin may list them, and only an admin may make one.
    client.tokens().await?;
    let snapshot = client.snapshot("", 0).await?;
    let servers =
        Vec::from_iter(snapshot.servers.iter().map(|server| &*server.address).filter(|at| !at.is_empty())).join(",");
    if servers.is_empty() {
        return Err(Failure::refused(
            "other hosts cannot join this cluster: its server does not listen on a network address",
        )
        .hint(
            "create a cluster that hosts can join with `ctl cluster init USER@HOST`, or select \
                 another cluster with `--context NAME`",
        ));
    }
    let mut hosts: Vec<RemoteHost> = Vec::new();
    for destination in &args.hosts {
        let flags = check_flags(&args.host, args.server);
        hosts.push(RemoteHost::reach(session, address(destination, &args.host), &programs, &flags)?);
    }
    for host in &mut hosts {
        host.repair(session, args.yes)?;
    }
    for host in &mut hosts {
        join(session, &client, host, &servers, args).await?;
        remember(session, &client, host).await?;
        let node = until_ready(&client, host, args.server).await?;
        let (name, kind) = (
            node.info.unwrap_or_default().hostname,
            if host.report.server.is_some() { "a node and a server" } else { "a node" },
        );
        session.terminal.line(&format!("{} has joined as {kind}, named {name}", host.name()))?;
        session.terminal.notes(Some(node.reason).filter(|reason| !reason.is_empty()));
    }
    session.terminal.say(&format!("`{0} get nodes` shows all hosts, and `{0} doctor` checks them", session.ctl()));
    Ok(Exit::Done)
}

async fn join(
    session: &mut Session,
    client: &Client,
    host: &mut RemoteHost,
    servers: &str,
    args: &ClusterAddArgs,
) -> Result<(), Failure> {
    let snapshot = client.snapshot("", 0).await?;
    let is_up = host.node_in(&snapshot).is_some_and(|node| node.state() != Some(NodeState::Down));
    let is_server = host.server_in(&snapshot).is_some();
    let mut flags = host_flags(&args.host);
    flags.extend(args.listen.map(|ip| format!("--listen={ip}")));
    let is_in = is_up && host.runs_all() && (is_server || !args.server);
    if is_in && flags.is_empty() {
        return Ok(());
    }
    if host.report.server.is_some() && !is_server {
        return Err(Failure::refused(format!("{} has a server that does not belong to this cluster", host.name()))
            .hint(
                "to remove that host from its current cluster, run `wherry cluster leave` on it; this \
                 deletes its containers",
            ));
    }
    if !host.report.is_member() && !is_typed("--allow") {
        flags.push("--allow=cluster".to_owned());
    }
    flags.extend(keep_flags(&host.report, &args.host));
    let program = install(session, host)?;
    session.terminal.say(&format!("{}: joining", host.name()));
    // Also for a server that has one: with its token, `join` starts both programs.
    let kind = if args.server || is_server { "server" } else { "agent" };
    let asked =
        v1::CreateTokenRequest { kind: kind.to_owned(), uses: 1, valid_ms: TOKEN_VALID_MS, ..Default::default() };
    let made = client.call(asked).await?;
    let joined = host.change(&program, &["cluster", "join", servers, "--token-file=-"], &flags, &made.token);
    if joined.is_err() || is_server {
        // It expires by itself if this fails.
        let _ = client.call(v1::RevokeTokenRequest { request: None, id: made.id.clone() }).await;
    }
    joined.and_then(|_| host.look())
}

/// Installs the copy, unless the host is a member with a program. Returns the program to run.
fn install(session: &mut Session, host: &RemoteHost) -> Result<String, Failure> {
    if !host.report.is_member() || !host.report.is_installed {
        let said = host.change(&host.copy(), &["cluster", "install"], &[], "")?.err;
        for line in said.lines().filter(|line| is_about_restic(line)) {
            session.terminal.say(&format!("{}: {line}", host.name()));
        }
    }
    Ok(host.report.program.clone())
}

async fn remember(session: &Session, client: &Client, host: &RemoteHost) -> Result<(), Failure> {
    let book = AddressBook::of(&session.places, &client.version().await?.hello.unwrap_or_default().cluster);
    host.id().map_or(Ok(()), |id| book.add(id, &host.address))
}

/// Waits until the cluster sees the host's node with its Docker Engine, and if `with_server`, its server.
async fn until_ready(client: &Client, host: &RemoteHost, with_server: bool) -> Result<v1::Node, Failure> {
    let end = tokio::time::Instant::now() + READY_WITHIN;
    loop {
        let snapshot = client.snapshot("", 0).await?;
        let knows_engine = |node: &&v1::Node| node.info.as_ref().is_some_and(|info| !info.engine_version.is_empty());
        let node = host.node_in(&snapshot).filter(knows_engine).filter(|node| node.state() != Some(NodeState::Down));
        match node.filter(|_| {
            !with_server || host.server_in(&snapshot).is_some_and(|server| server.state() == Some(ServerState::Ready))
        }) {
            Some(node) => return Ok(node.clone()),
            None if tokio::time::Instant::now() < end => tokio::time::sleep(POLL).await,
            None => {
                return Err(Failure::new(Exit::TimedOut, format!("{} has joined, but is not ready", host.name()))
                    .hint("run `ctl doctor` to see why"));
            }
        }
    }
}

fn address(destination: &str, args: &HostArgs) -> Address {
    Address {
        destination: destination.to_owned(),
        dir: args.dir.as_ref().map(|dir| dir.to_string_lossy().into_owned()),
    }
}

/// Flags that have a variable count only if they are typed: `DOCKER_HOST` on this machine says nothing about a host.
fn is_typed(flag: &str) -> bool {
    std::env::args_os().any(|word| word.to_string_lossy().split('=').next() == Some(flag))
}

/// The flags that both the checks and the host commands take.
fn check_flags(args: &HostArgs, is_server: bool) -> Vec<String> {
    let docker = args.docker.iter().filter(|_| is_typed("--docker")).map(|docker| format!("--docker={docker}"));
    let port = args.wireguard_port.map(|port| format!("--wireguard-port={port}"));
    docker.chain(port).chain(is_server.then(|| "--server".to_owned())).collect()
}

/// Without systemd, a host whose agent is stopped would forget its permissions and labels.
fn keep_flags(report: &HostReport, args: &HostArgs) -> Option<String> {
    (!args.reset_flags && !report.keeps_early_program()).then(|| "--keep-flags".to_owned())
}

fn host_flags(args: &HostArgs) -> Vec<String> {
    let mut flags = check_flags(args, false);
    for (flag, permissions) in [("--allow", &args.allow), ("--deny", &args.deny)] {
        flags.extend(
            permissions.iter().filter(|_| is_typed(flag)).map(|permission| format!("{flag}={}", permission.word())),
        );
    }
    flags.extend(args.labels.iter().map(|(key, value)| format!("--label={key}={value}")));
    flags.extend(args.name.as_ref().map(|name| format!("--name={name}")));
    flags.extend(args.advertise_ip.map(|ip| format!("--advertise-ip={ip}")));
    flags.extend(args.encrypt.then(|| "--encrypt".to_owned()));
    flags.extend(args.reset_flags.then(|| "--reset-flags".to_owned()));
    flags
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_is_named_after_its_host() {
        let names = ["root@Web1.example.com", "ssh://ada@10.0.0.1:2222", "prod"].map(context_name);
        assert_eq!(names, ["web1-example-com", "10-0-0-1-2222", "prod"]);
    }
}
