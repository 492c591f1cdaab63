//! Asks for the values of the variables that a commit lacks: pasted, generated, from the example, or typed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use compose::Stored;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use proto::limits::MANIFEST_MAX_BYTES;
use proto::variable::references;
use proto::{command, v1};

use super::prompt::{confirms, line};
use crate::command::env::is_named_like_a_secret;
use crate::exit::Failure;
use crate::manifest_loader::first_names;
use crate::output::table::one_line;
use crate::session::Session;
use crate::{stored, token_text};

type Values = BTreeMap<String, String>;

const ESCAPED_IN_URL: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// One request for each env file, and one for the other variables.
pub(super) fn ask(
    session: &mut Session,
    before: &Stored,
    needs: &v1::SourceNeeds,
) -> Result<Vec<v1::ChangeVariablesRequest>, Failure> {
    let first_file = needs.files.iter().map(|file| &file.env_file).find(|file| !file.is_empty());
    if needs.variables.is_empty() && first_file.is_none() {
        return Ok(Vec::new());
    }
    show_examples(session, &needs.variables);
    let others = needs.files.iter().filter(|it| it.example.is_empty() && !it.env_file.is_empty());
    let others = Vec::from_iter(others.filter(|file| Some(&file.env_file) != first_file));
    let (mut pasted, mut by_file) =
        (paste(session, before, first_file)?, BTreeMap::<&str, Vec<v1::NewVariable>>::new());
    let unasked = |(name, value)| v1::NewVariable { plain: needs.plain_if_given.contains(&name), name, value };
    for file in others {
        let values = paste(session, before, Some(&file.env_file))?;
        let is_asked = |(name, _): &(String, String)| needs.variables.iter().any(|one| one.name == *name);
        pasted.extend(values.clone().into_iter().filter(is_asked));
        let needs_plain =
            |name: &str| needs.variables.iter().any(|one| one.name == name && !one.plain_because.is_empty());
        for new in values.into_iter().map(unasked) {
            let plain = new.plain || needs_plain(&new.name);
            by_file.entry(&file.env_file).or_default().push(v1::NewVariable { plain, ..new });
        }
    }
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
    for new in pasted.into_iter().map(unasked) {
        by_file.entry(first_file.map_or("", String::as_str)).or_default().push(new);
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

fn show_examples(session: &mut Session, all: &[v1::MissingVariable]) {
    let examples = Vec::from_iter(all.iter().filter(|one| !one.example().is_empty()));
    if !examples.is_empty() {
        session.terminal.say("The example has these values. They may be meant for a laptop, so check them:");
    }
    for one in examples {
        session.terminal.say(&format!("  {}={:.100}", one_line(&one.name), one_line(one.example())));
    }
}

fn paste(session: &mut Session, before: &Stored, env_file: Option<&String>) -> Result<Values, Failure> {
    env_file.iter().for_each(|file| session.terminal.say(&format!("The variables for {}:", one_line(file))));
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
