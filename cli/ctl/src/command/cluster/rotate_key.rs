//! `ctl cluster rotate-key`: replaces the sealing key, which encrypts secrets at rest.
//!
//! Starts a rotation unless one is running, and polls its progress. Only the new key's id goes to stdout.

use proto::hint::CommandLine;
use proto::states::RotationState;
use proto::{command, v1};
use std::time::Duration;
use tokio::time::{Instant, sleep};

use crate::args::RotateKeyArgs;
use crate::exit::{Exit, Failure};
use crate::output::style::{DIM, paint};
use crate::session::Session;
use crate::time::age;

const POLL: Duration = Duration::from_millis(250);

pub async fn run(session: &mut Session, args: &RotateKeyArgs) -> Result<Exit, Failure> {
    let client = session.client().await?;
    let ctl = session.ctl();
    let mut now = client.call(v1::RotateSealingKeyRequest::default()).await?;
    if args.waiting.no_wait {
        session.terminal.say(&format!(
            "the cluster is replacing the sealing key, which encrypts secrets. When `{ctl} events sealing-key` \
             shows that the new key is in use, back up seal.key from a server"
        ));
        return Ok(Exit::Done);
    }
    let end = Instant::now() + args.waiting.timeout;
    let interrupt = tokio::signal::ctrl_c();
    tokio::pin!(interrupt);
    let mut told = Vec::new();
    while now.phase() != Some(RotationState::Done) {
        let words = progress(&ctl, &now);
        if words != told {
            words.iter().for_each(|line| session.terminal.say(line));
            told.clone_from(&words);
        }
        if Instant::now() >= end {
            let after = u64::try_from(args.waiting.timeout.as_millis()).unwrap_or(u64::MAX);
            let message = format!("the key rotation has not finished after {}", age(after));
            return Err(Failure::new(Exit::TimedOut, message).lines(words).hint(continues(&ctl)));
        }
        tokio::select! {
            () = sleep(POLL) => {}
            _ = &mut interrupt => {
                let note = format!("stopped waiting; {}", continues(&ctl));
                session.terminal.say(&paint(DIM, &note));
                return Ok(Exit::Interrupted);
            }
        }
        now = client.key_rotation(now.number).await?;
    }
    session.terminal.line(&now.key)?;
    let contents = now.contents;
    session
        .terminal
        .say(&format!("the sealing key was replaced; {contents} secrets and keys are encrypted with the new key"));
    for server in &now.waits_for {
        let name = named(server);
        session.terminal.say(&format!(
            "server {name} is unreachable; it will remove the old key from its key file when it reconnects"
        ));
    }
    session.terminal.say(
        "next: copy the new key file from any server to a safe place. Keep your copy of the old key file too, \
         because you need it to restore earlier backups",
    );
    Ok(Exit::Done)
}

/// Does not suggest `rotate-key`, which starts another rotation once this one has finished.
fn continues(ctl: &CommandLine) -> String {
    format!("the key rotation continues in the background. `{ctl} events sealing-key` shows when the new key is in use")
}

/// Describes the rotation's progress.
fn progress(ctl: &CommandLine, now: &v1::RotateSealingKeyResponse) -> Vec<String> {
    let mut lines: Vec<String> = match now.phase() {
        Some(RotationState::Resealing) => {
            vec![format!("{} of {} secrets and keys are still encrypted with the old key", now.left, now.contents)]
        }
        Some(RotationState::Forgetting) => {
            now.waits_for.iter().filter(|s| !s.away).map(|s| waits(s, "remove the old key")).collect()
        }
        _ if now.waits_for.is_empty() => vec!["every server has the new key".to_owned()],
        _ => now.waits_for.iter().map(|server| lacks(ctl, server)).collect(),
    };
    if !now.problem.is_empty() {
        lines.push(format!("the rotation is stuck: {}", now.problem));
    }
    lines
}

fn lacks(ctl: &CommandLine, server: &v1::WaitsFor) -> String {
    if !server.away {
        return waits(server, "store the new key");
    }
    let (name, id) = (named(server), &server.server);
    format!(
        "waiting for server {name}, which is unreachable: bring it back online, or run `{}`",
        command!("{} server remove {}", ctl, id)
    )
}

fn waits(server: &v1::WaitsFor, to: &str) -> String {
    format!("waiting for server {} to {to}; if this takes long, check that server's log", named(server))
}

fn named(server: &v1::WaitsFor) -> String {
    match server.hostname.as_str() {
        "" => server.server.clone(),
        hostname => format!("{hostname} ({})", server.server),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::tests::fake::World;

    fn told(phase: &str) -> v1::RotateSealingKeyResponse {
        let (key, contents) = ("0123456789abcdef".to_owned(), 3);
        v1::RotateSealingKeyResponse { number: 2, phase: phase.to_owned(), key, contents, ..Default::default() }
    }

    fn server(away: bool) -> Vec<v1::WaitsFor> {
        vec![v1::WaitsFor { server: "00000000000000b2".to_owned(), hostname: "host-b".to_owned(), away }]
    }

    fn world(answers: Vec<v1::RotateSealingKeyResponse>) -> World {
        let world = World::new(v1::Snapshot::default());
        world.script(|script| script.rotation = answers.into());
        world
    }

    #[tokio::test]
    async fn it_is_followed_to_its_end() {
        let spreading = v1::RotateSealingKeyResponse { waits_for: server(true), ..told("spreading") };
        let resealing = v1::RotateSealingKeyResponse { left: 2, ..told("resealing") };
        let forgetting = v1::RotateSealingKeyResponse { waits_for: server(false), ..told("forgetting") };
        let done = v1::RotateSealingKeyResponse { waits_for: server(true), ..told("done") };
        let mut world = world(vec![spreading.clone(), spreading, resealing, forgetting, done]);
        assert_eq!(world.ctl("cluster rotate-key").await, 0);
        assert_eq!(world.out.text(), "0123456789abcdef\n", "only the id");
        let notes = world.err.text();
        let waits = "waiting for server host-b (00000000000000b2), which is unreachable: bring it back \
                     online, or run `ctl server remove \
                     00000000000000b2`";
        assert_eq!(notes.matches(waits).count(), 1, "said once: {notes}");
        assert!(notes.contains("2 of 3 secrets and keys are still encrypted with the old key"), "{notes}");
        assert!(notes.contains("waiting for server host-b (00000000000000b2) to remove the old key"), "{notes}");
        assert!(
            notes.contains("host-b (00000000000000b2) is unreachable; it will remove the old key from its key file"),
            "{notes}"
        );
        // Begun once, then followed by its number.
        assert_eq!(world.script(|script| script.rotated.clone()), [0, 2, 2, 2, 2]);
    }

    #[tokio::test]
    async fn what_holds_it_up_is_said_when_time_is_over() {
        let stuck =
            v1::RotateSealingKeyResponse { problem: "content x does not authenticate".to_owned(), ..told("resealing") };
        let mut world = world(vec![stuck]);
        assert_eq!(world.ctl("cluster rotate-key --timeout 1ms").await, crate::exit::Exit::TimedOut.code());
        let notes = world.err.text();
        assert!(notes.contains("the rotation is stuck: content x does not authenticate"), "{notes}");
        assert!(notes.contains("`ctl events sealing-key`"), "{notes}");
        assert_eq!(world.out.text(), "");
    }

    #[tokio::test]
    async fn nobody_has_to_wait() {
        let mut world = world(vec![told("spreading")]);
        assert_eq!(world.ctl("cluster rotate-key --no-wait").await, 0);
        assert!(world.err.text().contains("`ctl events sealing-key`"), "{}", world.err.text());
    }
}
