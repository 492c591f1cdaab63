//! `ctl node`: label, revoke or remove a node.

pub mod drain;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use proto::hint::CommandLine;
use proto::states::{NodeState, ServerState, TaskState, VolumeState};
use proto::zone::PUBLIC_IP_LABEL;
use proto::{command, v1};
use serde::Serialize;

use super::delete::confirm;
use super::gateway::zone;
use crate::args::{NodeLabelArgs, NodeRemoveArgs};
use crate::exit::{Exit, Failure};
use crate::name::{object, plural};
use crate::output::style::{BOLD, DIM, paint};
use crate::output::table::one_line;
use crate::session::Session;

pub async fn revoke(session: &mut Session, name: &str) -> Result<Exit, Failure> {
    let client = session.client().await?;
    let snapshot = client.snapshot("", 0).await?;
    let info = object::node(name, &snapshot)?.info.clone().unwrap_or_default();
    client.call(v1::RevokeIdentityRequest { request: None, kind: "agent".to_owned(), name: info.id.clone() }).await?;
    zone::say_entries(session, &client).await;
    if snapshot.servers.iter().any(|server| server.hostname == info.hostname) {
        let (ctl, host) = (session.ctl(), &info.hostname);
        session.terminal.say(&format!(
            "the certificate of {host} is revoked, but that host still has access because it is also a server"
        ));
        session
            .terminal
            .say(&format!("to block the host completely, also run `{}`", command!("{} server remove {}", ctl, host)));
        return Ok(Exit::Done);
    }
    session.terminal.say(&format!("node {} ({}) is revoked; its containers keep running", info.hostname, info.id));
    session
        .terminal
        .say("to let the node join again with the same id, create a new token with `ctl token create agent`");
    Ok(Exit::Done)
}

pub async fn confirm_lost(session: &mut Session, nodes: &[String]) -> Result<Exit, Failure> {
    let client = session.client().await?;
    for node in nodes {
        client.call(v1::ConfirmLostRequest { request: None, node: node.to_owned() }).await?;
        session.terminal.line(&format!("the tasks of {node} are now being replaced"))?;
    }
    session
        .terminal
        .say("tasks that have a volume on the lost node, or that set `on_lost: wait`, keep waiting for the node");
    Ok(Exit::Done)
}

/// The JSON and YAML output of `ctl node remove`.
#[derive(Debug, Serialize)]
struct Removed<'a> {
    kind: &'static str,
    name: &'a str,
    id: &'a str,
    tasks: u32,
    volumes: &'a [String],
    /// The id of the server that was removed with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    server: Option<&'a str>,
}

fn dropped_standby_copies(snapshot: &v1::Snapshot, host: &str) -> Vec<String> {
    let is_there = |volume: &&v1::Volume| volume.standby.as_ref().is_some_and(|copy| copy.place == host);
    let titles = snapshot.volumes.iter().filter(is_there).map(crate::output::volumes::title);
    titles
        .map(|title| {
            format!(
                "{host} has the standby copy of volume {title}; after the removal, the volume has \
                 no standby copy until one is made on another node"
            )
        })
        .collect()
}

/// A completed task is the only record that its service has run, and it is removed with its node.
fn reruns(snapshot: &v1::Snapshot, node: &str) -> BTreeSet<String> {
    let is_replaced =
        |task: &v1::Task| snapshot.services.iter().any(|s| s.key == task.service && !s.global && !s.one_off);
    let completed = snapshot.tasks.iter().filter(|t| t.node == node && t.state() == Some(TaskState::Complete));
    let keys = completed.filter(|t| !t.outdated && is_replaced(t)).filter_map(|t| t.service.as_ref());
    keys.map(|key| {
        format!(
            "{}/{} has completed on this node; removing the node makes it run again on another node",
            key.project, key.service
        )
    })
    .collect()
}

/// Marks a copy that services no longer use, such as one that a move, a promotion or a restore has left behind.
fn marked_title(volume: &v1::Volume) -> String {
    let mark = if volume.state() == Some(VolumeState::Abandoned) { " (an abandoned copy)" } else { "" };
    format!("{}{mark}", crate::output::volumes::title(volume))
}

pub async fn remove(session: &mut Session, args: &NodeRemoveArgs) -> Result<Exit, Failure> {
    let client = session.client().await?;
    let snapshot = client.snapshot("", 0).await?;
    let node = object::node(&args.node, &snapshot)?;
    let info = node.info.clone().unwrap_or_default();
    let is_lost = node.state() == Some(NodeState::Down);
    let on_it = snapshot.volumes.iter().filter(|volume| volume.node == info.id);
    let volumes: Vec<String> = on_it.map(marked_title).collect();
    let also = match volumes.as_slice() {
        [] => String::new(),
        lost => format!(" and volume{} {}", plural(lost.len() as u64), lost.join(", ")),
    };
    let tasks = u64::from(node.tasks);
    let server = server_on(&snapshot, &info);
    // A server that answers shows that the host is not gone.
    let lost_server = server.filter(|server| is_lost && server.state == ServerState::Silent.as_str());
    let its_server = if lost_server.is_some() { " and its server" } else { "" };
    let question = format!(
        "Node {} has {tasks} task{}{also}. Remove the node{its_server} from the cluster?",
        paint(BOLD, &info.hostname),
        plural(tasks)
    );
    let (ctl, host) = (session.ctl(), &info.hostname);
    if !args.yes && session.terminal.can_ask {
        match client.call_if_supported(v1::CheckNodeRemovalRequest { node: info.id.clone() }).await? {
            Some(checked) => session.terminal.server_notes(&checked.warnings),
            None if is_lost && !volumes.is_empty() => {
                session.terminal.notes(["services that use the node's volumes will start without their data"]);
            }
            None => {}
        }
    }
    session.terminal.notes(dropped_standby_copies(&snapshot, host));
    session.terminal.notes(reruns(&snapshot, &info.id));
    if !args.yes && !confirm(session, &question, "nothing was removed")? {
        return Ok(Exit::Refused);
    }
    let gone = client.call(v1::RemoveNodeRequest { request: None, node: info.id.clone() }).await?;
    let mut failure = None;
    if let Some(server) = lost_server {
        failure = client.remove_server(&server.id).await.err();
    }
    let server_gone = lost_server.filter(|_| failure.is_none());
    let removed = Removed {
        kind: "RemovedNode",
        name: &info.hostname,
        id: &info.id,
        tasks: gone.tasks,
        volumes: &gone.volumes,
        server: server_gone.map(|server| server.id.as_str()),
    };
    let sentence = || format!("node {} ({}) removed\n", info.hostname, info.id);
    session.terminal.print(&args.output.format.render(&removed, [&info.hostname], sentence))?;
    session.terminal.server_notes(&gone.warnings);
    if gone.tasks > 0 {
        session.terminal.say(&format!("the node had {} task{}", gone.tasks, plural(gone.tasks)));
    }
    // One that was restored, promoted or moved lives on.
    let is_abandoned = |v: &&v1::Volume| v.node == info.id && v.state == proto::states::VolumeState::Abandoned.as_str();
    let old = Vec::from_iter(snapshot.volumes.iter().filter(is_abandoned).map(crate::output::volumes::title));
    let named =
        |title: &String| if old.contains(title) { format!("{title} (an abandoned copy)") } else { title.clone() };
    if !gone.volumes.is_empty() {
        let fate = if is_lost { "these volumes are lost with the node" } else { "these volumes stay on that host" };
        session.terminal.say(&format!("{fate}: {}", Vec::from_iter(gone.volumes.iter().map(named)).join(", ")));
    }
    match (server, server_gone, failure) {
        (_, Some(_), _) => session
            .terminal
            .say(&format!("the node's server was removed too; remaining servers: {}", snapshot.servers.len() - 1)),
        (_, _, Some(error)) => session.terminal.notes([format!(
            "the node's server was not removed: {error}. When that is fixed, run `{}`",
            command!("{} server remove {}", ctl, host)
        )]),
        (Some(_), ..) => session.terminal.notes([format!(
            "the node's server is still a member of the cluster; remove it with `{}`",
            command!("{} server remove {}", ctl, host)
        )]),
        (None, ..) => {}
    }
    if is_lost {
        let restores = gone.restorable_volumes.iter().map(|title| {
            format!(
                "to restore the data from a backup file, run `{}`",
                command!("{} volume restore {} FILE", ctl, title)
            )
        });
        let role = if server_gone.is_some() { command!("--server") } else { CommandLine::default() };
        let add = format!("to replace the host, run `{}`", command!("{} cluster add USER@HOST {}", ctl, role));
        restores.chain([add]).for_each(|command| session.terminal.say(&format!("{} {command}", paint(DIM, "next:"))));
    }
    let note = match is_lost {
        true => "if the host comes back, its agent stops the remaining containers and reports how to join again",
        false => "to clean up that host, run `wherry cluster leave` on it",
    };
    session.terminal.say(&paint(DIM, note));
    Ok(Exit::Done)
}

/// The server on a node's host. It has the node's name, and one of its addresses.
fn server_on<'a>(snapshot: &'a v1::Snapshot, node: &v1::NodeInfo) -> Option<&'a v1::Server> {
    let is_at = |server: &v1::Server| {
        server.address.parse().is_ok_and(|at: SocketAddr| node.addresses.contains(&at.ip().to_string()))
    };
    snapshot.servers.iter().find(|server| server.hostname == node.hostname && is_at(server))
}

pub async fn label(session: &mut Session, args: &NodeLabelArgs) -> Result<Exit, Failure> {
    let (more, labels) = args.labels.split_at(args.labels.iter().take_while(|word| names_node(word)).count());
    let asked = LabelChanges::parse(labels)?;
    if args.expect.is_some() && !more.is_empty() {
        let message = format!("--expect works with only one node, but {} nodes were specified", more.len() + 1);
        return Err(Failure::usage(message).hint("label one node at a time, each with its own --expect"));
    }
    let client = session.client().await?;
    let snapshot = client.snapshot("", 0).await?;
    // Resolve all node names before changing any.
    let names = std::iter::once(&args.node).chain(more);
    let nodes = names.map(|name| object::node(name, &snapshot)).collect::<Result<Vec<&v1::Node>, Failure>>()?;
    for node in nodes {
        let info = node.info.clone().unwrap_or_default();
        let remove = asked.remove.iter().cloned().collect();
        let request = v1::LabelNodeRequest {
            request: None,
            node: info.id.clone(),
            set: asked.set.clone(),
            remove,
            expected_revision: args.expect,
        };
        client.call(request).await?;
        for line in asked.told(node) {
            session.terminal.line(&format!("{} {}", info.hostname, one_line(&line)))?;
        }
    }
    if asked.set.contains_key(PUBLIC_IP_LABEL) || asked.remove.contains(PUBLIC_IP_LABEL) {
        zone::say_entries(session, &client).await;
    }
    let ctl = session.ctl();
    session.terminal.say(&format!("{} {}", paint(DIM, "next:"), command!("{} describe node {}", ctl, args.node)));
    Ok(Exit::Done)
}

/// Whether an argument is a node name, like `beta` in `alpha beta disk=ssd`, and not `KEY=VALUE` or `KEY-`.
fn names_node(word: &str) -> bool {
    !word.contains('=') && !word.ends_with('-')
}

#[derive(Debug, Default, PartialEq, Eq)]
struct LabelChanges {
    set: BTreeMap<String, String>,
    remove: BTreeSet<String>,
}

// === impl LabelChanges ===

impl LabelChanges {
    /// Parses label arguments: `KEY=VALUE` sets, `KEY-` removes.
    fn parse(words: &[String]) -> Result<LabelChanges, Failure> {
        const FORM: &str =
            "KEY=VALUE sets a label, KEY- removes one; for example `ctl node label alpha disk=ssd rack-`";
        let mut asked = LabelChanges::default();
        for word in words {
            let key = match (word.split_once('='), word.strip_suffix('-')) {
                (Some((key, value)), _) if !key.is_empty() => {
                    if asked.set.insert(key.to_owned(), value.to_owned()).is_some() {
                        return Err(
                            Failure::usage(format!("`{key}` is set twice")).hint("give the label only one value")
                        );
                    }
                    key
                }
                (None, Some(key)) if !key.is_empty() => {
                    asked.remove.insert(key.to_owned());
                    key
                }
                _ => return Err(Failure::usage(format!("`{word}` is neither KEY=VALUE nor KEY-")).hint(FORM)),
            };
            if asked.set.contains_key(key) && asked.remove.contains(key) {
                let message = format!("`{key}` is both set and removed");
                return Err(
                    Failure::usage(message).hint("either set the label or remove it; a new value replaces the old one")
                );
            }
        }
        if words.is_empty() { Err(Failure::usage("no label was specified").hint(FORM)) } else { Ok(asked) }
    }

    /// One line per label that describes the change, given the node's previous state.
    fn told(&self, node: &v1::Node) -> Vec<String> {
        let own = |key: &String| node.info.as_ref()?.labels.get(key);
        let set = self.set.iter().map(|(key, value)| match (node.labels.get(key), own(key)) {
            (Some(before), _) if before == value => format!("{key}={value}, as before"),
            (Some(before), _) => format!("{key}={value}, was {key}={before}"),
            (None, Some(own)) => format!("{key}={value}, overrides the agent's {key}={own}"),
            (None, None) => format!("{key}={value}, new"),
        });
        let removed = self.remove.iter().map(|key| match (node.labels.contains_key(key), own(key)) {
            (true, None) => format!("{key} removed"),
            (true, Some(own)) => format!("{key} removed; the agent's {key}={own} applies again"),
            (false, Some(own)) => format!(
                "keeps the label {key}={own}, which comes from its agent's --label flag. To give the label \
                 an empty value, pass `{key}=` instead of `{key}-`"
            ),
            (false, None) => format!("had no label {key}"),
        });
        set.chain(removed).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::tests::fake::{World, shop};

    fn parse(line: &str) -> Result<LabelChanges, Failure> {
        LabelChanges::parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    /// A node whose agent says `zone=a`, with labels of an operator.
    fn labelled(labels: &[(&str, &str)]) -> v1::Snapshot {
        let mut snapshot = shop(vec![], vec![]);
        for node in &mut snapshot.nodes {
            node.labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
            node.labels_revision = if labels.is_empty() { 0 } else { 41 };
            node.info.get_or_insert_default().labels.insert("zone".to_owned(), "a".to_owned());
        }
        snapshot
    }

    #[test]
    fn labels_parse_or_are_usage_errors_with_a_hint() {
        let asked = parse("disk=ssd a.b/c= url=x=y- rack- old--").expect("is sound");
        let set = [("disk", "ssd"), ("a.b/c", ""), ("url", "x=y-")].map(|(k, v)| (k.to_owned(), v.to_owned()));
        assert_eq!(asked, LabelChanges { set: set.into(), remove: ["rack", "old-"].map(str::to_owned).into() });
        for bad in ["", "disk", "=ssd", "-", "disk=ssd disk=hdd", "disk=ssd disk-", "disk- disk=ssd"] {
            let failure = parse(bad).expect_err(bad);
            assert_eq!((failure.exit, failure.hints.len()), (Exit::Usage, 1), "{bad}");
        }
    }

    #[tokio::test]
    async fn what_changes_is_sent_at_once_and_told() {
        let mut world = World::new(labelled(&[("disk", "hdd"), ("rack", "r1")]));
        assert_eq!(world.ctl("node label alpha disk=ssd zone=b cpu=fast rack- gpu- --expect 41").await, 0);
        let want = "\
alpha cpu=fast, new
alpha disk=ssd, was disk=hdd
alpha zone=b, overrides the agent's zone=a
alpha had no label gpu
alpha rack removed
";
        assert_eq!(world.out.text(), want);
        assert_eq!(world.err.text(), "next: ctl describe node alpha\n");
        let sent = world.script(|s| s.labelled.clone());
        assert_eq!((sent.len(), sent[0].node.as_str()), (1, "00000000000000ff"));
        assert_eq!((sent[0].set.len(), sent[0].remove.len(), sent[0].expected_revision), (3, 2, Some(41)));
    }

    #[tokio::test]
    async fn several_nodes_are_labelled_at_once_or_none() {
        let mut both = labelled(&[]);
        let mut beta = both.nodes[0].clone();
        let info = beta.info.get_or_insert_default();
        (info.id, info.hostname) = ("00000000000000ee".to_owned(), "beta".to_owned());
        both.nodes.push(beta);
        let mut world = World::new(both);
        assert_eq!(world.ctl("node label alpha beta disk=ssd").await, 0);
        assert_eq!(world.out.text(), "alpha disk=ssd, new\nbeta disk=ssd, new\n");
        assert_eq!(world.ctl("node label alpha btea disk=hdd").await, 1);
        assert!(world.err.text().contains("did you mean `beta`?"), "{}", world.err.text());
        assert_eq!(world.ctl("node label alpha beta disk=hdd --expect 7").await, 2);
        let sent: Vec<String> = world.script(|s| s.labelled.iter().map(|asked| asked.node.clone()).collect());
        assert_eq!(sent, ["00000000000000ff", "00000000000000ee"], "what is refused changes neither");
    }

    #[tokio::test]
    async fn an_agents_own_label_stays_and_counts_again() {
        let mut world = World::new(labelled(&[("zone", "b")]));
        assert_eq!(world.ctl("node label 00000000000000ff zone-").await, 0);
        assert_eq!(world.out.text(), "alpha zone removed; the agent's zone=a applies again\n");
        let mut world = World::new(labelled(&[]));
        assert_eq!(world.ctl("node label alpha zone-").await, 0);
        assert_eq!(
            world.out.text(),
            "alpha keeps the label zone=a, which comes from its agent's --label flag. To give the label an empty \
             value, pass `zone=` instead of `zone-`\n"
        );
    }

    #[tokio::test]
    async fn another_name_and_a_refusal_are_answered_with_what_to_do() {
        let mut world = World::new(labelled(&[]));
        assert_eq!(world.ctl("node label alhpa disk=ssd").await, 1);
        assert!(world.err.text().contains("did you mean `alpha`?"), "{}", world.err.text());
        let moved = "the labels of node alpha are at revision 9, not 7 as expected; check them and try again";
        world.script(|s| s.refusals.push_back(tonic::Status::aborted(moved)));
        assert_eq!(world.ctl("node label alpha disk=ssd --expect 7").await, 1);
        assert!(world.err.text().contains(moved) && world.out.text().is_empty(), "{}", world.err.text());
        let mut twins = labelled(&[]);
        let mut twin = twins.nodes[0].clone();
        twin.info.get_or_insert_default().id = "00000000000000ee".to_owned();
        twins.nodes.push(twin);
        let mut world = World::new(twins);
        assert_eq!(world.ctl("node label alpha disk=ssd").await, 1);
        let hint = "specify the node by its id: `00000000000000ff`, `00000000000000ee`";
        assert!(world.err.text().contains(hint), "{}", world.err.text());
        assert_eq!(world.ctl("node label 00000000000000ee disk=ssd").await, 0);
        let nothing = world.ctl("node label alpha").await;
        assert_eq!(nothing, 2, "{}", world.err.text());
    }

    #[tokio::test]
    async fn what_is_lost_with_a_removed_node_is_named() {
        let mut lost = labelled(&[]);
        lost.nodes[0].state = "down".to_owned();
        let mut world = World::new(lost);
        assert_eq!(world.ctl("node remove alpha --yes").await, 0);
        assert_eq!(world.out.text(), "node alpha (00000000000000ff) removed\n");
        let text = world.err.text();
        assert!(text.starts_with("the node had 2 tasks\nthese volumes are lost with the node: shop/data\n"), "{text}");
        assert!(text.contains("reports how to join again"), "{text}");
        assert_eq!(world.ctl("node remove 00000000000000ff -o json").await, 0);
        let json = world.out.text().split_once('\n').expect("two answers").1.to_owned();
        let json: serde_json::Value = serde_json::from_str(&json).expect("is JSON");
        assert_eq!((&json["name"], &json["volumes"][0]), (&"alpha".into(), &"shop/data".into()));
        let in_use = "node alpha answers and has 2 tasks";
        world.script(|s| s.refusals.push_back(tonic::Status::failed_precondition(in_use)));
        assert_eq!(world.ctl("node remove alpha").await, 1);
        assert!(world.err.text().contains(in_use), "{}", world.err.text());
        let removed = world.script(|s| s.removed.clone());
        assert_eq!(removed, ["00000000000000ff", "00000000000000ff", "00000000000000ff"]);
    }

    #[tokio::test]
    async fn labels_of_a_node_are_shown_with_whose_they_are() {
        let mut world = World::new(labelled(&[("disk", "ssd"), ("zone", "b")]));
        assert_eq!(world.ctl("describe node alpha").await, 0);
        let text = world.out.text();
        assert!(text.contains("disk=ssd  (set by an operator)\n"), "{text}");
        assert!(text.contains("zone=b  (set by an operator; overrides the agent's zone=a)\n"), "{text}");
        assert!(text.contains("at revision 41\n"), "{text}");
        assert_eq!(world.ctl("get nodes -o json").await, 0);
        let json = world.out.text()[text.len()..].to_owned();
        let json: serde_json::Value = serde_json::from_str(&json).expect("is JSON");
        assert_eq!(json["items"][0]["labels"], serde_json::json!({"disk": "ssd", "zone": "b"}));
        assert_eq!(json["items"][0]["labels_revision"], 41);
    }

    #[test]
    fn a_completed_task_is_announced_to_run_again() {
        let key = Some(v1::ServiceKey { project: "shop".to_owned(), service: "migrate".to_owned() });
        let notes = |node: &str, state: TaskState, one_off: bool| {
            let state = state.as_str().to_owned();
            let tasks = vec![v1::Task { service: key.clone(), node: node.to_owned(), state, ..Default::default() }];
            let services = vec![v1::Service { key: key.clone(), one_off, ..Default::default() }];
            Vec::from_iter(reruns(&v1::Snapshot { services, tasks, ..Default::default() }, "lost"))
        };
        let want = "shop/migrate has completed on this node; removing the node makes it run again on another node";
        assert_eq!(notes("lost", TaskState::Complete, false), [want]);
        assert!(notes("live", TaskState::Complete, false).is_empty());
        assert!(notes("lost", TaskState::Lost, false).is_empty());
        assert!(notes("lost", TaskState::Complete, true).is_empty());
    }

    #[test]
    fn an_abandoned_copy_is_marked() {
        let copy = |state: VolumeState| v1::Volume { state: state.as_str().to_owned(), ..Default::default() };
        assert!(marked_title(&copy(VolumeState::Abandoned)).ends_with(" (an abandoned copy)"));
        assert!(!marked_title(&copy(VolumeState::InUse)).contains("abandoned"));
    }

    #[tokio::test]
    async fn a_restore_is_advised_for_what_the_server_names() {
        let mut snapshot = shop(vec![], vec![]);
        NodeState::Down.as_str().clone_into(&mut snapshot.nodes[0].state);
        let mut world = World::new(snapshot);
        assert_eq!(world.ctl("node remove alpha --yes").await, 0);
        assert!(world.err.text().contains("run `ctl volume restore shop/data FILE`"), "{}", world.err.text());
    }
}
