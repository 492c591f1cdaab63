//! `ctl server`: promote a server to voter, or remove it.

pub mod backup;

use proto::event::EventKind;
use proto::v1;

use crate::exit::{Exit, Failure};
use crate::session::Session;

const EVENTS_READ: u32 = 1_000;

pub async fn promote(session: &mut Session, name: &str) -> Result<Exit, Failure> {
    let request = v1::PromoteServerRequest { request: None, server: name.to_owned() };
    let answer = session.client().await?.call(request).await?;
    session.terminal.say(&match answer.changed {
        true => format!("server {name} is now a voting member"),
        false => format!("server {name} is already a voting member"),
    });
    session.terminal.say("next: `ctl get servers`");
    Ok(Exit::Done)
}

/// Whether the server of this id or host is gone, and its node with it.
fn was_removed(snapshot: &v1::Snapshot, name: &str) -> bool {
    let has = |kind: EventKind, subject: &str| {
        snapshot.events.iter().any(|e| e.kind() == kind && e.subject.starts_with(subject))
    };
    let is_member = snapshot.servers.iter().any(|server| server.hostname == name || server.id.starts_with(name));
    let was_host = snapshot.events.iter().any(|e| e.kind() == EventKind::NodeRemoved && e.subject == name);
    let was_id =
        name.len() >= 4 && has(EventKind::ServerRemoved, &format!("server/{name}")) && has(EventKind::NodeRemoved, "");
    !is_member && (was_id || was_host && has(EventKind::ServerRemoved, ""))
}

pub async fn remove(session: &mut Session, name: &str) -> Result<Exit, Failure> {
    let client = session.client().await?;
    if let Err(error) = client.remove_server(name).await {
        // `ctl node remove` takes a lost host's server with it, and scripts from before then go on to remove that.
        let snapshot = client.snapshot("", EVENTS_READ).await?;
        if !was_removed(&snapshot, name) {
            return Err(error.into());
        }
        session.terminal.say(&format!("server {name} has already been removed"));
        return Ok(Exit::Done);
    }
    session.terminal.say(&format!(
        "server {name} is removed from the cluster. If you want it to join again later, first \
         stop it and empty its data directory"
    ));
    session.terminal.say("next: `ctl get servers`");
    Ok(Exit::Done)
}
