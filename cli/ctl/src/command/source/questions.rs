//! `ctl source add` on a terminal: shows all that the newest commit needs, and takes the answers.
//!
//! Nothing is stored before the last question, so Ctrl-C leaves the cluster as it was.

use proto::needs::Grants;
use proto::preview::group_of;
use proto::source_hosts::SourceHost;
use proto::v1;

use super::prompt::{confirms, line};
use super::values;
use crate::client::Client;
use crate::exit::Failure;
use crate::manifest_loader::{self, first_names};
use crate::output::table::one_line;
use crate::session::Session;
use crate::ship::paths::mapping::MODES;

/// Adds the answers to the request, and stores the variables and permissions. Returns whether it has stored any. If the
/// commit cannot be read, it only says so.
pub(super) async fn ask(
    session: &mut Session,
    client: &Client,
    request: &mut v1::PutSourceRequest,
    may_choose: bool,
) -> Result<bool, Failure> {
    session.terminal.say("reading the repository");
    let mut found = match inspect(client, request).await {
        Ok(found) => found,
        Err(failure) => {
            session.terminal.notes([format!("cannot list what the commit needs: {}", failure.message)]);
            return Ok(false);
        }
    };
    let choices = found.needs.as_ref().map(|needs| needs.choices.clone()).unwrap_or_default();
    if may_choose && let Some(other) = choose_file(session, &choices)? {
        let (directory, files) = (other.directory.clone(), other.files.clone());
        request.options = found.options.map(|options| v1::SourceOptions { directory, files, ..options });
        found = inspect(client, request).await?;
    }
    let (mut options, needs) = (found.options.unwrap_or_default(), found.needs.unwrap_or_default());
    show(session, &needs, &found.commit);
    let project = request.project.parse().map_err(|error| Failure::usage(format!("{error}")))?;
    let before = manifest_loader::stored_variables(session, client, project).await?;
    let changes = values::ask(session, &before, &needs)?;
    for file in &needs.files {
        let has_variables = !file.env_file.is_empty() && changes.iter().any(|change| change.env_file == file.env_file);
        if !has_variables && confirms(session, &format!("Deploy without {}?", one_line(&file.path)), true)? {
            options.ignored_paths.push(file.path.clone());
        }
    }
    options.directory_modes.extend(directories(session, &needs.directories)?);
    let mut grants = Grants::new();
    for needed in &needs.permissions {
        let question = format!("Grant {}? Whoever can push can then use it on the nodes.", needed.name);
        if confirms(session, &question, false)? {
            grants.extend(needed.name.parse::<proto::needs::Permission>());
        }
    }
    let is_granted = grants.len() == needs.permissions.len();
    session.terminal.notes((!is_granted).then_some("the commit cannot be deployed without these permissions"));
    if options.hosts.is_empty() {
        options.hosts = hosts(session, &needs.hosts)?;
    }
    if !confirms(session, "Store this, and deploy?", needs.problems.is_empty() && is_granted)? {
        return Err(Failure::refused("the answers were not stored"));
    }
    let stores = !changes.is_empty() || !grants.is_empty();
    for change in changes {
        client.call(change).await?;
    }
    if !grants.is_empty() {
        client.set_permissions(&request.project, &grants, &Grants::new()).await?;
    }
    request.options = Some(options);
    Ok(stores)
}

/// Previews get none of their parent's variables, so this asks for theirs. Returns whether it has stored any.
pub async fn ask_for_previews(session: &mut Session, client: &Client, project: &str) -> Result<bool, Failure> {
    let source = client.sources(project).await?.sources.into_iter().find(|one| one.project == project);
    let Some(v1::SourceSummary { options: Some(options), .. }) = source else { return Ok(false) };
    let parent = project.parse().map_err(|error| Failure::usage(format!("{error}")))?;
    let group = group_of(&parent).map_err(Failure::refused)?;
    // A project of that name keeps previews from being enabled, and must not get their variables.
    if client.deployment(group.as_str()).await?.is_some_and(|other| other.release.is_some())
        || client.sources(group.as_str()).await?.sources.iter().any(|one| one.project == group.as_str())
    {
        return Ok(false);
    }
    let (allow_http, options) = (options.url.starts_with("http://"), Some(options));
    let request = v1::InspectSourceRequest {
        project: project.to_owned(),
        options,
        allow_http,
        for_previews: true,
        ..Default::default()
    };
    session.terminal.say("reading the repository");
    let found = match client.call(request).await.map_err(Failure::from) {
        Ok(found) => found,
        Err(failure) => {
            session.terminal.notes([format!("cannot list what previews need: {}", failure.message)]);
            return Ok(false);
        }
    };
    let needs = found.needs.unwrap_or_default();
    if needs.variables.is_empty() && needs.files.is_empty() {
        return Ok(false);
    }
    session.terminal.say(
        "Previews have variables of their own. Whoever can push a branch can read them, so give none of production's.",
    );
    show(session, &needs, &found.commit);
    let before = manifest_loader::stored_variables(session, client, group).await?;
    let changes = values::ask(session, &before, &needs)?;
    if changes.is_empty() || !confirms(session, &format!("Store these for {}?", before.project), true)? {
        return Ok(false);
    }
    for change in changes {
        client.call(change).await?;
    }
    Ok(true)
}

async fn inspect(client: &Client, request: &v1::PutSourceRequest) -> Result<v1::InspectSourceResponse, Failure> {
    let v1::PutSourceRequest { project, options, token, ca, allow_http, .. } = request.clone();
    Ok(client.call(v1::InspectSourceRequest { project, options, token, ca, allow_http, for_previews: false }).await?)
}

/// `None` for the one that has been read.
fn choose_file<'a>(
    session: &mut Session,
    choices: &'a [v1::ComposeChoice],
) -> Result<Option<&'a v1::ComposeChoice>, Failure> {
    if choices.len() < 2 {
        return Ok(None);
    }
    session.terminal.say("The repository has several files to deploy:");
    (1..).zip(choices).for_each(|(number, it)| session.terminal.say(&format!("  {number:2}  {}", one_line(&it.path))));
    loop {
        let answer = line(session, "Which one? [1] ")?;
        let number = if answer.trim().is_empty() { Some(1) } else { answer.trim().parse::<usize>().ok() };
        if let Some(choice) = number.and_then(|number| choices.get(number.checked_sub(1)?)) {
            return Ok(Some(choice).filter(|choice| !choice.is_chosen));
        }
    }
}

fn show(session: &mut Session, needs: &v1::SourceNeeds, commit: &str) {
    let names = first_names(&needs.variables.iter().map(|one| one.name.clone()).collect());
    let mut lines = Vec::from_iter((!names.is_empty()).then(|| format!("the variables {names}")));
    lines.extend(needs.files.iter().map(|file| match (file.env_file.as_str(), file.example.as_str()) {
        ("", _) => format!("the mounted file {}, which is not in the commit", file.path),
        (_, "") => format!("variables in place of {}", file.path),
        (_, example) => format!("variables in place of {}, as in {example}", file.path),
    }));
    lines.extend(needs.directories.iter().map(|one| format!("a mode for {}, which containers can write to", one.path)));
    lines.extend(
        needs.permissions.iter().map(|one| {
            format!("the permission {}, which allows {} ({})", one.name, one.allows, one.requests.join("; "))
        }),
    );
    let hosts = needs.hosts.iter().filter(|offer| offer.is_suggested);
    lines.extend(hosts.map(|offer| format!("optionally, a host name for {}", target(offer))));
    lines.extend(needs.problems.iter().map(|problem| format!("a change that no answer here can make: {problem}")));
    let file = needs.choices.first().map_or("the repository".to_owned(), |choice| one_line(&choice.path));
    session
        .terminal
        .say(&format!("{file} of commit {commit:.7} needs{}", if lines.is_empty() { " nothing more" } else { ":" }));
    lines.iter().for_each(|text| session.terminal.say_wrapped("  - ", &one_line(text)));
}

fn directories(session: &mut Session, all: &[v1::WritableDirectory]) -> Result<Vec<String>, Failure> {
    MODES
        .iter()
        .filter(|_| !all.is_empty())
        .for_each(|(mode, purpose)| session.terminal.say(&format!("  {mode:6} {purpose}")));
    let mut mode_of = |one: &v1::WritableDirectory| loop {
        let usual = one.modes.first().map_or("", String::as_str);
        let answer = line(session, &format!("Mode for {}? [{usual}] ", one_line(&one.path)))?.trim().to_lowercase();
        if let Some(mode) = one.modes.iter().find(|mode| mode.starts_with(&answer)) {
            return Ok(format!("{}={mode}", one.path));
        }
    };
    all.iter().map(&mut mode_of).collect()
}

fn target(offer: &v1::HostOffer) -> String {
    if offer.port == 0 { offer.service.clone() } else { format!("{}:{}", offer.service, offer.port) }
}

fn hosts(session: &mut Session, offers: &[v1::HostOffer]) -> Result<Vec<String>, Failure> {
    let mut hosts = Vec::new();
    for offer in offers {
        let (target, is_usual) = (target(offer), offer.is_suggested && !offer.automatic_host.is_empty());
        let usual = if is_usual { format!("[{}; `-` for none]", offer.automatic_host) } else { "[none]".to_owned() };
        hosts.extend(loop {
            let name = match line(session, &format!("Host name for {target}? {usual} "))?.trim() {
                "" if is_usual => String::new(),
                "" | "-" => break None,
                name => format!("={name}"),
            };
            let port = match offer.port == 0 && !offer.is_suggested {
                true => line(session, &format!("Port of {target}? [the one that the file or the image names] "))?,
                false => String::new(),
            };
            let text = format!("{target}{}{}{name}", if port.trim().is_empty() { "" } else { ":" }, port.trim());
            match text.parse::<SourceHost>() {
                Ok(_) => break Some(text),
                Err(why) => session.terminal.notes([why]),
            }
        });
    }
    Ok(hosts)
}
