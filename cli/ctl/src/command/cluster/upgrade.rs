//! `ctl cluster upgrade`: upgrades a cluster's hosts one by one over SSH. `upgrade_host` does the work on each.
//!
//! Every host is reached and checked before the first is changed. Servers go last, and their leader last of all: until
//! then the data keep their format, and every host can get its old program back.

use std::time::Duration;

use proto::finding::Level;
use proto::states::{ServerRole, ServerState};
use proto::v1;

use super::upgrade_backup;
use crate::args::ClusterUpgradeArgs;
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::remote::address_book::{Address, AddressBook};
use crate::remote::host::RemoteHost;
use crate::remote::programs::Programs;
use crate::session::Session;

const SETTLED_WITHIN: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(300);

pub async fn run(session: &mut Session, args: &ClusterUpgradeArgs) -> Result<Exit, Failure> {
    if (args.local || args.undo) && session.target.context.is_some() && !session.env.contains_key("WHERRY_CONTEXT") {
        return Err(Failure::usage("--local and --undo apply only to this machine, and cannot be used with --context")
            .hint("run the command on the host itself"));
    }
    let is_implied = !args.local && !args.undo && means_this_host(session, args);
    session.terminal.notes(is_implied.then_some(
        "only this host is upgraded; run the same command on the other hosts, or specify them as USER@HOST",
    ));
    if args.local || args.undo || is_implied {
        #[cfg(target_os = "linux")]
        return Box::pin(super::upgrade_host::run(session, args)).await;
        #[cfg(not(target_os = "linux"))]
        return Err(Failure::needs_linux());
    }
    let client = session.client().await?;
    let book = AddressBook::of(&session.places, &client.version().await?.hello.unwrap_or_default().cluster);
    let snapshot = client.snapshot("", 0).await?;
    let addresses = addresses(&book, &snapshot, args)?;
    if let Some(away) =
        snapshot.servers.iter().find(|server| server.state() != Some(ServerState::Ready)).filter(|_| !args.force)
    {
        return Err(Failure::refused(format!(
            "the server on {} is {}, so restarting another server may stop the cluster",
            away.hostname, away.state
        ))
        .hint(
            "bring that server back online first. If it is permanently lost, remove it with `ctl server \
             remove NAME`. (--force skips this check.)",
        ));
    }
    let mut hosts = reach_all(session, &book, &snapshot, addresses, args)?;
    hosts.sort_by_key(|host| host.server_in(&snapshot).map(|server| server.role() == Some(ServerRole::Leader)));
    if hosts.iter().any(|host| !host.report.is_current) && !args.no_backup {
        let file = upgrade_backup::save(Ok(client.clone()), &session.places.state).await?;
        session.terminal.say(&format!("saved the cluster's state in {}", file.display()));
    }
    let ready = ready_servers(&snapshot);
    for (at, host) in hosts.iter().enumerate() {
        let left = Vec::from_iter(hosts[at + 1..].iter().map(RemoteHost::name)).join(", ");
        let upgraded = upgrade(session, &client, host, ready).await;
        upgraded.map_err(|failure| {
            failure.lines((!left.is_empty()).then(|| format!("these hosts were not upgraded: {left}")))
        })?;
    }
    let others = members(&snapshot).into_iter().filter(|(id, _)| hosts.iter().all(|host| host.id() != Some(id)));
    let others = Vec::from_iter(others.map(|(_, name)| name));
    session.terminal.notes(
        (!others.is_empty())
            .then(|| format!("these hosts were not specified, so they were not upgraded: {}", others.join(", "))),
    );
    Ok(Exit::Done)
}

/// On a host from which no other has been set up, the bare command is about that host.
#[cfg(target_os = "linux")]
fn means_this_host(session: &Session, args: &ClusterUpgradeArgs) -> bool {
    let names_others = !args.hosts.is_empty() || !args.source.from.is_empty() || session.target.context.is_some();
    let names_others =
        names_others || crate::context::Contexts::of(&session.places).current().is_ok_and(|name| name.is_some());
    !names_others
        && !AddressBook::any_exists(&session.places)
        && super::upgrade_host::is_host(session, args.dir.as_deref())
}

#[cfg(not(target_os = "linux"))]
fn means_this_host(_: &Session, _: &ClusterUpgradeArgs) -> bool {
    false
}

/// The hosts that are named, or else those in the address book that are still in the cluster.
fn addresses(book: &AddressBook, snapshot: &v1::Snapshot, args: &ClusterUpgradeArgs) -> Result<Vec<Address>, Failure> {
    let known = book.read()?;
    let named = args.hosts.iter().map(|destination| {
        let earlier =
            known.values().find(|address| address.destination == *destination).and_then(|address| address.dir.clone());
        Address {
            destination: destination.clone(),
            dir: args.dir.as_ref().map(|dir| dir.to_string_lossy().into_owned()).or(earlier),
        }
    });
    if !args.hosts.is_empty() {
        return Ok(named.collect());
    }
    let members = members(snapshot);
    let unknown = Vec::from_iter(members.iter().filter(|(id, _)| !known.contains_key(*id)).map(|(_, name)| *name));
    if !unknown.is_empty() {
        return Err(Failure::usage(format!("ctl has no saved SSH address for {}", unknown.join(", "))).hint(
            "specify all hosts once with `ctl cluster upgrade USER@HOST...`; to upgrade only the host \
                 that you are logged in to, add --local",
        ));
    }
    Ok(members.iter().filter_map(|(id, _)| known.get(*id).cloned()).collect())
}

/// The id and name of each host: that of its node, or of its server if it has no node.
fn members(snapshot: &v1::Snapshot) -> Vec<(&str, &str)> {
    let mut members =
        Vec::from_iter(snapshot.nodes.iter().flat_map(|node| &node.info).map(|info| (&*info.id, &*info.hostname)));
    let servers = snapshot.servers.iter().map(|server| (&*server.id, &*server.hostname));
    let alone = Vec::from_iter(servers.filter(|(_, name)| members.iter().all(|(_, of_node)| of_node != name)));
    members.extend(alone);
    members
}

fn reach_all(
    session: &mut Session,
    book: &AddressBook,
    snapshot: &v1::Snapshot,
    addresses: Vec<Address>,
    args: &ClusterUpgradeArgs,
) -> Result<Vec<RemoteHost>, Failure> {
    let (programs, mut hosts) = (Programs::load(&args.source, &session.dir)?, Vec::new());
    let untouched = |failure: Failure| failure.lines(["nothing was upgraded".to_owned()]);
    for address in addresses {
        let host = RemoteHost::reach(session, address, &programs, &[])
            .map_err(|failure| untouched(failure).hint("to skip a host, specify only the other hosts"))?;
        let is_member = host.node_in(snapshot).is_some() || host.server_in(snapshot).is_some();
        let Some(id) = host.id().filter(|_| is_member) else {
            let failure = Failure::refused(format!("{} is not a host of this cluster", host.name()));
            return Err(untouched(failure).hint("if the host was set up with --dir, specify the same directory"));
        };
        book.add(id, &host.address)?;
        if host.problems().any(|finding| finding.level == Level::Error) && !args.force {
            host.show_problems(session);
            return Err(untouched(Failure::refused(format!("{} has a problem", host.name()))));
        }
        hosts.push(host);
    }
    Ok(hosts)
}

fn ready_servers(snapshot: &v1::Snapshot) -> usize {
    snapshot.servers.iter().filter(|server| server.state() == Some(ServerState::Ready)).count()
}

/// Returns when the leader sees the new version, and `ready` servers are ready again.
async fn upgrade(session: &mut Session, client: &Client, host: &RemoteHost, ready: usize) -> Result<(), Failure> {
    let version = &host.report.version;
    if !host.report.is_current {
        session.terminal.say(&format!("{}: upgrading", host.name()));
    }
    let answer = host.host_command(&host.copy(), &["cluster", "upgrade", "--local", "--no-backup"], &[], "")?;
    if answer.code != 0 {
        let exit = if answer.code == i32::from(Exit::RolledBack.code()) { Exit::RolledBack } else { Exit::Refused };
        return Err(Failure { exit, ..host.ssh.failure("the upgrade", &answer) });
    }
    let is_settled = |snapshot: v1::Snapshot| {
        let mut agent = host.node_in(&snapshot).into_iter().flat_map(|node| &node.info).map(|info| &info.agent_version);
        let is_new = agent.all(|its| its == version)
            && host.server_in(&snapshot).is_none_or(|server| server.version == *version);
        is_new && ready_servers(&snapshot) >= ready
    };
    let end = tokio::time::Instant::now() + SETTLED_WITHIN;
    while !client.snapshot("", 0).await.is_ok_and(&is_settled) {
        if tokio::time::Instant::now() >= end {
            return Err(Failure::new(
                Exit::TimedOut,
                format!(
                    "{} was upgraded to wherry {version}, but the cluster has not confirmed in time \
                     that the host is working",
                    host.name()
                ),
            )
            .hint("run `ctl doctor` to see why; to roll back, run `wherry cluster upgrade --undo` on that host"));
        }
        tokio::time::sleep(POLL).await;
    }
    let how = if host.report.is_current { "already" } else { "now" };
    Ok(session.terminal.line(&format!("{} {how} has wherry {version}", host.name()))?)
}
