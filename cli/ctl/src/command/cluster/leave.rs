//! `ctl cluster leave`: takes this host out of its cluster. Docker's volumes stay.
//!
//! The data go last, so that a run that fails can be repeated.

use std::io::ErrorKind;

use proto::assignment::Desired;
use proto::command;
use proto::states::ServerRole;
use proto::v1;

use super::host_programs::supervisor;
use crate::args::ClusterLeaveArgs;
use crate::client::Client;
use crate::command::delete::confirm;
use crate::dev::{self, checks};
use crate::exit::{Exit, Failure};
use crate::host::layout::{Layout, Role};
use crate::host::supervisor::Supervisor;
use crate::host::{agent_files, processes, saved_flags, systemd, units};
use crate::session::Session;

pub async fn run(session: &mut Session, args: &ClusterLeaveArgs) -> Result<Exit, Failure> {
    checks::root("leaving a cluster", "run the command with sudo, or as root")?;
    let host = supervisor(session, args.dir.as_deref()).with_configured_dirs()?;
    let layout = host.layout.clone();
    let (node, server) = (processes::id(&layout, Role::Agent), processes::id(&layout, Role::Server));
    if node.is_none() && server.is_none() {
        return Err(Failure::refused(format!("this host is not in a cluster: {} has no data", layout.log.display()))
            .hint("if the host joined with --dir, specify the same directory"));
    }
    let agents_docker = saved_flags::earlier(&host)?.and_then(|flags| flags.docker);
    let docker = args.docker.as_deref().or(agents_docker.as_deref()).unwrap_or(checks::DOCKER_DEFAULT);
    checks::docker(docker).await?;
    // The ids in a copied directory are the original's, so nothing may be done or advised with them.
    let may_be_clone = proto::machine_file::is_in_doubt(&layout.agent);
    if may_be_clone && !args.force {
        return Err(Failure::refused("this host may be a clone, whose node and server belong to another host")
            .hint("to clear this host without telling the cluster, use --force"));
    }
    if let Some(node) = node.as_ref().filter(|_| !args.force && has_tasks(&layout)) {
        return Err(Failure::refused("this host still has tasks").hint(format!(
            "run `{}` and `{}` first; or use --force to stop the tasks now",
            command!("ctl node drain {}", node),
            command!("ctl node remove {}", node)
        )));
    }
    if !args.yes && !confirm(session, "Remove this host's containers and cluster data?", "nothing was removed")? {
        return Ok(Exit::Refused);
    }
    if let Some(server) = server.as_ref().filter(|_| !args.force) {
        let others = resign(&layout, node.as_deref(), server).await.map_err(|f| {
            f.hint(
                "only if you no longer need the cluster, or it cannot be reached, use --force to leave without \
                 notifying it",
            )
        })?;
        session.terminal.notes((others == 2).then(|| {
            "only one of the two remaining servers votes, so the cluster cannot be managed if that one fails; \
             add a third with `ctl cluster add USER@HOST --server`"
                .to_owned()
        }));
    }
    if host.has_units {
        systemd::disable_all()?;
    }
    for role in [Role::Agent, Role::Server] {
        processes::end(&layout, role).await?;
    }
    let removed = dev::embedded().remove_node(&layout.agent, docker).await;
    let warning =
        removed.map_err(|error| Failure::refused(format!("cannot remove this host's containers: {error:#}")))?;
    session.terminal.notes(warning);
    // Only what is known to be Wherry's: --dir may name a directory that holds other things.
    let of_server = server.iter().flat_map(|_| [layout.key.clone(), layout.server.clone()]);
    let of_units = units::WRITTEN.iter().filter(|_| host.has_units).map(Into::into);
    for path in of_units.chain(of_server).chain(node.iter().map(|_| layout.agent.clone())) {
        if host.is_chosen_by_user(&path) {
            session.terminal.notes([format!(
                "{} still has the old cluster's data, and WHERRY_DATA_DIR no longer names it; move Wherry's files \
                 out of it before you use it for Wherry again",
                path.display()
            )]);
            continue;
        }
        let removed = if path.is_dir() { std::fs::remove_dir_all(&path) } else { std::fs::remove_file(&path) };
        if let Some(error) = removed.err().filter(|error| error.kind() != ErrorKind::NotFound) {
            return Err(Failure::refused(format!("cannot remove {}: {error}", path.display())));
        }
    }
    session.terminal.line("this host has left the cluster; its volumes stay in Docker")?;
    if (args.force || server.is_none()) && !may_be_clone {
        for (kind, id) in [("node", node), ("server", server)] {
            session.terminal.notes(id.map(|id| {
                format!("if the cluster still lists this host, run `{}`", command!("ctl {} remove {}", kind, id))
            }));
        }
    }
    Ok(Exit::Done)
}

/// Drops the node that a refused clone has copied, so that it joins as a new one. Its flags and volumes stay.
pub(super) async fn drop_copied_node(session: &mut Session, host: &Supervisor) -> Result<(), Failure> {
    let (layout, flags) = (&host.layout, saved_flags::earlier(host)?.unwrap_or_default());
    let docker = flags.docker.as_deref().unwrap_or(checks::DOCKER_DEFAULT);
    host.stop(Role::Agent).await?;
    let removed = dev::embedded().remove_node(&layout.agent, docker).await;
    let warning =
        removed.map_err(|error| Failure::refused(format!("cannot remove the copied containers: {error:#}")))?;
    session.terminal.notes(warning);
    if host.is_chosen_by_user(&layout.agent) {
        return Err(Failure::refused(format!("{} has the data of the original node", layout.agent.display()))
            .hint("move everything out of that directory, and repeat this command"));
    }
    std::fs::remove_dir_all(&layout.agent)
        .map_err(|error| Failure::refused(format!("cannot remove {}: {error}", layout.agent.display())))?;
    session.terminal.say("this host was a clone, and joins as a new node; the copied volumes stay in Docker");
    processes::make_dirs(layout)?;
    saved_flags::write(layout, &flags)
}

/// Assignments that cannot be understood count as tasks.
fn has_tasks(layout: &Layout) -> bool {
    let set = agent_files::assignments(layout);
    layout.agent.join(agent_files::ASSIGNMENTS).exists()
        && set.is_none_or(|set| set.tasks.values().any(|task| task.desired != Desired::Stop))
}

/// Has this host's own server take the host out of the cluster. Returns how many servers are left.
async fn resign(layout: &Layout, node: Option<&str>, server: &str) -> Result<usize, Failure> {
    let client = Client::connect(&layout.api_socket()).await?;
    let snapshot = client.snapshot("", 0).await?;
    if snapshot.servers.iter().all(|other| other.id == server || other.role() == Some(ServerRole::Learner)) {
        return Err(Failure::refused(
            "this host has the only voting server, so the cluster would stop working without it",
        )
        .hint("first add servers until there are three; create their join tokens with `ctl token create server`"));
    }
    if let Some(node) = node.filter(|id| snapshot.nodes.iter().flat_map(|n| &n.info).any(|info| info.id == *id)) {
        client.call(v1::RemoveNodeRequest { request: None, node: node.to_owned() }).await?;
    }
    client.remove_server(server).await?;
    Ok(snapshot.servers.len() - 1)
}
