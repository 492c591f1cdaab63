//! `ctl node drain`, `ctl node activate` and `ctl rebalance`: show the plan, begin it, and report each move.
//!
//! The cluster carries the moves out by itself; ctl only follows them.

use std::time::Duration;

use proto::states::{ServiceState, TaskState, VolumeState};
use proto::{command, v1};
use tokio::time::sleep;

use crate::args::{NodeDrainArgs, RebalanceArgs};
use crate::client::Client;
use crate::command::delete::confirm;
use crate::command::volume::evacuate;
use crate::exit::{Exit, Failure};
use crate::name::{full, object, plural};
use crate::output::table::{Table, one_line};
use crate::output::volumes::title;
use crate::session::Session;

const LOOK_EVERY: Duration = Duration::from_millis(300);

pub async fn run(session: &mut Session, args: &NodeDrainArgs) -> Result<Exit, Failure> {
    let (client, ctl) = (session.client().await?, session.ctl());
    let snapshot = client.snapshot("", 0).await?;
    let v1::NodeInfo { id, hostname, .. } = object::node(&args.node, &snapshot)?.info.clone().unwrap_or_default();
    let v1::MovesResponse { moves: mut plan, warnings, .. } = client.drain_plan(&id).await?;
    if args.move_volumes {
        plan_with_volumes(session, &mut plan, &snapshot, &id)?;
    }
    show(session, &plan)?;
    session.terminal.server_notes(&warnings);
    if !args.partial {
        let hint = "nothing was changed. To move only the other tasks, add --partial";
        let has_volumes = snapshot.volumes.iter().any(|volume| volume.node == id && volume.mounted);
        let or = if has_volumes && !args.move_volumes {
            ". If a named volume keeps a task on the node, add --move-volumes to move the task and its volume"
        } else {
            ""
        };
        all_can_leave(&plan, &hostname).map_err(|failure| failure.hint(format!("{hint}{or}")))?;
    }
    if args.dry_run {
        return Ok(Exit::Done);
    }
    if args.move_volumes {
        Box::pin(move_volumes(session, &client, args, &id, &hostname)).await?;
    }
    let mut pending = client.set_draining(&id, true).await?;
    if args.waiting.no_wait {
        return Ok(Exit::Done);
    }
    pending.retain(|one| !one.stays);
    let drained = async {
        let mut is_waiting_for_dns = false;
        loop {
            report(session, &client, &mut pending).await?;
            let v1::MovesResponse { moves: left, cached_for_ms, .. } = client.drain_plan(&id).await?;
            let is_stuck = |one: &v1::TaskMove| left.iter().any(|other| other.task == one.task && other.stays);
            if left.iter().all(|one| one.stays) && pending.iter().all(is_stuck) {
                if cached_for_ms == 0 {
                    return Ok(left);
                } else if !std::mem::replace(&mut is_waiting_for_dns, true) {
                    let seconds = cached_for_ms.div_ceil(1_000);
                    session
                        .terminal
                        .say(&format!("waiting {seconds} s until resolvers have dropped {hostname}'s address"));
                }
            }
            sleep(LOOK_EVERY).await;
        }
    };
    let goes_on = format!(
        "the drain continues; check it with `{}`, or cancel it with `{}`",
        command!("{} why node {}", ctl, hostname),
        command!("{} node activate {}", ctl, hostname)
    );
    let left = within(args.waiting.timeout, drained).await.map_err(|failure| failure.hint(&goes_on))?;
    if !args.partial {
        let hint = format!(
            "see the reason with `{}`. The node accepts no new tasks until you run `{}`",
            command!("{} why node {}", ctl, hostname),
            command!("{} node activate {}", ctl, hostname)
        );
        all_can_leave(&left, &hostname).map_err(|failure| failure.hint(hint))?;
    }
    let but = if left.is_empty() { String::new() } else { format!(", except for {}", names(&left)) };
    session.terminal.line(&format!("{hostname} is drained{but}"))?;
    session.terminal.say(&format!(
        "to use the node again, run `{}`. To remove it from the cluster, run `{}`",
        command!("{} node activate {}", ctl, hostname),
        command!("{} node remove {}", ctl, hostname)
    ));
    Ok(Exit::Done)
}

fn is_global(one: &v1::TaskMove, snapshot: &v1::Snapshot) -> bool {
    snapshot.services.iter().any(|s| s.key == one.service && s.global)
}

/// The servers refuse to move the volumes of a service that also has an anonymous one.
fn is_beside_anonymous(volume: &v1::Volume, snapshot: &v1::Snapshot) -> bool {
    let in_use = snapshot.volumes.iter().filter(|other| other.state() == Some(VolumeState::InUse) && !other.needed);
    in_use.filter_map(|other| other.service.as_ref()).any(|owner| volume.services.contains(&full(owner)))
}

/// Names the volumes that will move, and expects their tasks to follow them.
fn plan_with_volumes(
    session: &mut Session,
    plan: &mut [v1::TaskMove],
    snapshot: &v1::Snapshot,
    node: &str,
) -> Result<(), Failure> {
    for volume in evacuate::movable(snapshot, node).filter(|volume| !is_beside_anonymous(volume, snapshot)) {
        session.terminal.line(&format!("volume {} moves to another node", title(volume)))?;
        let mounts = |one: &v1::TaskMove| one.service.as_ref().is_some_and(|key| volume.services.contains(&full(key)));
        for one in plan.iter_mut().filter(|one| one.stays && mounts(one)) {
            (one.stays, one.note) = (false, "moves with its volumes".to_owned());
        }
    }
    // Global tasks stay only while others do.
    if plan.iter().filter(|one| one.stays).all(|one| is_global(one, snapshot)) {
        for one in plan.iter_mut().filter(|one| one.stays) {
            (one.stays, one.note) = (false, "global service: stops last".to_owned());
        }
    }
    Ok(())
}

async fn move_volumes(
    session: &mut Session,
    client: &Client,
    args: &NodeDrainArgs,
    node: &str,
    hostname: &str,
) -> Result<(), Failure> {
    let staying = evacuate::run(session, client, node, !args.waiting.no_wait).await?;
    if args.partial {
        return Ok(());
    }
    let hint = "the drain was not started; --partial moves the tasks that can move and leaves the rest on the node";
    let plan = client.drain_plan(node).await?.moves;
    if let Err(failure) = all_can_leave(&plan, hostname) {
        show(session, &plan)?;
        return Err(failure.hint(hint));
    }
    // Jobs and stopped services have no task that would be in the plan.
    if staying.is_empty() {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "volume{} {} cannot be moved off {hostname}",
        plural(staying.len()),
        staying.join(", ")
    ))
    .hint(hint))
}

pub async fn activate(session: &mut Session, nodes: &[String]) -> Result<Exit, Failure> {
    let client = session.client().await?;
    for node in nodes {
        client.set_draining(node, false).await?;
        session.terminal.line(&format!("{node} accepts tasks again"))?;
    }
    session.terminal.say(&format!("to move existing tasks to the node, run `{} rebalance`", session.ctl()));
    Ok(Exit::Done)
}

pub async fn rebalance(session: &mut Session, args: &RebalanceArgs) -> Result<Exit, Failure> {
    let (client, ctl) = (session.client().await?, session.ctl());
    let plan = client.call(v1::RebalanceRequest { request: None, dry_run: true }).await?.moves;
    show(session, &plan)?;
    if plan.is_empty() || args.dry_run {
        return Ok(Exit::Done);
    }
    if !args.yes && !confirm(session, &format!("Move {} task{}?", plan.len(), plural(plan.len())), "nothing was moved")?
    {
        return Ok(Exit::Refused);
    }
    let mut pending = client.call(v1::RebalanceRequest { request: None, dry_run: false }).await?.moves;
    if args.waiting.no_wait {
        return Ok(Exit::Done);
    }
    let moved = async {
        loop {
            let tasks = report(session, &client, &mut pending).await?;
            let stays = |one: &v1::TaskMove| tasks.iter().any(|t| t.id == one.task && !t.moving && t.is_wanted());
            if pending.is_empty() {
                break;
            } else if pending.iter().all(stays) {
                return Err(Failure::refused(format!(
                    "{} could not be moved, and is still running on its original node",
                    names(&pending)
                )));
            }
            sleep(LOOK_EVERY).await;
        }
        Ok(Exit::Done)
    };
    within(args.waiting.timeout, moved)
        .await
        .map_err(|failure| failure.hint(format!("see `{ctl} ps` and `{ctl} events`")))
}

fn show(session: &mut Session, plan: &[v1::TaskMove]) -> Result<(), Failure> {
    if plan.is_empty() {
        return Ok(session.terminal.line("nothing to move")?);
    }
    let mut table = Table::new(&["TASK", "FROM", "TO", "NOTE"]);
    for one in plan {
        let note = if one.stays { format!("cannot move: {}", one.note) } else { one.note.clone() };
        table.row(vec![name(one).into(), one.from.as_str().into(), one.to.as_str().into(), note.into()]);
    }
    Ok(session.terminal.print(&table.render(None))?)
}

fn all_can_leave(plan: &[v1::TaskMove], node: &str) -> Result<(), Failure> {
    let stuck: Vec<v1::TaskMove> = plan.iter().filter(|one| one.stays).cloned().collect();
    if stuck.is_empty() {
        Ok(())
    } else {
        Err(Failure::refused(format!("{} cannot be moved off {node}", names(&stuck))))
    }
}

/// Prints the moves that have ended, and takes them out of `pending`. Returns the cluster's tasks.
async fn report(
    session: &mut Session,
    client: &Client,
    pending: &mut Vec<v1::TaskMove>,
) -> Result<Vec<v1::Task>, Failure> {
    let snapshot = client.snapshot("", 0).await?;
    let has_ended = |t: &v1::Task| !t.moving && matches!(t.state(), Some(TaskState::Complete | TaskState::Failed));
    for one in std::mem::take(pending) {
        let slot = || snapshot.tasks.iter().filter(|t| t.service == one.service && t.slot == one.slot);
        let is_wanted = snapshot.services.iter().any(|s| {
            s.key == one.service && !s.global && s.state() != Some(ServiceState::Stopped) && one.slot <= s.replicas
        });
        let is_there = slot().any(|t| t.id == one.task && !has_ended(t));
        match slot().find(|t| matches!(t.state(), Some(TaskState::Ready | TaskState::Complete)) || t.id == one.task) {
            Some(next) if !is_there => {
                session.terminal.line(&one_line(&format!("{} is {} on {}", name(&one), next.state, next.node_name)))?
            }
            None if !is_there && !is_wanted => session.terminal.line(&format!("{} has stopped", name(&one)))?,
            _ => pending.push(one),
        }
    }
    Ok(snapshot.tasks)
}

async fn within<T>(limit: Duration, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    tokio::select! {
        ended = work => ended,
        () = sleep(limit) => Err(Failure::new(Exit::TimedOut, format!("not finished after {} s", limit.as_secs()))),
        _ = tokio::signal::ctrl_c() => Err(Failure::new(Exit::Interrupted, "stopped waiting")),
    }
}

fn name(one: &v1::TaskMove) -> String {
    let key = one.service.clone().unwrap_or_default();
    format!("{}/{}.{}", key.project, key.service, one.slot)
}

fn names(moves: &[v1::TaskMove]) -> String {
    moves.iter().map(name).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_anonymous_volume_that_its_own_service_uses_keeps_a_named_one_in_place() {
        let named = v1::Volume { services: vec!["shop/db".into()], ..Default::default() };
        for (service, state, is_kept) in [("db", "in-use", true), ("db", "abandoned", false), ("web", "in-use", false)]
        {
            let service = Some(v1::ServiceKey { project: "shop".into(), service: service.into() });
            let anonymous = v1::Volume { service, state: state.into(), ..Default::default() };
            let snapshot = v1::Snapshot { volumes: vec![named.clone(), anonymous], ..Default::default() };
            assert_eq!(is_beside_anonymous(&named, &snapshot), is_kept, "{state}");
        }
    }
}
