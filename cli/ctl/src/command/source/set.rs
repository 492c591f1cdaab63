//! `ctl source set`: changes some options of a source, and keeps the others.

use proto::{command, v1};

use super::follow::source_of;
use super::{add, options};
use crate::args::SourceSetArgs;
use crate::exit::{Exit, Failure};
use crate::session::Session;

pub(super) async fn run(session: &mut Session, args: &SourceSetArgs) -> Result<Exit, Failure> {
    let (client, project) = (session.client().await?, &args.of.project);
    let before = source_of(&client, project).await?;
    let present = before.options.clone().unwrap_or_default();
    let mut kept = match &args.url {
        Some(url) => v1::SourceOptions { url: url.clone(), ..options::without_inferred(present.clone()) },
        None if args.options.forge.is_some() => options::without_inferred(present.clone()),
        None => present.clone(),
    };
    for name in &args.unset {
        options::lists(&mut kept).into_iter().filter(|(own, _)| own == name).for_each(|(_, list)| list.clear());
        if name == "path" {
            kept.directory.clear();
        }
    }
    let mut request = v1::PutSourceRequest { replace: true, ..options::request(project, kept, &args.options)? };
    let new = request.options.clone().unwrap_or_default();
    // An admin has accepted these URLs before.
    request.allow_http |=
        new.url == present.url && (new.api_url == present.api_url || present.url.starts_with("http:"));
    if new == present
        && [&request.token, &request.status_token, &request.ca, &request.host_keys].iter().all(|text| text.is_empty())
    {
        session.terminal.say(&format!("no change to the source of {project}"));
        return Ok(Exit::Done);
    }
    let source = options::send(&mut session.terminal, &client, request).await?.source.unwrap_or_default();
    session.terminal.say(&format!("changed the source of {project}"));
    if source.deploy_key != before.deploy_key {
        add::show_keys(&mut session.terminal, &source)?;
    }
    add::note_lost_statuses(&mut session.terminal, &before, &source);
    let logs = command!("{} source logs {} --follow", session.ctl(), project);
    session.terminal.notes([match source.is_pending {
        true => format!("its newest commit is deployed with the new options; follow it with `{logs}`"),
        false => format!("{}; {}", source.cause, source.next),
    }]);
    Ok(Exit::Done)
}
