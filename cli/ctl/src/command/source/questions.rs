//! `ctl source add` on a terminal: shows all that the newest commit needs, and takes the answers.
//!
//! Nothing is stored before the last question, so Ctrl-C leaves the cluster as it was.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use compose::Stored;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use proto::limits::MANIFEST_MAX_BYTES;
use proto::needs::Grants;
use proto::preview::group_of;
use proto::source_hosts::SourceHost;
use proto::variable::references;
use proto::{command, v1};

use crate::client::Client;
use crate::command::env::is_named_like_a_secret;
use crate::exit::Failure;
use crate::manifest_loader::{self, first_names};
use crate::output::table::one_line;
use crate::session::Session;
use crate::ship::paths::mapping::MODES;
use crate::{stored, token_text};

type Values = BTreeMap<String, String>;

const ESCAPED_IN_URL: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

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
    let changes = variables(session, &before, &needs)?;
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
    if options.hosts.is_empty() {
        options.hosts = hosts(session, &needs.hosts)?;
    }
    if !confirms(session, "Store this, and deploy?", needs.problems.is_empty())? {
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

/// Previews get none of their parent's variables, so this asks for theirs. It does nothing without a source.
pub async fn ask_for_previews(session: &mut Session, client: &Client, project: &str) -> Result<(), Failure> {
    let source = client.sources(project).await?.sources.into_iter().find(|one| one.project == project);
    let Some(v1::SourceSummary { options: Some(options), .. }) = source else { return Ok(()) };
    let parent = project.parse().map_err(|error| Failure::usage(format!("{error}")))?;
    let group = group_of(&parent).map_err(Failure::refused)?;
    // A project of that name keeps previews from being enabled, and must not get their variables.
    if client.deployment(group.as_str()).await?.is_some_and(|other| other.release.is_some())
        || client.sources(group.as_str()).await?.sources.iter().any(|one| one.project == group.as_str())
    {
        return Ok(());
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
            return Ok(());
        }
    };
    let needs = found.needs.unwrap_or_default();
    if needs.variables.is_empty() && needs.files.is_empty() {
        return Ok(());
    }
    session.terminal.say(
        "Previews have variables of their own. Whoever can push a branch can read them, so give none of production's.",
    );
    show(session, &needs, &found.commit);
    let before = manifest_loader::stored_variables(session, client, group).await?;
    let changes = variables(session, &before, &needs)?;
    if !changes.is_empty() && confirms(session, &format!("Store these for {}?", before.project), true)? {
        for change in changes {
            client.call(change).await?;
        }
    }
    Ok(())
}

async fn inspect(client: &Client, request: &v1::PutSourceRequest) -> Result<v1::InspectSourceResponse, Failure> {
    let v1::PutSourceRequest { project, options, token, ca, allow_http, .. } = request.clone();
    Ok(client.call(v1::InspectSourceRequest { project, options, token, ca, allow_http, for_previews: false }).await?)
}

/// The answer as it was typed. The end of the input ends the command.
fn line(session: &mut Session, question: &str) -> Result<String, Failure> {
    session.terminal.say_inline(question);
    let mut answer = String::new();
    match std::io::stdin().read_line(&mut answer) {
        Ok(1..) => Ok(answer.trim_end_matches(['\r', '\n']).to_owned()),
        _ => Err(Failure::refused("the input has ended; the answers were not stored")),
    }
}

fn confirms(session: &mut Session, question: &str, usual: bool) -> Result<bool, Failure> {
    let answer =
        line(session, &format!("{question} {} ", if usual { "[Y/n]" } else { "[y/N]" }))?.trim().to_lowercase();
    Ok(if answer.is_empty() { usual } else { answer == "y" || answer == "yes" })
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

/// One request for each env file, and one for the other variables.
fn variables(
    session: &mut Session,
    before: &Stored,
    needs: &v1::SourceNeeds,
) -> Result<Vec<v1::ChangeVariablesRequest>, Failure> {
    let first_file = needs.files.iter().map(|file| &file.env_file).find(|file| !file.is_empty());
    if needs.variables.is_empty() && first_file.is_none() {
        return Ok(Vec::new());
    }
    let mut pasted = pasted(session, before)?;
    let open = needs.variables.iter().filter(|one| one.generated.is_some() && !pasted.contains_key(&one.name));
    let names = first_names(&open.map(|one| one.name.clone()).collect());
    let generates = !names.is_empty() && confirms(session, &format!("Generate passwords for {names}?"), true)?;
    let mut proposals = proposals(&needs.variables, &pasted, generates);
    if generates {
        let read = command!("{} exec PROJECT/SERVICE -- printenv NAME", session.ctl());
        session.terminal.notes([format!("if you need one to log in, `{read}` shows it")]);
    }
    let keeps_example = |one: &&v1::MissingVariable| {
        let is_kept = !pasted.contains_key(&one.name) && proposals.get(&one.name) == one.example.as_ref();
        is_kept && !one.example().is_empty() && is_named_like_a_secret(&one.name)
    };
    let public = first_names(&needs.variables.iter().filter(keeps_example).map(|one| one.name.clone()).collect());
    let note = || format!("these keep their example's value, which every reader of the repository knows: {public}");
    session.terminal.notes((!public.is_empty()).then(note));
    let mut by_file = BTreeMap::<&str, Vec<v1::NewVariable>>::new();
    for one in &needs.variables {
        let value = match pasted.remove(&one.name).or_else(|| proposals.remove(&one.name)) {
            Some(value) => value,
            None => typed(session, one)?,
        };
        let new = v1::NewVariable { name: one.name.clone(), value, plain: !one.plain_because.is_empty() };
        for file in one.env_files.iter().map(String::as_str).chain(one.env_files.is_empty().then_some("")) {
            by_file.entry(file).or_default().push(new.clone());
        }
    }
    for (name, value) in pasted {
        let plain = needs.plain_if_given.contains(&name);
        by_file.entry(first_file.map_or("", String::as_str)).or_default().push(v1::NewVariable { name, value, plain });
    }
    let plain = BTreeSet::from_iter(by_file.values().flatten().filter(|one| one.plain).map(|one| one.name.clone()));
    let note = || {
        format!("these are stored as plain text, because they are used where no secret can go: {}", first_names(&plain))
    };
    session.terminal.notes((!plain.is_empty()).then(note));
    let request = |(file, set): (&str, _)| v1::ChangeVariablesRequest {
        project: before.project.to_string(),
        set,
        env_file: file.to_owned(),
        ..Default::default()
    };
    Ok(by_file.into_iter().map(request).collect())
}

/// The values of those that have an example or are generated. One that contains a pasted password gets that.
fn proposals(all: &[v1::MissingVariable], pasted: &Values, generates: bool) -> Values {
    let passwords = all.iter().filter(|one| is_generated_password(one.generated()));
    let given = passwords.clone().filter_map(|one| Some((one.generated(), pasted.get(&one.name)?.as_str())));
    let proposal = |one: &v1::MissingVariable| {
        if !generates && !given.clone().any(|(password, _)| one.generated().contains(password)) {
            return one.example.clone();
        }
        let kept = passwords.clone().filter(|_| !generates).map(|one| (one.generated(), one.example()));
        let replace = |value: String, (old, new): (&str, &str)| match value.contains("://") {
            true => value.replace(old, &utf8_percent_encode(new, ESCAPED_IN_URL).to_string()),
            false => value.replace(old, new),
        };
        one.generated
            .clone()
            .map(|value| given.clone().chain(kept).fold(value, replace))
            .or_else(|| one.example.clone())
    };
    all.iter().filter_map(|one| Some((one.name.clone(), proposal(one)?))).collect()
}

fn is_generated_password(value: &str) -> bool {
    value.len() >= 32 && value.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn pasted(session: &mut Session, before: &Stored) -> Result<Values, Failure> {
    session.terminal.say("Paste lines of KEY=value and then a line with only a dot, or type the path of an env file.");
    session.terminal.say("What you leave out gets the example's value, or is asked for; press Enter to leave all out.");
    loop {
        let mut text = line(session, "> ")?;
        if text.contains(['=', '#']) {
            while let Some(more) = Some(line(session, "")?).filter(|more| more.trim() != ".") {
                text = format!("{text}\n{more}");
            }
        } else if !["", "."].contains(&text.trim()) {
            match stored::read_file(&session.dir, Path::new(text.trim()), MANIFEST_MAX_BYTES)
                .and_then(|it| token_text::decoded(&it))
            {
                Ok(content) => text = content,
                Err(failure) => {
                    session.terminal.notes([failure.message]);
                    continue;
                }
            }
        } else {
            return Ok(Values::new());
        }
        match compose::env_file("the values", text.as_bytes(), false, before, &Values::new()) {
            Ok((values, _)) if values.values().any(|value| references(value).next().is_some()) => {
                session.terminal.notes(["a value needs a sealed variable, which ctl cannot read; write it out"]);
            }
            Ok((mut values, notices)) => {
                session.terminal.notes(&notices);
                values.retain(|name, _| !proto::variable::SELECTORS.contains(&name.as_str()));
                return Ok(values);
            }
            Err(problems) => session.terminal.notes(&problems),
        }
    }
}

fn typed(session: &mut Session, variable: &v1::MissingVariable) -> Result<String, Failure> {
    let question = format!("Value of {}: ", variable.name);
    let hidden = || crate::tty::hidden_line(|| session.terminal.say_inline(&question));
    match variable.plain_because.is_empty().then(hidden).flatten() {
        Some(bytes) => token_text::decoded(stored::without_line_end(&bytes)),
        None => line(session, &question),
    }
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
            let text = match line(session, &format!("Host name for {target}? {usual} "))?.trim() {
                "" if is_usual => target.clone(),
                "" | "-" => break None,
                name => format!("{target}={name}"),
            };
            match text.parse::<SourceHost>() {
                Ok(_) => break Some(text),
                Err(why) => session.terminal.notes([why]),
            }
        });
    }
    Ok(hosts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pasted_password_reaches_the_values_that_contain_it() {
        let (password, key) = ("a".repeat(32), "b".repeat(64));
        let url = format!("pg://app:{password}@db");
        let all = [("KEY", "public", &key), ("PASSWORD", "pw", &password), ("URL", "pg://app:pw@db", &url)];
        let all = all.map(|(name, example, generated)| v1::MissingVariable {
            name: name.to_owned(),
            example: Some(example.to_owned()),
            generated: Some(generated.clone()),
            ..Default::default()
        });
        let pasted = Values::from([("PASSWORD".to_owned(), "m@ne".to_owned())]);
        let values = |pasted: &Values, generates| Vec::from_iter(proposals(&all, pasted, generates).into_values());
        assert_eq!(values(&pasted, true), [key.as_str(), "m@ne", "pg://app:m%40ne@db"]);
        assert_eq!(values(&pasted, false), ["public", "m@ne", "pg://app:m%40ne@db"]);
        assert_eq!(values(&Values::new(), false), ["public", "pw", "pg://app:pw@db"]);
    }
}
