//! `ctl server restore` and `recover`, and what `cluster init --adopt` and `cluster join` do after a loss.
//!
//! Each stops this host's server, has `orchestrator` prepare its directory, and starts it again. Containers keep running.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;

use proto::command;
use proto::join_token::{JoinToken, TokenKind};
use proto::v1::{CreateTokenRequest, Snapshot};

use super::host_programs::{self, ServerPlan};
use crate::args::{ClusterAdoptArgs, RecoveryArgs, ServerRecoverArgs, ServerRestoreArgs};
use crate::client::Client;
use crate::command::delete::confirm;
use crate::exit::{Exit, Failure};
use crate::host::layout::{Layout, Role};
use crate::host::supervisor::Supervisor;
use crate::host::{agent_files, processes};
use crate::session::Session;

/// Long enough for an election.
const LEADER_WITHIN: Duration = Duration::from_secs(3);
const TOKEN_VALID_MS: u64 = 3_600_000;

/// Where the new server's state comes from.
enum Source<'a> {
    Backup {
        file: PathBuf,
        is_rehearsal: bool,
    },
    /// The server's own data, without these log entries.
    OwnLog {
        skip: &'a [u64],
    },
}

impl Source<'_> {
    /// The subcommand of `orchestrator`.
    fn words(&self) -> Vec<OsString> {
        match self {
            Source::Backup { file, is_rehearsal } => {
                ["restore".into(), file.into()].into_iter().chain(is_rehearsal.then(|| "--rehearsal".into())).collect()
            }
            Source::OwnLog { skip } => {
                let flags = skip.iter().map(|entry| format!("--skip-entry={entry}").into());
                ["recover".into()].into_iter().chain(flags).collect()
            }
        }
    }
}

pub async fn from_backup(session: &mut Session, args: &ServerRestoreArgs) -> Result<Exit, Failure> {
    let source = Source::Backup { file: session.dir.join(&args.file), is_rehearsal: args.rehearsal };
    Box::pin(run(session, source, &args.recovery)).await
}

pub async fn recover(session: &mut Session, args: &ServerRecoverArgs) -> Result<Exit, Failure> {
    Box::pin(run(session, Source::OwnLog { skip: &args.skip_entry }, &args.recovery)).await
}

async fn run(session: &mut Session, source: Source<'_>, args: &RecoveryArgs) -> Result<Exit, Failure> {
    let skips = matches!(source, Source::OwnLog { skip } if !skip.is_empty());
    let is_rehearsal = matches!(source, Source::Backup { is_rehearsal: true, .. });
    let host = host_programs::checked_host(session, &args.host).await?;
    let (layout, listen) = (host.layout.clone(), host_programs::listen_address(&host, args.listen, None)?);
    if is_rehearsal && agent_files::assignments(&layout).is_some() {
        return Err(Failure::refused("this host is a node of a cluster, which a rehearsal would take it from").hint(
            "rehearse on a new host. If this one only has an earlier rehearsal, run `wherry cluster leave` first",
        ));
    }
    if has_quorum(&layout).await {
        return Err(Failure::refused(
            "the cluster's servers are still working, so this command would split it into two clusters",
        )
        .hint(
            "if only one server is broken, replace it instead: run `ctl server remove NAME`, then `wherry \
             cluster join SERVER --reset-server --token-file FILE` on its host",
        )
        .hint("if you do want to restore the whole cluster, stop all servers first"));
    }
    let question = match (is_rehearsal, if skips { "crashing, stopped or lost" } else { "stopped or lost" }) {
        (true, _) => "Rehearse the restore on this host? It must not belong to the cluster, or ever have.".to_owned(),
        (false, others) => format!("Make this host the cluster's only server? All other servers must be {others}."),
    };
    if !args.yes && !confirm(session, &question, "nothing was changed")? {
        return Ok(Exit::Refused);
    }
    let words = source.words();
    let words = words.iter().map(OsString::as_os_str).chain(args.new_key.then_some(OsStr::new("--new-key")));
    let other_servers = prepare_server(session, &host, &Vec::from_iter(words)).await?;
    if args.new_key {
        forget_certificate(&layout)?;
    }
    host_programs::start_both(
        session,
        &host,
        &args.host,
        ServerPlan { listen, servers: &[], token: None, range: None },
    )
    .await?;
    let (client, ctl) = (Client::connect(&layout.api_socket()).await?, host_programs::local_ctl(&args.host, &layout));
    if !is_rehearsal {
        session.terminal.say(&format!(
            "this is the only server now; to add more servers, create a join token with `{ctl} token create server`"
        ));
    }
    // With a new authority no other node gets in by itself, and in a rehearsal none is meant to.
    let timeout = if args.new_key || is_rehearsal { Duration::ZERO } else { args.timeout };
    let adopted = super::adopt::with(
        session,
        &client,
        &ctl,
        &ClusterAdoptArgs { dry_run: false, force: is_rehearsal, yes: args.yes, timeout },
    )
    .await;
    if is_rehearsal && adopted.is_ok() {
        session.terminal.say(
            "this cluster is a rehearsal: it sends no alerts, and starts no scheduled jobs or backups. The other \
             nodes belong to production, so do not connect them here",
        );
    }
    // The other hosts are not lost, so they can return at once. That also helps if their nodes have not reported.
    if skips && !other_servers.is_empty() {
        print_rejoin(session, &client, args, &other_servers).await?;
    }
    adopted
}

async fn print_rejoin(
    session: &mut Session,
    client: &Client,
    args: &RecoveryArgs,
    hosts: &[String],
) -> Result<(), Failure> {
    let uses = u32::try_from(hosts.len()).unwrap_or(u32::MAX);
    let asked = CreateTokenRequest { kind: "server".to_owned(), uses, valid_ms: TOKEN_VALID_MS, ..Default::default() };
    let made = client.call(asked).await?;
    session.terminal.say(&format!(
        "next: run this command within an hour on each host of the other servers ({})",
        hosts.join(", ")
    ));
    let dir = args.host.dir.as_ref().map(|dir| command!("--dir {}", dir.display())).unwrap_or_default();
    let program = host_programs::called(&processes::program()?);
    let line = command!("WHERRY_TOKEN={} {} cluster join {} --reset-server {}", made.token, program, made.address, dir);
    Ok(session.terminal.line(&line.to_string())?)
}

/// What this host's server answers, if its cluster has a leader.
async fn led_cluster(layout: &Layout) -> Option<Snapshot> {
    let client = Client::connect(&layout.api_socket()).await.ok()?;
    tokio::time::timeout(LEADER_WITHIN, client.snapshot("", 0)).await.ok()?.ok()
}

/// A server that systemd restarts after the loss of its directory founds such a cluster. The old nodes refuse it.
fn is_blank(cluster: &Snapshot) -> bool {
    cluster.nodes.is_empty() && cluster.projects.is_empty() && cluster.servers.len() <= 1
}

async fn has_quorum(layout: &Layout) -> bool {
    led_cluster(layout).await.is_some_and(|cluster| !is_blank(&cluster))
}

/// Whether this host has no server whose data are worth keeping.
pub(super) async fn lacks_server(layout: &Layout) -> bool {
    processes::id(layout, Role::Server).is_none() || led_cluster(layout).await.is_some_and(|cluster| is_blank(&cluster))
}

/// What `cluster init` offers on a node without a server.
pub(super) fn offer(layout: &Layout, failure: Failure) -> Failure {
    let Some(set) = agent_files::assignments(layout) else { return failure };
    failure.lines(set.tasks.values().map(|task| format!("this host has task {}.{}", task.service, task.slot))).hint(
        "only if all of the cluster's servers are lost: restore a backup with `wherry server restore FILE`. \
         Without a backup, add --adopt to this command to take over the running containers",
    )
}

/// For `cluster init --adopt`: prepares a server with the id and the ranges of this node's cluster.
pub(super) async fn rebuild(session: &mut Session, host: &Supervisor) -> Result<(), Failure> {
    let layout = host.layout.clone();
    let known = agent_files::assignments(&layout).zip(agent_files::endpoints(&layout).and_then(|table| table.ranges));
    let (set, ranges) = known.ok_or_else(|| {
        Failure::refused("this host has no record of a cluster to adopt")
            .hint("run this command on a host that was a node of the lost cluster")
    })?;
    let words =
        ["rebuild".to_owned(), set.cluster.to_string(), ranges.containers.to_string(), ranges.services.to_string()];
    prepare_server(session, host, &words.each_ref().map(OsStr::new)).await?;
    forget_certificate(&layout)
}

/// For `cluster join --reset-server`.
pub(super) async fn reset(session: &mut Session, host: &Supervisor, token: Option<&JoinToken>) -> Result<(), Failure> {
    if token.is_none_or(|token| token.kind != TokenKind::Server) {
        return Err(Failure::usage("--reset-server needs a server's join token")
            .hint("create the token with `ctl token create server`"));
    }
    if has_quorum(&host.layout).await {
        return Err(Failure::refused("cannot reset the server: this host's server is still working")
            .hint("first remove the server from the cluster with `ctl server remove NAME`"));
    }
    prepare_server(session, host, &["reset".as_ref()]).await.map(drop)
}

/// Moves the agent's certificate aside, after the cluster got another authority. Its key and id stay.
pub(super) fn forget_certificate(layout: &Layout) -> Result<(), Failure> {
    let path = layout.agent.join("identity.json");
    match std::fs::rename(&path, path.with_extension("old")) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
            Err(Failure::refused(format!("cannot move {} aside: {e}", path.display())))
        }
        _ => Ok(()),
    }
}

/// Returns the hosts of the servers that a recovery has replaced.
async fn prepare_server(session: &mut Session, host: &Supervisor, words: &[&OsStr]) -> Result<Vec<String>, Failure> {
    let layout = host.layout.clone();
    // Everything in the server's directory is moved aside.
    let (dir, is_chosen) = (layout.server.display(), host.is_chosen_by_user(&layout.server));
    if let Some(inside) = [&layout.agent, &layout.key].into_iter().find(|path| path.starts_with(&layout.server)) {
        return Err(Failure::refused(format!(
            "cannot empty the server's directory {dir}: it has {}",
            inside.display()
        ))
        .hint("give the server a directory of its own with WHERRY_DATA_DIR"));
    }
    host.stop(Role::Server).await?;
    let said = processes::prepare_server(&layout, words)
        .map_err(|failure| failure.hint("no server is running on this host now; fix the error above, and try again"))?;
    session.terminal.notes(said.notes.lines());
    session.terminal.notes(is_chosen.then(|| {
        format!("if you had files of your own in {dir}, they are among the previous data; move them out first")
    }));
    Ok(said.other_servers)
}
