//! `ctl cluster release-commits`: lets a database on this host commit without its follower, when no leader can.
//!
//! The agent does it, and reports it to the servers when they are back.

use std::time::Duration;

use proto::assignment::{Assignment, Desired};
use proto::command;
use proto::replication::{RELEASE_DIR, RELEASED_DIR, SyncDuty, SyncRole};

use super::host_programs::supervisor;
use crate::args::ReleaseCommitsArgs;
use crate::command::delete::confirm;
use crate::dev::checks;
use crate::exit::{Exit, Failure};
use crate::host::{agent_files, files};
use crate::session::Session;

const RELEASED_WITHIN: Duration = Duration::from_secs(20);
const LOOK_EVERY: Duration = Duration::from_millis(100);

pub async fn run(session: &mut Session, args: &ReleaseCommitsArgs) -> Result<Exit, Failure> {
    checks::root("releasing commits", "run the command with sudo, or as root")?;
    let layout = supervisor(session, args.dir.as_deref()).with_configured_dirs()?.layout;
    let set = agent_files::assignments(&layout).ok_or_else(|| {
        Failure::refused(format!("this host is not a node: {} has no tasks", layout.agent.display()))
            .hint("if the host joined with --dir, specify the same directory")
    })?;
    let (service, duty) = choose(set.tasks.values(), args.service.as_deref())?;
    session.terminal.notes([format!(
        "{service} will commit without its follower, so new commits are only on this host. The servers learn of that \
         only when this host reaches them again. If they run elsewhere and promote the follower before then, or have \
         done so already, those commits are lost, and two databases may accept writes. Continue only if the servers \
         are down"
    )]);
    if !args.yes && !confirm(session, "Release the commits?", "nothing was changed")? {
        return Ok(Exit::Refused);
    }
    let round = duty.round.to_string();
    files::write(&layout.agent.join(RELEASE_DIR).join(&duty.volume), round.as_bytes(), 0o600)?;
    let confirmation = layout.agent.join(RELEASED_DIR).join(&duty.volume);
    // A leader may end the round at any moment.
    let has_ended = || {
        let waits = |task: &Assignment| waiting(task).is_some_and(|now| now == duty);
        agent_files::assignments(&layout).is_some_and(|set| !set.tasks.values().any(waits))
    };
    let released = async {
        while !std::fs::read_to_string(&confirmation).is_ok_and(|text| text == round) && !has_ended() {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    tokio::time::timeout(RELEASED_WITHIN, released).await.map_err(|_| {
        Failure::new(Exit::TimedOut, "the release is saved, but the agent has not carried it out yet")
            .hint("check that the agent and Docker run on this host")
    })?;
    session.terminal.line(&format!("{service} commits without its follower"))?;
    Ok(Exit::Done)
}

fn waiting(task: &Assignment) -> Option<&SyncDuty> {
    task.sync.as_ref().filter(|duty| duty.role == SyncRole::Wait && task.desired == Desired::Run)
}

fn choose<'a>(
    tasks: impl Iterator<Item = &'a Assignment>,
    name: Option<&str>,
) -> Result<(String, &'a SyncDuty), Failure> {
    let all = tasks.filter_map(|task| Some((task.service.to_string(), waiting(task)?)));
    let mut chosen = Vec::from_iter(all.filter(|(service, _)| name.is_none_or(|name| name == service)));
    match chosen.len() {
        1 => Ok(chosen.remove(0)),
        0 => Err(Failure::refused(match name {
            Some(name) => format!("{name} is not a database on this host whose commits wait for a follower"),
            None => "no database on this host has commits that wait for a follower".to_owned(),
        })),
        _ => {
            let names = Vec::from_iter(chosen.iter().map(|(service, _)| service.as_str()));
            Err(Failure::usage(format!("several databases on this host have a follower: {}", names.join(", ")))
                .hint(format!("name one, as in `{}`", command!("wherry cluster release-commits {}", names[0]))))
        }
    }
}
