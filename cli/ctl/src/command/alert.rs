//! `ctl alert`: channels and silences.

use proto::limits::CHANNEL_URL_MAX_BYTES;
use proto::{command, v1};
use serde_json::json;

use crate::args::{AlertAddArgs, AlertCommand, SettingsListArgs, SilenceArgs};
use crate::exit::{Exit, Failure};
use crate::output::json::List;
use crate::output::style::{DIM, paint};
use crate::output::table::{Cell, Table};
use crate::session::Session;
use crate::time::{age, age_since, rfc3339};
use crate::{name, stored};

pub async fn run(session: &mut Session, command: &AlertCommand) -> Result<Exit, Failure> {
    match command {
        AlertCommand::Add(args) => add(session, args).await?,
        AlertCommand::List(args) => list(session, args).await?,
        AlertCommand::Silence(args) => silence(session, args).await?,
        AlertCommand::Test(args) => {
            session.client().await?.call(v1::TestChannelRequest { name: args.name.clone() }).await?;
            session.terminal.say(&format!("the receiver of channel {} has accepted the test message", args.name));
        }
        AlertCommand::Remove(args) => {
            session.client().await?.call(v1::RemoveChannelRequest { request: None, name: args.name.clone() }).await?;
            session.terminal.say(&format!("removed channel {}", args.name));
        }
    }
    Ok(Exit::Done)
}

async fn add(session: &mut Session, args: &AlertAddArgs) -> Result<(), Failure> {
    if args.name.contains("://") {
        return Err(Failure::usage("the channel's name must come before its URL").hint("use `ctl alert add NAME URL`"));
    }
    let url = match args.url.clone().filter(|url| url != "-") {
        Some(url) => url,
        None => {
            let typed = crate::tty::hidden_line(|| session.terminal.say_inline("URL: "));
            let bytes = typed
                .map_or_else(|| stored::read(std::io::stdin().lock(), CHANNEL_URL_MAX_BYTES + 2, "the URL"), Ok)?;
            crate::token_text::decoded(&bytes)?.trim().to_owned()
        }
    };
    let (client, project) = (session.client().await?, args.project.clone().unwrap_or_default());
    let request = v1::PutChannelRequest {
        request: None,
        name: args.name.clone(),
        url,
        r#type: args.channel_type.clone().unwrap_or_default(),
        project: project.clone(),
        replace: args.replace,
    };
    let channel = client.call(request).await?;
    let (name, whom) = (&channel.name, stored::for_whom(&project));
    session.terminal.say(&format!("added channel {name}: {} at {}, {whom}", channel.r#type, channel.host));
    if !project.is_empty() && client.snapshot(&project, 0).await.is_ok_and(|snapshot| snapshot.projects.is_empty()) {
        session.terminal.notes([format!("there is no project {project} yet")]);
    }
    let ctl = session.ctl();
    session.terminal.say(&format!("{} {}", paint(DIM, "next:"), command!("{} alert test {}", ctl, name)));
    Ok(())
}

async fn list(session: &mut Session, args: &SettingsListArgs) -> Result<(), Failure> {
    let request = v1::GetChannelsRequest { project: args.of.project.clone().unwrap_or_default() };
    let answer = session.client().await?.call(request).await?;
    let item = |channel: &v1::AlertChannel| {
        json!({
            "name": channel.name, "type": channel.r#type, "project": channel.project, "host": channel.host,
            "queued": channel.queued, "delivered_at": rfc3339(channel.delivered_at_unix_ms), "last_error": channel.last_error,
        })
    };
    let list =
        List { kind: "ChannelList", revision: answer.revision, items: answer.channels.iter().map(item).collect() };
    let names = answer.channels.iter().map(|channel| &channel.name);
    let text = args.output.format.render(&list, names, || {
        if answer.channels.is_empty() {
            let ctl = session.ctl();
            session.terminal.say(&format!("there are no alert channels; add one with `{ctl} alert add NAME URL`"));
            return String::new();
        }
        table(&answer).render(args.output.format.width(session.terminal.width))
    });
    Ok(session.terminal.print(&text)?)
}

fn table(answer: &v1::GetChannelsResponse) -> Table {
    let mut table = Table::new(&["NAME", "TYPE", "HOST", "PROJECT", "QUEUED", "DELIVERED", "LAST ERROR"]);
    for channel in &answer.channels {
        let project = if channel.project.is_empty() { "(all)" } else { &channel.project };
        let delivered = match channel.delivered_at_unix_ms {
            0 => "never".to_owned(),
            at => format!("{} ago", age_since(answer.at_unix_ms, at)),
        };
        let cells = [
            &channel.name,
            &channel.r#type,
            &channel.host,
            project,
            &channel.queued.to_string(),
            &delivered,
            &channel.last_error,
        ];
        table.row(cells.map(Cell::from).into());
    }
    table
}

async fn silence(session: &mut Session, args: &SilenceArgs) -> Result<(), Failure> {
    let subject = args.subject.as_deref().unwrap_or_default();
    if subject.is_empty() && !args.all {
        return Err(Failure::usage("the name of the host, project or service to silence is empty")
            .hint("specify what to silence, or silence all alerts with --all"));
    }
    let for_ms = if args.end { 0 } else { u64::try_from(args.duration.as_millis()).unwrap_or(u64::MAX) };
    let client = session.client().await?;
    let subject = &*qualified(subject, &client.snapshot("", 0).await?);
    let changed = client.call(v1::SilenceRequest { request: None, subject: subject.to_owned(), for_ms }).await?.changed;
    let what = if args.all { "everything" } else { subject };
    session.terminal.say(&match (for_ms, changed) {
        (0, true) => format!("{what} is no longer silenced"),
        (0, false) => format!("{what} was not silenced"),
        _ => format!("{what} is silenced for {}; alerts that are still active after that will be sent", age(for_ms)),
    });
    Ok(())
}

/// Adds the project to the name of a service, if nothing else has that name. The server judges all other subjects.
fn qualified(subject: &str, snapshot: &v1::Snapshot) -> String {
    let hosts = snapshot.nodes.iter().filter_map(|node| Some(&node.info.as_ref()?.hostname));
    let mut others = hosts.chain(snapshot.projects.iter().map(|project| &project.name));
    match name::find(subject, &name::Scope::default(), snapshot) {
        Ok(found) if found.slot.is_none() && !others.any(|other| other == subject) => found.to_string(),
        _ => subject.to_owned(),
    }
}
